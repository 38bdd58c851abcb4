//! Finds the values that `serde_json` would silently write as `null`.

use serde::{
    Serialize,
    ser::{self, Error as _},
};
use serde_json::{Error, Result};

/// A serializer that writes nothing, and fails at a float that is not finite. If it is `EXACT`, it also
/// fails at a `Some` that would be read as `None`.
pub(crate) struct Finite<const EXACT: bool>;

macro_rules! accept {
    ($($method:ident($($ty:ty),*))* => $output:ty = $value:expr) => {$(
        fn $method(self, $(_: $ty),*) -> Result<$output> {
            Ok($value)
        }
    )*};
}

macro_rules! descend {
    ($($method:ident($($ty:ty),*))*) => {$(
        fn $method<T: Serialize + ?Sized>(self, $(_: $ty,)* value: &T) -> Result<()> {
            value.serialize(Self)
        }
    )*};
}

macro_rules! compound {
    ($($name:ident: $($method:ident($($ty:ty)?))+;)*) => {$(
        impl<const EXACT: bool> ser::$name for Finite<EXACT> {
            type Ok = ();
            type Error = Error;

            $(fn $method<T: Serialize + ?Sized>(&mut self, $(_: $ty,)? value: &T) -> Result<()> {
                value.serialize(Self)
            })+

            fn end(self) -> Result<()> {
                Ok(())
            }
        }
    )*};
}

type Name = &'static str;

impl<const EXACT: bool> ser::Serializer for Finite<EXACT> {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    fn serialize_f32(self, value: f32) -> Result<()> {
        self.serialize_f64(value.into())
    }

    fn serialize_f64(self, value: f64) -> Result<()> {
        if value.is_finite() {
            return Ok(());
        }
        Err(Error::custom(format_args!("the number is {value}, which JSON cannot express")))
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<()> {
        value.serialize(Self)?;
        // A longer text fails at its fifth byte.
        let mut text = [0; 4];
        if EXACT && serde_json::to_writer(&mut text[..], value).is_ok() && text == *b"null" {
            return Err(Error::custom("a `Some` holds what JSON writes as `null`, like `None`"));
        }
        Ok(())
    }

    accept! {
        serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64) serialize_i128(i128)
        serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64) serialize_u128(u128)
        serialize_bool(bool) serialize_char(char) serialize_str(&str) serialize_bytes(&[u8])
        serialize_none() serialize_unit() serialize_unit_struct(Name) serialize_unit_variant(Name, u32, Name)
        => () = ()
    }

    accept! {
        serialize_seq(Option<usize>) serialize_tuple(usize) serialize_tuple_struct(Name, usize)
        serialize_tuple_variant(Name, u32, Name, usize) serialize_map(Option<usize>)
        serialize_struct(Name, usize) serialize_struct_variant(Name, u32, Name, usize)
        => Self = Self
    }

    descend! { serialize_newtype_struct(Name) serialize_newtype_variant(Name, u32, Name) }
}

compound! {
    SerializeSeq: serialize_element();
    SerializeTuple: serialize_element();
    SerializeTupleStruct: serialize_field();
    SerializeTupleVariant: serialize_field();
    SerializeMap: serialize_key() serialize_value();
    SerializeStruct: serialize_field(Name);
    SerializeStructVariant: serialize_field(Name);
}
