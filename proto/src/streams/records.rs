//! What streams remember about the records in the catalog.

use alloc::collections::VecDeque;

use crate::{
    discovery::{PeerEntry, PeerEntryVersion},
    ids::PeerId,
    limits,
    support::sorted::SortedMap,
    time::Instant,
};

/// The last record of this node, and since when it knows each peer.
#[derive(Debug, Default)]
pub(super) struct Records {
    ours: Option<PeerEntry>,
    /// Its latest versions, and when they were made.
    versions: VecDeque<(PeerEntryVersion, Instant)>,
    /// When this node last got its first ticket while it knew no peer. The network may have excluded it
    /// until then.
    pub(super) admitted_at: Instant,
    /// When the application added that ticket, which is earlier if the host was late.
    pub(super) first_ticket_at: Instant,
    /// When its tickets last changed in another way while it knew no peer. It may have been excluded
    /// until then, or only cut off, so earlier items are withheld but counted.
    pub(super) renewed_at: Instant,
    known_since: SortedMap<PeerId, Instant>,
}

impl Records {
    /// Records this node's entry. Returns the previous one if that had other credentials.
    pub(super) fn set_ours(&mut self, entry: &PeerEntry, now: Instant) -> Option<PeerEntry> {
        if self.versions.len() >= limits::CREDENTIAL_CHANGES {
            self.versions.pop_front();
        }
        self.versions.push_back((entry.update_version(), now));
        let before = self.ours.replace(entry.clone())?;
        if self.is_alone() && !before.tickets().keys().eq(entry.tickets().keys()) {
            if before.tickets().is_empty() {
                self.admitted_at = now;
                self.first_ticket_at = now;
            } else {
                self.renewed_at = now;
            }
        }
        (!same_credentials(&before, entry)).then_some(before)
    }

    /// Records the host's report of a first ticket. The records alone may not show it, because a
    /// late host passes on only the last one.
    pub(super) fn on_first_ticket(&mut self, at: Instant, is_renewed: bool, now: Instant) {
        // A peer may have appeared between the record and this report.
        if self.is_alone() || at <= self.admitted_at {
            self.first_ticket_at = at;
            if is_renewed {
                self.renewed_at = now;
            }
        }
    }

    /// Returns when this node's record got this version, or the next one that is remembered.
    pub(super) fn time_of(&self, version: PeerEntryVersion) -> Option<Instant> {
        self.versions.iter().find(|(known, _)| *known >= version).map(|(_, at)| *at)
    }

    /// Records whether another node is in the catalog.
    pub(super) fn set_known(&mut self, peer: PeerId, is_known: bool, now: Instant) {
        if is_known {
            self.known_since.entry(peer).or_insert(now);
        } else {
            self.known_since.remove(&peer);
        }
    }

    /// Returns `true` if no other node is in the catalog.
    pub(super) fn is_alone(&self) -> bool {
        self.known_since.is_empty()
    }

    /// Returns when another node entered the catalog.
    pub(super) fn known_since(&self, peer: &PeerId) -> Option<Instant> {
        self.known_since.get(peer).copied()
    }
}

/// Returns `true` if two records have the same tags, tickets and location.
#[must_use]
pub fn same_credentials(one: &PeerEntry, other: &PeerEntry) -> bool {
    one.tags() == other.tags()
        && one.tickets().keys().eq(other.tickets().keys())
        && one.location() == other.location()
}
