//! The encoding of Raft's messages, which the frames of groups carry.

use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{Ack, Append, Kind, LogIndex, Message, Origin, Outcome, Position, Run, Term};
use crate::{
    limits,
    wire::{self, DecodeError},
};

/// The upper bound on indexes and sequence numbers from peers, so that local arithmetic cannot
/// overflow.
pub(crate) const NUMBER_MAX: u64 = 1 << 62;

/// The header of an append: what the envelope adds, and every field except the runs.
#[derive(Serialize, Deserialize)]
pub(crate) struct AppendHead<E> {
    pub(crate) envelope: E,
    pub(crate) term: Term,
    pub(crate) prev: Position,
    pub(crate) commit: LogIndex,
    pub(crate) round: u64,
}

/// The header of a run, without its first index.
#[derive(Serialize, Deserialize)]
pub(crate) struct RunHead {
    pub(crate) term: Term,
    pub(crate) count: u32,
    pub(crate) kind: Kind,
    pub(crate) origin: Origin,
    pub(crate) length: u32,
}

impl RunHead {
    pub(super) const fn of(run: &Run) -> Self {
        let Run { term, first: _, count, kind, origin, ref data } = *run;
        Self { term, count, kind, origin, length: data.len() as u32 }
    }

    /// Completes the run with its data, which is taken from the front of `payload`.
    #[inline]
    pub(super) fn into_run(self, first: LogIndex, payload: &mut Bytes) -> Result<Run, DecodeError> {
        let Self { term, count, kind, origin, length } = self;
        if length as usize > payload.len() {
            return Err(DecodeError);
        }
        Ok(Run { term, first, count, kind, origin, data: payload.split_to(length as usize) })
    }
}

/// Appends the headers of an append, with their length in front. The data of its runs must follow.
/// The first run follows `prev`, and each later run follows the previous one.
pub(crate) fn put_heads(append: &Append, envelope: impl Serialize, into: &mut Vec<u8>) {
    let Append { term, prev, ref runs, commit, round } = *append;
    let start = into.len();
    into.extend_from_slice(&[0; 4]);
    wire::encode_into(&AppendHead { envelope, term, prev, commit, round }, into);
    for run in runs {
        wire::encode_into(&RunHead::of(run), into);
    }
    let length = (into.len() - start - 4) as u32;
    into[start..start + 4].copy_from_slice(&length.to_be_bytes());
}

/// Appends a message other than an append.
pub(crate) fn put(message: &Message, into: &mut Vec<u8>) {
    match *message {
        Message::PreVote { term, last } => wire::encode_into(&(0u8, term, last), into),
        Message::PreVoteReply { term, granted } => wire::encode_into(&(1u8, term, granted), into),
        Message::Vote { term, last, transfer } => {
            wire::encode_into(&(2u8, term, last, transfer), into);
        }
        Message::VoteReply { term, granted } => wire::encode_into(&(3u8, term, granted), into),
        Message::Ack(ack) => wire::encode_into(&(4u8, ack), into),
        Message::Commit { term, commit } => wire::encode_into(&(5u8, term, commit), into),
        Message::Behind { term, round, base } => {
            wire::encode_into(&(6u8, term, round, base), into);
        }
        Message::Campaign { term } => wire::encode_into(&(7u8, term), into),
        Message::Read { term, id } => wire::encode_into(&(8u8, term, id), into),
        Message::ReadReply { term, id, index } => {
            wire::encode_into(&(9u8, term, id, index), into);
        }
        Message::Append(_) => unreachable!("appends have an encoding of their own"),
    }
}

/// GRP-08: decodes an append. It never allocates for a count that the peer merely announces.
pub(crate) fn read_append<E: DeserializeOwned>(frame: &Bytes) -> Result<(E, Append), DecodeError> {
    let (length, rest) = frame.split_first_chunk().ok_or(DecodeError)?;
    let length = u32::from_be_bytes(*length) as usize;
    let (heads, data) = rest.split_at_checked(length).ok_or(DecodeError)?;
    let mut payload = wire::slices::unpinned(frame, data);
    let (head, mut heads) = wire::decode_first::<AppendHead<E>>(heads)?;
    let AppendHead { envelope, term, prev, commit, round } = head;
    let mut next = valid_position(prev)?.index.0 + 1;
    let mut runs = Vec::with_capacity(usize::from(!heads.is_empty()));
    while !heads.is_empty() {
        let (head, rest) = wire::decode_first::<RunHead>(heads)?;
        (runs.len() < limits::APPEND_RUNS).ok_or(DecodeError)?;
        valid_number(head.origin.session.max(head.origin.number))?;
        let first = is_in_range(LogIndex(next))?;
        next += u64::from(head.count);
        runs.push(head.into_run(first, &mut payload)?);
        heads = rest;
    }
    payload.is_empty().ok_or(DecodeError)?;
    Ok((envelope, Append { term, prev, runs, commit: is_in_range(commit)?, round }))
}

/// Decodes a message other than an append.
pub(crate) fn read(bytes: &[u8]) -> Result<Message, DecodeError> {
    let (tag, rest) = bytes.split_first().ok_or(DecodeError)?;
    Ok(match tag {
        0 => {
            let (term, last) = wire::decode(rest)?;
            Message::PreVote { term, last: valid_position(last)? }
        }
        1 => {
            let (term, granted) = wire::decode(rest)?;
            Message::PreVoteReply { term, granted }
        }
        2 => {
            let (term, last, transfer) = wire::decode(rest)?;
            Message::Vote { term, last: valid_position(last)?, transfer }
        }
        3 => {
            let (term, granted) = wire::decode(rest)?;
            Message::VoteReply { term, granted }
        }
        4 => Message::Ack(valid_ack(wire::decode(rest)?)?),
        5 => {
            let (term, commit) = wire::decode(rest)?;
            Message::Commit { term, commit: is_in_range(commit)? }
        }
        6 => {
            let (term, round, base) = wire::decode(rest)?;
            Message::Behind { term, round, base: valid_position(base)? }
        }
        7 => Message::Campaign { term: wire::decode(rest)? },
        8 => {
            let (term, id) = wire::decode(rest)?;
            Message::Read { term, id }
        }
        9 => {
            let (term, id, index) = wire::decode(rest)?;
            Message::ReadReply { term, id, index: is_in_range(index)? }
        }
        _ => return Err(DecodeError),
    })
}

pub(crate) fn valid_number(number: u64) -> Result<u64, DecodeError> {
    if number < NUMBER_MAX { Ok(number) } else { Err(DecodeError) }
}

pub(crate) fn is_in_range(index: LogIndex) -> Result<LogIndex, DecodeError> {
    valid_number(index.0).map(LogIndex)
}

fn valid_position(position: Position) -> Result<Position, DecodeError> {
    is_in_range(position.index).map(|_| position)
}

fn valid_ack(ack: Ack) -> Result<Ack, DecodeError> {
    match ack.outcome {
        Outcome::Matched { received, durable } => is_in_range(received.max(durable))?,
        Outcome::Conflict { at, hint } => is_in_range(at.max(hint.index))?,
    };
    Ok(ack)
}
