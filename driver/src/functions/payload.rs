//! Encodes and decodes the argument and the response of a call.

use bytes::Bytes;
use mosaik_os::internal::allocator;
use mosaik_proto::limits;

use crate::datum::{Datum, decode_as_slice};

pub(super) fn encode<T: Datum>(value: &T) -> Result<Bytes, T::EncodeError> {
    let payload = value.encode()?;
    if is_large(&payload) {
        allocator::reuse_large_blocks();
    }
    Ok(payload)
}

pub(super) fn decode<T: Datum>(payload: &Bytes) -> Result<T, T::DecodeError> {
    // A small payload is copied, because it is a slice of a receive buffer that it would keep alive.
    if is_large(payload) {
        allocator::reuse_large_blocks();
        if let Some(value) = decode_as_slice(payload, payload) {
            return Ok(value);
        }
    }
    T::decode(payload)
}

/// Returns true for a payload of several parts, which the receiver joins in a buffer of its size.
const fn is_large(payload: &Bytes) -> bool {
    payload.len() > limits::CALL_PART
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_large_bytes_share_the_buffer_of_their_payload() {
        for (length, is_shared) in [(100, false), (limits::CALL_PART, true)] {
            let value: Bytes = (0..length).map(|at| at as u8).collect();
            let payload = encode(&value).unwrap();
            let decoded = decode::<Bytes>(&payload).unwrap();
            assert_eq!(decoded, value);
            assert_eq!(payload.as_ptr_range().contains(&decoded.as_ptr()), is_shared);
            assert_eq!(decode::<Vec<u8>>(&payload).unwrap(), value);
        }
    }

    #[test]
    fn a_large_payload_of_the_wrong_length_is_an_error() {
        let payload = encode(&Bytes::from(vec![7; 2 * limits::CALL_PART])).unwrap();
        let longer = Bytes::from([&payload[..], &[0]].concat());
        for invalid in [payload.slice(..payload.len() - 1), longer] {
            assert_eq!(decode::<Bytes>(&invalid), Err(Bytes::decode(&invalid).unwrap_err()));
        }
    }
}
