//! Types whose values can travel on a stream.

mod cbor;
mod fields;
mod ordered;
mod shape;
mod staged;
mod strict;

use bytes::{Bytes, BytesMut};
use mosaik_proto::{
    groups::Schema,
    ids::{StreamId, TypeMark},
    streams::StreamType,
};
use serde::{Serialize, de::DeserializeOwned};

pub use self::cbor::Cbor;
use self::fields::fields;

/// A type whose values can travel.
///
/// Implemented for everything that is `Serialize + DeserializeOwned + Send + 'static`, with
/// postcard as the encoding: small and fast, but without names, so both ends need the same type, and
/// values with parts that are left out are refused. [`Cbor`] is for types that change. Implement it by hand
/// for another encoding. Encoding and decoding run in the caller's task, not in the event loop.
pub trait Datum: Sized + Send + 'static {
    /// Why a value could not be encoded.
    type EncodeError: std::error::Error + Send + Sync + 'static;
    /// Why bytes could not be decoded.
    type DecodeError: std::error::Error + Send + Sync + 'static;

    /// The stream of this type when no other is named: the id of its path. Programs that declare the
    /// same type each for themselves meet as well if its name and its fields are the same and the crate
    /// is another one. Name a stream to keep it apart, or to share it whatever becomes of the type.
    #[must_use]
    fn derived_stream_id() -> StreamId {
        core::any::type_name::<Self>().into()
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

    /// Encodes a value.
    ///
    /// # Errors
    /// If this value has no encoding.
    fn encode(&self) -> Result<Bytes, Self::EncodeError>;

    /// Decodes a value from exactly these bytes.
    ///
    /// # Errors
    /// If the bytes are not such a value.
    fn decode(bytes: &[u8]) -> Result<Self, Self::DecodeError>;

    /// Decodes as [`decode`](Self::decode) does, for callers that do not want the reason of a failure. A result that may
    /// hold a small error is copied in unaligned pieces, which takes longer than decoding a small value.
    #[doc(hidden)]
    #[must_use]
    fn decode_or_none(bytes: &[u8]) -> Option<Self> {
        Self::decode(bytes).ok()
    }

    /// Appends the encoding to `into`; what is there stays. On an error `into` may have grown.
    ///
    /// # Errors
    /// As [`encode`](Self::encode).
    #[doc(hidden)]
    #[inline]
    fn encode_into(&self, into: &mut BytesMut) -> Result<(), Self::EncodeError> {
        into.extend_from_slice(&self.encode()?);
        Ok(())
    }

    /// Encodes a value so that bytes have the order of values, where the type has the order of its parts.
    ///
    /// # Errors
    /// If this value has no such encoding.
    #[doc(hidden)]
    fn encode_ordered(&self) -> Result<Bytes, Self::EncodeError> {
        self.encode()
    }

    /// Decodes what [`encode_ordered`](Self::encode_ordered) made.
    ///
    /// # Errors
    /// If the bytes are no such value.
    #[doc(hidden)]
    fn decode_ordered(bytes: &[u8]) -> Result<Self, Self::DecodeError> {
        Self::decode(bytes)
    }

    /// Fails if this encoding is known to be unreadable. Senders ask for the first value, in debug
    /// builds for each.
    ///
    /// # Errors
    /// If such bytes do not decode.
    #[doc(hidden)]
    fn prove(_encoding: &[u8]) -> Result<(), Self::EncodeError> {
        Ok(())
    }

    /// Advice about values that have no encoding; follows the error in messages.
    #[doc(hidden)]
    const ADVICE: &'static str = "";
}

/// The type that names this stream; `None` if something else names it, or if the type's path is the
/// same in all programs.
pub(crate) fn type_of<D: Datum>(stream: &StreamId) -> Option<StreamType> {
    let path = core::any::type_name::<D>();
    if *stream != StreamId::from(path) {
        return None;
    }
    let mark = TypeMark::new(path, D::fields())?;
    Some(StreamType { path, mark })
}

impl<T: Serialize + DeserializeOwned + Send + 'static> Datum for T {
    type EncodeError = postcard::Error;
    type DecodeError = postcard::Error;

    fn fields() -> u64 {
        fields::<T>()
    }

    fn former_fields(enums: &[(&[String], usize)]) -> u64 {
        fields::former_fields::<T>(enums)
    }

    fn describe(root: &str, schema: &mut Schema) {
        shape::describe::<T>(root, schema);
    }

    fn encode(&self) -> Result<Bytes, postcard::Error> {
        let mut bytes = BytesMut::new();
        self.encode_into(&mut bytes)?;
        Ok(bytes.freeze())
    }

    #[inline]
    fn decode(bytes: &[u8]) -> Result<Self, postcard::Error> {
        match postcard::take_from_bytes(bytes)? {
            (value, []) => Ok(value),
            _ => Err(postcard::Error::DeserializeBadEncoding),
        }
    }

    #[inline]
    fn decode_or_none(bytes: &[u8]) -> Option<Self> {
        let mut deserializer = postcard::Deserializer::from_bytes(bytes);
        let value = Self::deserialize(&mut deserializer).ok()?;
        matches!(deserializer.finalize(), Ok([])).then_some(value)
    }

    #[inline]
    fn encode_into(&self, into: &mut BytesMut) -> Result<(), postcard::Error> {
        staged::encode(self, into)
    }

    fn encode_ordered(&self) -> Result<Bytes, postcard::Error> {
        ordered::encode(self).map(Bytes::from).map_err(|_| postcard::Error::SerdeSerCustom)
    }

    fn decode_ordered(bytes: &[u8]) -> Result<Self, postcard::Error> {
        ordered::decode(bytes).map_err(|_| postcard::Error::SerdeDeCustom)
    }

    fn prove(encoding: &[u8]) -> Result<(), postcard::Error> {
        Self::decode(encoding).map(drop)
    }

    const ADVICE: &'static str = "; nobody could read it back: types with `skip_serializing_if`, `flatten`, \
        `untagged` or `tag`, and values like those of `serde_json`, need an encoding with names, `Cbor<T>`";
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

    /// A value that decodes as another one if its first field is left out.
    #[test]
    fn a_part_that_is_left_out_is_refused() {
        let skips = Skips { a: None, b: 1, c: vec![9, 0] };
        assert!(Skips::decode(&postcard::to_stdvec(&skips).unwrap()).is_ok());
        assert_eq!(skips.encode(), Err(postcard::Error::SerdeSerCustom));
        let nested = vec![Some((1, Skips { a: None, b: 1, c: vec![] }))];
        assert_eq!(nested.encode_into(&mut BytesMut::new()), Err(postcard::Error::SerdeSerCustom));
        let whole = Skips { a: Some(1), ..skips };
        assert_eq!(whole.encode().unwrap()[..], postcard::to_stdvec(&whole).unwrap());
    }

    #[test]
    fn what_does_not_decode_is_proved_so() {
        #[derive(Serialize, Deserialize)]
        #[serde(untagged)]
        enum Untagged {
            Number(u32),
        }
        assert!(Untagged::prove(&Untagged::Number(1).encode().unwrap()).is_err());
        assert_eq!(u32::prove(&1u32.encode().unwrap()), Ok(()));
    }
}
