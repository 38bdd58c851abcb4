//! The state machines behind replicated collections: their commands and results.
//!
//! Each is deterministic and performs no I/O, so all members have the same content at the same log
//! index. Keys and values are bytes here; the `mosaik-collections` crate adds types.
//!
//! Commands never fail: one that has nothing to do is applied without effect. A snapshot is the
//! content in order, with identical bytes on every member. Cloning a collection for a snapshot is
//! cheap, because clones share their unchanged data. An [`Encoder`] and a [`Decoder`] convert it in
//! pieces, so that the snapshot is never in memory as a whole.

mod blob;
pub(crate) mod btree;
pub(crate) mod checksum;
mod decoder;
mod encoder;
pub mod expiry;
mod growth;
pub(crate) mod housekeeping;
pub mod journal;
pub mod lease;
pub mod log;
pub mod queue;
pub mod ranking;
pub mod register;
pub mod sequence;
mod session;
mod state;
pub mod store;
pub mod table;

pub(crate) use self::housekeeping::Housekeeping;
pub use self::{
    blob::Blob,
    decoder::Decoder,
    encoder::Encoder,
    expiry::Expiry,
    growth::{Growth, NetChange},
    journal::Journal,
    lease::{Lease, Leased, Session},
    ranking::Ranking,
    register::Register,
    sequence::Sequence,
    state::State,
    table::Table,
};

use crate::wire::DecodeError;

/// The result of a conditional command, such as compare-and-swap.
#[doc(alias = "compare-and-swap")]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
pub enum Exchanged {
    /// The condition held, and the write was applied.
    Yes,
    /// The condition did not hold.
    No,
    /// It is not known whether a key is absent, so nothing was done. The writer has to look again (COL-58).
    Undecided,
}

/// A change to one element of a collection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change<P, H> {
    /// The element's key or index.
    pub at: P,
    /// The previous value, or `None` if the element was inserted.
    pub before: Option<H>,
    /// The new value, or `None` if the element was removed.
    pub after: Option<H>,
    /// True if the element was removed because its TTL or its owner's session expired.
    pub ended: bool,
}

/// The error returned when bytes are not a valid snapshot of a collection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RestoreError {
    /// The snapshot cannot be decoded.
    #[error("the snapshot cannot be decoded: {0}")]
    Decode(#[from] DecodeError),
    /// The snapshot's keys are not strictly ascending.
    #[error("the snapshot is corrupt: its keys are not in ascending order")]
    Order,
}

/// Returns the sizes of the pages in which an iterator copies entries. They grow, so that a reader
/// copies at most about twice as many as it takes.
#[doc(hidden)]
pub fn page_sizes() -> impl Iterator<Item = usize> {
    core::iter::successors(Some(2), |size| Some(256.min(size * 2)))
}
