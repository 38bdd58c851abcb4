//! The earlier tags and ticket classes of peers.
//!
//! A producer checks only the peers that ask for its stream. When one asks for the first time, its
//! history shows which items of the replay buffer were not meant for it (STR-49).

use alloc::vec::Vec;

use crate::{discovery::PeerEntry, ids::PeerId, limits, support::sorted::SortedMap, time::Instant};

/// The latest periods of each peer in the catalog, oldest first.
#[derive(Debug)]
pub(super) struct PeerHistory(SortedMap<PeerId, Vec<Period>>);

impl PeerHistory {
    pub(super) const fn new() -> Self {
        Self(SortedMap::new())
    }

    /// Records a peer's current entry. Returns `true` if its tags or tickets are new.
    pub(super) fn update(&mut self, peer: PeerId, entry: Option<&PeerEntry>, now: Instant) -> bool {
        let Some(entry) = entry else {
            self.0.remove(&peer);
            return false;
        };
        let periods = self.0.entry(peer).or_default();
        if let Some(current) = periods.last_mut().filter(|period| period.includes(entry)) {
            let previous = core::mem::replace(&mut current.entry, entry.clone());
            return !previous.tickets().keys().eq(entry.tickets().keys());
        }
        if periods.len() >= limits::PEER_HISTORY {
            periods.remove(0);
        }
        periods.reserve_exact(1);
        periods.push(Period { since: now, entry: entry.clone() });
        true
    }

    pub(super) fn of(&self, peer: &PeerId) -> &[Period] {
        self.0.get(peer).map_or(&[], Vec::as_slice)
    }
}

/// A time in which a peer kept its tags and the classes of its tickets.
#[derive(Debug)]
pub(super) struct Period {
    pub(super) since: Instant,
    /// The peer's last entry in this period.
    pub(super) entry: PeerEntry,
}

impl Period {
    fn includes(&self, entry: &PeerEntry) -> bool {
        let covers = |one: &PeerEntry, other: &PeerEntry| {
            other.tickets().values().all(|ticket| one.tickets_of(ticket.class).next().is_some())
        };
        self.entry.tags() == entry.tags()
            && covers(&self.entry, entry)
            && covers(entry, &self.entry)
    }
}
