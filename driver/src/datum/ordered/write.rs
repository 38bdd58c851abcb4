//! The serializer of the order-preserving encoding.

use serde::{Serialize, Serializer, ser};

use super::{END, Unordered, ZERO};

type Result<T = ()> = std::result::Result<T, Unordered>;

/// Serializes values by appending to a vector.
pub(super) struct Writer<'a>(pub(super) &'a mut Vec<u8>);

/// Serializes the elements of a compound value. If `marked`, each gets the `01` prefix of a
/// sequence.
pub(super) struct Parts<'a> {
    into: &'a mut Vec<u8>,
    marked: bool,
}

impl<'a> Writer<'a> {
    fn put(self, bytes: &[u8]) -> Result {
        self.0.extend_from_slice(bytes);
        Ok(())
    }

    const fn parts(self, marked: bool) -> Parts<'a> {
        Parts { into: self.0, marked }
    }

    fn variant(self, index: u32) -> Parts<'a> {
        self.0.extend_from_slice(&index.to_be_bytes());
        self.parts(false)
    }
}

impl Parts<'_> {
    fn put<T: Serialize + ?Sized>(&mut self, value: &T) -> Result {
        if self.marked {
            self.into.push(1);
        }
        value.serialize(Writer(self.into))
    }

    fn end(self) -> Result {
        if self.marked {
            self.into.push(0);
        }
        Ok(())
    }
}

macro_rules! numbers {
    ($($name:ident($number:ty) $flip:expr),* $(,)?) => {$(
        fn $name(self, value: $number) -> Result {
            self.put(&(value ^ $flip).to_be_bytes())
        }
    )*};
}

impl<'a> Serializer for Writer<'a> {
    type Ok = ();
    type Error = Unordered;
    type SerializeSeq = Parts<'a>;
    type SerializeTuple = Parts<'a>;
    type SerializeTupleStruct = Parts<'a>;
    type SerializeTupleVariant = Parts<'a>;
    type SerializeMap = ser::Impossible<(), Unordered>;
    type SerializeStruct = Parts<'a>;
    type SerializeStructVariant = Parts<'a>;

    numbers! {
        serialize_u8(u8) 0, serialize_u16(u16) 0, serialize_u32(u32) 0, serialize_u64(u64) 0,
        serialize_u128(u128) 0,
        serialize_i8(i8) i8::MIN, serialize_i16(i16) i16::MIN, serialize_i32(i32) i32::MIN,
        serialize_i64(i64) i64::MIN, serialize_i128(i128) i128::MIN,
    }

    fn serialize_bool(self, value: bool) -> Result {
        self.put(&[u8::from(value)])
    }

    fn serialize_f32(self, value: f32) -> Result {
        let bits = value.to_bits();
        let flip = if value.is_sign_negative() { u32::MAX } else { 1 << 31 };
        self.put(&(bits ^ flip).to_be_bytes())
    }

    fn serialize_f64(self, value: f64) -> Result {
        let bits = value.to_bits();
        let flip = if value.is_sign_negative() { u64::MAX } else { 1 << 63 };
        self.put(&(bits ^ flip).to_be_bytes())
    }

    fn serialize_char(self, value: char) -> Result {
        self.put(&u32::from(value).to_be_bytes())
    }

    fn serialize_str(self, value: &str) -> Result {
        self.serialize_bytes(value.as_bytes())
    }

    fn serialize_bytes(self, value: &[u8]) -> Result {
        let mut parts = value.split(|byte| *byte == 0);
        self.0.extend_from_slice(parts.next().unwrap_or_default());
        for part in parts {
            self.0.extend_from_slice(&ZERO);
            self.0.extend_from_slice(part);
        }
        self.put(&END)
    }

    fn serialize_none(self) -> Result {
        self.put(&[0])
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result {
        self.0.push(1);
        value.serialize(self)
    }

    fn serialize_unit(self) -> Result {
        Ok(())
    }

    fn serialize_unit_struct(self, _: &'static str) -> Result {
        Ok(())
    }

    fn serialize_unit_variant(self, _: &'static str, index: u32, _: &'static str) -> Result {
        self.variant(index).end()
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &'static str, value: &T) -> Result {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        index: u32,
        _: &'static str,
        value: &T,
    ) -> Result {
        self.variant(index).put(value)
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Parts<'a>> {
        Ok(self.parts(true))
    }

    fn serialize_tuple(self, _: usize) -> Result<Parts<'a>> {
        Ok(self.parts(false))
    }

    fn serialize_tuple_struct(self, _: &'static str, _: usize) -> Result<Parts<'a>> {
        Ok(self.parts(false))
    }

    fn serialize_tuple_variant(
        self,
        _: &'static str,
        index: u32,
        _: &'static str,
        _: usize,
    ) -> Result<Parts<'a>> {
        Ok(self.variant(index))
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Self::SerializeMap> {
        Err(Unordered)
    }

    fn serialize_struct(self, _: &'static str, _: usize) -> Result<Parts<'a>> {
        Ok(self.parts(false))
    }

    fn serialize_struct_variant(
        self,
        _: &'static str,
        index: u32,
        _: &'static str,
        _: usize,
    ) -> Result<Parts<'a>> {
        Ok(self.variant(index))
    }

    fn is_human_readable(&self) -> bool {
        false
    }
}

macro_rules! parts {
    ($($kind:ident $name:ident,)*) => {$(
        impl ser::$kind for Parts<'_> {
            type Ok = ();
            type Error = Unordered;

            fn $name<T: Serialize + ?Sized>(&mut self, value: &T) -> Result {
                self.put(value)
            }

            fn end(self) -> Result {
                Parts::end(self)
            }
        }
    )*};
}

parts! {
    SerializeSeq serialize_element,
    SerializeTuple serialize_element,
    SerializeTupleStruct serialize_field,
    SerializeTupleVariant serialize_field,
}

macro_rules! fields {
    ($($kind:ident)*) => {$(
        impl ser::$kind for Parts<'_> {
            type Ok = ();
            type Error = Unordered;

            fn serialize_field<T: Serialize + ?Sized>(&mut self, _: &'static str, value: &T) -> Result {
                self.put(value)
            }

            fn skip_field(&mut self, _: &'static str) -> Result {
                Err(Unordered)
            }

            fn end(self) -> Result {
                Parts::end(self)
            }
        }
    )*};
}

fields!(SerializeStruct SerializeStructVariant);
