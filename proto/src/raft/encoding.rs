//! The stable encoding of messages and writes, for hosts that run a core alone (RAFT-34, RAFT-35).

use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};

use super::{
    HardState, LogIndex, Message, Snapshot, Write,
    codec::{self, RunHead},
};
use crate::wire::{self, DecodeError};

/// The first byte of an append. Those of the other messages are below it.
const APPEND: u8 = 10;
/// The first byte of a write.
const WRITE_FORMAT: u8 = 1;
/// The size in bytes of a write's checksum.
const CHECKSUM: usize = 8;

impl Message {
    /// Encodes the message for a transport. Later releases decode these bytes too.
    ///
    /// The transport must delimit messages, protect them from corruption, and tell the receiver who
    /// sent them. With serde, a message is these bytes.
    ///
    /// ```
    /// # mod mosaik { pub use mosaik_proto as proto; }
    /// use mosaik::proto::raft::{Message, Term};
    ///
    /// let message = Message::Campaign { term: Term(3) };
    /// assert_eq!(Message::decode(&message.encode()), Ok(message));
    /// ```
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        if let Self::Append(append) = self {
            bytes.push(APPEND);
            codec::put_heads(append, (), &mut bytes);
            for run in &append.runs {
                bytes.extend_from_slice(&run.data);
            }
        } else {
            codec::put(self, &mut bytes);
        }
        bytes
    }

    /// Decodes the bytes of [`encode`](Self::encode). They need not be trusted: the core checks
    /// what a message says, and reports a violation as [`Faulty`](super::Action::Faulty).
    ///
    /// # Errors
    /// [`DecodeError`] unless the bytes are exactly one message, with indexes and
    /// [origins](super::Origin) below 2⁶².
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let [APPEND, payload @ ..] = bytes else { return codec::read(bytes) };
        let ((), append) = codec::read_append(&Bytes::copy_from_slice(payload))?;
        Ok(Self::Append(append))
    }
}

/// Every field of a write except the data of its runs, which follows.
#[derive(Serialize, Deserialize)]
struct WriteHead {
    format: u8,
    reset: Option<Snapshot>,
    truncate: Option<LogIndex>,
    runs: Vec<(LogIndex, RunHead)>,
    hard: Option<HardState>,
}

impl Write {
    /// Encodes the write as one record with a checksum. Later releases decode these bytes too.
    ///
    /// The storage must delimit records and keep their order. After a restart, pass each to
    /// [`Stored::apply`](super::Stored::apply). With serde, a write is these bytes.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let Self { ref reset, truncate, ref runs, hard } = *self;
        let head = WriteHead {
            format: WRITE_FORMAT,
            reset: reset.clone(),
            truncate,
            runs: runs.iter().map(|run| (run.first, RunHead::of(run))).collect(),
            hard,
        };
        let mut bytes = Vec::new();
        wire::encode_into(&head, &mut bytes);
        for run in runs {
            bytes.extend_from_slice(&run.data);
        }
        bytes.extend_from_slice(&checksum(&bytes));
        bytes
    }

    /// Decodes the bytes of [`encode`](Self::encode).
    ///
    /// # Errors
    /// [`DecodeError`] unless the bytes are exactly one intact record.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let (record, sum) = bytes.split_last_chunk().ok_or(DecodeError)?;
        if *sum != checksum(record) || record.first() != Some(&WRITE_FORMAT) {
            return Err(DecodeError);
        }
        let (head, data) = wire::decode_first::<WriteHead>(record)?;
        let mut data = Bytes::copy_from_slice(data);
        let mut runs = Vec::new();
        for (first, run) in head.runs {
            runs.push(run.into_run(first, &mut data)?);
        }
        data.is_empty().ok_or(DecodeError)?;
        Ok(Self { reset: head.reset, truncate: head.truncate, runs, hard: head.hard })
    }
}

fn checksum(record: &[u8]) -> [u8; CHECKSUM] {
    *blake3::hash(record).as_bytes().first_chunk().expect("a hash is longer than a checksum")
}

impl Serialize for Message {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.encode())
    }
}

impl<'de> Deserialize<'de> for Message {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::decode(&Bytes::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}

impl Serialize for Write {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.encode())
    }
}

impl<'de> Deserialize<'de> for Write {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::decode(&Bytes::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}
