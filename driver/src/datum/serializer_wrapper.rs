//! A serializer wrapper that forwards every call at no run-time cost, except for one of two changes.
//!
//! postcard writes no field names, so a reader cannot detect that `skip_serializing_if` omitted a
//! field: it fails or decodes wrong values. [`strict`] therefore fails on a skipped field.
//! [`readable`] makes a binary format ask for the text forms of values, such as addresses.

use serde::{
    Serialize, Serializer,
    ser::{
        Error as _, SerializeMap, SerializeSeq, SerializeStruct, SerializeStructVariant,
        SerializeTuple, SerializeTupleStruct, SerializeTupleVariant,
    },
};

/// Returns a serializer that fails on skipped fields.
#[inline]
pub(super) const fn strict<S>(serializer: S) -> Wrapper<S, false> {
    Wrapper(serializer)
}

/// Returns a serializer that is human-readable.
pub(super) const fn readable<S>(serializer: S) -> Wrapper<S, true> {
    Wrapper(serializer)
}

/// Wraps a serializer or one of its compound serializers.
pub(super) struct Wrapper<S, const READABLE: bool>(S);

/// Wraps a nested value, so that it is serialized with [`Wrapper`] too.
struct Part<'a, T: ?Sized, const READABLE: bool>(&'a T);

impl<T: ?Sized + Serialize, const READABLE: bool> Serialize for Part<'_, T, READABLE> {
    #[inline]
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.serialize(Wrapper::<S, READABLE>(serializer))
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
    ($($method:ident($($arg:ident: $type:ty),*) -> $compound:ident;)*) => {
        $(
            #[inline]
            fn $method(self, $($arg: $type),*) -> Result<Self::$compound, S::Error> {
                self.0.$method($($arg),*).map(Wrapper)
            }
        )*
    };
}

impl<S: Serializer, const READABLE: bool> Serializer for Wrapper<S, READABLE> {
    type Ok = S::Ok;
    type Error = S::Error;
    type SerializeSeq = Wrapper<S::SerializeSeq, READABLE>;
    type SerializeTuple = Wrapper<S::SerializeTuple, READABLE>;
    type SerializeTupleStruct = Wrapper<S::SerializeTupleStruct, READABLE>;
    type SerializeTupleVariant = Wrapper<S::SerializeTupleVariant, READABLE>;
    type SerializeMap = Wrapper<S::SerializeMap, READABLE>;
    type SerializeStruct = Wrapper<S::SerializeStruct, READABLE>;
    type SerializeStructVariant = Wrapper<S::SerializeStructVariant, READABLE>;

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
        serialize_unit_variant(name: &'static str, index: u32, variant: &'static str);
    }

    compound! {
        serialize_seq(length: Option<usize>) -> SerializeSeq;
        serialize_tuple(length: usize) -> SerializeTuple;
        serialize_tuple_struct(name: &'static str, length: usize) -> SerializeTupleStruct;
        serialize_tuple_variant(
            name: &'static str, index: u32, variant: &'static str, length: usize
        ) -> SerializeTupleVariant;
        serialize_map(length: Option<usize>) -> SerializeMap;
        serialize_struct(name: &'static str, length: usize) -> SerializeStruct;
        serialize_struct_variant(
            name: &'static str, index: u32, variant: &'static str, length: usize
        ) -> SerializeStructVariant;
    }

    #[inline]
    fn serialize_some<T: ?Sized + Serialize>(self, value: &T) -> Result<S::Ok, S::Error> {
        self.0.serialize_some(&Part::<T, READABLE>(value))
    }

    #[inline]
    fn serialize_newtype_struct<T: ?Sized + Serialize>(
        self,
        name: &'static str,
        value: &T,
    ) -> Result<S::Ok, S::Error> {
        self.0.serialize_newtype_struct(name, &Part::<T, READABLE>(value))
    }

    #[inline]
    fn serialize_newtype_variant<T: ?Sized + Serialize>(
        self,
        name: &'static str,
        index: u32,
        variant: &'static str,
        value: &T,
    ) -> Result<S::Ok, S::Error> {
        self.0.serialize_newtype_variant(name, index, variant, &Part::<T, READABLE>(value))
    }

    #[inline]
    fn collect_str<T: ?Sized + std::fmt::Display>(self, value: &T) -> Result<S::Ok, S::Error> {
        self.0.collect_str(value)
    }

    #[inline]
    fn is_human_readable(&self) -> bool {
        READABLE || self.0.is_human_readable()
    }
}

/// Implements the compound serializers for sequences and tuples.
macro_rules! row {
    ($($compound:ident::$method:ident;)*) => {
        $(
            impl<S: $compound, const READABLE: bool> $compound for Wrapper<S, READABLE> {
                type Ok = S::Ok;
                type Error = S::Error;

                #[inline]
                fn $method<T: ?Sized + Serialize>(&mut self, part: &T) -> Result<(), S::Error> {
                    self.0.$method(&Part::<T, READABLE>(part))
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
            impl<S: $compound, const READABLE: bool> $compound for Wrapper<S, READABLE> {
                type Ok = S::Ok;
                type Error = S::Error;

                #[inline]
                fn serialize_field<T: ?Sized + Serialize>(
                    &mut self,
                    name: &'static str,
                    part: &T,
                ) -> Result<(), S::Error> {
                    self.0.serialize_field(name, &Part::<T, READABLE>(part))
                }

                #[cold]
                fn skip_field(&mut self, name: &'static str) -> Result<(), S::Error> {
                    if READABLE {
                        return self.0.skip_field(name);
                    }
                    Err(S::Error::custom(format_args!("the field `{name}` is skipped, which this encoding does not support")))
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

impl<S: SerializeMap, const READABLE: bool> SerializeMap for Wrapper<S, READABLE> {
    type Ok = S::Ok;
    type Error = S::Error;

    #[inline]
    fn serialize_key<T: ?Sized + Serialize>(&mut self, key: &T) -> Result<(), S::Error> {
        self.0.serialize_key(&Part::<T, READABLE>(key))
    }

    #[inline]
    fn serialize_value<T: ?Sized + Serialize>(&mut self, value: &T) -> Result<(), S::Error> {
        self.0.serialize_value(&Part::<T, READABLE>(value))
    }

    #[inline]
    fn end(self) -> Result<S::Ok, S::Error> {
        self.0.end()
    }
}
