//! What streams remember about the records in the catalog.

use crate::discovery::PeerEntry;

/// The last record of this node.
#[derive(Debug)]
pub(super) struct Records {
    ours: Option<PeerEntry>,
}

impl Records {
    pub(super) const fn new() -> Self {
        Self { ours: None }
    }

    /// Records this node's entry. Returns `true` if its credentials are new.
    pub(super) fn set_ours(&mut self, entry: &PeerEntry) -> bool {
        self.ours.replace(entry.clone()).is_none_or(|before| !same_credentials(&before, entry))
    }
}

/// Returns `true` if two records have the same tags, tickets and location.
#[must_use]
pub fn same_credentials(one: &PeerEntry, other: &PeerEntry) -> bool {
    one.tags() == other.tags()
        && one.tickets().keys().eq(other.tickets().keys())
        && one.location() == other.location()
}
