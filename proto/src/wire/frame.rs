//! Length-prefixed frames: their header, and reassembling them from a byte stream.

use bytes::{Buf as _, Bytes, BytesMut};

use crate::limits;

/// The length of a frame header, which holds the kind and the payload length.
pub const HEADER_LEN: usize = 5;

/// A frame with its payload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frame {
    /// The frame type, as defined by the channel's protocol.
    pub kind: u8,
    /// The bytes that follow the header.
    pub payload: Bytes,
}

/// Encodes the header of a frame with the given kind and payload length.
#[must_use]
pub const fn header(kind: u8, length: u32) -> [u8; HEADER_LEN] {
    let [a, b, c, d] = length.to_be_bytes();
    [kind, a, b, c, d]
}

/// The error for an invalid frame header. The channel must be closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    /// The protocol has no frames of this kind.
    #[error("frame kind {0} is unknown")]
    UnknownKind(u8),
    /// The declared length exceeds the limit for this kind of frame. Nothing was allocated for it.
    #[error("frame of kind {kind} declares {length} bytes, above its limit of {limit}")]
    TooLong {
        /// The kind of the frame.
        kind: u8,
        /// The payload length that the header declares.
        length: u32,
        /// The maximum payload length for this kind of frame.
        limit: u32,
    },
}

/// Reassembles frames from chunks with arbitrary boundaries.
///
/// A payload within a single chunk is returned without copying. Otherwise it is collected in a
/// buffer sized for the largest frame received so far, which grows as bytes arrive. A peer
/// therefore cannot force an allocation by declaring a large length.
#[derive(Debug, Default)]
pub struct FrameReader {
    header: [u8; HEADER_LEN],
    header_len: usize,
    body: BytesMut,
    largest: usize,
}

impl FrameReader {
    /// Creates a reader positioned at the start of a frame.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Consumes bytes from the front of `chunk` until a frame is complete or the chunk is empty.
    /// `limit` returns the maximum payload length of a frame kind, or `None` for unknown kinds.
    ///
    /// # Errors
    /// Returns [`FrameError`] as soon as an invalid header is read. The reader must not be used
    /// afterwards.
    pub fn read(
        &mut self,
        chunk: &mut Bytes,
        limit: impl Fn(u8) -> Option<u32>,
    ) -> Result<Option<Frame>, FrameError> {
        if self.header_len < HEADER_LEN {
            let taken = chunk.len().min(HEADER_LEN - self.header_len);
            match chunk.first_chunk() {
                // A copy of a fixed size needs no call of `memcpy`.
                Some(whole) if self.header_len == 0 => self.header = *whole,
                _ => self.header[self.header_len..][..taken].copy_from_slice(&chunk[..taken]),
            }
            chunk.advance(taken);
            self.header_len += taken;
            if self.header_len < HEADER_LEN {
                return Ok(None);
            }
            self.check_header(limit)?;
        }
        let [kind, length @ ..] = self.header;
        let length = u32::from_be_bytes(length) as usize;
        let payload = if self.body.is_empty() && chunk.len() >= length {
            chunk.split_to(length)
        } else {
            if self.body.capacity() == 0 {
                self.body = BytesMut::with_capacity(length.min(self.largest));
            }
            let taken = chunk.len().min(length - self.body.len());
            self.body.extend_from_slice(&chunk[..taken]);
            chunk.advance(taken);
            if self.body.len() < length {
                return Ok(None);
            }
            core::mem::take(&mut self.body).freeze()
        };
        self.header_len = 0;
        // Twice the bound of a batch, because a full batch just exceeds it.
        self.largest = self.largest.max(length).min(2 * limits::BATCH_BYTES as usize);
        Ok(Some(Frame { kind, payload }))
    }

    /// Returns the number of bytes buffered for an incomplete frame.
    #[must_use]
    pub fn held(&self) -> usize {
        self.header_len + self.body.len()
    }

    fn check_header(&self, limit: impl Fn(u8) -> Option<u32>) -> Result<(), FrameError> {
        let [kind, length @ ..] = self.header;
        let length = u32::from_be_bytes(length);
        match limit(kind) {
            None => Err(FrameError::UnknownKind(kind)),
            Some(limit) if length > limit => Err(FrameError::TooLong { kind, length, limit }),
            Some(_) => Ok(()),
        }
    }
}

/// The frame header and fixed prefix that precede a shared body. They are stored inline, so writing
/// one body to many channels needs no allocation per channel.
#[derive(Clone, Copy, derive_more::Debug, Default, PartialEq, Eq)]
#[debug("{:?}", crate::ids::Hex(self.as_slice()))]
pub struct Head {
    len: u8,
    bytes: [u8; Self::CAPACITY],
}

impl Head {
    /// The maximum length of a `Head` in bytes.
    pub const CAPACITY: usize = 31;

    /// Creates an empty `Head`.
    #[must_use]
    pub const fn new() -> Self {
        Self { len: 0, bytes: [0; Self::CAPACITY] }
    }

    /// Returns the head with `bytes` appended.
    ///
    /// # Panics
    /// Panics if the result exceeds [`Self::CAPACITY`] bytes.
    #[must_use]
    pub fn with(mut self, bytes: &[u8]) -> Self {
        let at = usize::from(self.len);
        self.bytes[at..at + bytes.len()].copy_from_slice(bytes);
        self.len += bytes.len() as u8;
        self
    }

    /// Returns the bytes appended so far.
    #[must_use]
    pub fn as_slice(&self) -> &[u8] {
        &self.bytes[..usize::from(self.len)]
    }

    /// The number of bytes.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.len as usize
    }

    /// True if the head has no bytes.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use proptest::prelude::*;

    use super::*;

    fn limit(kind: u8) -> Option<u32> {
        (kind < 4).then_some(1000)
    }

    proptest! {
        /// WIRE-02: chunk boundaries do not affect the frames that are read.
        #[test]
        fn wire_02_chunk_boundaries_do_not_matter(
            frames in proptest::collection::vec((0u8..4, proptest::collection::vec(any::<u8>(), 0..300)), 0..8),
            cuts in proptest::collection::vec(1usize..40, 1..200),
        ) {
            let mut bytes = Vec::new();
            for (kind, payload) in &frames {
                bytes.extend(header(*kind, payload.len() as u32));
                bytes.extend(payload);
            }
            let mut rest = Bytes::from(bytes);
            let mut reader = FrameReader::new();
            let mut got = Vec::new();
            let mut cuts = cuts.iter().cycle();
            while !rest.is_empty() {
                let mut chunk = rest.split_to(rest.len().min(*cuts.next().unwrap()));
                while let Some(frame) = reader.read(&mut chunk, limit).unwrap() {
                    got.push((frame.kind, frame.payload.to_vec()));
                }
            }
            prop_assert_eq!(got, frames);
            prop_assert_eq!(reader.held(), 0);
        }
    }

    #[test]
    fn wire_03_an_announced_length_allocates_nothing() {
        let mut reader = FrameReader::new();
        let mut chunk = Bytes::from_static(&[1, 0, 0, 3, 0xe8, 42]);
        assert_eq!(reader.read(&mut chunk, limit), Ok(None));
        assert!(reader.body.capacity() < 100, "{}", reader.body.capacity());
        let mut huge = Bytes::from_static(&[1, 0xff, 0xff, 0xff, 0xff]);
        assert_eq!(
            FrameReader::new().read(&mut huge, limit),
            Err(FrameError::TooLong { kind: 1, length: u32::MAX, limit: 1000 })
        );
        let mut unknown = Bytes::from_static(&[9, 0, 0, 0, 0]);
        assert_eq!(FrameReader::new().read(&mut unknown, limit), Err(FrameError::UnknownKind(9)));
    }
}
