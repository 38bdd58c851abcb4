//! The encoding of deltas, which is the same on the wire and on disk (EVT-07).
//!
//! ```text
//! delta = part*                  all but the last have the flag MORE
//! part  = flag length op*        numbers are LEB128
//! op    = (n << 2 | 0) replica   start this replica's row after counter n
//!       | (n << 2 | 1)           skip n dots
//!       | (n << 2 | 2)           n dots are dead
//!       | (n << 2 | 3) entry     n dots are dead, and the next is live
//! entry = wall key value         wall: zigzag difference to the part's previous entry
//! ```
//!
//! The dots of a part ascend, and each part can be decoded by itself. A log also has parts with the
//! flags of a [`Checkpoint`].

use alloc::vec::Vec;

use bytes::Bytes;

use super::vector::{Dot, ReplicaId};
use crate::{limits, time::UnixMillis};

const LAST: u8 = 1;
const MORE: u8 = 2;
const ROW: u64 = 0;
const SKIP: u64 = 1;
const DEAD: u64 = 2;
const LIVE: u64 = 3;
/// The highest valid counter. It leaves room for the two bits of an op.
pub(super) const COUNTER_MAX: u64 = 1 << 60;

/// An encoded change to a [`State`](super::State). It is checked when it is merged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delta(pub Bytes);

/// The reason why a delta cannot be merged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DeltaError {
    /// The bytes are not a delta.
    #[error("the delta is malformed")]
    Malformed,
    /// The bytes end in the middle of a delta.
    #[error("the delta is truncated")]
    Truncated,
    /// The delta, or a part of it, is too large.
    #[error("the delta has {size} bytes, above the limit of {limit}")]
    TooLarge {
        /// The size in bytes.
        size: u64,
        /// The maximum size in bytes.
        limit: u64,
    },
    /// The delta depends on a write that the state has not seen.
    #[error("the delta depends on the write {0}, which is missing; merge earlier deltas first")]
    Gap(Dot),
}

/// What a delta says about some dots. Either kind also says that they have been seen.
#[derive(Clone, Copy, Debug)]
pub(super) enum Fact<'a> {
    /// The dots from `first` to the counter `last` have been removed, or were removals.
    Dead { first: Dot, last: u64 },
    /// The dot set a key.
    Live { dot: Dot, wall: UnixMillis, key: &'a [u8], value: &'a [u8] },
}

impl Fact<'_> {
    pub(super) const fn dead(dot: Dot) -> Self {
        Self::Dead { first: dot, last: dot.counter }
    }

    /// Returns the first and the last dot.
    pub(super) const fn span(&self) -> (Dot, Dot) {
        match *self {
            Self::Dead { first, last } => (first, first.replica.dot(last)),
            Self::Live { dot, .. } => (dot, dot),
        }
    }
}

/// The flags of the parts in a log that hold an unfinished catch-up (EVT-19).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Checkpoint {
    /// Starts a catch-up from the current state, in place of any earlier one.
    Begin = 3,
    /// Mentions writes that the senders of the catch-up had seen.
    Needs = 4,
    /// Continues the catch-up.
    Entries = 5,
}

impl Checkpoint {
    /// Returns a copy of whole parts, with this flag on each.
    pub(super) fn mark(self, mut parts: &[u8]) -> Vec<u8> {
        let (mut marked, mut start) = (parts.to_vec(), 0);
        while Part::split(&mut parts).is_ok() {
            marked[start] = self as u8;
            start = marked.len() - parts.len();
        }
        marked
    }

    fn of(flag: u8) -> Option<Self> {
        [Self::Begin, Self::Needs, Self::Entries].into_iter().find(|it| *it as u8 == flag)
    }
}

/// Encodes a sequence of deltas.
#[derive(Debug, Default)]
pub(super) struct Encoder {
    bytes: Vec<u8>,
    /// The open part: where its ops start, and its last dot.
    open: Option<(usize, Dot)>,
    /// The dead dots at the end of the open part, which are not encoded yet.
    dead: u64,
    wall: u64,
}

impl Encoder {
    /// Adds a fact to the current delta. One that does not ascend starts a new part.
    pub(super) fn push(&mut self, fact: Fact<'_>) {
        let (first, last) = fact.span();
        if let Some((start, at)) = self.open
            && (first <= at || self.bytes.len() - start >= limits::EVENTUAL_PART)
        {
            self.close(MORE);
        }
        let start = match self.open {
            Some((start, _)) => start,
            None => self.begin(),
        };
        match self.open.replace((start, last)) {
            Some((_, at)) if at.replica == first.replica => {
                if first.counter > at.counter + 1 {
                    self.flush_dead();
                    self.op(SKIP, first.counter - at.counter - 1);
                }
            }
            _ => {
                self.flush_dead();
                self.op(ROW, first.counter - 1);
                self.bytes.extend_from_slice(&first.replica.to_bytes());
            }
        }
        let Fact::Live { wall, key, value, .. } = fact else {
            return self.dead += last.counter - first.counter + 1;
        };
        let (dead, step) = (core::mem::take(&mut self.dead), wall.0.wrapping_sub(self.wall) as i64);
        self.op(LIVE, dead);
        put(&mut self.bytes, ((step << 1) ^ (step >> 63)) as u64);
        self.wall = wall.0;
        for field in [key, value] {
            put(&mut self.bytes, field.len() as u64);
            self.bytes.extend_from_slice(field);
        }
    }

    /// Ends the current delta, unless it is empty.
    pub(super) fn end_delta(&mut self) {
        if self.open.is_some() {
            self.close(LAST);
        }
    }

    /// Ends the current part, even if it is empty.
    pub(super) fn end_part(&mut self, last: bool) {
        self.close(if last { LAST } else { MORE });
    }

    /// Continues with the contents of `other`. No delta may be open here.
    pub(super) fn append(&mut self, mut other: Self) {
        other.end_delta();
        if self.bytes.is_empty() {
            self.bytes = other.bytes;
        } else {
            self.bytes.extend_from_slice(&other.bytes);
        }
    }

    pub(super) const fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Returns the encoded deltas. None may be open.
    pub(super) fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub(super) fn into_bytes(self) -> Bytes {
        self.bytes.into_boxed_slice().into()
    }

    /// Reserves the flag and a length of one byte, and returns where the ops start.
    fn begin(&mut self) -> usize {
        self.bytes.reserve(96);
        self.bytes.extend_from_slice(&[0, 0]);
        self.wall = 0;
        self.bytes.len()
    }

    fn close(&mut self, flag: u8) {
        self.flush_dead();
        let start = match self.open.take() {
            Some((start, _)) => start,
            None => self.begin(),
        };
        let length = self.bytes.len() - start;
        self.bytes[start - 2..start].copy_from_slice(&[flag, length as u8]);
        if length >= 0x80 {
            let mut encoded = Vec::new();
            put(&mut encoded, length as u64);
            self.bytes.splice(start - 1..start, encoded);
        }
    }

    fn flush_dead(&mut self) {
        match core::mem::take(&mut self.dead) {
            0 => {}
            dead => self.op(DEAD, dead),
        }
    }

    fn op(&mut self, kind: u64, n: u64) {
        put(&mut self.bytes, n << 2 | kind);
    }
}

fn put(bytes: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.push(number as u8);
}

/// Reads a number from the front of `bytes`.
fn take(bytes: &mut &[u8]) -> Result<u64, DeltaError> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let byte = *bytes.split_off_first().ok_or(DeltaError::Truncated)?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(number);
        }
    }
    Err(DeltaError::Malformed)
}

/// One part of a delta.
#[derive(Clone, Copy, Debug)]
pub(super) struct Part<'a> {
    pub(super) ops: &'a [u8],
    pub(super) last: bool,
    /// Set if the part belongs to no delta. Only a log may have such parts.
    pub(super) checkpoint: Option<Checkpoint>,
}

impl<'a> Part<'a> {
    /// Splits a part off the front of `bytes`, which is left unchanged if that fails.
    pub(super) fn split(bytes: &mut &'a [u8]) -> Result<Self, DeltaError> {
        let (&flag, mut rest) = bytes.split_first().ok_or(DeltaError::Truncated)?;
        let checkpoint = match flag {
            LAST | MORE => None,
            _ => Some(Checkpoint::of(flag).ok_or(DeltaError::Malformed)?),
        };
        let (size, limit) = (take(&mut rest)?, limits::EVENTUAL_PART_MAX as u64);
        (size <= limit).ok_or(DeltaError::TooLarge { size, limit })?;
        let (ops, rest) = rest.split_at_checked(size as usize).ok_or(DeltaError::Truncated)?;
        *bytes = rest;
        Ok(Self { ops, last: flag == LAST, checkpoint })
    }

    /// Decodes the facts in order, until `each` or the decoder fails.
    pub(super) fn facts(
        self,
        mut each: impl FnMut(Fact<'a>) -> Result<(), DeltaError>,
    ) -> Result<(), DeltaError> {
        const BAD: DeltaError = DeltaError::Malformed;
        let (mut ops, mut cursor, mut wall) = (self.ops, None::<Dot>, 0_u64);
        while !ops.is_empty() {
            let op = take(&mut ops).or(Err(BAD))?;
            let (kind, n) = (op & 3, op >> 2);
            if kind == ROW {
                let (id, rest) = ops.split_first_chunk().ok_or(BAD)?;
                let replica = ReplicaId::from_bytes(*id);
                if cursor.is_some_and(|at| at.replica >= replica) {
                    return Err(BAD);
                }
                (ops, cursor) = (rest, Some(replica.dot(n)));
                continue;
            }
            let at = cursor.as_mut().ok_or(BAD)?;
            let (first, last) = (at.replica.dot(at.counter + 1), at.counter + n);
            at.counter = last + u64::from(kind == LIVE);
            (at.counter <= COUNTER_MAX).ok_or(BAD)?;
            if kind != SKIP && n > 0 {
                each(Fact::Dead { first, last })?;
            }
            if kind == LIVE {
                let step = take(&mut ops).or(Err(BAD))?;
                wall = wall.wrapping_add((step >> 1) ^ (step & 1).wrapping_neg());
                let (key, value) = (field(&mut ops).ok_or(BAD)?, field(&mut ops).ok_or(BAD)?);
                if key.len() + value.len() > limits::COMMAND_BYTES {
                    let size = (key.len() + value.len()) as u64;
                    return Err(DeltaError::TooLarge { size, limit: limits::COMMAND_BYTES as u64 });
                }
                each(Fact::Live { dot: *at, wall: UnixMillis(wall), key, value })?;
            }
        }
        Ok(())
    }
}

fn field<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(take(bytes).ok()?).ok()?;
    bytes.split_off(..length)
}

/// Reassembles parts from chunks with arbitrary boundaries. It buffers at most one part.
#[derive(Debug, Default)]
pub(super) struct PartReader {
    partial: Vec<u8>,
}

impl PartReader {
    /// Calls `each` with every part that `chunk` completes. After an error the reader is unusable.
    pub(super) fn read<E: From<DeltaError>>(
        &mut self,
        chunk: &[u8],
        mut each: impl FnMut(Part<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut joined = core::mem::take(&mut self.partial);
        let mut rest = chunk;
        if !joined.is_empty() {
            joined.extend_from_slice(chunk);
            rest = &joined;
        }
        loop {
            match Part::split(&mut rest) {
                Ok(part) => each(part)?,
                Err(DeltaError::Truncated) => break,
                Err(error) => return Err(error.into()),
            }
        }
        self.partial = if rest.len() == joined.len() { joined } else { rest.to_vec() };
        Ok(())
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.partial.is_empty()
    }
}
