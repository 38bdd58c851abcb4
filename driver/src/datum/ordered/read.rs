//! The deserializer of the order-preserving encoding.

use serde::{
    Deserializer,
    de::{DeserializeSeed, EnumAccess, SeqAccess, VariantAccess, Visitor, value::U32Deserializer},
};

use super::{END, Unordered, ZERO};
use crate::datum::forward_macros::{deserializer_defaults, variant_defaults};

type Result<T> = std::result::Result<T, Unordered>;

/// Deserializes values from the remaining bytes.
pub(super) struct Reader<'a>(pub(super) &'a [u8]);

impl Reader<'_> {
    fn take<const N: usize>(&mut self) -> Result<[u8; N]> {
        let (taken, rest) = self.0.split_first_chunk().ok_or(Unordered)?;
        self.0 = rest;
        Ok(*taken)
    }

    /// Reads a byte that must be 0 or 1.
    fn flag(&mut self) -> Result<bool> {
        match self.take()? {
            [0] => Ok(false),
            [1] => Ok(true),
            _ => Err(Unordered),
        }
    }

    fn text(&mut self) -> Result<Vec<u8>> {
        let mut text = Vec::new();
        loop {
            let zero = self.0.iter().position(|byte| *byte == 0).ok_or(Unordered)?;
            text.extend_from_slice(&self.0[..zero]);
            self.0 = &self.0[zero..];
            match self.take()? {
                END => return Ok(text),
                ZERO => text.push(0),
                _ => return Err(Unordered),
            }
        }
    }
}

macro_rules! numbers {
    ($($name:ident $visit:ident($number:ty) $flip:expr),* $(,)?) => {$(
        fn $name<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
            visitor.$visit(<$number>::from_be_bytes(self.take()?) ^ $flip)
        }
    )*};
}

impl<'de> Deserializer<'de> for &mut Reader<'_> {
    type Error = Unordered;

    numbers! {
        deserialize_u8 visit_u8(u8) 0, deserialize_u16 visit_u16(u16) 0,
        deserialize_u32 visit_u32(u32) 0, deserialize_u64 visit_u64(u64) 0,
        deserialize_u128 visit_u128(u128) 0,
        deserialize_i8 visit_i8(i8) i8::MIN, deserialize_i16 visit_i16(i16) i16::MIN,
        deserialize_i32 visit_i32(i32) i32::MIN, deserialize_i64 visit_i64(i64) i64::MIN,
        deserialize_i128 visit_i128(i128) i128::MIN,
    }

    /// Fails, because the encoding is not self-describing.
    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value> {
        Err(Unordered)
    }

    serde::forward_to_deserialize_any! { map identifier ignored_any }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_bool(self.flag()?)
    }

    fn deserialize_f32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let bits = u32::from_be_bytes(self.take()?);
        let flip = if bits >> 31 == 0 { u32::MAX } else { 1 << 31 };
        visitor.visit_f32(f32::from_bits(bits ^ flip))
    }

    fn deserialize_f64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let bits = u64::from_be_bytes(self.take()?);
        let flip = if bits >> 63 == 0 { u64::MAX } else { 1 << 63 };
        visitor.visit_f64(f64::from_bits(bits ^ flip))
    }

    fn deserialize_char<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_char(char::from_u32(u32::from_be_bytes(self.take()?)).ok_or(Unordered)?)
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_string(String::from_utf8(self.text()?).map_err(|_| Unordered)?)
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_str(visitor)
    }

    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_byte_buf(self.text()?)
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_bytes(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        if self.flag()? { visitor.visit_some(self) } else { visitor.visit_none() }
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_unit()
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value> {
        visitor.visit_unit()
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_seq(Elements(self))
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value> {
        visitor.visit_seq(Parts { reader: self, left: len })
    }

    deserializer_defaults!();

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        self.deserialize_tuple(fields.len(), visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        visitor.visit_enum(self)
    }
}

/// The elements of a sequence.
struct Elements<'a, 'b>(&'a mut Reader<'b>);

impl<'de> SeqAccess<'de> for Elements<'_, '_> {
    type Error = Unordered;

    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>> {
        self.0.flag()?.then(|| seed.deserialize(&mut *self.0)).transpose()
    }
}

/// The fields of a tuple or struct, whose number the type determines.
struct Parts<'a, 'b> {
    reader: &'a mut Reader<'b>,
    left: usize,
}

impl<'de> SeqAccess<'de> for Parts<'_, '_> {
    type Error = Unordered;

    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>> {
        let Some(left) = self.left.checked_sub(1) else { return Ok(None) };
        self.left = left;
        seed.deserialize(&mut *self.reader).map(Some)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.left)
    }
}

impl<'de> EnumAccess<'de> for &mut Reader<'_> {
    type Error = Unordered;
    type Variant = Self;

    fn variant_seed<V: DeserializeSeed<'de>>(self, seed: V) -> Result<(V::Value, Self)> {
        let index = u32::from_be_bytes(self.take()?);
        Ok((seed.deserialize(U32Deserializer::new(index))?, self))
    }
}

impl<'de> VariantAccess<'de> for &mut Reader<'_> {
    type Error = Unordered;

    fn unit_variant(self) -> Result<()> {
        Ok(())
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value> {
        seed.deserialize(self)
    }

    variant_defaults!();
}
