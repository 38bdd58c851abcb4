//! The fields of a type, as its `Deserialize` asks for them.
//!
//! The type is decoded from a source without data: every request is noted and answered with the
//! simplest value. An enum is asked once for each of its variants. A type that wants better values
//! ends the list early, at the same place in every program.

use std::panic::{AssertUnwindSafe, catch_unwind};

use mosaik_proto::Digest;
use serde::{
    Deserializer,
    de::{
        self, DeserializeOwned, DeserializeSeed, EnumAccess, IntoDeserializer, MapAccess,
        SeqAccess, VariantAccess, Visitor,
    },
    forward_to_deserialize_any,
};

/// Requests that are answered for one variant, because a type may contain itself.
const QUESTIONS: usize = 512;
/// Levels of nesting that are answered.
const DEPTH: usize = 16;
/// Variants of an enum that are decoded.
const VARIANTS: usize = 32;

/// A hash of the type's fields. Names of types do not count, nor what `serde` does not see.
pub(super) fn fields<T: DeserializeOwned>() -> u64 {
    former_fields::<T>(&[])
}

/// As [`fields`], with each of these enums cut to the given number of variants.
pub(super) fn former_fields<T: DeserializeOwned>(enums: &[(&[String], usize)]) -> u64 {
    let cuts = enums.iter().map(|(variants, len)| (variants.to_vec(), *len)).collect();
    let mut list = List { cuts, ..List::default() };
    for variant in 0..VARIANTS {
        (list.variant, list.left) = (variant, QUESTIONS);
        // A type that panics here does so with any message; its list up to there still tells it
        // from others.
        let _ = catch_unwind(AssertUnwindSafe(|| {
            T::deserialize(Blank { list: &mut list, depth: 0 }).is_ok()
        }));
        if variant + 1 >= list.variants {
            break;
        }
    }
    let hash = Digest::hash(&list.asked);
    hash.as_bytes()[..8].iter().fold(0, |number, byte| number << 8 | u64::from(*byte))
}

/// The simplest value of a type.
pub(super) fn placeholder<'de, T: DeserializeSeed<'de>>(seed: T) -> Result<T::Value, Enough> {
    // Starting half way down makes options and collections empty, so their content cannot fail.
    let list = &mut List { left: QUESTIONS, ..List::default() };
    seed.deserialize(Blank { list, depth: DEPTH / 2 })
}

/// Requests that a type made.
#[derive(Default)]
struct List {
    asked: Vec<u8>,
    left: usize,
    /// Index of the variant that enums are given; smaller enums get their last one.
    variant: usize,
    /// The most variants that an enum has.
    variants: usize,
    /// Enums, and how many of their variants count.
    cuts: Vec<(Vec<String>, usize)>,
}

/// A deserializer that answers each request with the simplest value.
struct Blank<'a> {
    list: &'a mut List,
    depth: usize,
}

/// The error that ends a list at its bounds.
#[derive(Debug, thiserror::Error)]
#[error("the list of fields ends here")]
pub(super) struct Enough;

impl de::Error for Enough {
    fn custom<T: std::fmt::Display>(_: T) -> Self {
        Self
    }
}

impl Blank<'_> {
    fn note(&mut self, kind: &str, names: &[&str]) -> Result<(), Enough> {
        self.list.left = self.list.left.checked_sub(1).ok_or(Enough)?;
        for text in std::iter::once(&kind).chain(names) {
            self.list.asked.extend_from_slice(text.as_bytes());
            self.list.asked.push(b'\n');
        }
        if self.depth < DEPTH { Ok(()) } else { Err(Enough) }
    }

    fn inner(&mut self) -> Blank<'_> {
        Blank { list: self.list, depth: self.depth + 1 }
    }
}

macro_rules! simple {
    ($($method:ident $visit:ident $value:expr,)*) => {$(
        fn $method<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Enough> {
            self.note(&stringify!($method)["deserialize_".len()..], &[])?;
            visitor.$visit($value)
        }
    )*};
}

impl<'de> Deserializer<'de> for Blank<'_> {
    type Error = Enough;

    // Numbers are one and not zero, because some are never zero.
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
        deserialize_bytes visit_bytes b"",
        deserialize_byte_buf visit_bytes b"",
    }

    fn is_human_readable(&self) -> bool {
        false
    }

    /// A `str` and a `String` are the same on the wire.
    fn deserialize_str<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Enough> {
        self.note("str", &[])?;
        visitor.visit_str("")
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Enough> {
        self.deserialize_str(visitor)
    }

    /// An option that is nested too deep is empty, because types may contain themselves.
    fn deserialize_option<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Enough> {
        self.note("option", &[])?;
        if self.depth < DEPTH / 2 { visitor.visit_some(self.inner()) } else { visitor.visit_none() }
    }

    fn deserialize_unit<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Enough> {
        self.note("unit", &[])?;
        visitor.visit_unit()
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Enough> {
        self.deserialize_unit(visitor)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        mut self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Enough> {
        self.note("newtype", &[])?;
        visitor.visit_newtype_struct(self.inner())
    }

    fn deserialize_seq<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Enough> {
        self.note("seq", &[])?;
        let left = usize::from(self.depth < DEPTH / 2);
        visitor.visit_seq(Items { blank: self, left })
    }

    fn deserialize_tuple<V: Visitor<'de>>(
        mut self,
        len: usize,
        visitor: V,
    ) -> Result<V::Value, Enough> {
        self.note("tuple", &[&len.to_string()])?;
        visitor.visit_seq(Items { blank: self, left: len })
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        len: usize,
        visitor: V,
    ) -> Result<V::Value, Enough> {
        self.deserialize_tuple(len, visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Enough> {
        self.note("map", &[])?;
        let left = usize::from(self.depth < DEPTH / 2);
        visitor.visit_map(Items { blank: self, left })
    }

    fn deserialize_struct<V: Visitor<'de>>(
        mut self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Enough> {
        self.note("struct", fields)?;
        visitor.visit_seq(Items { blank: self, left: fields.len() })
    }

    fn deserialize_enum<V: Visitor<'de>>(
        mut self,
        _: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Enough> {
        let cut = self.list.cuts.iter().find(|(all, _)| all == variants);
        let variants = cut.and_then(|(_, len)| variants.get(..*len)).unwrap_or(variants);
        self.note("enum", variants)?;
        self.list.variants = self.list.variants.max(variants.len());
        let index = self.list.variant.min(variants.len().saturating_sub(1)) as u32;
        visitor.visit_enum(Chosen { index, blank: self })
    }

    fn deserialize_any<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Enough> {
        self.note("any", &[])?;
        visitor.visit_unit()
    }

    forward_to_deserialize_any! { identifier ignored_any }
}

/// A sequence, a map or a struct whose parts are asked for.
struct Items<'a> {
    blank: Blank<'a>,
    left: usize,
}

impl<'de> SeqAccess<'de> for Items<'_> {
    type Error = Enough;

    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, Enough> {
        let Some(left) = self.left.checked_sub(1) else { return Ok(None) };
        self.left = left;
        seed.deserialize(self.blank.inner()).map(Some)
    }
}

impl<'de> MapAccess<'de> for Items<'_> {
    type Error = Enough;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, Enough> {
        self.next_element_seed(seed)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, Enough> {
        seed.deserialize(self.blank.inner())
    }
}

/// One variant of an enum.
struct Chosen<'a> {
    index: u32,
    blank: Blank<'a>,
}

impl<'de, 'a> EnumAccess<'de> for Chosen<'a> {
    type Error = Enough;
    type Variant = Blank<'a>;

    fn variant_seed<V: DeserializeSeed<'de>>(
        self,
        seed: V,
    ) -> Result<(V::Value, Blank<'a>), Enough> {
        let value = seed.deserialize(self.index.into_deserializer())?;
        Ok((value, self.blank))
    }
}

impl<'de> VariantAccess<'de> for Blank<'_> {
    type Error = Enough;

    fn unit_variant(mut self) -> Result<(), Enough> {
        self.note("unit variant", &[])
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(
        mut self,
        seed: T,
    ) -> Result<T::Value, Enough> {
        self.note("newtype variant", &[])?;
        seed.deserialize(self.inner())
    }

    fn tuple_variant<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Enough> {
        self.deserialize_tuple(len, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Enough> {
        self.deserialize_struct("", fields, visitor)
    }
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
