//! The tombstones that a node holds, and which of them each peer has been sent (GRP-116).

use alloc::{collections::BTreeMap, vec::Vec};

use super::{
    deleted_leases::DeletedLeases,
    index_floors::IndexFloors,
    lease_audiences::LeaseAudiences,
    tombstone::{DeletionClaim, Tombstone},
};
use crate::{
    Digest,
    discovery::{PeerEntry, StoredGroup},
    ids::{ChannelId, PeerId, UniqueId},
    limits,
    raft::Lineage,
    support::sorted::SortedMap,
    wire,
};

/// The latest [`limits::TOMBSTONES`] tombstones, and what each peer has been sent.
#[derive(Debug, Default)]
pub(super) struct Tombstones {
    held: SortedMap<(UniqueId, Lineage), Held>,
    /// The number of tombstones that were ever added.
    pub(super) added: u64,
    pub(super) deliveries: SortedMap<PeerId, Delivery>,
    pub(super) floors: IndexFloors,
    pub(super) leases: DeletedLeases,
    pub(super) audiences: LeaseAudiences,
}

#[derive(Debug)]
struct Held {
    tombstone: Tombstone,
    claim: DeletionClaim,
    serial: u64,
}

/// The tombstones that one peer has been sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Delivery {
    /// The serial number of the last tombstone that was sent on the current connection.
    pub(super) sent: u64,
    /// A hash of the tombstones that the peer's record named at the last delivery.
    pub(super) named: Option<Digest>,
    /// True once the index floors were passed on, on the current connection.
    pub(super) has_floors: bool,
    /// The version of this node's leases that was sent on the current connection.
    pub(super) leases: Option<u64>,
    /// A hash of the tags of the groups whose leases were left out then (GRP-176).
    pub(super) hidden_leases: Option<Digest>,
    /// The channel of a delivery that the peer has not acknowledged.
    pub(super) channel: Option<ChannelId>,
}

impl Tombstones {
    pub(super) fn is_empty(&self) -> bool {
        self.held.is_empty() && self.floors.to_pass_on().next().is_none()
    }

    pub(super) fn claims(&self) -> impl Iterator<Item = DeletionClaim> {
        self.held.values().map(|held| held.claim)
    }

    /// Returns the tombstone of a lineage, if it was deleted.
    pub(super) fn find(&self, key: UniqueId, lineage: Lineage) -> Option<Tombstone> {
        self.held.get(&(key, lineage)).map(|held| held.tombstone)
    }

    /// Returns the tombstones of all groups with this key.
    pub(super) fn of_key(&self, key: UniqueId) -> impl Iterator<Item = &Tombstone> {
        let range = (key, Lineage([0; 16]))..=(key, Lineage([u8::MAX; 16]));
        self.held.range(range).map(|(_, held)| &held.tombstone)
    }

    /// Adds a tombstone, in place of the oldest one if the limit is reached.
    pub(super) fn insert(&mut self, tombstone: Tombstone) {
        let id = (tombstone.key, tombstone.lineage);
        if self.held.contains_key(&id) {
            return;
        }
        if self.held.len() >= limits::TOMBSTONES
            && let Some((&oldest, _)) = self.held.iter().min_by_key(|(_, held)| held.tombstone.at)
        {
            self.held.remove(&oldest);
        }
        self.added += 1;
        let claim = tombstone.claim();
        self.floors.on_tombstone(&claim);
        self.held.insert(id, Held { tombstone, claim, serial: self.added });
    }

    /// Returns the claims to send to a peer, and the new value of [`Delivery::named`].
    ///
    /// A tombstone is sent again when the peer's record names its group in a new way, because a peer
    /// accepts more senders for a group that it has open.
    pub(super) fn due(
        &self,
        entry: &PeerEntry,
        delivery: Delivery,
    ) -> (Vec<DeletionClaim>, Option<Digest>) {
        let named: BTreeMap<u64, bool> = (self.held.values())
            .filter_map(|held| Some((held.serial, names(entry, &held.tombstone)?)))
            .collect();
        let unnamed = [StoredGroup::Unlisted, StoredGroup::InZone];
        let unnamed = unnamed.iter().any(|it| entry.stores(&it.id())).then_some(self.added);
        let started = entry.started_at().timestamp_millis();
        let hash = (!named.is_empty() || unnamed.is_some())
            .then(|| Digest::hash(&wire::encode(&(started, &named, unnamed))));
        let again = |serial| hash != delivery.named && named.contains_key(&serial);
        let due = self.held.values().filter(|it| it.serial > delivery.sent || again(it.serial));
        (due.map(|held| held.claim).collect(), hash)
    }
}

/// Returns whether a peer has the group open, or `None` if its record does not name the group.
pub(super) fn names(entry: &PeerEntry, tombstone: &Tombstone) -> Option<bool> {
    let open = tombstone.ids.iter().any(|id| entry.is_in(id));
    (open || entry.stores(&tombstone.key) || entry.stores(&tombstone.ids[0])).then_some(open)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{groups::bonds::frames, time::UnixMillis};

    #[test]
    fn grp_116_the_oldest_tombstone_makes_room() {
        let (mut tombstones, lineage) = (Tombstones::default(), Lineage([1; 16]));
        for number in 0..=limits::TOMBSTONES {
            let (key, at) = (UniqueId::from_usize(number), UnixMillis(number as u64));
            tombstones.insert(Tombstone::new(key, [key; 2], lineage, at));
        }
        let has = |number| tombstones.find(UniqueId::from_usize(number), lineage).is_some();
        assert!(!has(0) && has(1) && has(limits::TOMBSTONES));
        let claims: Vec<_> = tombstones.claims().map(|claim| (claim, claim.end)).collect();
        let limit = frames::opening_limit(frames::TOMBSTONES).unwrap();
        assert!(wire::encode(&claims).len() <= limit as usize);
    }
}
