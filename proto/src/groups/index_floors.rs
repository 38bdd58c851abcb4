//! The highest indexes that deleted groups have used, which their successors skip (GRP-131).
//!
//! Any node may bootstrap the successor, also after all members of the deleted group were replaced.
//! So a node keeps and passes on the floors of groups that it has never opened. It cannot check who
//! may speak for those, but a false floor only leaves a gap in the indexes.

use alloc::collections::BTreeSet;

use super::DeletionClaim;
use crate::{
    discovery::known_data::{StoreTag, padded},
    ids::PeerId,
    limits,
    support::sorted::SortedMap,
    time::UnixMillis,
};

/// The highest floor that is taken from a peer outside the group. It leaves room for later gaps.
const UNCHECKED_MAX: u64 = limits::RESTORE_INDEX / 4 * 3;

/// The floors of the latest [`limits::TOMBSTONES`] keys, by their [tags](DeletionClaim::tag).
#[derive(Debug, Default)]
pub(super) struct IndexFloors(SortedMap<[u8; 8], Floor>);

#[derive(Debug, Default)]
struct Floor {
    last: u64,
    at: UnixMillis,
    /// True if one of this node's tombstones tells its peers as much.
    is_in_tombstone: bool,
    /// The peers that say they were voters of a deleted lineage. At most [`limits::VOTERS`].
    voters: BTreeSet<PeerId>,
}

impl IndexFloors {
    pub(super) fn last(&self, tag: [u8; 8]) -> Option<u64> {
        self.0.get(&tag).map(|floor| floor.last)
    }

    /// Returns when a group with this tag was last deleted.
    pub(super) fn deleted_at(&self, tag: StoreTag) -> Option<UnixMillis> {
        let (first, floor) = self.0.range(padded::<8>(&tag.0)..).next()?;
        first.starts_with(&tag.0).then_some(floor.at)
    }

    pub(super) fn former_voters(&self, tag: [u8; 8]) -> impl Iterator<Item = PeerId> {
        self.0.get(&tag).into_iter().flat_map(|floor| floor.voters.iter().copied())
    }

    /// Returns the floors that peers do not learn from this node's tombstones.
    pub(super) fn to_pass_on(&self) -> impl Iterator<Item = DeletionClaim> {
        let floors = self.0.iter().filter(|(_, floor)| !floor.is_in_tombstone);
        floors.map(|(tag, floor)| DeletionClaim::of_floor(*tag, floor.last, floor.at))
    }

    /// Takes the floor of one of this node's tombstones.
    pub(super) fn on_tombstone(&mut self, claim: &DeletionClaim) {
        self.raise(claim.tag, claim.floor(), claim.at);
        let floor = self.entry(claim.tag);
        floor.is_in_tombstone |= floor.last == claim.floor();
    }

    /// Takes the floor of a peer's claim. Returns what to store, if the floor has risen.
    pub(super) fn on_claim(
        &mut self,
        peer: PeerId,
        claim: &DeletionClaim,
        now: UnixMillis,
    ) -> Option<DeletionClaim> {
        // A time in the future would keep the floor from ever being the oldest.
        let risen = self.raise(claim.tag, claim.floor().min(UNCHECKED_MAX), claim.at.min(now));
        if claim.end.is_some_and(|end| end.was_voter) {
            let voters = &mut self.entry(claim.tag).voters;
            if voters.len() >= limits::VOTERS {
                voters.pop_first();
            }
            voters.insert(peer);
        }
        risen
    }

    /// Raises a floor to `last`. Returns what to store, unless it was that high already.
    pub(super) fn raise(
        &mut self,
        tag: [u8; 8],
        last: u64,
        at: UnixMillis,
    ) -> Option<DeletionClaim> {
        if self.last(tag).is_some_and(|known| known >= last) {
            return None;
        }
        let floor = self.entry(tag);
        floor.last = last;
        floor.at = floor.at.max(at);
        floor.is_in_tombstone = false;
        Some(DeletionClaim::of_floor(tag, last, floor.at))
    }

    /// Returns a floor, which takes the place of the oldest if it is new and the limit is reached.
    fn entry(&mut self, tag: [u8; 8]) -> &mut Floor {
        if self.0.len() >= limits::TOMBSTONES
            && !self.0.contains_key(&tag)
            && let Some((&oldest, _)) = self.0.iter().min_by_key(|(_, floor)| floor.at)
        {
            self.0.remove(&oldest);
        }
        self.0.entry(tag).or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grp_131_a_peer_can_neither_lower_a_floor_nor_exhaust_the_indexes_or_the_memory() {
        let mut floors = IndexFloors::default();
        let mut hear = |number: u64, last| {
            let claim = DeletionClaim::of_floor(number.to_be_bytes(), last, UnixMillis(u64::MAX));
            let risen = floors.on_claim(PeerId::from_bytes([1; 32]), &claim, UnixMillis(number));
            risen.map(|claim| claim.floor())
        };
        assert_eq!(
            [hear(0, 7), hear(0, 6), hear(0, u64::MAX)],
            [Some(7), None, Some(UNCHECKED_MAX)]
        );
        for number in 1..=limits::TOMBSTONES as u64 {
            hear(number, 1);
        }
        assert_eq!(floors.to_pass_on().count(), limits::TOMBSTONES);
        assert_eq!(floors.last([0; 8]), None);
    }
}
