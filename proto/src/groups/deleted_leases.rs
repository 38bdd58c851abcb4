//! The leases on the locks of deleted groups (GRP-149 to GRP-151).
//!
//! A holder that is cut off keeps its guard until its lease ends, but the log that says so is gone. So
//! the former members keep the lease, and tell it to their peers, any of which may create the successor.

use alloc::vec::Vec;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use super::DeletionClaim;
use crate::{
    discovery::SignedPeerEntry,
    ids::{PeerId, UniqueId},
    limits,
    support::sorted::SortedMap,
    time::{Instant, earliest},
};

/// Stands for all locks of a group whose leases exceed [`limits::DELETED_LEASES`].
const ALL_LOCKS: UniqueId = UniqueId::zero();

/// The lease that the holder of a lock had when its group was deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletedLease {
    id: LeaseId,
    remaining_ms: u32,
    /// True if the holder knows of its loss.
    is_released: bool,
    /// True if its group was in a zone.
    is_zoned: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct LeaseId {
    /// The group's [tag](DeletionClaim::tag).
    tag: [u8; 8],
    lock: UniqueId,
    token: u64,
    is_of_client: bool,
}

impl DeletedLease {
    /// Creates a lease that runs for this time from now. `key` is the [`Tombstone::key`](super::Tombstone::key),
    /// and `lock` identifies the lock in every generation of the group.
    #[must_use]
    pub fn new(key: &UniqueId, lock: UniqueId, token: u64, time: Duration) -> Self {
        let id = LeaseId { tag: DeletionClaim::tag_of(key), lock, token, is_of_client: false };
        Self { id, remaining_ms: 0, is_released: false, is_zoned: false }.with_remaining(time)
    }

    /// Marks the holder as a client, which can release the lease by its token.
    #[must_use]
    pub const fn of_client(mut self) -> Self {
        self.id.is_of_client = true;
        self
    }

    /// Marks a lease of a group in a zone, which is hidden from other peers (GRP-176).
    #[must_use]
    pub const fn of_zone(self) -> Self {
        Self { is_zoned: true, ..self }
    }

    /// Returns the same lease with another remaining time.
    #[must_use]
    pub fn with_remaining(self, time: Duration) -> Self {
        let remaining_ms =
            time.min(limits::DELETED_LEASE_MAX).as_nanos().div_ceil(1_000_000) as u32;
        Self { remaining_ms, ..self }
    }

    /// Returns the statement that the holder has given this lease up.
    #[must_use]
    pub fn released(self) -> Self {
        // It has to outlast the reports of the members that have applied the deletion later.
        Self { is_released: true, ..self.with_remaining(self.remaining() + limits::HOLDER_WAIT) }
    }

    /// Returns the time for which the lease is kept.
    #[must_use]
    pub fn remaining(&self) -> Duration {
        Duration::from_millis(self.remaining_ms.into()).min(limits::DELETED_LEASE_MAX)
    }

    /// Returns the holder's fencing token, if it is a client.
    #[must_use]
    pub fn client_token(&self) -> Option<u64> {
        self.id.is_of_client.then_some(self.id.token)
    }

    /// Returns true if the lease is on this lock of its group.
    #[must_use]
    pub fn covers(&self, lock: UniqueId) -> bool {
        self.id.lock == lock || self.id.lock == ALL_LOCKS
    }

    /// Returns the tag of its group, if that was in a zone.
    pub(super) fn zoned_tag(&self) -> Option<[u8; 8]> {
        self.is_zoned.then_some(self.id.tag)
    }
}

/// The leases that one node has reported.
#[derive(Debug, Default)]
struct Reported(SortedMap<LeaseId, Kept>);

#[derive(Clone, Copy, Debug)]
struct Kept {
    until: Instant,
    is_released: bool,
    is_zoned: bool,
}

/// The leases that this node honours, and those whose senders no group has admitted yet.
#[derive(Debug, Default)]
pub(super) struct DeletedLeases {
    own: Reported,
    unadmitted: SortedMap<PeerId, Sender>,
    /// Rises when the peers have to be told. Adopted leases do not count, so that none can circulate.
    pub(super) version: u64,
}

#[derive(Debug, Default)]
struct Sender {
    leases: Reported,
    /// Its last record, because it may stop before the group is opened here.
    entry: Option<SignedPeerEntry>,
}

impl DeletedLeases {
    /// Keeps leases of this node, and returns those that release a running one.
    pub(super) fn add_own(&mut self, leases: &[DeletedLease], now: Instant) -> Vec<DeletedLease> {
        let releases = |it: &&DeletedLease| self.own.0.contains_key(&it.id) && self.own.is_news(it);
        let released = leases.iter().filter(releases).copied().collect();
        self.version += 1;
        self.own.add(leases, now);
        released
    }

    /// Keeps the leases of a peer. Returns false if there is no room for them.
    pub(super) fn add(&mut self, peer: PeerId, leases: &[DeletedLease], now: Instant) -> bool {
        let total: usize = self.unadmitted.values().map(|sender| sender.leases.0.len()).sum();
        let has_room = total < limits::DELETED_LEASES_OF_PEERS
            && (self.unadmitted.len() < limits::BONDS || self.unadmitted.contains_key(&peer));
        if has_room {
            self.unadmitted.entry(peer).or_default().leases.add(leases, now);
        }
        has_room
    }

    /// Updates the record of a peer. Returns true if it has unadmitted leases.
    pub(super) fn on_record(&mut self, entry: &SignedPeerEntry) -> bool {
        let Some(sender) = self.unadmitted.get_mut(&entry.entry().id()) else { return false };
        sender.entry = Some(entry.clone());
        true
    }

    /// Drops the leases that have ended, and returns when the next one does.
    pub(super) fn expire(&mut self, now: Instant) -> Option<Instant> {
        let mut next = self.own.expire(now);
        self.unadmitted.retain(|_, sender| {
            next = earliest([next, sender.leases.expire(now)]);
            !sender.leases.0.is_empty()
        });
        next
    }

    /// Returns the records of the peers that have unadmitted leases of a group.
    pub(super) fn senders(&self, tag: [u8; 8]) -> Vec<SignedPeerEntry> {
        let senders =
            self.unadmitted.values().filter(|it| it.leases.of_group(tag).next().is_some());
        senders.filter_map(|sender| sender.entry.clone()).collect()
    }

    /// Makes a peer's leases of a group those of this node, and returns the ones to store.
    pub(super) fn adopt(&mut self, peer: &PeerId, tag: [u8; 8], now: Instant) -> Vec<DeletedLease> {
        let Some(Sender { leases: theirs, .. }) = self.unadmitted.get_mut(peer) else {
            return Vec::new();
        };
        let leases: Vec<_> = theirs.of_group(tag).map(|(id, kept)| kept.lease(*id, now)).collect();
        theirs.0.retain(|id, _| id.tag != tag);
        let news = leases.iter().filter(|lease| self.own.is_news(lease)).copied().collect();
        self.own.add(&leases, now);
        news
    }

    /// Returns true if this node has no lease to send.
    pub(super) fn is_empty(&self) -> bool {
        self.own.0.is_empty()
    }

    /// Returns true if this node has a lease that not every peer may learn.
    pub(super) fn has_zoned(&self) -> bool {
        self.own.0.values().any(|kept| kept.is_zoned)
    }

    /// The same for the groups with this tag.
    pub(super) fn has_zoned_of(&self, tag: [u8; 8]) -> bool {
        self.own.of_group(tag).any(|(_, kept)| kept.is_zoned)
    }

    pub(super) fn to_send(&self, now: Instant) -> Vec<DeletedLease> {
        self.own.0.iter().map(|(id, kept)| kept.lease(*id, now)).collect()
    }

    /// Returns the leases of a group that are not released.
    pub(super) fn running(&self, tag: [u8; 8], now: Instant) -> Vec<DeletedLease> {
        let running = self.own.of_group(tag).filter(|(_, kept)| !kept.is_released);
        running.map(|(id, kept)| kept.lease(*id, now)).collect()
    }
}

impl Reported {
    fn add(&mut self, leases: &[DeletedLease], now: Instant) {
        for lease in leases {
            let DeletedLease { is_released, is_zoned, .. } = *lease;
            let kept = Kept { until: now + lease.remaining(), is_released, is_zoned };
            let all = LeaseId { lock: ALL_LOCKS, token: 0, is_of_client: false, ..lease.id };
            if self.0.len() < limits::DELETED_LEASES || self.0.contains_key(&lease.id) {
                self.merge(lease.id, kept);
            } else if !kept.is_released && self.0.len() < 2 * limits::DELETED_LEASES {
                self.merge(all, kept);
            }
        }
    }

    fn is_news(&self, lease: &DeletedLease) -> bool {
        self.0.get(&lease.id).is_none_or(|kept| lease.is_released && !kept.is_released)
    }

    fn expire(&mut self, now: Instant) -> Option<Instant> {
        self.0.retain(|_, kept| kept.until > now);
        self.0.values().map(|kept| kept.until).min()
    }

    fn merge(&mut self, id: LeaseId, new: Kept) {
        let kept = self.0.entry(id).or_insert(new);
        kept.until = kept.until.max(new.until);
        kept.is_released |= new.is_released;
    }

    fn of_group(&self, tag: [u8; 8]) -> impl Iterator<Item = (&LeaseId, &Kept)> {
        let first = LeaseId { tag, lock: ALL_LOCKS, token: 0, is_of_client: false };
        self.0.range(first..).take_while(move |(id, _)| id.tag == tag)
    }
}

impl Kept {
    fn lease(self, id: LeaseId, now: Instant) -> DeletedLease {
        let Self { until, is_released, is_zoned } = self;
        DeletedLease { id, remaining_ms: 0, is_released, is_zoned }.with_remaining(until.since(now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{groups::bonds::frames, wire};

    const KEY: UniqueId = UniqueId::from_bytes([9; 32]);
    const PEERS: [PeerId; 2] = [PeerId::from_bytes([1; 32]), PeerId::from_bytes([2; 32])];

    fn lease(number: usize) -> DeletedLease {
        DeletedLease::new(&KEY, UniqueId::from_usize(number), u64::MAX, Duration::from_secs(5))
    }

    #[test]
    fn grp_151_a_lease_runs_until_its_time_or_a_release_by_an_admitted_node() {
        let mut leases = DeletedLeases::default();
        let tag = DeletionClaim::tag_of(&KEY);
        leases.add(PEERS[1], &[lease(1).released()], Instant::ZERO);
        leases.add(PEERS[0], &[lease(1), lease(2)], Instant::ZERO);
        assert_eq!(leases.running(tag, Instant::ZERO), []);
        assert_eq!(leases.adopt(&PEERS[0], tag, Instant::ZERO).len(), 2);
        assert_eq!(leases.running(tag, Instant::ZERO).len(), 2);
        assert_eq!(leases.adopt(&PEERS[1], tag, Instant::ZERO), [lease(1).released()]);
        assert_eq!(leases.running(tag, Instant::ZERO), [lease(2)]);
        assert_eq!(leases.running([0; 8], Instant::ZERO), []);
        assert_eq!(leases.expire(Instant::ZERO), Some(Instant::from_millis(5_000)));
        assert_eq!(leases.expire(Instant::from_millis(60_000)), None);
        assert!(leases.unadmitted.is_empty() && leases.to_send(Instant::ZERO).is_empty());
    }

    #[test]
    fn grp_149_leases_beyond_the_limit_cover_all_locks_of_their_group() {
        let mut leases = DeletedLeases::default();
        let count = 3 * limits::DELETED_LEASES;
        leases.add_own(&(1..=count).map(lease).collect::<Vec<_>>(), Instant::ZERO);
        let kept = leases.to_send(Instant::ZERO);
        assert_eq!(kept.len(), limits::DELETED_LEASES + 1);
        assert!(kept.iter().any(|lease| lease.covers(UniqueId::from_usize(count))));
        let limit = frames::opening_limit(frames::DELETED_LEASES).unwrap();
        assert!(2 * wire::encode(&kept).len() <= limit as usize);
    }
}
