//! Encodes a value with postcard into a stack buffer before appending it to a `BytesMut`.
//!
//! Writing each field directly would reload the `BytesMut`'s length from memory after the previous
//! field's store. The position in the stack buffer stays in a register.

use std::convert::Infallible;

use bytes::{Bytes, BytesMut};
use serde::Serialize;

use super::{
    CodecError,
    serializer_wrapper::{FLAT, PLAIN, Part},
};

/// The size of the stack buffer: small enough to be copied inline, without calling `memcpy`.
const STAGE: usize = 64;

/// Appends the encoding of a value.
#[inline(always)]
pub(super) fn encode<T: Serialize>(value: &T, into: &mut BytesMut) -> Result<(), CodecError> {
    let mut stage = [0; STAGE];
    let at = serialize(value, &mut stage, into)?;
    let length = into.len();
    if into.capacity() - length >= STAGE {
        into.extend_from_slice(&stage);
        into.truncate(length + at);
    } else {
        spill(into, &stage[..at], &[]);
    }
    Ok(())
}

/// Returns the encoding of a value. A short one takes one allocation.
pub(super) fn to_bytes<T: Serialize>(value: &T) -> Result<Bytes, CodecError> {
    let mut stage = [0; STAGE];
    let mut spilled = BytesMut::new();
    let at = serialize(value, &mut stage, &mut spilled)?;
    if spilled.is_empty() {
        return Ok(Bytes::copy_from_slice(&stage[..at]));
    }
    spilled.extend_from_slice(&stage[..at]);
    Ok(spilled.freeze())
}

/// Returns the number of bytes that remain in `stage`. Those before them are in `into`.
#[inline(always)]
fn serialize<T: Serialize>(
    value: &T,
    stage: &mut [u8; STAGE],
    into: &mut BytesMut,
) -> Result<usize, CodecError> {
    let mut serializer = postcard::Serializer::from_flavor(Staged { stage, at: 0, into });
    let written = if const { std::mem::needs_drop::<T>() } {
        Part::<_, PLAIN>(value).serialize(&mut serializer)
    } else {
        Part::<_, FLAT>(value).serialize(&mut serializer)
    };
    written.map_err(CodecError::of_encoding)?;
    serializer.finalize().map_err(CodecError::of_encoding)
}

/// Returns true for the serializer of this module, whose failures lead to a round trip.
pub(super) fn is_own<S>() -> bool {
    std::any::type_name::<S>().contains(module_path!())
}

struct Staged<'a> {
    stage: &'a mut [u8; STAGE],
    at: usize,
    into: &'a mut BytesMut,
}

impl postcard::ser_flavors::Flavor for Staged<'_> {
    type Output = usize;
    type PushError = Infallible;
    type FinalizeError = Infallible;

    #[inline(always)]
    fn try_push(&mut self, byte: u8) -> Result<(), Infallible> {
        self.try_extend(&[byte])
    }

    #[inline(always)]
    fn try_extend(&mut self, bytes: &[u8]) -> Result<(), Infallible> {
        let end = self.at + bytes.len();
        if let Some(room) = self.stage.get_mut(self.at..end) {
            room.copy_from_slice(bytes);
            self.at = end;
        } else {
            spill(self.into, &self.stage[..self.at], bytes);
            self.at = 0;
        }
        Ok(())
    }

    fn finalize(self) -> Result<usize, Infallible> {
        Ok(self.at)
    }
}

#[cold]
fn spill(into: &mut BytesMut, staged: &[u8], more: &[u8]) {
    // A new buffer gets room for the fields that follow a long one.
    let spare = if into.capacity() == 0 { STAGE } else { 0 };
    into.reserve(staged.len() + more.len() + spare);
    into.extend_from_slice(staged);
    into.extend_from_slice(more);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_equals_postcard_at_every_buffer_boundary() {
        for length in 0..3 * STAGE {
            let value = (vec![7u8; length], 1.5f64, "x".repeat(length / 2), u64::MAX);
            let expected = [b"before", &postcard::to_vec(&value).unwrap()[..]].concat();
            assert_eq!(to_bytes(&value).unwrap(), expected[6..]);
            for capacity in [0, expected.len(), 1_000] {
                let mut into = BytesMut::with_capacity(capacity);
                into.extend_from_slice(b"before");
                encode(&value, &mut into).unwrap();
                assert_eq!(into, expected);
            }
        }
    }
}
