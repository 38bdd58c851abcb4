//! The commands of a soak, and the error for text that cannot be read.

/// A change of the store that all members hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Command {
    /// The client that executes the command.
    pub client: u64,
    /// The command's number: a client counts from 0 and uses none twice.
    pub number: u64,
    /// The key that changes.
    pub key: u64,
    /// The change.
    pub update: Update,
}

/// Change of one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Update {
    /// Put this value.
    Put(u64),
    /// Put the second value if the key holds the first.
    Cas(Option<u64>, u64),
}

/// The error for a line that is not of the protocol.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid soak protocol line: {0}")]
pub struct NoLine(pub(super) String);
