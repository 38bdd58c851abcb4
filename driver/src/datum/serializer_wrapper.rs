//! A serializer wrapper that forwards every call, except for the changes of its mode.

use std::{any::type_name, marker::PhantomData};

use serde::{
    Serialize, Serializer,
    ser::{
        Error as _, SerializeMap, SerializeSeq, SerializeStruct, SerializeStructVariant,
        SerializeTuple, SerializeTupleStruct, SerializeTupleVariant,
    },
};

use super::trace::{self, Writing};

/// For postcard, which writes no names. A reader cannot detect an omitted field or a shifted
/// variant, so this has structs and variants [checked](super::round_trip).
pub(super) const PLAIN: u8 = 0;
/// For CBOR, in which `Some` leaves no trace. This has a `Some(None)` [checked](super::round_trip).
pub(super) const CBOR: u8 = 1;
/// Like [`CBOR`], but asks for the text forms of values, such as addresses.
pub(super) const TEXT_FORMS: u8 = 2;
/// For the [canonical form](super::canonical). This marks each `Some` and each hash container.
pub(super) const CANONICAL: u8 = 3;

/// The name of the variant that wraps the members of a hash container.
pub(super) const UNORDERED: &str = "\0unordered";

/// Wraps a serializer for a value of type `Of`, or one of its compound serializers.
struct Wrapper<S, Of, const MODE: u8>(S, PhantomData<Of>);

/// Wraps the serializer of named fields, with the slot under which a trace records them.
struct Fields<S, const MODE: u8>(S, Option<u32>);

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
        if MODE != PLAIN {
            return Ok(Writing::default());
        }
        trace::on_mark(type_name::<Of>(), name, index)
            .ok_or_else(|| S::Error::custom("the type is not checked yet"))
    }
}

/// Forwards the methods for primitive values.
macro_rules! plain {
    ($($method:ident($($arg:ident: $type:ty),*);)*) => {
        $(
            #[inline]
            fn $method(self, $($arg: $type),*) -> Result<S::Ok, S::Error> {
                self.0.$method($($arg),*)
            }
        )*
    };
}

/// Forwards the methods that start a compound value.
macro_rules! compound {
    ($($method:ident($($arg:ident: $type:ty),*) -> $compound:ident $(, $index:ident of $variant:ident)?;)*) => {
        $(
            #[inline]
            fn $method(self, $($arg: $type),*) -> Result<Self::$compound, S::Error> {
                $(let $index = Self::index($index, $variant)?;)?
                self.0.$method($($arg),*).map(|compound| Wrapper(compound, PhantomData))
            }
        )*
    };
}

impl<S: Serializer, Of, const MODE: u8> Serializer for Wrapper<S, Of, MODE> {
    type Ok = S::Ok;
    type Error = S::Error;
    type SerializeSeq = Wrapper<S::SerializeSeq, (), MODE>;
    type SerializeTuple = Wrapper<S::SerializeTuple, (), MODE>;
    type SerializeTupleStruct = Wrapper<S::SerializeTupleStruct, (), MODE>;
    type SerializeTupleVariant = Wrapper<S::SerializeTupleVariant, (), MODE>;
    type SerializeMap = Wrapper<S::SerializeMap, (), MODE>;
    type SerializeStruct = Fields<S::SerializeStruct, MODE>;
    type SerializeStructVariant = Fields<S::SerializeStructVariant, MODE>;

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
        serialize_seq(length: Option<usize>) -> SerializeSeq;
        serialize_tuple(length: usize) -> SerializeTuple;
        serialize_tuple_struct(name: &'static str, length: usize) -> SerializeTupleStruct;
        serialize_tuple_variant(
            name: &'static str, index: u32, variant: &'static str, length: usize
        ) -> SerializeTupleVariant, index of variant;
        serialize_map(length: Option<usize>) -> SerializeMap;
    }

    #[inline]
    fn serialize_struct(
        self,
        name: &'static str,
        length: usize,
    ) -> Result<Self::SerializeStruct, S::Error> {
        let Writing { slot, .. } = Self::writing(name, None)?;
        self.0.serialize_struct(name, length).map(|fields| Fields(fields, slot))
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
        self.0.serialize_struct_variant(name, index, variant, length).map(|it| Fields(it, slot))
    }

    #[inline]
    fn serialize_some<T: ?Sized + Serialize>(self, value: &T) -> Result<S::Ok, S::Error> {
        if const { MODE == CANONICAL } {
            return self.0.serialize_newtype_variant("", 0, "Some", &Part::<_, MODE>(value));
        }
        if const { MODE != PLAIN } && is_null(value) {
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
        self.0.serialize_newtype_variant(name, index, variant, &Part::<_, MODE>(value))
    }

    #[inline]
    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, items: I) -> Result<S::Ok, S::Error> {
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
        let parts = pairs.into_iter().map(|(k, v)| (Part::<_, MODE>(k), Part::<_, MODE>(v)));
        if const { MODE == CANONICAL } && is_hashed::<I>() {
            return self.0.serialize_newtype_variant("", 0, UNORDERED, &Vec::from_iter(parts));
        }
        self.0.collect_map(parts)
    }

    #[inline]
    fn collect_str<T: ?Sized + std::fmt::Display>(self, value: &T) -> Result<S::Ok, S::Error> {
        self.0.collect_str(value)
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
    ciborium::into_writer(value, &mut first[..]).is_ok() && first == [0xf6]
}

/// Implements the compound serializers for sequences and tuples.
macro_rules! row {
    ($($compound:ident::$method:ident;)*) => {
        $(
            impl<S: $compound, const MODE: u8> $compound for Wrapper<S, (), MODE> {
                type Ok = S::Ok;
                type Error = S::Error;

                #[inline]
                fn $method<T: ?Sized + Serialize>(&mut self, part: &T) -> Result<(), S::Error> {
                    self.0.$method(&Part::<_, MODE>(part))
                }

                #[inline]
                fn end(self) -> Result<S::Ok, S::Error> {
                    self.0.end()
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
            impl<S: $compound, const MODE: u8> $compound for Fields<S, MODE> {
                type Ok = S::Ok;
                type Error = S::Error;

                #[inline]
                fn serialize_field<T: ?Sized + Serialize>(
                    &mut self,
                    name: &'static str,
                    part: &T,
                ) -> Result<(), S::Error> {
                    if let Some(slot) = self.1 {
                        trace::on_field(slot, name);
                    }
                    self.0.serialize_field(name, &Part::<_, MODE>(part))
                }

                #[cold]
                fn skip_field(&mut self, name: &'static str) -> Result<(), S::Error> {
                    if MODE != PLAIN {
                        return self.0.skip_field(name);
                    }
                    trace::on_skipped_field(name);
                    Err(S::Error::custom("a field is skipped"))
                }

                #[inline]
                fn end(self) -> Result<S::Ok, S::Error> {
                    self.0.end()
                }
            }
        )*
    };
}

named! {
    SerializeStruct;
    SerializeStructVariant;
}

impl<S: SerializeMap, const MODE: u8> SerializeMap for Wrapper<S, (), MODE> {
    type Ok = S::Ok;
    type Error = S::Error;

    #[inline]
    fn serialize_key<T: ?Sized + Serialize>(&mut self, key: &T) -> Result<(), S::Error> {
        self.0.serialize_key(&Part::<_, MODE>(key))
    }

    #[inline]
    fn serialize_value<T: ?Sized + Serialize>(&mut self, value: &T) -> Result<(), S::Error> {
        self.0.serialize_value(&Part::<_, MODE>(value))
    }

    #[inline]
    fn end(self) -> Result<S::Ok, S::Error> {
        self.0.end()
    }
}
