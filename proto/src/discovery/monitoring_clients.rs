//! Monitoring clients ("guests"): nodes that only observe, and that others do not rely on (INS-04).

use super::{catalog::Catalog, entry::PeerEntry};
use crate::ids::{Digest, PeerId, Tag};

/// The tag that marks a monitoring client, which only observes and which other nodes do not rely
/// on.
pub const GUEST: Tag = Digest::from_bytes(*b"mosaik tag: a guest that watches");

impl PeerEntry {
    /// Returns true if the peer is a monitoring client, such as `mosaik top`. This grants no
    /// rights: it passes the same admission checks as any peer.
    #[must_use]
    pub fn is_guest(&self) -> bool {
        self.tags().contains(&GUEST)
    }
}

impl Catalog {
    /// Returns true if `peer` is known and is a monitoring client.
    pub(crate) fn is_guest(&self, peer: &PeerId) -> bool {
        self.get(peer).is_some_and(PeerEntry::is_guest)
    }
}
