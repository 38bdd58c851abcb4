//! The reasons for rejecting a peer record or a tombstone.

use super::{entry::PeerEntryVersion, local_record::EntryError};

/// The reason why a peer record or tombstone was rejected. Nothing changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    /// The item belongs to another network.
    #[error("the peer record belongs to a different network")]
    Network,
    /// The record has a different protocol version.
    #[error("the peer record has a different protocol version")]
    Protocol,
    /// The item describes this node. Another process may be using the same key.
    #[error("the peer record has this node's own id")]
    Own {
        /// The item's version, if this node has to supersede it.
        above: Option<PeerEntryVersion>,
    },
    /// The same or a later version is already known.
    #[error("this version of the peer record, or a later one, is already known")]
    Known,
    /// The record exceeds a protocol limit.
    #[error("a size limit is exceeded: {0}")]
    Limits(EntryError),
    /// The item's timestamp is too far in the future.
    #[error("the peer record's timestamp is too far ahead of the local clock")]
    Drift,
    /// The item is a tombstone that has expired.
    #[error("the peer's leave message has expired")]
    Expired,
    /// The signature is invalid.
    #[error("the peer record has an invalid signature")]
    Signature,
    /// The catalog is full and the peer is unknown.
    #[error("the catalog of known peers is full")]
    Full,
    /// The connection exceeded the gossip rate limit. It is synced again later.
    #[error("gossip rate limit exceeded")]
    Flood,
}

impl Refused {
    /// Returns true if sending such an item is a protocol violation.
    pub(crate) const fn is_violation(self) -> bool {
        matches!(self, Self::Signature)
    }
}
