//! The frames of a stream channel.
//!
//! | kind | from | payload |
//! |---|---|---|
//! | 1 `SUBSCRIBE` | consumer | stream, criteria, window, first grant, where to resume, or how much to replay |
//! | 2 `CREDIT` | consumer | items and payload bytes that may be sent on this channel, in all |
//! | 3 `ACCEPT` | producer | incarnation, sequence number of the first item to come, kind |
//! | 4 `ITEMS` | producer | first sequence number (u64), count (u32), then the batch |
//! | 5 `ASK` | producer | nothing: "say what you have" |
//! | 6 `HAVE` | consumer | nothing: "all that you sent before you asked" |
//! | 7 `UNDECODABLE` | consumer | how many items its application could not decode, and the last of them |
//! | 8 `SHARE` | consumer, in place of `SUBSCRIBE` | stream, window, incarnation that it knows, name of its crew |
//! | 9 `JOBS` | producer | first sequence number (u64), count (u32), deliveries (u32), then the batch |
//! | 10 `SETTLE` | consumer | whether items were done, their deliveries, the first and the last of them |
//! | 11 `SPANS` | producer | numbers of items that follow, each with its span (TRC-02) |
//! | 12 `SHARE_TRACKED` | consumer, in place of `SHARE` | as `SHARE`; both ends may then send the next two |
//! | 13 `NOTICE` | consumer | a [`Notice`] |
//! | 14 `ORDER` | producer | an [`Order`] |
//!
//! Those from `ASK` on go only to peers whose entry says that they read them.

use alloc::string::String;

use bytes::{Buf as _, Bytes};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{Criteria, StreamKind, item};
use crate::{
    discovery::{Abilities, PeerEntry},
    functions::frames::CALLS,
    ids::StreamId,
    limits, trace,
    wire::{self, DecodeError, Head, header},
};

pub(super) const SUBSCRIBE: u8 = 1;
pub(super) const CREDIT: u8 = 2;
pub(super) const ACCEPT: u8 = 3;
pub(super) const ITEMS: u8 = 4;
pub(super) const ASK: u8 = 5;
pub(super) const HAVE: u8 = 6;
pub(super) const UNDECODABLE: u8 = 7;
pub(super) const SHARE: u8 = 8;
pub(super) const JOBS: u8 = 9;
pub(super) const SETTLE: u8 = 10;
pub(super) const SPANS: u8 = 11;
pub(super) const SHARE_TRACKED: u8 = 12;
pub(super) const NOTICE: u8 = 13;
pub(super) const ORDER: u8 = 14;

/// Bytes in front of the batch in an `ITEMS` frame.
const PREFIX: usize = 12;
/// Bytes in front of the batch in a `JOBS` frame.
const JOBS_PREFIX: usize = PREFIX + 4;

/// The longest payload of each frame that a producer may receive (WIRE-03).
pub(super) const fn to_producer(kind: u8) -> Option<u32> {
    match kind {
        SUBSCRIBE | SHARE | SHARE_TRACKED => Some(128),
        NOTICE => Some(11),
        SETTLE => Some(26),
        CREDIT | UNDECODABLE => Some(20),
        HAVE | CALLS => Some(0),
        _ => None,
    }
}

/// The longest payload of each frame that a consumer may receive (WIRE-03).
pub(super) const fn to_consumer(kind: u8) -> Option<u32> {
    match kind {
        ACCEPT => Some(21),
        ITEMS => Some((PREFIX + item::LONG + limits::ITEM_BYTES) as u32),
        JOBS => Some((JOBS_PREFIX + item::LONG + limits::ITEM_BYTES) as u32),
        ASK => Some(0),
        ORDER => Some(11),
        SPANS => Some(trace::LIST_BYTES as u32),
        _ => None,
    }
}

/// Items and payload bytes; on the wire always totals of one channel.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Credit {
    pub(super) items: u64,
    pub(super) bytes: u64,
}

/// A position in a producer's items.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Position {
    /// The producer's incarnation.
    pub(super) incarnation: u64,
    /// The next sequence number within it.
    pub(super) next: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Subscribe {
    pub(super) stream: StreamId,
    pub(super) criteria: Criteria,
    /// The whole window: an item above its bytes may be sent when all of it is free.
    pub(super) window: Credit,
    /// The credit before the first `CREDIT`.
    pub(super) grant: Credit,
    /// The position at which an earlier subscription stopped.
    pub(super) resume: Option<Position>,
    /// Items to go back from the next one, if there is no place to resume in this incarnation.
    pub(super) replay: u64,
}

/// What a worker opens its channel with.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Share {
    pub(super) stream: StreamId,
    /// Items and payload bytes that the worker takes ahead of its confirmations.
    pub(super) window: Credit,
    /// The incarnation of the producer that the worker knows from before.
    pub(super) known: Option<u64>,
    /// The name of the crew.
    pub(super) crew: String,
    /// True if the frame is `SHARE_TRACKED`.
    #[serde(skip)]
    pub(super) tracked: bool,
}

/// The first frame of a consumer: it wants all items, or its part of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Wish {
    All(Subscribe),
    Part(Share),
}

impl Wish {
    /// Reads the first frame of a channel.
    pub(super) fn read(kind: u8, payload: &[u8]) -> Result<Self, DecodeError> {
        match kind {
            SUBSCRIBE => read(payload).map(Self::All),
            SHARE => read(payload).map(Self::Part),
            SHARE_TRACKED => {
                read(payload).map(|share| Self::Part(Share { tracked: true, ..share }))
            }
            _ => Err(DecodeError),
        }
    }

    pub(super) const fn stream(&self) -> StreamId {
        match self {
            Self::All(subscribe) => subscribe.stream,
            Self::Part(share) => share.stream,
        }
    }
}

/// What a worker says of items that it was given.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Settle {
    /// True if the items are done; false if somebody else is to do them.
    pub(super) done: bool,
    /// The number of times that they had been handed out.
    pub(super) deliveries: u32,
    pub(super) first: u64,
    pub(super) last: u64,
}

impl Settle {
    /// True if a word behind this one can be said with it.
    pub(super) const fn continues(&self, next: &Self) -> bool {
        self.done == next.done
            && self.deliveries == next.deliveries
            && next.last - self.first < limits::WORKER_JOBS_MAX
    }
}

/// A message of a tracked worker. Jobs are named by their sequence numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Notice {
    /// The application is ready for this redelivered job, and waits for [`Order::Proceed`].
    Start(u64),
    /// The job is returned unstarted. The worker is paused until it sends `Resume`.
    Release(u64),
    /// The application asks for jobs again.
    Resume,
    /// The job was confirmed after its delivery had ended.
    LateAck(u64),
}

/// A message to a tracked worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Order {
    /// The start of this job is recorded; the application may have it.
    Proceed(u64),
    /// Release all jobs that the application has not started.
    Recall,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Accept {
    /// The first item to come.
    pub(super) start: Position,
    pub(super) kind: StreamKind,
}

/// True if a peer reads the frames from `ASK` on.
pub(super) fn reads_words(entry: &PeerEntry) -> bool {
    entry.abilities().has(Abilities::STREAM_WORDS)
}

/// True if a peer hands items out to the workers of a crew.
pub(super) fn shares(entry: &PeerEntry) -> bool {
    entry.abilities().has(Abilities::SHARED_STREAMS)
}

/// True if a peer reads `SHARE_TRACKED`.
pub(super) fn tracks(entry: &PeerEntry) -> bool {
    entry.abilities().has(Abilities::JOB_TRACKING)
}

/// Items that an application could not decode since the last time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Undecodable {
    pub(super) items: u64,
    /// The number of the last such item.
    pub(super) last: u64,
}

/// A frame of a message with fixed meaning.
pub(super) fn message<T: Serialize>(kind: u8, message: &T) -> (Head, Bytes) {
    let body = wire::encode(message);
    (Head::new().with(&header(kind, body.len() as u32)), body)
}

/// A frame without payload.
pub(super) fn bare(kind: u8) -> (Head, Bytes) {
    (Head::new().with(&header(kind, 0)), Bytes::new())
}

pub(super) fn read<T: DeserializeOwned>(payload: &[u8]) -> Result<T, DecodeError> {
    wire::decode(payload)
}

/// The head of an `ITEMS` frame whose batch has this many bytes.
pub(super) fn items_head(first: u64, items: u32, batch: usize) -> Head {
    Head::new()
        .with(&header(ITEMS, (PREFIX + batch) as u32))
        .with(&first.to_be_bytes())
        .with(&items.to_be_bytes())
}

/// Reads the parts of an `ITEMS` frame.
pub(super) fn read_items(mut payload: Bytes) -> Result<(u64, u32, Bytes), DecodeError> {
    if payload.len() < PREFIX {
        return Err(DecodeError);
    }
    Ok((payload.get_u64(), payload.get_u32(), payload))
}

/// The head of a `JOBS` frame whose batch has this many bytes.
pub(super) fn jobs_head(first: u64, items: u32, deliveries: u32, batch: usize) -> Head {
    Head::new()
        .with(&header(JOBS, (JOBS_PREFIX + batch) as u32))
        .with(&first.to_be_bytes())
        .with(&items.to_be_bytes())
        .with(&deliveries.to_be_bytes())
}

/// Reads the parts of a `JOBS` frame: first number, count, deliveries, batch.
pub(super) fn read_jobs(payload: Bytes) -> Result<(u64, u32, u32, Bytes), DecodeError> {
    let (first, items, mut rest) = read_items(payload)?;
    if rest.len() < JOBS_PREFIX - PREFIX {
        return Err(DecodeError);
    }
    Ok((first, items, rest.get_u32(), rest))
}

/// The producer broke the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Violation;
