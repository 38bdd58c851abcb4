//! The records that were rejected as future-dated, and are expected again once the clocks are
//! compared (DISC-46). Eventual collections wait for them (EVT-23).

use super::PeerEntryVersion;
use crate::{
    ids::PeerId,
    limits,
    support::{refusals, sorted::SortedMap},
    time::Instant,
};

/// The peers whose records have just been rejected because of their dates.
#[derive(Debug)]
pub(super) struct SkewedRecords {
    /// The highest rejected version of each peer, and the time of its last rejection.
    rejected: SortedMap<PeerId, (PeerEntryVersion, Instant)>,
    /// When the last of these peers was added.
    found_at: Instant,
}

impl SkewedRecords {
    pub(super) const fn new() -> Self {
        Self { rejected: SortedMap::new(), found_at: Instant::ZERO }
    }

    /// Returns until when the records are awaited, if any are.
    pub(super) fn awaited_until(&self, now: Instant) -> Option<Instant> {
        let until = self.found_at + limits::EVENTUAL_SKEW;
        (now < until && !self.rejected.is_empty()).then_some(until)
    }

    pub(super) fn on_rejected(&mut self, peer: PeerId, version: PeerEntryVersion, now: Instant) {
        self.expire(now);
        let known = self.rejected.get(&peer).map(|(known, _)| *known);
        if known.is_none() {
            self.found_at = now;
        }
        let highest = known.map_or(version, |known| known.max(version));
        refusals::remember(&mut self.rejected, peer, highest, now);
    }

    pub(super) fn on_admitted(&mut self, peer: PeerId, version: PeerEntryVersion, now: Instant) {
        self.expire(now);
        // An older record from a third peer may lack what the rejected one lists.
        if self.rejected.get(&peer).is_some_and(|(rejected, _)| *rejected <= version) {
            self.rejected.remove(&peer);
        }
    }

    fn expire(&mut self, now: Instant) {
        self.rejected.retain(|_, (_, at)| now.since(*at) < limits::EVENTUAL_SKEW);
    }
}
