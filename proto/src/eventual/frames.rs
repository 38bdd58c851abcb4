//! The frames between two replicas. They use a stream channel whose first frame is `OPEN`.
//!
//! | kind | from | payload |
//! |---|---|---|
//! | 48 `OPEN` | opener | collection id, proof |
//! | 49 `HELLO` | acceptor, then opener | a [`Hello`] |
//! | 50 `HAVE` | both | a [`Have`] |
//! | 51 `PULL` | both | nothing: asks for all that the sender lacks |
//! | 52 `DELTA` | both | the next bytes of a sequence of deltas |
//! | 53 `DONE` | both | nothing: the `PULL` has been answered |
//! | 54 `FLAGS` | both | the sender's [`Flags`] |
//! | 55 `RESUME` | both | rows of the staged vector, for the next `PULL` |
//! | 56 `CATCH_UP` | both | whether the next delta, a catch-up, continues a staged one |
//! | 57 `SYNC` | both | nothing: asks for `SYNCED` |
//! | 58 `SYNCED` | both | nothing: all that the sender had when `SYNC` arrived is on its disk |
//! | 59 `MEMORY` | both | the memory that the sender has left, if it has a limit |
//! | 60 `BACKLOG` | both | a [`Backlog`] |
//! | 61 `REFRESH` | both | nothing: asks for `REFRESHED` |
//! | 62 `REFRESHED` | both | nothing: the sender has announced all that it had when `REFRESH` arrived |
//!
//! Kind 60 goes only to a peer whose flags ask for it.

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::{state::Size, vector::Dot};
use crate::{
    groups::{GroupKey, Schema},
    ids::{GroupId, PeerId},
    limits,
};

pub(super) const OPEN: u8 = 48;
pub(super) const HELLO: u8 = 49;
pub(super) const HAVE: u8 = 50;
pub(super) const PULL: u8 = 51;
pub(super) const DELTA: u8 = 52;
pub(super) const DONE: u8 = 53;
pub(super) const FLAGS: u8 = 54;
pub(super) const RESUME: u8 = 55;
pub(super) const CATCH_UP: u8 = 56;
pub(super) const SYNC: u8 = 57;
pub(super) const SYNCED: u8 = 58;
pub(super) const MEMORY: u8 = 59;
pub(super) const BACKLOG: u8 = 60;
pub(super) const REFRESH: u8 = 61;
pub(super) const REFRESHED: u8 = 62;

/// Returns the maximum payload size of a channel's first frame (WIRE-03).
pub(crate) const fn first_limit(kind: u8) -> Option<u32> {
    if kind == OPEN { Some(64) } else { None }
}

/// Returns the maximum payload size of a later frame (WIRE-03).
pub(super) const fn limit(kind: u8) -> Option<u32> {
    match kind {
        HELLO => Some(limits::SCHEMA_BYTES as u32 + 64),
        HAVE | RESUME => Some(limits::EVENTUAL_HAVE_ROWS as u32 * 26 + 32),
        DELTA => Some(limits::EVENTUAL_PART as u32),
        MEMORY => Some(31),
        BACKLOG => Some(41),
        FLAGS | CATCH_UP => Some(1),
        PULL | DONE | SYNC | SYNCED | REFRESH | REFRESHED => Some(0),
        _ => None,
    }
}

/// The payload of `HELLO`.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Hello {
    pub(super) proof: [u8; 32],
    /// True if the sender has seen a write.
    pub(super) has_data: bool,
    pub(super) schema: Option<Schema>,
}

/// The payload of `HAVE`.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Have {
    /// The rows of the sender's vector that changed since its previous `HAVE`.
    pub(super) rows: Vec<Dot>,
    /// The hashes of its vector and of its entries, or `None` if more rows follow.
    pub(super) checksums: Option<(u64, u64)>,
}

/// The payload of `BACKLOG` (MEM-15).
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Backlog {
    /// The sender's entries that the receiver has not seen.
    pub(super) missing: Size,
    /// All its entries.
    pub(super) content: Size,
    /// True if its tail has all effects that the receiver lacks.
    pub(super) is_in_tail: bool,
}

bitflags::bitflags! {
    /// The payload of `FLAGS`.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub(super) struct Flags: u8 {
        /// The sender has storage.
        const DURABLE = 1;
        /// The sender has completed a join (EVT-23).
        const JOINED = 2;
        /// The sender is closing.
        const LEAVING = 4;
        /// The sender knows that the receiver is closing, and so will not rely on it (EVT-22).
        const SAW_LEAVING = 8;
        /// The sender has a memory limit, and wants a `BACKLOG` before each catch-up.
        const LIMITED = 16;
        /// The sender lacks writes that did not fit in its memory, and wants a `BACKLOG` after each change.
        const BEHIND = 32;
        /// Always set, so it shows that the sender's flags have arrived, after which it gets `REFRESH` (EVT-23).
        const REFRESHES = 64;
        /// The sender's join needs this channel, so the receiver does not close it as a spare one.
        const NEEDED = 128;
    }
}

/// EVT-30: the proof that `sender` knows the key. It is valid on one connection only.
pub(super) fn proof(
    key: &GroupKey,
    collection: &GroupId,
    binding: &[u8; 32],
    sender: &PeerId,
) -> blake3::Hash {
    let key = blake3::derive_key("mosaik 2026-12-26 eventual proof v1", key.secret().as_bytes());
    let mut hasher = blake3::Hasher::new_keyed(&key);
    hasher.update(binding).update(collection.as_bytes()).update(sender.as_bytes()).finalize()
}
