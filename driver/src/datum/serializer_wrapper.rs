//! A serializer wrapper that forwards every call, except for the changes of its mode.
//!
//! It also counts the [levels](super::nesting) of a value, and fails if a `Display` does.

use std::{any::type_name, fmt::Write as _, marker::PhantomData};

use serde::{
    Serialize, Serializer,
    ser::{
        Error as _, SerializeMap, SerializeSeq, SerializeStruct, SerializeStructVariant,
        SerializeTuple, SerializeTupleStruct, SerializeTupleVariant,
    },
};

use super::{
    nesting::Level,
    trace::{self, Writing},
};

/// Like [`PLAIN`], for a type that cannot be recursive. This counts no levels.
pub(super) const FLAT: u8 = 0;
/// For postcard, which writes no names. A reader cannot detect an omitted field or a shifted
/// variant, so this has structs and variants [checked](super::round_trip).
pub(super) const PLAIN: u8 = 1;
/// For the [ordered encoding](super::ordered), whose callers compare the key that they read back.
pub(super) const ORDERED: u8 = 2;
/// For CBOR, in which `Some` leaves no trace. This has a `Some(None)` [checked](super::round_trip).
pub(super) const CBOR: u8 = 3;
/// Like [`CBOR`], but asks for the text forms of values, such as addresses.
pub(super) const TEXT_FORMS: u8 = 4;
/// For the [canonical form](super::canonical). This marks each `Some` and each hash container.
pub(super) const CANONICAL: u8 = 5;

/// The name of the variant that wraps the members of a hash container.
pub(super) const UNORDERED: &str = "\0unordered";

/// Wraps a serializer for a value of type `Of`.
struct Wrapper<S, Of, const MODE: u8>(S, PhantomData<Of>);

/// Wraps a compound serializer.
struct Compound<S, const MODE: u8> {
    inner: S,
    /// The slot under which a trace records the named fields.
    slot: Option<u32>,
    _level: Option<Level>,
}

/// Wraps a value, so that it and all its parts are serialized with [`Wrapper`].
pub(super) struct Part<T, const MODE: u8>(pub(super) T);

impl<T: Serialize, const MODE: u8> Serialize for Part<T, MODE> {
    #[inline]
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.serialize(Wrapper::<S, T, MODE>(serializer, PhantomData))
    }
}

impl<S: Serializer, Of, const MODE: u8> Wrapper<S, Of, MODE> {
    /// Returns the index to write for a variant.
    #[inline]
    fn index(index: u32, variant: &'static str) -> Result<u32, S::Error> {
        Ok(if Self::writing(variant, Some(index))?.is_replaced { u32::MAX } else { index })
    }

    #[inline]
    fn writing(name: &'static str, index: Option<u32>) -> Result<Writing, S::Error> {
        if MODE > PLAIN {
            Self::on_call(name);
            return Ok(Writing::default());
        }
        trace::on_mark(type_name::<Of>(), name, index)
            .ok_or_else(|| S::Error::custom("the type is not checked yet"))
    }

    /// Notes a call that the bytes of CBOR do not show, such as the width of a number.
    #[inline]
    fn on_call(name: &'static str) {
        if const { matches!(MODE, CBOR | TEXT_FORMS) } {
            trace::on_call(name);
        }
    }

    /// Enters a level in the modes from `first` on. Structs and tuples are levels only in CBOR, where
    /// a tagged or untagged enum recurses through nothing else.
    #[inline]
    fn enter(first: u8) -> Result<Option<Level>, S::Error> {
        if MODE >= first { Level::enter().map(Some).map_err(S::Error::custom) } else { Ok(None) }
    }
}

/// Forwards the methods for primitive values.
macro_rules! plain {
    ($($method:ident($($arg:ident: $type:ty),*);)*) => {
        $(
            #[inline]
            fn $method(self, $($arg: $type),*) -> Result<S::Ok, S::Error> {
                Self::on_call(stringify!($method));
                self.0.$method($($arg),*)
            }
        )*
    };
}

/// Forwards the methods that start a compound value.
macro_rules! compound {
    ($($method:ident($($arg:ident: $type:ty),*) -> $compound:ident, from $first:ident $(, $index:ident of $variant:ident)?;)*) => {
        $(
            #[inline]
            fn $method(self, $($arg: $type),*) -> Result<Self::$compound, S::Error> {
                $(let $index = Self::index($index, $variant)?;)?
                Self::on_call(stringify!($method));
                let level = Self::enter($first)?;
                self.0.$method($($arg),*).map(|inner| Compound { inner, slot: None, _level: level })
            }
        )*
    };
}

impl<S: Serializer, Of, const MODE: u8> Serializer for Wrapper<S, Of, MODE> {
    type Ok = S::Ok;
    type Error = S::Error;
    type SerializeSeq = Compound<S::SerializeSeq, MODE>;
    type SerializeTuple = Compound<S::SerializeTuple, MODE>;
    type SerializeTupleStruct = Compound<S::SerializeTupleStruct, MODE>;
    type SerializeTupleVariant = Compound<S::SerializeTupleVariant, MODE>;
    type SerializeMap = Compound<S::SerializeMap, MODE>;
    type SerializeStruct = Compound<S::SerializeStruct, MODE>;
    type SerializeStructVariant = Compound<S::SerializeStructVariant, MODE>;

    plain! {
        serialize_bool(value: bool);
        serialize_i8(value: i8);
        serialize_i16(value: i16);
        serialize_i32(value: i32);
        serialize_i64(value: i64);
        serialize_i128(value: i128);
        serialize_u8(value: u8);
        serialize_u16(value: u16);
        serialize_u32(value: u32);
        serialize_u64(value: u64);
        serialize_u128(value: u128);
        serialize_f32(value: f32);
        serialize_f64(value: f64);
        serialize_char(value: char);
        serialize_str(value: &str);
        serialize_bytes(value: &[u8]);
        serialize_none();
        serialize_unit();
        serialize_unit_struct(name: &'static str);
    }

    compound! {
        serialize_seq(length: Option<usize>) -> SerializeSeq, from PLAIN;
        serialize_tuple(length: usize) -> SerializeTuple, from CBOR;
        serialize_tuple_struct(name: &'static str, length: usize) -> SerializeTupleStruct, from CBOR;
        serialize_tuple_variant(
            name: &'static str, index: u32, variant: &'static str, length: usize
        ) -> SerializeTupleVariant, from PLAIN, index of variant;
        serialize_map(length: Option<usize>) -> SerializeMap, from PLAIN;
    }

    #[inline]
    fn serialize_struct(
        self,
        name: &'static str,
        length: usize,
    ) -> Result<Self::SerializeStruct, S::Error> {
        let Writing { slot, .. } = Self::writing(name, None)?;
        let level = Self::enter(CBOR)?;
        self.0.serialize_struct(name, length).map(|inner| Compound { inner, slot, _level: level })
    }

    #[inline]
    fn serialize_struct_variant(
        self,
        name: &'static str,
        index: u32,
        variant: &'static str,
        length: usize,
    ) -> Result<Self::SerializeStructVariant, S::Error> {
        let Writing { slot, is_replaced } = Self::writing(variant, Some(index))?;
        let index = if is_replaced { u32::MAX } else { index };
        let level = Self::enter(PLAIN)?;
        let inner = self.0.serialize_struct_variant(name, index, variant, length)?;
        Ok(Compound { inner, slot, _level: level })
    }

    #[inline]
    fn serialize_some<T: ?Sized + Serialize>(self, value: &T) -> Result<S::Ok, S::Error> {
        let _level = Self::enter(PLAIN)?;
        if const { MODE == CANONICAL } {
            return self.0.serialize_newtype_variant("", 0, "Some", &Part::<_, MODE>(value));
        }
        if const { MODE >= CBOR } && is_null(value) {
            trace::on_inner_null();
        }
        self.0.serialize_some(&Part::<_, MODE>(value))
    }

    #[inline]
    fn serialize_unit_variant(
        self,
        name: &'static str,
        index: u32,
        variant: &'static str,
    ) -> Result<S::Ok, S::Error> {
        self.0.serialize_unit_variant(name, Self::index(index, variant)?, variant)
    }

    #[inline]
    fn serialize_newtype_struct<T: ?Sized + Serialize>(
        self,
        name: &'static str,
        value: &T,
    ) -> Result<S::Ok, S::Error> {
        Self::on_call(name);
        self.0.serialize_newtype_struct(name, &Part::<_, MODE>(value))
    }

    #[inline]
    fn serialize_newtype_variant<T: ?Sized + Serialize>(
        self,
        name: &'static str,
        index: u32,
        variant: &'static str,
        value: &T,
    ) -> Result<S::Ok, S::Error> {
        let index = Self::index(index, variant)?;
        let _level = Self::enter(PLAIN)?;
        self.0.serialize_newtype_variant(name, index, variant, &Part::<_, MODE>(value))
    }

    #[inline]
    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, items: I) -> Result<S::Ok, S::Error> {
        Self::on_call(type_name::<I>());
        let _level = Self::enter(PLAIN)?;
        let parts = items.into_iter().map(Part::<_, MODE>);
        if const { MODE == CANONICAL } && is_hashed::<I>() {
            return self.0.serialize_newtype_variant("", 0, UNORDERED, &Vec::from_iter(parts));
        }
        self.0.collect_seq(parts)
    }

    #[inline]
    fn collect_map<K: Serialize, V: Serialize, I: IntoIterator<Item = (K, V)>>(
        self,
        pairs: I,
    ) -> Result<S::Ok, S::Error> {
        Self::on_call(type_name::<I>());
        let _level = Self::enter(PLAIN)?;
        let parts = pairs.into_iter().map(|(k, v)| (Part::<_, MODE>(k), Part::<_, MODE>(v)));
        if const { MODE == CANONICAL } && is_hashed::<I>() {
            return self.0.serialize_newtype_variant("", 0, UNORDERED, &Vec::from_iter(parts));
        }
        self.0.collect_map(parts)
    }

    #[inline]
    fn collect_str<T: ?Sized + std::fmt::Display>(self, value: &T) -> Result<S::Ok, S::Error> {
        // postcard would ignore an error and write the text before it, and other formats would panic.
        let mut text = String::with_capacity(64);
        write!(text, "{value}").map_err(S::Error::custom)?;
        Self::on_call(type_name::<T>());
        self.0.serialize_str(&text)
    }

    #[inline]
    fn is_human_readable(&self) -> bool {
        // A `Cbor` then passes its content on, instead of its bytes.
        matches!(MODE, TEXT_FORMS | CANONICAL)
    }
}

/// Only the name of its type tells a hash set from a list.
fn is_hashed<T>() -> bool {
    let path = type_name::<T>().split('<').next().unwrap_or_default();
    path.ends_with("HashSet") || path.ends_with("HashMap")
}

/// Returns true if the value is `null` in CBOR. Any longer value fails at its second byte.
fn is_null<T: ?Sized + Serialize>(value: &T) -> bool {
    let mut first = [0];
    // In this mode a nested `Cbor` is not encoded in full, which would double the work at each level.
    ciborium::into_writer(&Part::<_, CANONICAL>(value), &mut first[..]).is_ok() && first == [0xf6]
}

/// Implements the compound serializers for sequences and tuples.
macro_rules! row {
    ($($compound:ident::$method:ident;)*) => {
        $(
            impl<S: $compound, const MODE: u8> $compound for Compound<S, MODE> {
                type Ok = S::Ok;
                type Error = S::Error;

                #[inline]
                fn $method<T: ?Sized + Serialize>(&mut self, part: &T) -> Result<(), S::Error> {
                    self.inner.$method(&Part::<_, MODE>(part))
                }

                #[inline]
                fn end(self) -> Result<S::Ok, S::Error> {
                    self.inner.end()
                }
            }
        )*
    };
}

row! {
    SerializeSeq::serialize_element;
    SerializeTuple::serialize_element;
    SerializeTupleStruct::serialize_field;
    SerializeTupleVariant::serialize_field;
}

/// Implements the compound serializers for structs with named fields.
macro_rules! named {
    ($($compound:ident;)*) => {
        $(
            impl<S: $compound, const MODE: u8> $compound for Compound<S, MODE> {
                type Ok = S::Ok;
                type Error = S::Error;

                #[inline]
                fn serialize_field<T: ?Sized + Serialize>(
                    &mut self,
                    name: &'static str,
                    part: &T,
                ) -> Result<(), S::Error> {
                    if let Some(slot) = self.slot {
                        trace::on_field(slot, name);
                    }
                    self.inner.serialize_field(name, &Part::<_, MODE>(part))
                }

                #[cold]
                fn skip_field(&mut self, name: &'static str) -> Result<(), S::Error> {
                    if MODE > PLAIN {
                        return self.inner.skip_field(name);
                    }
                    trace::on_skipped_field(name);
                    Err(S::Error::custom("a field is skipped"))
                }

                #[inline]
                fn end(self) -> Result<S::Ok, S::Error> {
                    self.inner.end()
                }
            }
        )*
    };
}

named! {
    SerializeStruct;
    SerializeStructVariant;
}

impl<S: SerializeMap, const MODE: u8> SerializeMap for Compound<S, MODE> {
    type Ok = S::Ok;
    type Error = S::Error;

    #[inline]
    fn serialize_key<T: ?Sized + Serialize>(&mut self, key: &T) -> Result<(), S::Error> {
        self.inner.serialize_key(&Part::<_, MODE>(key))
    }

    #[inline]
    fn serialize_value<T: ?Sized + Serialize>(&mut self, value: &T) -> Result<(), S::Error> {
        self.inner.serialize_value(&Part::<_, MODE>(value))
    }

    #[inline]
    fn end(self) -> Result<S::Ok, S::Error> {
        self.inner.end()
    }
}
