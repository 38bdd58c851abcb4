//! Why a write did not succeed, and what that means.

use std::fmt;

use mosaik_driver::Datum;
use mosaik_driver::groups::{CallError, CommandError, StateMachine};
use mosaik_proto::{groups::Rejection, limits};

use crate::{Undecodable, Version, key::EncodeError};

/// Why a write is not known to be in force. What was to be written comes back. Unless said otherwise nothing
/// changed, and will not change later.
#[non_exhaustive]
pub enum Error<T> {
    /// The collection had no quorum before the timeout. [`Admin::status`](crate::Admin::status) has the reason.
    Offline(T),
    /// The collection refused the write. Trying again helps if the reason goes.
    Refused(T, Rejection),
    /// The input has no encoding, or one that nobody could read back.
    Encoding(T, EncodeError),
    /// The input is too large to be sent: it has so many bytes.
    TooLarge(T, usize),
    /// There is no such place in the collection.
    OutOfRange(T),
    /// **It may be in force, or come into force later, once**: the writer that had it was lost before it could
    /// say. Look at the collection before trying again.
    Unknown(T),
    /// **It is in force**, but what came of it is not known here: this member lost the collection's state, or
    /// was far behind.
    Unheard(Option<Version>),
    /// The node has shut down or retired from the collection.
    NetworkDown,
    /// This node has no usable replica, for example because its types are incompatible with the data.
    Unavailable(T, String),
    /// **The item was removed** at this version, but does not decode. The error has its bytes.
    Undecodable(Version, Undecodable),
}

impl<T> Error<T> {
    /// The input of the write, where it comes back.
    #[must_use]
    pub fn into_input(self) -> Option<T> {
        match self {
            Self::Offline(input)
            | Self::Refused(input, _)
            | Self::Encoding(input, _)
            | Self::TooLarge(input, _)
            | Self::OutOfRange(input)
            | Self::Unavailable(input, _)
            | Self::Unknown(input) => Some(input),
            Self::Unheard(_) | Self::NetworkDown | Self::Undecodable(..) => None,
        }
    }

    pub(crate) fn of_command<M: StateMachine>(error: CommandError<M>, input: T) -> Self {
        match error {
            CommandError::Offline(_) => Self::Offline(input),
            CommandError::Rejected(_, why) => Self::Refused(input, why),
            CommandError::TooLarge(_, bytes) => Self::TooLarge(input, bytes),
            CommandError::Unknown(_) => Self::Unknown(input),
            CommandError::Fenced(_) => Self::Unheard(None),
            CommandError::MachineFailed(_, why) => Self::Unavailable(input, why),
            CommandError::Encoding(_, why) => Self::Encoding(input, why.into()),
            CommandError::Decoding(_, why) => Self::Encoding(input, why.into()),
            CommandError::GroupTerminated | CommandError::NoCommands => Self::NetworkDown,
        }
    }

    pub(crate) fn of_call<M: StateMachine, A: Datum>(error: CallError<M, A>, input: T) -> Self {
        match error {
            CallError::Command(error) => Self::of_command(error, input),
            CallError::Unheard(at) | CallError::Decoding(at, _) => Self::Unheard(Some(Version(at))),
            _ => Self::Unheard(None),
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
        }
    }
}

impl<T> fmt::Display for Error<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Offline(_) => {
                f.write_str("no quorum: the write timed out without reaching a leader; nothing changed. \
                 `admin().status()` shows the reason and the unreachable voters")
            }
            Self::Refused(_, Rejection::Conflict) => f.write_str(
                "split brain: this replica is read-only because another cluster has the same collection; \
                 nothing changed. Resolve it with `admin().yield_to` or `admin().recover`",
            ),
            Self::Refused(_, why) => write!(f, "the write was refused: {why}; nothing changed"),
            Self::Encoding(_, why) => write!(f, "it cannot be written: {why}; nothing changed"),
            Self::TooLarge(_, bytes) => {
                let most = limits::COMMAND_BYTES;
                write!(f, "it has {bytes} bytes, and one write at most {most}; nothing changed")
            }
            Self::OutOfRange(_) => {
                f.write_str("the collection has no such place; nothing changed")
            }
            Self::Unknown(_) => f.write_str(
                "the leader or the quorum was lost, and the write may have been committed; call `sync()` \
                 and read the value before retrying",
            ),
            Self::Unheard(_) => f.write_str("the write was committed, but its result is unknown on this node"),
            Self::NetworkDown => f.write_str("this node has shut down or retired from the collection"),
            Self::Unavailable(_, why) => {
                write!(f, "the collection is unavailable on this node, and nothing was written: {why}")
            }
            Self::Undecodable(_, why) => {
                write!(f, "{why}. It was removed from the collection, and this error has its bytes")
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
