//! The frames of a stream channel.
//!
//! | kind | from | payload |
//! |---|---|---|
//! | 1 `SUBSCRIBE` | consumer | stream, criteria, window, first grant, where to resume, or how much to replay |
//! | 2 `CREDIT` | consumer | items and payload bytes that may be sent on this channel, in all |
//! | 3 `ACCEPT` | producer | incarnation, sequence number of the first item to come, kind |
//! | 4 `ITEMS` | producer | first sequence number (u64), count (u32), then the batch |
//! | 5 `ASK` | producer | nothing: requests an acknowledgement |
//! | 6 `HAVE` | consumer | nothing: acknowledges all items before the `ASK` |
//! | 7 `UNDECODABLE` | consumer | how many items its application could not decode, and the last of them |
//! | 9 `JOBS` | producer | first sequence number (u64), count (u32), deliveries (u32), then the batch |
//! | 10 `SETTLE` | consumer | whether items were done, their deliveries, the first and the last of them |
//! | 11 `SPANS` | producer | numbers of items that follow, each with its span (TRC-02) |
//! | 12 `SHARE` | consumer, in place of `SUBSCRIBE` | stream, window, incarnation that it knows, name of its consumer group |
//! | 13 `NOTICE` | consumer | a [`Notice`] |
//! | 14 `ORDER` | producer | an [`Order`] |
//! | 15 `RESIZE` | consumer | its new window, and a grant that may be lower than the last |
//! | 16 `RESIZED` | producer | nothing: acknowledges a `RESIZE` that lowered the grant |
//! | 17 `END` | producer | the number of items that it has accepted in all; to a worker zero: every job is done |
//! | 18 `SKIPPED` | producer | the first and the last of the items that are withheld, or that the worker's consumer group missed |
//! | 19 `REJOIN` | consumer, in place of `SUBSCRIBE` | as `SUBSCRIBE`; the items since its position are a gap |
//! | 20 `WAITED` | consumer, in place of any first frame | a [`Wait`], then the kind and the payload of that frame |
//! | 21 `TYPED` | consumer, in place of any first frame | the layout of its item type, then the kind and the payload of that frame |
//! | 22 `OTHER_TYPE` | producer, in place of `ACCEPT` | the layout of its item type, which the consumer's would misread |
//! | 23 `SUCCEEDED` | producer | nothing: a later producer has items for the consumer |
//! | 24 `BYPASSED` | producer | nothing: an earlier producer has ended before the consumer reached it |

use alloc::{string::String, vec::Vec};

use bytes::{Buf as _, Bytes};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{Criteria, StreamKind, item};
use crate::{
    discovery::PeerEntryVersion,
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
pub(super) const JOBS: u8 = 9;
pub(super) const SETTLE: u8 = 10;
pub(super) const SPANS: u8 = 11;
pub(super) const SHARE: u8 = 12;
pub(super) const NOTICE: u8 = 13;
pub(super) const ORDER: u8 = 14;
pub(super) const RESIZE: u8 = 15;
pub(super) const RESIZED: u8 = 16;
pub(super) const END: u8 = 17;
pub(super) const SKIPPED: u8 = 18;
pub(super) const REJOIN: u8 = 19;
const WAITED: u8 = 20;
const TYPED: u8 = 21;
pub(super) const OTHER_TYPE: u8 = 22;
pub(super) const SUCCEEDED: u8 = 23;
pub(super) const BYPASSED: u8 = 24;

/// Bytes in front of the batch in an `ITEMS` frame.
const PREFIX: usize = 12;
/// Bytes in front of the batch in a `JOBS` frame.
const JOBS_PREFIX: usize = PREFIX + 4;

/// Returns the maximum payload size for a frame kind that a producer receives (WIRE-03).
pub(crate) const fn to_producer(kind: u8) -> Option<u32> {
    match kind {
        SUBSCRIBE | REJOIN | SHARE => Some(128),
        WAITED => Some(232),
        TYPED => Some(limits::LAYOUT_BYTES as u32 + 240),
        NOTICE => Some(11),
        SETTLE => Some(26),
        RESIZE => Some(40),
        CREDIT | UNDECODABLE => Some(20),
        HAVE => Some(0),
        _ => None,
    }
}

/// Returns the maximum payload size for a frame kind that a consumer receives (WIRE-03).
pub(super) const fn to_consumer(kind: u8) -> Option<u32> {
    match kind {
        ACCEPT => Some(21),
        ITEMS => Some((PREFIX + item::LONG + limits::ITEM_BYTES) as u32),
        JOBS => Some((JOBS_PREFIX + item::LONG + limits::ITEM_BYTES) as u32),
        ASK | RESIZED | SUCCEEDED | BYPASSED => Some(0),
        ORDER => Some(11),
        END => Some(10),
        OTHER_TYPE => Some(limits::LAYOUT_BYTES as u32),
        SKIPPED => Some(20),
        SPANS => Some(trace::LIST_BYTES as u32),
        _ => None,
    }
}

/// A count of items and payload bytes. On the wire it is cumulative per channel.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Credit {
    pub(super) items: u64,
    pub(super) bytes: u64,
}

impl Credit {
    /// Returns the larger of each count.
    pub(super) fn max(self, other: Self) -> Self {
        Self { items: self.items.max(other.items), bytes: self.bytes.max(other.bytes) }
    }

    /// Returns the smaller of each count.
    pub(super) fn min(self, other: Self) -> Self {
        Self { items: self.items.min(other.items), bytes: self.bytes.min(other.bytes) }
    }

    /// Subtracts each count, saturating at zero.
    pub(super) const fn minus(self, other: Self) -> Self {
        Self {
            items: self.items.saturating_sub(other.items),
            bytes: self.bytes.saturating_sub(other.bytes),
        }
    }

    /// Returns whether either count is lower than in `other`.
    pub(super) const fn is_below(self, other: Self) -> bool {
        self.items < other.items || self.bytes < other.bytes
    }
}

/// The payload of a `RESIZE` frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Resize {
    pub(super) window: Credit,
    /// The grant that replaces all earlier ones. Zero for a worker, which has no credit.
    pub(super) grant: Credit,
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
    /// The consumer's full window size, which decides when an oversized item may be sent.
    pub(super) window: Credit,
    /// The initial credit, before the first `CREDIT` frame.
    pub(super) grant: Credit,
    /// The position at which an earlier subscription stopped.
    pub(super) resume: Option<Position>,
    /// The number of past items to replay, if there is no resume position in this incarnation.
    pub(super) replay: u64,
    /// True if the consumer declines the items since `resume`, which it does by sending the request
    /// as `REJOIN`.
    #[serde(skip)]
    pub(super) rejoins: bool,
    #[serde(skip)]
    pub(super) wait: Option<Wait>,
}

/// Since when a consumer has wanted a producer's items (STR-54).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Wait {
    /// The time until this request, by the consumer's clock.
    pub(super) elapsed_us: u64,
    /// The time before that, in which the application had asked but its host had not told the core.
    pub(super) delay_us: u64,
    /// True if the consumer saw the stream appear in the record of a peer that it knew.
    pub(super) saw_start: bool,
    /// The version of the producer's record since which the consumer has allowed it, unless it
    /// allows every producer.
    pub(super) allowed: Option<PeerEntryVersion>,
    /// The last earlier version that the consumer has refused.
    pub(super) refused: Option<PeerEntryVersion>,
    /// The time since the consumer's node renewed a ticket without a peer, if it did during the wait.
    pub(super) renewed_us: Option<u64>,
    /// Where an earlier subscription stopped that this one does not resume (PREF-11).
    pub(super) left: Option<Position>,
    /// True if the consumer's last subscription was to another process of the producer's node.
    pub(super) restarted: bool,
}

/// The subscription request of a worker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Share {
    pub(super) stream: StreamId,
    /// The worker's limit on unconfirmed items and payload bytes.
    pub(super) window: Credit,
    /// The producer incarnation from the worker's previous subscription, if it had one.
    pub(super) known: Option<u64>,
    /// The name of the consumer group.
    pub(super) group: String,
    #[serde(skip)]
    pub(super) wait: Option<Wait>,
}

/// A subscription request, either for all items or as a worker of a consumer group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum SubscribeRequest {
    All(Subscribe),
    Worker(Share),
}

impl SubscribeRequest {
    /// Reads the first frame of a channel, and the consumer's encoded layout, which may be empty.
    pub(super) fn read_typed(kind: u8, payload: &[u8]) -> Result<(Self, Vec<u8>), DecodeError> {
        if kind != TYPED {
            return Ok((Self::read(kind, payload)?, Vec::new()));
        }
        let ((layout, kind), payload) = wire::decode_first::<(Vec<u8>, u8)>(payload)?;
        Ok((Self::read(kind, payload)?, layout))
    }

    fn read(kind: u8, payload: &[u8]) -> Result<Self, DecodeError> {
        if kind != WAITED {
            return Self::read_plain(kind, payload);
        }
        let (wait, kind, payload): (Wait, u8, Vec<u8>) = read(payload)?;
        Ok(match Self::read_plain(kind, &payload)? {
            Self::All(all) => Self::All(Subscribe { wait: Some(wait), ..all }),
            Self::Worker(share) => Self::Worker(Share { wait: Some(wait), ..share }),
        })
    }

    fn read_plain(kind: u8, payload: &[u8]) -> Result<Self, DecodeError> {
        match kind {
            SUBSCRIBE => read(payload).map(Self::All),
            REJOIN => read(payload).map(|all| Self::All(Subscribe { rejoins: true, ..all })),
            SHARE => read(payload).map(Self::Worker),
            _ => Err(DecodeError),
        }
    }

    /// Encodes the first frame of a channel, with the consumer's encoded layout unless that is empty.
    pub(super) fn typed_frame(&self, layout: &[u8]) -> (Head, Bytes) {
        let (head, body) = self.frame();
        if layout.is_empty() {
            return (head, body);
        }
        let payload = [wire::encode(&(layout, head.as_slice()[0])), body].concat();
        raw(TYPED, payload.into())
    }

    fn frame(&self) -> (Head, Bytes) {
        let (kind, body, wait) = match self {
            Self::All(all) => {
                (if all.rejoins { REJOIN } else { SUBSCRIBE }, wire::encode(all), all.wait)
            }
            Self::Worker(share) => (SHARE, wire::encode(share), share.wait),
        };
        match wait {
            Some(wait) => message(WAITED, &(wait, kind, &body[..])),
            None => raw(kind, body),
        }
    }

    /// Returns the incarnation of the consumer's previous subscription.
    pub(super) fn known_incarnation(&self) -> Option<u64> {
        match self {
            Self::All(subscribe) => subscribe.resume.map(|at| at.incarnation),
            Self::Worker(share) => share.known,
        }
    }

    pub(super) const fn stream(&self) -> StreamId {
        match self {
            Self::All(subscribe) => subscribe.stream,
            Self::Worker(share) => share.stream,
        }
    }
}

/// A worker's acknowledgement or rejection of a range of jobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Settle {
    /// True if the jobs are confirmed, false if they must be redelivered.
    pub(super) done: bool,
    /// The delivery count that the jobs arrived with.
    pub(super) deliveries: u32,
    pub(super) first: u64,
    pub(super) last: u64,
}

impl Settle {
    /// Returns `true` if `next` can be merged into this acknowledgement.
    pub(super) const fn continues(&self, next: &Self) -> bool {
        self.done == next.done
            && self.deliveries == next.deliveries
            && next.last - self.first < limits::WORKER_JOBS_MAX
    }
}

/// A message from a worker with job tracking to the producer. Jobs are identified by their sequence
/// numbers.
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

/// A message from the producer to a worker with job tracking.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Order {
    /// The producer has recorded the start of this job, so it may be passed to the application.
    Proceed(u64),
    /// Release all jobs that the application has not started.
    Recall,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Accept {
    /// The position of the first item that the consumer will receive.
    pub(super) start: Position,
    pub(super) kind: StreamKind,
}

/// The items that a consumer could not decode since its last report.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Undecodable {
    pub(super) items: u64,
    /// The number of the last such item.
    pub(super) last: u64,
}

/// Encodes a frame with a serialized payload.
pub(super) fn message<T: Serialize>(kind: u8, message: &T) -> (Head, Bytes) {
    raw(kind, wire::encode(message))
}

/// Encodes a frame whose payload is encoded already.
pub(super) fn raw(kind: u8, body: Bytes) -> (Head, Bytes) {
    (Head::new().with(&header(kind, body.len() as u32)), body)
}

/// Encodes a frame that has no payload.
pub(super) fn bare(kind: u8) -> (Head, Bytes) {
    (Head::new().with(&header(kind, 0)), Bytes::new())
}

pub(super) fn read<T: DeserializeOwned>(payload: &[u8]) -> Result<T, DecodeError> {
    wire::decode(payload)
}

/// Returns the header of an `ITEMS` frame whose batch has this many bytes.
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

/// Returns the header of a `JOBS` frame whose batch has this many bytes.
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

/// The error returned when the peer violates the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Violation;
