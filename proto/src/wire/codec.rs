//! Message encoding with postcard, rejecting trailing bytes.

use alloc::vec::Vec;
use core::convert::Infallible;

use bytes::Bytes;
use serde::{Serialize, de::DeserializeOwned};

/// The error returned when bytes are not a valid encoding of the expected type, or have trailing
/// data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("malformed protocol message")]
pub struct DecodeError;

/// Encodes a protocol message.
///
/// # Panics
/// Panics if the type cannot be encoded, such as a map of unknown length. No protocol message has
/// such a type.
#[must_use]
pub fn encode<T: Serialize + ?Sized>(value: &T) -> Bytes {
    let mut bytes = Vec::with_capacity(64);
    encode_into(value, &mut bytes);
    bytes.into()
}

/// Appends the encoding of a protocol message to `into`.
///
/// # Panics
/// As [`encode`].
pub fn encode_into<T: Serialize + ?Sized>(value: &T, into: &mut Vec<u8>) {
    postcard::serialize_with_flavor(value, Appender(into))
        .expect("protocol messages can be encoded");
}

/// Appends postcard's output to a buffer.
struct Appender<'a>(&'a mut Vec<u8>);

impl postcard::ser_flavors::Flavor for Appender<'_> {
    type Output = ();
    type PushError = Infallible;
    type FinalizeError = Infallible;

    #[inline]
    fn try_extend(&mut self, bytes: &[u8]) -> Result<(), Infallible> {
        // Most integers take one or two bytes, for which a call of `memcpy` costs more than the copy.
        match *bytes {
            [byte] => self.0.push(byte),
            [first, second] => self.0.extend_from_slice(&[first, second]),
            _ => self.0.extend_from_slice(bytes),
        }
        Ok(())
    }

    #[inline]
    fn try_push(&mut self, byte: u8) -> Result<(), Infallible> {
        self.0.push(byte);
        Ok(())
    }

    fn finalize(self) -> Result<(), Infallible> {
        Ok(())
    }
}

/// Returns the length of a protocol message's encoding, without copying its data.
///
/// # Panics
/// As [`encode`].
#[must_use]
pub fn encoded_len<T: Serialize + ?Sized>(value: &T) -> usize {
    postcard::serialized_size(value).expect("protocol messages can be encoded")
}

/// Decodes a value that occupies all of `bytes`.
///
/// # Errors
/// Returns [`DecodeError`] if the bytes are malformed or truncated, or have trailing data.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
    postcard::from_bytes_exact(bytes).map_err(|_| DecodeError)
}

/// Decodes a value at the start of `bytes` and returns what follows it.
///
/// # Errors
/// [`DecodeError`] if the bytes do not start with such a value.
pub fn decode_first<T: DeserializeOwned>(bytes: &[u8]) -> Result<(T, &[u8]), DecodeError> {
    postcard::take_from_bytes(bytes).map_err(|_| DecodeError)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trailing_bytes_are_an_error() {
        let bytes = encode(&(7u32, true));
        assert_eq!(decode::<(u32, bool)>(&bytes), Ok((7, true)));
        let mut longer = bytes.to_vec();
        longer.push(0);
        assert_eq!(decode::<(u32, bool)>(&longer), Err(DecodeError));
        assert_eq!(decode::<(u32, bool)>(&bytes[..1]), Err(DecodeError));
    }
}
