//! The terms that the two ends of a subscription agree on, and the reasons why it ends.

use core::fmt;

use serde::{Deserialize, Serialize};

use crate::{support::paths::DownReason, tickets, wire::CloseCode};

/// The treatment of consumers that cannot keep up.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub enum StreamKind {
    /// The producer waits for the consumer, up to its lag timeout.
    #[default]
    Lossless,
    /// The producer never waits. A consumer that falls behind the replay buffer skips to the oldest
    /// item, and both ends learn the exact gap (STR-18).
    Lossy,
}

/// Where a consumer starts reading from a new producer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Replay {
    /// Start with the next item that is produced, or with the first one of a producer that the
    /// consumer was waiting for.
    #[default]
    Live,
    /// Start this many items in the past, or at the oldest buffered item.
    Last(u64),
    /// Start at the oldest item in the replay buffer.
    Tail,
}

impl Replay {
    /// Returns the number of past items to replay, as it is sent on the wire.
    #[must_use]
    pub const fn items(self) -> u64 {
        match self {
            Self::Live => 0,
            Self::Last(items) => items,
            Self::Tail => u64::MAX,
        }
    }
}

/// The parameters of an accepted subscription: the stream's kind and the starting position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Terms {
    /// The kind of the stream.
    pub kind: StreamKind,
    /// The number of the first item to come, within the producer's incarnation.
    pub first: u64,
    /// The payload bytes of all earlier items. Only the producer knows this; it is zero at the
    /// consumer.
    pub before: u64,
}

/// Why a subscription ended, or was refused. Both ends learn the same reason, unless the link
/// between them failed first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum EndReason {
    /// The consumer accepted no items for the producer's lag timeout.
    TooSlow,
    /// The producer or the consumer fails the other's predicate or ticket checks.
    NotAllowed,
    /// The producer or the consumer has not discovered the other, or has removed it from its
    /// catalog.
    UnknownPeer,
    /// The producer's node does not produce the stream.
    NotProduced,
    /// The producer's consumer limit or its node's channel limit is reached.
    NoCapacity,
    /// The producer or the consumer violated the protocol.
    Violation,
    /// The producer closed gracefully after its last item.
    Closed,
    /// The consumer was dropped, or one of the two nodes shut down.
    Cancelled,
    /// The producer did not answer in time.
    TimedOut,
    /// The connection was lost or replaced.
    LinkLost,
    /// The subscription was closed with a code that this version does not know.
    Other(CloseCode),
}

impl EndReason {
    /// Returns the close code that is sent for this reason. [`LinkLost`](Self::LinkLost) maps to
    /// `UNEXPECTED`.
    #[must_use]
    pub const fn code(self) -> CloseCode {
        match self {
            Self::TooSlow => CloseCode::STREAM_TOO_SLOW,
            Self::NotAllowed => CloseCode::STREAM_NOT_ALLOWED,
            Self::UnknownPeer => CloseCode::UNKNOWN_PEER,
            Self::NotProduced => CloseCode::STREAM_NOT_FOUND,
            Self::NoCapacity => CloseCode::STREAM_NO_CAPACITY,
            Self::Violation => CloseCode::PROTOCOL_VIOLATION,
            Self::Closed => CloseCode::GRACEFUL_SHUTDOWN,
            Self::Cancelled => CloseCode::CANCELLED,
            Self::TimedOut => CloseCode::TIMEOUT,
            Self::LinkLost => CloseCode::UNEXPECTED,
            Self::Other(code) => code,
        }
    }
}

impl From<CloseCode> for EndReason {
    fn from(code: CloseCode) -> Self {
        match code {
            CloseCode::STREAM_TOO_SLOW => Self::TooSlow,
            CloseCode::STREAM_NOT_ALLOWED | CloseCode::NOT_ADMITTED => Self::NotAllowed,
            CloseCode::UNKNOWN_PEER => Self::UnknownPeer,
            CloseCode::STREAM_NOT_FOUND => Self::NotProduced,
            CloseCode::STREAM_NO_CAPACITY | CloseCode::BUSY => Self::NoCapacity,
            CloseCode::PROTOCOL_VIOLATION => Self::Violation,
            CloseCode::GRACEFUL_SHUTDOWN | CloseCode::SUCCESS => Self::Closed,
            CloseCode::CANCELLED => Self::Cancelled,
            CloseCode::TIMEOUT => Self::TimedOut,
            CloseCode::UNEXPECTED
            | CloseCode::DUPLICATE
            | CloseCode::REPLACED
            | CloseCode::MOVED
            | CloseCode::IDLE => Self::LinkLost,
            other if tickets::Refusal::of(other).is_some() => Self::NotAllowed,
            other => Self::Other(other),
        }
    }
}

impl From<DownReason> for EndReason {
    fn from(reason: DownReason) -> Self {
        match reason {
            DownReason::Closed(code) | DownReason::Local(code) => code.into(),
            DownReason::Timeout | DownReason::Lost => Self::LinkLost,
            DownReason::Finished => Self::Closed,
        }
    }
}

impl fmt::Display for EndReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::TooSlow => "the consumer was too slow: it took no items within the lag timeout",
            Self::NotAllowed => "the producer or the consumer does not allow the other",
            Self::UnknownPeer => "the producer or the consumer has not discovered the other yet",
            Self::NotProduced => "the peer does not produce this stream",
            Self::NoCapacity => "the producer has reached its consumer limit",
            Self::Violation => "the producer or the consumer violated the protocol",
            Self::Closed => "the producer has closed",
            Self::Cancelled => "the consumer was dropped, or one of the two nodes shut down",
            Self::TimedOut => "the producer did not respond in time",
            Self::LinkLost => "the connection was lost",
            Self::Other(code) => return write!(f, "closed with {code}"),
        })
    }
}

/// How a producer's subscription ends.
#[derive(Clone, Copy, Debug)]
pub(super) enum End {
    /// We close the channel with this code.
    Close(CloseCode),
    /// The channel is down already.
    Down(DownReason),
}

impl End {
    pub(super) fn reason(self) -> EndReason {
        match self {
            Self::Close(code) => code.into(),
            Self::Down(reason) => reason.into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn end_reasons_round_trip_through_close_codes() {
        for reason in [
            EndReason::TooSlow,
            EndReason::NotAllowed,
            EndReason::UnknownPeer,
            EndReason::NotProduced,
            EndReason::NoCapacity,
            EndReason::Violation,
            EndReason::Closed,
            EndReason::Cancelled,
            EndReason::TimedOut,
            EndReason::LinkLost,
            EndReason::Other(CloseCode::from(7)),
        ] {
            assert_eq!(EndReason::from(reason.code()), reason);
            assert_eq!(EndReason::from(DownReason::Closed(reason.code())), reason);
        }
    }
}
