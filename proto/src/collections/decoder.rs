//! Decodes a collection's snapshot while its bytes arrive.

#[cfg(test)]
mod tests;

use alloc::{boxed::Box, vec::Vec};

use serde::de::DeserializeOwned;

use crate::{limits, wire::DecodeError};

/// Decodes consecutive values from a source of bytes. It buffers one value and one piece.
#[derive(derive_more::Debug)]
#[debug("Decoder {{ left: {left:?}, .. }}")]
pub struct Decoder<'a> {
    fill: Fill<'a>,
    buffer: Vec<u8>,
    /// The offset of the first byte in `buffer` that is not decoded.
    at: usize,
    /// The bytes that are left of the current section; `None` outside of one.
    left: Option<u64>,
}

type Fill<'a> = Box<dyn FnMut(&mut Vec<u8>) -> bool + 'a>;

impl<'a> Decoder<'a> {
    /// Creates a decoder. `fill` appends the next piece to the buffer, or returns false at the end.
    pub fn new(fill: impl FnMut(&mut Vec<u8>) -> bool + 'a) -> Self {
        Self { fill: Box::new(fill), buffer: Vec::new(), at: 0, left: None }
    }

    /// Creates a decoder of bytes that are in memory.
    #[must_use]
    pub fn of(bytes: &'a [u8]) -> Self {
        let mut pieces = bytes.chunks(limits::SNAPSHOT_PIECE);
        Self::new(move |into| pieces.next().map(|piece| into.extend_from_slice(piece)).is_some())
    }

    /// Returns true if the source or the current section has more bytes.
    pub fn has_more(&mut self) -> bool {
        match self.left {
            // A truncated section must fail to decode, and not pass for a shorter one.
            Some(left) => left > 0,
            None => !self.peek(1).is_empty(),
        }
    }

    /// Decodes the next value.
    ///
    /// # Errors
    /// [`DecodeError`] if the bytes are malformed, or end within the value.
    pub fn decode<T: DeserializeOwned>(&mut self) -> Result<T, DecodeError> {
        loop {
            let bytes = self.buffered();
            let taken = postcard::take_from_bytes(bytes);
            match taken.map(|(value, rest)| (value, bytes.len() - rest.len())) {
                Ok((value, length)) => {
                    self.advance(length);
                    return Ok(value);
                }
                Err(postcard::DeserializerError::Decode(postcard::DecodeError::Pop(_)))
                    if self.refill() => {}
                Err(_) => return Err(DecodeError),
            }
        }
    }

    /// Decodes the last value of the source or the current section.
    ///
    /// # Errors
    /// As [`decode`](Self::decode), and if more bytes follow.
    pub fn decode_last<T: DeserializeOwned>(&mut self) -> Result<T, DecodeError> {
        let value = self.decode()?;
        if self.has_more() { Err(DecodeError) } else { Ok(value) }
    }

    /// Calls `decode` with a decoder that ends after the next `length` bytes.
    ///
    /// # Errors
    /// The error of `decode`, or [`DecodeError`] unless it has decoded exactly these bytes.
    pub fn section<T, E: From<DecodeError>>(
        &mut self,
        length: u64,
        decode: impl FnOnce(&mut Self) -> Result<T, E>,
    ) -> Result<T, E> {
        let after =
            self.left.map(|left| left.checked_sub(length).ok_or(DecodeError)).transpose()?;
        self.left = Some(length);
        let value = decode(self)?;
        if self.has_more() {
            return Err(DecodeError.into());
        }
        self.left = after;
        Ok(value)
    }

    /// Skips `prefix` and returns true, if the next bytes are equal to it.
    pub(super) fn skip(&mut self, prefix: &[u8]) -> bool {
        let found = self.peek(prefix.len()).starts_with(prefix);
        if found {
            self.advance(prefix.len());
        }
        found
    }

    /// Returns at least the next `count` bytes, unless fewer are left.
    fn peek(&mut self, count: usize) -> &[u8] {
        while self.buffered().len() < count && self.refill() {}
        self.buffered()
    }

    fn buffered(&self) -> &[u8] {
        let bytes = &self.buffer[self.at..];
        self.left.map_or(bytes, |left| &bytes[..left.min(bytes.len() as u64) as usize])
    }

    fn advance(&mut self, count: usize) {
        self.at += count;
        self.left = self.left.map(|left| left - count as u64);
    }

    /// Reads another piece. Returns false if the source or the current section has no more.
    fn refill(&mut self) -> bool {
        if self.left == Some(self.buffered().len() as u64) {
            return false;
        }
        self.buffer.drain(..self.at);
        self.at = 0;
        (self.fill)(&mut self.buffer)
    }
}
