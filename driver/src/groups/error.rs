//! Errors of commands and queries, and what each means for the group's state.

use std::fmt;

use mosaik_proto::{
    groups::{IndexRange, Rejection},
    limits,
};

use super::state_machine::StateMachine;
use crate::datum::Datum;

type EncodeError<M> = <<M as StateMachine>::Command as Datum>::EncodeError;
type DecodeError<M> = <<M as StateMachine>::Command as Datum>::DecodeError;

/// The error of a write. Unless a variant says otherwise, the commands were not committed and never
/// will be, and the error holds them for a retry.
pub enum CommandError<M: StateMachine> {
    /// No leader was available within `command_timeout`. It is safe to retry.
    Offline(Vec<M::Command>),
    /// The group rejected the commands, or they timed out for a known reason, such as a refused
    /// secret or missing seeds. It is safe to retry once the reason no longer applies.
    Rejected(Vec<M::Command>, Rejection),
    /// The list of commands is empty.
    NoCommands,
    /// This node has left the group or has shut down.
    GroupTerminated,
    /// This member's state machine failed or diverged from the others, for the given reason. Retry
    /// on another member.
    MachineFailed(Vec<M::Command>, String),
    /// A command could not be encoded.
    Encoding(Vec<M::Command>, EncodeError<M>),
    /// A command cannot be decoded from its own encoding, so no member could apply it.
    Decoding(Vec<M::Command>, DecodeError<M>),
    /// A command has this many bytes, which exceeds [`limits::COMMAND_BYTES`].
    TooLarge(Vec<M::Command>, usize),
    /// **The commands may have been committed, or may be later, each at most once.** The leader or
    /// the quorum was lost, or an earlier command that was not awaited failed. Check the state
    /// before retrying.
    Unknown(Vec<M::Command>),
    /// **The commands were committed** at these log indexes, but this member did not apply them.
    /// Its state machine failed or its log was discarded;
    /// [`Group::status`](crate::groups::Group::status) says which. Read from another member.
    Fenced(IndexRange),
}

impl<M: StateMachine> CommandError<M> {
    /// Returns the commands that the error holds. With [`Unknown`](Self::Unknown), they may have
    /// been committed.
    #[must_use]
    pub fn into_commands(self) -> Vec<M::Command> {
        match self {
            Self::Offline(commands)
            | Self::Rejected(commands, _)
            | Self::Encoding(commands, _)
            | Self::Decoding(commands, _)
            | Self::TooLarge(commands, _)
            | Self::MachineFailed(commands, _)
            | Self::Unknown(commands) => commands,
            Self::NoCommands | Self::GroupTerminated | Self::Fenced(_) => Vec::new(),
        }
    }

    /// Returns true if the commands were definitely not committed, so that a retry cannot apply
    /// them twice.
    #[must_use]
    pub const fn is_certain(&self) -> bool {
        !matches!(self, Self::Unknown(_) | Self::Fenced(_))
    }
}

impl<M: StateMachine> fmt::Display for CommandError<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let advice = |commands: &[M::Command]| {
            commands.first().map(Datum::encoding_advice).unwrap_or_default()
        };
        match self {
            Self::Offline(_) => f.write_str("no leader was available within `command_timeout` or the deadline; nothing changed, so it is safe to retry. `status().blocked` and `mosaik groups` show the reason. If most voters are permanently lost, run `mosaik recover` (`admin().recover`) on a survivor"),
            Self::Rejected(_, why) => write!(f, "the command was rejected: {why}; nothing changed"),
            Self::NoCommands => f.write_str("the list of commands is empty"),
            Self::GroupTerminated => f.write_str("this node has left the group or has shut down"),
            Self::MachineFailed(_, why) => write!(f, "this member's state machine has stopped: {why}; nothing changed, so retry on another member"),
            Self::Encoding(commands, error) => {
                write!(f, "a command could not be encoded: {error}{}", advice(commands))
            }
            Self::Decoding(commands, error) => {
                let advice = advice(commands);
                write!(f, "a command cannot be decoded from its own encoding: {error}{advice}")
            }
            Self::TooLarge(_, bytes) => {
                let limit = limits::COMMAND_BYTES;
                write!(f, "a command of {bytes} bytes exceeds the limit of {limit} bytes and was not submitted")
            }
            Self::Unknown(_) => {
                f.write_str(
                    "the command may have been committed: the leader or the quorum was lost, or an earlier \
                     command that was not awaited failed; check the state before retrying",
                )
            }
            Self::Fenced(at) => write!(
                f,
                "the commands were committed at indexes {} to {}, but this member's state machine has stopped and did not apply them; read from another member",
                at.start(),
                at.end()
            ),
        }
    }
}

impl<M: StateMachine> fmt::Debug for CommandError<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Offline(_) => f.write_str("Offline"),
            Self::Rejected(_, why) => f.debug_tuple("Rejected").field(why).finish(),
            Self::NoCommands => f.write_str("NoCommands"),
            Self::GroupTerminated => f.write_str("GroupTerminated"),
            Self::MachineFailed(_, why) => f.debug_tuple("MachineFailed").field(why).finish(),
            Self::Encoding(_, error) => f.debug_tuple("Encoding").field(error).finish(),
            Self::Decoding(_, error) => f.debug_tuple("Decoding").field(error).finish(),
            Self::TooLarge(_, bytes) => f.debug_tuple("TooLarge").field(bytes).finish(),
            Self::Unknown(_) => f.write_str("Unknown"),
            Self::Fenced(at) => f.debug_tuple("Fenced").field(at).finish(),
        }
    }
}

impl<M: StateMachine> std::error::Error for CommandError<M> {}

/// The error of [`Group::query`](crate::groups::Group::query).
pub enum QueryError<M: StateMachine> {
    /// No leader confirmed the linearizable read within `query_timeout`. Retry, or use
    /// [`Weak`](crate::groups::Consistency::Weak) if a stale result is acceptable.
    Offline(M::Query),
    /// [`limits::GROUP_READS`] linearizable reads are already waiting.
    Busy(M::Query),
    /// This node has left the group or has shut down.
    GroupTerminated(M::Query),
    /// This member's state machine no longer serves reads, for the given reason. Query another
    /// member.
    Fenced(M::Query, String),
    /// The state machine panicked in `query`, with this message. Its state did not change.
    Panicked(String),
}

impl<M: StateMachine> fmt::Display for QueryError<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Offline(_) => f.write_str("linearizable read failed: no leader confirmed it within `query_timeout`; retry, or use `Consistency::Weak`. `status().blocked` and `mosaik groups` show the reason"),
            Self::Busy(_) => write!(f, "{} linearizable reads are already waiting; retry later", limits::GROUP_READS),
            Self::GroupTerminated(_) => f.write_str("this node has left the group or has shut down"),
            Self::Fenced(_, why) => {
                write!(f, "this member's state machine has stopped: {why}; query another member")
            }
            Self::Panicked(what) => write!(f, "the query failed in the state machine: {what}"),
        }
    }
}

impl<M: StateMachine> fmt::Debug for QueryError<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Offline(_) => f.write_str("Offline"),
            Self::Busy(_) => f.write_str("Busy"),
            Self::GroupTerminated(_) => f.write_str("GroupTerminated"),
            Self::Fenced(_, why) => f.debug_tuple("Fenced").field(why).finish(),
            Self::Panicked(what) => f.debug_tuple("Panicked").field(what).finish(),
        }
    }
}

impl<M: StateMachine> std::error::Error for QueryError<M> {}
