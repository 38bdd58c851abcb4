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

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::vector::Dot;
pub(super) use crate::channels::EVENTUAL_OPEN as OPEN;
use crate::{
    groups::{GroupKey, Schema},
    ids::{GroupId, PeerId},
    limits,
};

pub(super) const HELLO: u8 = 49;
pub(super) const HAVE: u8 = 50;
pub(super) const PULL: u8 = 51;
pub(super) const DELTA: u8 = 52;
pub(super) const DONE: u8 = 53;

/// Returns the maximum payload size of a channel's first frame (WIRE-03).
pub(super) const fn first_limit(kind: u8) -> Option<u32> {
    if kind == OPEN { Some(64) } else { None }
}

/// Returns the maximum payload size of a later frame (WIRE-03).
pub(super) const fn limit(kind: u8) -> Option<u32> {
    match kind {
        HELLO => Some(limits::SCHEMA_BYTES as u32 + 64),
        HAVE => Some(limits::EVENTUAL_HAVE_ROWS as u32 * 26 + 32),
        DELTA => Some(limits::EVENTUAL_PART as u32),
        PULL | DONE => Some(0),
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
