//! Limits how deeply a value nests, so that a recursive type overflows no stack (WIRE-12).
//!
//! A type recurses through an option, a sequence, a map or a variant, so those are the levels. It also
//! owns an allocation, so a part without drop glue is read with no count at all. The count belongs to
//! the thread, because a [`Cbor`](super::Cbor) starts another serializer inside the first.

use std::{cell::Cell, fmt, marker::PhantomData, mem::needs_drop};

use mosaik_proto::limits::{NESTING, NESTING_STACK_BYTES};
use serde::{
    Deserialize, Deserializer,
    de::{self, DeserializeSeed, EnumAccess, MapAccess, SeqAccess, VariantAccess, Visitor},
};

use super::CodecError;

/// The levels that most values stay within, and for which the stack is not measured.
const SHALLOW: usize = 3;

thread_local! {
    static DEPTH: Cell<usize> = const { Cell::new(0) };
    /// An address on the stack at the depth [`SHALLOW`].
    static STACK_BASE: Cell<usize> = const { Cell::new(0) };
    /// Carries the cause past the error types of the formats, which keep none.
    static IS_REFUSED: Cell<bool> = const { Cell::new(false) };
}

/// One level of the value that this thread reads or writes. It ends when it is dropped.
pub(super) struct Level(());

impl Level {
    #[inline]
    pub(super) fn enter() -> Result<Self, CodecError> {
        let depth = DEPTH.get();
        if depth >= SHALLOW && !has_room(depth) {
            return Err(refuse());
        }
        DEPTH.set(depth + 1);
        Ok(Self(()))
    }

    /// Enters a level to read a `T`, unless that cannot be recursive.
    #[inline]
    fn of<T, E: de::Error>() -> Result<Option<Self>, E> {
        if needs_drop::<T>() { Self::enter().map(Some).map_err(E::custom) } else { Ok(None) }
    }
}

impl Drop for Level {
    #[inline]
    fn drop(&mut self) {
        DEPTH.set(DEPTH.get() - 1);
    }
}

/// A type with large frames would overflow the stack within the limit of levels.
#[cold]
fn has_room(depth: usize) -> bool {
    let here = (&raw const depth).addr();
    if depth == SHALLOW {
        STACK_BASE.set(here);
    }
    depth < NESTING && STACK_BASE.get().abs_diff(here) < NESTING_STACK_BYTES
}

/// Returns the error for a value that is too deep, and notes it for [`cause`].
#[cold]
pub(super) fn refuse() -> CodecError {
    IS_REFUSED.set(true);
    CodecError::TooDeep
}

/// Returns the cause of a failure, which is `error` unless a level was refused since the last call.
#[cold]
pub(super) fn cause(error: CodecError) -> CodecError {
    if IS_REFUSED.take() { CodecError::TooDeep } else { error }
}

/// Wraps a value, or anything that serde reads one with, so that its levels are counted.
pub(super) struct Limited<T>(pub(super) T);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Limited<T> {
    #[inline]
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        read(from).map(Self)
    }
}

/// Deserializes a value within the limit.
#[inline(always)]
pub(super) fn read<'de, T: Deserialize<'de>, D: Deserializer<'de>>(from: D) -> Result<T, D::Error> {
    Limited(PhantomData).deserialize(from)
}

/// Deserializes within the limit of nesting, for a caller that needs no [`CodecError`].
///
/// # Errors
/// If the seed fails, or the value is too deep.
pub fn read_limited<'de, T: DeserializeSeed<'de>, D: Deserializer<'de>>(
    seed: T,
    from: D,
) -> Result<T::Value, D::Error> {
    Limited(seed).deserialize(from).inspect_err(|_| IS_REFUSED.set(false))
}

impl<'de, T: DeserializeSeed<'de>> DeserializeSeed<'de> for Limited<T> {
    type Value = T::Value;

    #[inline(always)]
    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<T::Value, D::Error> {
        if const { needs_drop::<T::Value>() } {
            self.0.deserialize(Limited(from))
        } else {
            self.0.deserialize(from)
        }
    }
}

/// Forwards methods that take a visitor, which `$wrap` wraps.
macro_rules! requests {
    ($wrap:expr => $($method:ident($($arg:ident: $type:ty),*))*) => {$(
        #[inline(always)]
        fn $method<V: Visitor<'de>>(self, $($arg: $type,)* visitor: V) -> Result<V::Value, D::Error> {
            self.0.$method($($arg,)* $wrap(visitor))
        }
    )*};
}

type Name = &'static str;

impl<'de, D: Deserializer<'de>> Deserializer<'de> for Limited<D> {
    type Error = D::Error;

    requests! { std::convert::identity =>
        deserialize_bool() deserialize_char() deserialize_f32() deserialize_f64()
        deserialize_i8() deserialize_i16() deserialize_i32() deserialize_i64() deserialize_i128()
        deserialize_u8() deserialize_u16() deserialize_u32() deserialize_u64() deserialize_u128()
        deserialize_str() deserialize_string() deserialize_bytes() deserialize_byte_buf()
        deserialize_unit() deserialize_unit_struct(name: Name)
        deserialize_identifier() deserialize_ignored_any()
    }

    requests! { Visit::<_, true> =>
        deserialize_any() deserialize_option() deserialize_seq() deserialize_map()
        deserialize_enum(name: Name, variants: &'static [Name])
    }

    requests! { Visit::<_, false> =>
        deserialize_newtype_struct(name: Name) deserialize_tuple(len: usize)
        deserialize_tuple_struct(name: Name, len: usize)
        deserialize_struct(name: Name, fields: &'static [Name])
    }

    #[inline]
    fn is_human_readable(&self) -> bool {
        self.0.is_human_readable()
    }
}

impl<'de, A: EnumAccess<'de>> EnumAccess<'de> for Limited<A> {
    type Error = A::Error;
    type Variant = Limited<A::Variant>;

    #[inline(always)]
    fn variant_seed<T: DeserializeSeed<'de>>(
        self,
        seed: T,
    ) -> Result<(T::Value, Self::Variant), A::Error> {
        self.0.variant_seed(seed).map(|(name, content)| (name, Limited(content)))
    }
}

impl<'de, D: VariantAccess<'de>> VariantAccess<'de> for Limited<D> {
    type Error = D::Error;

    #[inline(always)]
    fn unit_variant(self) -> Result<(), D::Error> {
        self.0.unit_variant()
    }

    #[inline]
    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value, D::Error> {
        let _level = Level::of::<T::Value, D::Error>()?;
        self.0.newtype_variant_seed(Limited(seed))
    }

    requests! { Visit::<_, true> => tuple_variant(len: usize) struct_variant(fields: &'static [Name]) }
}

/// Wraps a visitor. `IS_LEVEL` is false for the fields of a struct or tuple.
struct Visit<V, const IS_LEVEL: bool>(V);

/// Forwards the methods for primitive values.
macro_rules! visits {
    ($($method:ident($($value:ident: $type:ty)?))*) => {$(
        #[inline]
        fn $method<E: de::Error>(self, $($value: $type)?) -> Result<V::Value, E> {
            self.0.$method($($value)?)
        }
    )*};
}

impl<'de, V: Visitor<'de>, const IS_LEVEL: bool> Visitor<'de> for Visit<V, IS_LEVEL> {
    type Value = V::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.expecting(f)
    }

    visits! {
        visit_bool(it: bool) visit_char(it: char) visit_f32(it: f32) visit_f64(it: f64)
        visit_i8(it: i8) visit_i16(it: i16) visit_i32(it: i32) visit_i64(it: i64) visit_i128(it: i128)
        visit_u8(it: u8) visit_u16(it: u16) visit_u32(it: u32) visit_u64(it: u64) visit_u128(it: u128)
        visit_str(it: &str) visit_borrowed_str(it: &'de str) visit_string(it: String)
        visit_bytes(it: &[u8]) visit_borrowed_bytes(it: &'de [u8]) visit_byte_buf(it: Vec<u8>)
        visit_none() visit_unit()
    }

    #[inline]
    fn visit_some<D: Deserializer<'de>>(self, from: D) -> Result<V::Value, D::Error> {
        let _level = Level::of::<V::Value, D::Error>()?;
        self.0.visit_some(Limited(from))
    }

    #[inline(always)]
    fn visit_newtype_struct<D: Deserializer<'de>>(self, from: D) -> Result<V::Value, D::Error> {
        self.0.visit_newtype_struct(Limited(from))
    }

    #[inline(always)]
    fn visit_seq<A: SeqAccess<'de>>(self, parts: A) -> Result<V::Value, A::Error> {
        self.0.visit_seq(Parts::<A, IS_LEVEL>(parts))
    }

    #[inline(always)]
    fn visit_map<A: MapAccess<'de>>(self, parts: A) -> Result<V::Value, A::Error> {
        self.0.visit_map(Parts::<A, IS_LEVEL>(parts))
    }

    #[inline(always)]
    fn visit_enum<A: EnumAccess<'de>>(self, variant: A) -> Result<V::Value, A::Error> {
        self.0.visit_enum(Limited(variant))
    }
}

/// The parts of a compound value. They enter its level, because only they show their types.
struct Parts<A, const IS_LEVEL: bool>(A);

/// Forwards methods that read one part.
macro_rules! parts {
    ($($method:ident -> $part:ty;)*) => {
        $(
            #[inline]
            fn $method<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<$part, A::Error> {
                if const { IS_LEVEL && needs_drop::<T::Value>() } {
                    let _level = Level::of::<T::Value, A::Error>()?;
                    return self.0.$method(Limited(seed));
                }
                self.0.$method(Limited(seed))
            }
        )*

        #[inline]
        fn size_hint(&self) -> Option<usize> {
            self.0.size_hint()
        }
    };
}

impl<'de, A: SeqAccess<'de>, const IS_LEVEL: bool> SeqAccess<'de> for Parts<A, IS_LEVEL> {
    type Error = A::Error;

    parts! { next_element_seed -> Option<T::Value>; }
}

impl<'de, A: MapAccess<'de>, const IS_LEVEL: bool> MapAccess<'de> for Parts<A, IS_LEVEL> {
    type Error = A::Error;

    parts! { next_key_seed -> Option<T::Value>; next_value_seed -> T::Value; }
}

#[cfg(test)]
mod tests;
