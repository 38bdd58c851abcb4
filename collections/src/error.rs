//! The error type of writes.

use std::fmt;

use mosaik_driver::Datum;
use mosaik_driver::groups::{CallError, CommandError, StateMachine};
use mosaik_proto::{collections::queue::Refusal, groups::Rejection, limits};

use crate::{Undecodable, Version, key::EncodeError};

/// The error of a write. Most variants contain the input, so that the write can be retried.
///
/// Unless a variant says otherwise, the write was not applied and never will be.
#[non_exhaustive]
pub enum Error<T> {
    /// The collection had no quorum before the timeout. [`Admin::status`](crate::Admin::status) has the reason.
    Offline(T),
    /// The collection rejected the write for the given reason. This includes a timeout because of a
    /// refused secret or ticket, or because a non-voter found no voting member.
    Refused(T, Rejection),
    /// The input cannot be encoded, or cannot be decoded from its own encoding.
    Encoding(T, EncodeError),
    /// The encoded write has this many bytes, which exceeds the limit for one command.
    TooLarge(T, usize),
    /// The index is greater than the length of the vector.
    OutOfRange(T),
    /// **The write may be committed, now or later, at most once.** The leader or the quorum was
    /// lost while it was in flight, or an earlier write that was not awaited has failed. A read that misses it proves nothing, so first complete another
    /// write to the collection. For an [eventual](crate::eventual) one, the disk did not confirm it.
    Unknown(T),
    /// **The write was committed**, but its result is unavailable, because this replica lost its
    /// state or was far behind.
    Unheard(Option<Version>),
    /// The node has shut down or retired from the collection.
    NetworkDown,
    /// This node has no usable replica, for example because its types are incompatible with the data.
    Unavailable(T, String),
    /// **The item was removed** at this version, but cannot be decoded. The error contains its
    /// bytes.
    Undecodable(Version, Undecodable),
    /// A [queue](crate::Queue) or an [eventual](crate::eventual) collection has reached the limit that the text
    /// names, or a [counter](crate::Counter) would overflow.
    Full(T, String),
    /// The item to replace is not in the [eventual vector](crate::eventual::Vec).
    NotFound(T),
    /// The collection was deleted after this handle was opened. A write that was in flight has no
    /// lasting effect. Open the name again to start an empty collection.
    Deleted(T),
    /// This delivery of a [job](crate::Job) has ended: the job was delivered again, confirmed or removed.
    JobLost(T),
}

impl<T> Error<T> {
    pub(crate) fn of_refusal(why: Refusal, input: T) -> Self {
        match why {
            Refusal::Full => {
                let why = "the job queue is full; retry once workers have confirmed jobs, remove dead \
                           letters, or raise `with_max_bytes`";
                Self::Full(input, why.into())
            }
            Refusal::Overflow => Self::Full(input, "the counter would overflow `i64`".into()),
            Refusal::Undecided => {
                let why =
                    "other nodes keep adding keys that may equal one that must be absent; retry";
                Self::Unavailable(input, why.into())
            }
            _ => Self::JobLost(input),
        }
    }

    fn name(&self) -> &'static str {
        match self {
            Self::Offline(_) => "Offline",
            Self::Refused(..) => "Refused",
            Self::Encoding(..) => "Encoding",
            Self::TooLarge(..) => "TooLarge",
            Self::OutOfRange(_) => "OutOfRange",
            Self::Unknown(_) => "Unknown",
            Self::Unheard(_) => "Unheard",
            Self::NetworkDown => "NetworkDown",
            Self::Unavailable(..) => "Unavailable",
            Self::Undecodable(..) => "Undecodable",
            Self::Full(..) => "Full",
            Self::NotFound(_) => "NotFound",
            Self::Deleted(_) => "Deleted",
            Self::JobLost(_) => "JobLost",
        }
    }
}

impl Error<()> {
    pub(crate) fn of_command<M: StateMachine>(error: CommandError<M>) -> Self {
        match error {
            CommandError::Offline(_) => Self::Offline(()),
            CommandError::Rejected(_, Rejection::Deleted) => Self::Deleted(()),
            CommandError::Rejected(_, why) => Self::Refused((), why),
            CommandError::TooLarge(_, bytes) => Self::TooLarge((), bytes),
            CommandError::Unknown(_) => Self::Unknown(()),
            CommandError::Fenced(_) => Self::Unheard(None),
            CommandError::MachineFailed(_, why) => Self::Unavailable((), why),
            CommandError::Encoding(_, why) => Self::Encoding((), why.into()),
            CommandError::Decoding(_, why) => Self::Encoding((), why.into()),
            CommandError::GroupTerminated | CommandError::NoCommands => Self::NetworkDown,
        }
    }

    pub(crate) fn of_call<M: StateMachine, A: Datum>(error: CallError<M, A>) -> Self {
        match error {
            CallError::Command(error) => Self::of_command(error),
            CallError::Unheard(at) | CallError::Decoding(at, _) => Self::Unheard(Some(Version(at))),
            _ => Self::Unheard(None),
        }
    }
}

impl<T> Error<T> {
    pub(crate) fn with_input<U>(self, input: U) -> Error<U> {
        match self {
            Self::Offline(_) => Error::Offline(input),
            Self::Refused(_, why) => Error::Refused(input, why),
            Self::Encoding(_, why) => Error::Encoding(input, why),
            Self::TooLarge(_, bytes) => Error::TooLarge(input, bytes),
            Self::OutOfRange(_) => Error::OutOfRange(input),
            Self::Unknown(_) => Error::Unknown(input),
            Self::Unavailable(_, why) => Error::Unavailable(input, why),
            Self::Full(_, why) => Error::Full(input, why),
            Self::NotFound(_) => Error::NotFound(input),
            Self::Deleted(_) => Error::Deleted(input),
            Self::JobLost(_) => Error::JobLost(input),
            Self::Unheard(version) => Error::Unheard(version),
            Self::NetworkDown => Error::NetworkDown,
            Self::Undecodable(version, entry) => Error::Undecodable(version, entry),
        }
    }
}

impl<T> fmt::Display for Error<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Offline(_) => {
                f.write_str("the write timed out without reaching a leader that has a quorum; nothing changed. \
                 `admin().status()` and `mosaik groups` show the reason and the unreachable voters. If most \
                 voters are permanently lost, run `mosaik recover` (`admin().recover`) on a survivor")
            }
            Self::Refused(_, Rejection::Conflict) => f.write_str(
                "split brain: this replica is read-only because another cluster has the same collection; \
                 nothing changed. Resolve it with `mosaik yield` (`admin().yield_to`) on the side whose \
                 writes can be discarded",
            ),
            Self::Refused(_, why) => write!(f, "the write was refused: {why}; nothing changed"),
            Self::Encoding(_, why) => write!(f, "invalid write: {why}; nothing changed"),
            Self::TooLarge(_, bytes) => {
                let limit = limits::COMMAND_BYTES;
                write!(f, "write too large: {bytes} bytes, limit {limit}; nothing changed")
            }
            Self::OutOfRange(_) => {
                f.write_str("the index is greater than the length of the vector; nothing changed")
            }
            Self::Unknown(_) => f.write_str(
                "the write may have been committed: the leader, the quorum or the disk was lost, or an \
                 earlier write that was not awaited failed; before retrying, complete another write to this collection and read the value",
            ),
            Self::Unheard(_) => f.write_str("the write was committed, but its result is unknown on this node"),
            Self::NetworkDown => f.write_str("this node has shut down or retired from the collection"),
            Self::Unavailable(_, why) => {
                write!(f, "the collection is unavailable on this node, and nothing was written: {why}")
            }
            Self::Full(_, why) => write!(f, "the write was refused, and nothing changed: {why}"),
            Self::NotFound(_) => f.write_str(
                "the item has been removed from the vector, or has not reached this node; nothing changed",
            ),
            Self::Deleted(_) => f.write_str(
                "the collection was deleted, so the write has no effect; open it again to start an empty one",
            ),
            Self::JobLost(_) => f.write_str(
                "this worker no longer holds the job: it missed its deadline, lost contact, or the job \
                 was confirmed or removed; nothing changed. Go on with the next job",
            ),
            Self::Undecodable(_, why) => {
                write!(f, "{why}. The entry was removed from the collection; this error contains its bytes")
            }
        }
    }
}

impl<T> fmt::Debug for Error<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}({self})", self.name())
    }
}

impl<T> std::error::Error for Error<T> {}
