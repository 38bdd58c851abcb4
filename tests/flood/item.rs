//! Numbered items of a fixed size.

use std::convert::Infallible;

use mosaik::{Bytes, Datum};

use crate::common::CodecError;

/// The size of an item in bytes.
pub(crate) const BYTES: usize = 1024;

/// An item that carries only its number, repeated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Item(pub(crate) u64);

impl Datum for Item {
    type EncodeError = Infallible;
    type DecodeError = CodecError;

    fn encode(&self) -> Result<Bytes, Infallible> {
        let mut bytes = vec![self.0 as u8; BYTES];
        bytes[..8].copy_from_slice(&self.0.to_le_bytes());
        Ok(bytes.into())
    }

    fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        let (number, rest) = bytes.split_first_chunk().ok_or(CodecError)?;
        let number = u64::from_le_bytes(*number);
        let whole = bytes.len() == BYTES && rest == [number as u8; BYTES - 8];
        if whole { Ok(Self(number)) } else { Err(CodecError) }
    }
}
