//! The [`Datum`] trait: how values are serialized for streams, functions (RPC) and groups.

mod canonical;
mod cbor;
mod codec_error;
mod field_hash;
mod forward_macros;
mod layout;
mod nesting;
mod ordered;
mod round_trip;
mod schema_probe;
mod serializer_wrapper;
mod stack_buffer;
mod trace;

use std::any::{Any, type_name};

use bytes::{Bytes, BytesMut};
use mosaik_proto::{groups::Schema, ids::StreamId, internal::Layout};
use serde::{Serialize, de::DeserializeOwned};

use self::field_hash::fields;
pub(crate) use self::layout::layout_of;
pub use self::{
    canonical::Canonical,
    cbor::Cbor,
    codec_error::CodecError,
    field_hash::{nth_placeholder, placeholder_count},
    nesting::read_limited,
    ordered::tuple_elements,
};

/// A type whose values can be sent between nodes.
///
/// It is implemented for every `Serialize + DeserializeOwned + Send + 'static` type, using
/// postcard. That encoding is compact and fast but has no field names, so both ends need the same
/// type. A value is rejected if it writes other fields than it reads, or has a `#[serde(other)]` variant
/// or one that follows a `#[serde(skip)]` one. Use [`Cbor`] for types that evolve, or implement this trait
/// by hand for another encoding.
///
/// A value of more than [`NESTING`](mosaik_proto::limits::NESTING) levels is neither encoded nor decoded.
///
/// Encoding and decoding run in the caller's task, not in the event loop.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be sent between nodes",
    label = "needs `Serialize`, `Deserialize`, `Send` and `'static`",
    note = "for a type of your own, add `#[derive(serde::Serialize, serde::Deserialize)]`, and borrow nothing",
    note = "as the error of a function, use `String` or such a type, and convert other errors with \
            `.map_err(|error| error.to_string())`"
)]
pub trait Datum: Sized + Send + 'static {
    /// The error returned when a value cannot be encoded.
    type EncodeError: std::error::Error + Send + Sync + 'static;
    /// The error returned when bytes cannot be decoded.
    type DecodeError: std::error::Error + Send + Sync + 'static;

    /// Returns the default stream id of this type: a hash of its path.
    ///
    /// Programs that each declare the type in their own crate also connect, if its name and fields
    /// are the same. Set an explicit stream id to separate streams of one type, or to keep the id
    /// when the type is renamed.
    #[must_use]
    fn derived_stream_id() -> StreamId {
        type_name::<Self>().into()
    }

    /// A hash of the type's fields, to compare it with a type of the same name in another program.
    /// Zero if the fields are not known.
    #[doc(hidden)]
    #[must_use]
    fn fields() -> u64 {
        0
    }

    /// The hash that [`fields`](Self::fields) gave when each of these enums, identified by its variants,
    /// had only the given number of them.
    #[doc(hidden)]
    #[must_use]
    fn former_fields(_enums: &[(&[String], usize)]) -> u64 {
        Self::fields()
    }

    /// Adds the structure of the type to a schema, as far as it is known.
    #[doc(hidden)]
    fn describe(_root: &str, _schema: &mut Schema) {}

    /// Returns the structure of the type by position, as far as it is known.
    #[doc(hidden)]
    #[must_use]
    fn layout(_root: &str) -> Layout {
        Layout::default()
    }

    /// Encodes a value.
    ///
    /// # Errors
    /// If the value cannot be represented in this encoding.
    fn encode(&self) -> Result<Bytes, Self::EncodeError>;

    /// Decodes a value from exactly these bytes.
    ///
    /// # Errors
    /// If the bytes are not the encoding of one value.
    fn decode(bytes: &[u8]) -> Result<Self, Self::DecodeError>;

    /// Like [`decode`](Self::decode), without the error. Copying a `Result` with a small error uses
    /// unaligned moves, which cost more than decoding a small value.
    #[doc(hidden)]
    #[must_use]
    fn decode_or_none(bytes: &[u8]) -> Option<Self> {
        Self::decode(bytes).ok()
    }

    /// Appends the encoding to `into`. After an error, `into` may hold a partial encoding.
    ///
    /// # Errors
    /// As [`encode`](Self::encode).
    #[doc(hidden)]
    #[inline]
    fn encode_into(&self, into: &mut BytesMut) -> Result<(), Self::EncodeError> {
        into.extend_from_slice(&self.encode()?);
        Ok(())
    }

    /// Encodes a value so that the bytes sort like the values, provided that the type's `Ord` is
    /// derived.
    ///
    /// # Errors
    /// If the value has no order-preserving encoding.
    #[doc(hidden)]
    fn encode_ordered(&self) -> Result<Bytes, Self::EncodeError> {
        self.encode()
    }

    /// Decodes the output of [`encode_ordered`](Self::encode_ordered).
    ///
    /// # Errors
    /// If the bytes are not the ordered encoding of one value.
    #[doc(hidden)]
    fn decode_ordered(bytes: &[u8]) -> Result<Self, Self::DecodeError> {
        Self::decode(bytes)
    }

    /// Checks that an encoded value can be decoded. Senders call it for their first value, and in
    /// debug builds for every value.
    ///
    /// # Errors
    /// If the bytes cannot be decoded.
    #[doc(hidden)]
    fn prove(_encoding: &[u8]) -> Result<(), Self::EncodeError> {
        Ok(())
    }

    /// Returns the form in which values are compared if their encodings differ.
    #[doc(hidden)]
    fn canonical(&self) -> Option<Canonical> {
        None
    }

    /// Returns what to append to the error of a value that does not encode, or does not decode again.
    #[doc(hidden)]
    fn encoding_advice(&self) -> String {
        String::new()
    }
}

/// Decodes a part of `buffer` without a copy, if `D` is [`Bytes`] and the encoding is valid.
#[inline]
pub(crate) fn decode_as_slice<D: Datum>(buffer: &Bytes, encoding: &[u8]) -> Option<D> {
    let mut value = None;
    let bytes = (&mut value as &mut dyn Any).downcast_mut::<Option<Bytes>>()?;
    if let Ok(content) = postcard::from_bytes_exact::<&[u8]>(encoding) {
        *bytes = Some(buffer.slice_ref(content));
    }
    value
}

#[diagnostic::do_not_recommend]
impl<T: Serialize + DeserializeOwned + Send + 'static> Datum for T {
    type EncodeError = CodecError;
    type DecodeError = CodecError;

    fn fields() -> u64 {
        fields::<T>()
    }

    fn former_fields(enums: &[(&[String], usize)]) -> u64 {
        field_hash::former_fields::<T>(enums)
    }

    fn describe(root: &str, schema: &mut Schema) {
        schema_probe::describe::<T>(root, schema);
    }

    fn layout(root: &str) -> Layout {
        layout::derive(type_name::<T>(), root, |route, sample| {
            schema_probe::run::<T>(route, None, sample)
        })
    }

    fn encode(&self) -> Result<Bytes, CodecError> {
        stack_buffer::to_bytes(self).or_else(|_| round_trip::encode(self).map_err(|it| it.0))
    }

    #[inline]
    fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        let mut deserializer = postcard::Deserializer::from_bytes(bytes);
        let value = nesting::read(&mut deserializer).map_err(CodecError::of_decoding)?;
        matches!(deserializer.finalize(), Ok([])).then_some(value).ok_or(CodecError::Malformed)
    }

    #[inline]
    fn decode_or_none(bytes: &[u8]) -> Option<Self> {
        let mut deserializer = postcard::Deserializer::from_bytes(bytes);
        let value = nesting::read(&mut deserializer).map_err(CodecError::of_decoding).ok()?;
        matches!(deserializer.finalize(), Ok([])).then_some(value)
    }

    #[inline]
    fn encode_into(&self, into: &mut BytesMut) -> Result<(), CodecError> {
        let start = into.len();
        stack_buffer::encode(self, into).or_else(|_| {
            into.truncate(start);
            round_trip::encode(self).map(|bytes| into.extend_from_slice(&bytes)).map_err(|it| it.0)
        })
    }

    fn encode_ordered(&self) -> Result<Bytes, CodecError> {
        ordered::encode(self).map(Bytes::from).map_err(|_| nesting::cause(CodecError::Unencodable))
    }

    fn decode_ordered(bytes: &[u8]) -> Result<Self, CodecError> {
        ordered::decode(bytes).map_err(|_| nesting::cause(CodecError::Malformed))
    }

    fn prove(encoding: &[u8]) -> Result<(), CodecError> {
        Self::decode(encoding).map(drop)
    }

    fn canonical(&self) -> Option<Canonical> {
        Canonical::of(self)
    }

    fn encoding_advice(&self) -> String {
        round_trip::encode(self).err().map(|it| format!("; {}", it.1)).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;

    use super::*;

    #[derive(Debug, Serialize, Deserialize)]
    struct Skips {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        a: Option<u8>,
        b: u8,
        c: Vec<u8>,
    }

    /// Without its first field, this value would silently decode as a different one.
    #[test]
    fn a_skipped_field_is_rejected() {
        let skips = Skips { a: None, b: 1, c: vec![9, 0] };
        assert!(Skips::decode(&postcard::to_vec(&skips).unwrap()).is_ok());
        assert_eq!(skips.encode(), Err(CodecError::Unencodable));
        let nested = vec![Some((1, Skips { a: None, b: 1, c: vec![] }))];
        assert_eq!(nested.encode_into(&mut BytesMut::new()), Err(CodecError::Unencodable));
        let whole = Skips { a: Some(1), ..skips };
        assert_eq!(whole.encode().unwrap()[..], postcard::to_vec(&whole).unwrap());
    }

    #[test]
    fn prove_detects_an_undecodable_encoding() {
        #[derive(Serialize, Deserialize)]
        #[serde(untagged)]
        enum Untagged {
            Number(u32),
        }
        assert!(Untagged::prove(&Untagged::Number(1).encode().unwrap()).is_err());
        assert_eq!(u32::prove(&1u32.encode().unwrap()), Ok(()));
    }
}
