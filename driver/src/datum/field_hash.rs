//! Hashes the structure of a type by recording the calls that its `Deserialize` makes.
//!
//! A fake deserializer records each call and returns a placeholder value. The type is deserialized
//! once per enum variant. If the type rejects a placeholder, the recording ends there, at the same
//! point in every program.

use super::forward_macros::variant_defaults;
use crate::panic_scope::PanicScope::TypeProbe;

use mosaik_proto::Digest;
use serde::{
    Deserializer,
    de::{
        self, DeserializeOwned, DeserializeSeed, EnumAccess, IntoDeserializer, MapAccess,
        SeqAccess, VariantAccess, Visitor,
    },
    forward_to_deserialize_any,
};

/// The maximum number of deserializer calls per run, because a type may be recursive.
const MAX_REQUESTS: usize = 512;
/// The maximum nesting depth that is explored.
const DEPTH: usize = 16;
/// The maximum number of enum variants that are explored.
const VARIANTS: usize = 32;

/// Returns a hash of the type's fields. It ignores type names and anything that serde skips.
pub(super) fn fields<T: DeserializeOwned>() -> u64 {
    former_fields::<T>(&[])
}

/// As [`fields`], with each of these enums cut to the given number of variants.
pub(super) fn former_fields<T: DeserializeOwned>(enums: &[(&[String], usize)]) -> u64 {
    hash_requests(enums, |recorder| T::deserialize(recorder).is_ok())
}

fn hash_requests(enums: &[(&[String], usize)], deserialize: fn(Recorder<'_>) -> bool) -> u64 {
    let cuts = enums.iter().map(|(variants, len)| (variants.to_vec(), *len)).collect();
    let mut list = List { cuts, ..List::default() };
    for variant in 0..VARIANTS {
        (list.variant, list.left) = (variant, MAX_REQUESTS);
        // If the type panics, the calls recorded so far still distinguish it from other types.
        let _ = TypeProbe.catch(|| deserialize(Recorder { list: &mut list, depth: 0 }));
        if variant + 1 >= list.variants {
            break;
        }
    }
    let hash = Digest::hash(&list.asked);
    hash.as_bytes()[..8].iter().fold(0, |number, byte| number << 8 | u64::from(*byte))
}

/// The values that a [`placeholder`] offers to types that parse them.
#[derive(Clone, Copy, Default)]
pub(super) struct Sample {
    text: &'static str,
    bytes: &'static [u8],
    /// Makes a `Cbor` read its content directly, instead of from the bytes.
    is_human_readable: bool,
}

impl Sample {
    /// The default, and then values for times, dates, URLs, decimals, versions and UUIDs.
    pub(super) fn all() -> impl Iterator<Item = Self> {
        const TEXTS: [&str; 8] = [
            "1970-01-01T00:00:00Z",
            "1970-01-01T00:00:00",
            "1970-01-01",
            "00:00:00",
            "http://a/",
            "1",
            "1.0.0",
            "00000000-0000-0000-0000-000000000000",
        ];
        let with =
            |is_human_readable| TEXTS.map(|text| Self { text, bytes: &[0; 16], is_human_readable });
        [Self::default()].into_iter().chain([false, true].into_iter().flat_map(with))
    }
}

/// Deserializes a placeholder: the simplest value of a type.
pub(super) fn placeholder<'de, T: DeserializeSeed<'de>>(
    seed: T,
    sample: Sample,
) -> Result<T::Value, Stop> {
    // Starting half way down makes options and collections empty, so their content cannot fail.
    let list = &mut List { left: MAX_REQUESTS, sample, ..List::default() };
    seed.deserialize(Recorder { list, depth: DEPTH / 2 })
}

/// Deserializes a made-up value, from one of the samples that a part of a key may accept.
pub fn nth_placeholder<'de, T: DeserializeSeed<'de>>(seed: T, number: usize) -> Option<T::Value> {
    let sample = key_samples().nth(number)?;
    TypeProbe.catch(|| placeholder(seed, sample)).ok()?.ok()
}

/// Returns the number of values that [`nth_placeholder`] offers.
#[must_use]
pub fn placeholder_count() -> usize {
    key_samples().count()
}

/// Adds a ULID and a 32-byte id. Stored layouts depend on [`Sample::all`], so that cannot grow.
fn key_samples() -> impl Iterator<Item = Sample> {
    let id = Sample { text: "00000000000000000000000000", bytes: &[0; 32], ..Sample::default() };
    Sample::all().chain([id])
}

/// The deserializer calls that a type has made, and the limits of the current run.
#[derive(Default)]
struct List {
    asked: Vec<u8>,
    left: usize,
    /// The variant index to choose in this run. Enums with fewer variants get their last one.
    variant: usize,
    /// The largest number of variants seen in any enum.
    variants: usize,
    /// Enums, identified by their variant names, and how many of those variants to include.
    cuts: Vec<(Vec<String>, usize)>,
    sample: Sample,
}

/// A deserializer that records each call and returns a placeholder value.
struct Recorder<'a> {
    list: &'a mut List,
    depth: usize,
}

/// The error that stops the exploration of a type.
#[derive(Debug, thiserror::Error)]
#[error("stopped exploring the type's fields")]
pub(super) struct Stop;

impl de::Error for Stop {
    fn custom<T: std::fmt::Display>(_: T) -> Self {
        Self
    }
}

impl Recorder<'_> {
    fn record(&mut self, kind: &str, names: &[&str]) -> Result<(), Stop> {
        self.list.left = self.list.left.checked_sub(1).ok_or(Stop)?;
        for text in std::iter::once(&kind).chain(names) {
            self.list.asked.extend_from_slice(text.as_bytes());
            self.list.asked.push(b'\n');
        }
        if self.depth < DEPTH { Ok(()) } else { Err(Stop) }
    }

    fn inner(&mut self) -> Recorder<'_> {
        Recorder { list: self.list, depth: self.depth + 1 }
    }
}

macro_rules! simple {
    ($($method:ident $visit:ident $value:expr,)*) => {$(
        fn $method<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Stop> {
            self.record(&stringify!($method)["deserialize_".len()..], &[])?;
            visitor.$visit($value)
        }
    )*};
}

impl<'de> Deserializer<'de> for Recorder<'_> {
    type Error = Stop;

    // Placeholder numbers are 1, because `NonZero` types reject 0.
    simple! {
        deserialize_bool visit_bool false,
        deserialize_i8 visit_i8 1,
        deserialize_i16 visit_i16 1,
        deserialize_i32 visit_i32 1,
        deserialize_i64 visit_i64 1,
        deserialize_i128 visit_i128 1,
        deserialize_u8 visit_u8 1,
        deserialize_u16 visit_u16 1,
        deserialize_u32 visit_u32 1,
        deserialize_u64 visit_u64 1,
        deserialize_u128 visit_u128 1,
        deserialize_f32 visit_f32 1.0,
        deserialize_f64 visit_f64 1.0,
        deserialize_char visit_char 'a',
    }

    fn deserialize_bytes<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Stop> {
        self.record("bytes", &[])?;
        visitor.visit_bytes(self.list.sample.bytes)
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Stop> {
        self.record("byte_buf", &[])?;
        visitor.visit_bytes(self.list.sample.bytes)
    }

    /// A `str` and a `String` are the same on the wire.
    fn deserialize_str<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Stop> {
        self.record("str", &[])?;
        visitor.visit_str(self.list.sample.text)
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Stop> {
        self.deserialize_str(visitor)
    }

    /// Returns `None` beyond half the maximum depth, so that recursive types terminate.
    fn deserialize_option<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Stop> {
        self.record("option", &[])?;
        if self.depth < DEPTH / 2 { visitor.visit_some(self.inner()) } else { visitor.visit_none() }
    }

    fn deserialize_unit<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Stop> {
        self.record("unit", &[])?;
        visitor.visit_unit()
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Stop> {
        self.deserialize_unit(visitor)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        mut self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Stop> {
        self.record("newtype", &[])?;
        visitor.visit_newtype_struct(self.inner())
    }

    fn deserialize_seq<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Stop> {
        self.record("seq", &[])?;
        let left = usize::from(self.depth < DEPTH / 2);
        visitor.visit_seq(Items { blank: self, left })
    }

    fn deserialize_tuple<V: Visitor<'de>>(
        mut self,
        len: usize,
        visitor: V,
    ) -> Result<V::Value, Stop> {
        self.record("tuple", &[&len.to_string()])?;
        visitor.visit_seq(Items { blank: self, left: len })
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        len: usize,
        visitor: V,
    ) -> Result<V::Value, Stop> {
        self.deserialize_tuple(len, visitor)
    }

    fn is_human_readable(&self) -> bool {
        self.list.sample.is_human_readable
    }

    fn deserialize_map<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Stop> {
        self.record("map", &[])?;
        let left = usize::from(self.depth < DEPTH / 2);
        visitor.visit_map(Items { blank: self, left })
    }

    fn deserialize_struct<V: Visitor<'de>>(
        mut self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Stop> {
        self.record("struct", fields)?;
        visitor.visit_seq(Items { blank: self, left: fields.len() })
    }

    fn deserialize_enum<V: Visitor<'de>>(
        mut self,
        _: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Stop> {
        let cut = self.list.cuts.iter().find(|(all, _)| all == variants);
        let variants = cut.and_then(|(_, len)| variants.get(..*len)).unwrap_or(variants);
        self.record("enum", variants)?;
        self.list.variants = self.list.variants.max(variants.len());
        let index = self.list.variant.min(variants.len().saturating_sub(1)) as u32;
        visitor.visit_enum(SelectedVariant { index, blank: self })
    }

    fn deserialize_any<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Stop> {
        self.record("any", &[])?;
        visitor.visit_unit()
    }

    forward_to_deserialize_any! { identifier ignored_any }
}

/// Yields placeholder elements of a sequence, map or struct.
struct Items<'a> {
    blank: Recorder<'a>,
    left: usize,
}

impl<'de> SeqAccess<'de> for Items<'_> {
    type Error = Stop;

    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, Stop> {
        let Some(left) = self.left.checked_sub(1) else { return Ok(None) };
        self.left = left;
        seed.deserialize(self.blank.inner()).map(Some)
    }
}

impl<'de> MapAccess<'de> for Items<'_> {
    type Error = Stop;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, Stop> {
        self.next_element_seed(seed)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, Stop> {
        seed.deserialize(self.blank.inner())
    }
}

/// Selects one variant of an enum.
struct SelectedVariant<'a> {
    index: u32,
    blank: Recorder<'a>,
}

impl<'de, 'a> EnumAccess<'de> for SelectedVariant<'a> {
    type Error = Stop;
    type Variant = Recorder<'a>;

    fn variant_seed<V: DeserializeSeed<'de>>(
        self,
        seed: V,
    ) -> Result<(V::Value, Recorder<'a>), Stop> {
        let value = seed.deserialize(self.index.into_deserializer())?;
        Ok((value, self.blank))
    }
}

impl<'de> VariantAccess<'de> for Recorder<'_> {
    type Error = Stop;

    fn unit_variant(mut self) -> Result<(), Stop> {
        self.record("unit variant", &[])
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(mut self, seed: T) -> Result<T::Value, Stop> {
        self.record("newtype variant", &[])?;
        seed.deserialize(self.inner())
    }

    variant_defaults!();
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeMap, net::IpAddr, num::NonZeroU32};

    use serde::{Deserialize, Serialize};

    use super::fields;

    #[derive(Serialize, Deserialize)]
    struct Reading {
        temp: f64,
        tree: Tree,
    }

    #[derive(Serialize, Deserialize)]
    enum Tree {
        Fork(Box<Self>, Vec<Self>),
        Leaf { at: Option<Box<Self>>, by: IpAddr },
        End,
    }

    mod elsewhere {
        use super::{Deserialize, IpAddr, Serialize, Tree};

        #[derive(Serialize, Deserialize)]
        pub(super) struct Reading {
            temp: f64,
            tree: Tree,
        }

        #[derive(Serialize, Deserialize)]
        pub(super) struct Other {
            temp: f32,
            tree: Tree,
        }

        #[derive(Serialize, Deserialize)]
        pub(super) enum Leaves {
            Fork(u8),
            Leaf { at: u8, by: IpAddr },
        }

        #[derive(Serialize, Deserialize)]
        pub(super) enum Grown {
            Fork(u8),
            Leaf { at: u16, by: IpAddr },
        }
    }

    #[test]
    fn str_22_equal_fields_are_equal_wherever_they_are_declared() {
        assert_eq!(fields::<Reading>(), fields::<elsewhere::Reading>());
        assert_ne!(fields::<Reading>(), fields::<elsewhere::Other>(), "one number is shorter");
        let (leaves, grown) = (fields::<elsewhere::Leaves>(), fields::<elsewhere::Grown>());
        assert_ne!(leaves, grown, "the second variant is another one");
        assert_ne!(fields::<(u8, NonZeroU32, u8)>(), fields::<(u8, NonZeroU32, u16)>());
        assert_ne!(fields::<BTreeMap<u8, u8>>(), fields::<BTreeMap<u8, u16>>());
    }
}
