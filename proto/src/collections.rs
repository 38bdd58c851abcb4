//! Collections that a group replicates: what a command does to them, and what comes of it.
//!
//! Each is a machine without I/O and a function of its commands alone, so all members hold the same at the
//! same place of the log. Keys and values are bytes here; the crate `mosaik-collections` makes types of them.
//!
//! A command that finds nothing to do is in force and changes nothing: no member can fail by it. Snapshots
//! are the content in order, the same bytes on every member, and a copy for one is made at once, because it
//! shares what did not change since.

mod blob;
pub mod expiry;
pub mod journal;
pub mod lease;
pub mod ranking;
pub mod register;
pub mod sequence;
pub mod table;
mod tally;
mod tree;

pub use self::{
    blob::Blob,
    expiry::Expiry,
    journal::Journal,
    lease::{Lease, Leased, Session},
    ranking::Ranking,
    register::Register,
    sequence::Sequence,
    table::Table,
};

use crate::wire::DecodeError;

/// What came of a conditional command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
pub enum Exchanged {
    /// The value was the expected one, and is the new one now.
    Yes,
    /// The value was another one, and stays.
    No,
}

/// One place of a collection that holds something else than before.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change<P, H> {
    /// The place: a key, or a number in a row.
    pub at: P,
    /// What it held. `None`: there was no such place, or others moved up to make room.
    pub before: Option<H>,
    /// What it holds. `None`: it is gone, and those behind it moved up.
    pub after: Option<H>,
    /// True if it ended by itself.
    pub ended: bool,
}

/// Why bytes are not the snapshot of a collection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RestoreError {
    /// They do not decode.
    #[error("the snapshot does not decode: {0}")]
    Decode(#[from] DecodeError),
    /// Keys do not rise.
    #[error("the snapshot is not in order")]
    Order,
}
