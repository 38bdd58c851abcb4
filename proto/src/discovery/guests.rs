//! Guests: nodes that only watch, and that the others do not count on (INS-04).

use super::{catalog::Catalog, entry::PeerEntry};
use crate::ids::{Digest, PeerId, Tag};

/// The tag of a guest: a node that only watches, and that others do not count on.
pub const GUEST: Tag = Digest::from_bytes(*b"mosaik tag: a guest that watches");

impl PeerEntry {
    /// True if the peer only watches, as `mosaik top` does. That gives it no rights: it is admitted as any other.
    #[must_use]
    pub fn is_guest(&self) -> bool {
        self.tags().contains(&GUEST)
    }
}

impl Catalog {
    /// True if this peer is known, and a guest.
    pub(crate) fn is_guest(&self, peer: &PeerId) -> bool {
        self.get(peer).is_some_and(PeerEntry::is_guest)
    }
}
