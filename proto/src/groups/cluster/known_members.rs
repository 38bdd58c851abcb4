//! Tracks the known voting members, and whether a majority of them is reachable.
//!
//! Before its first command a lineage has a single voter, whose own vote says nothing about the
//! others. It therefore leads only while it is connected to a majority of the known members, and a
//! member that lost its leader bootstraps again only if it reaches at least half of them (GRP-10).
//! At most one side of a partition can satisfy its condition.

use alloc::collections::BTreeSet;

use crate::{
    groups::{Blocked, ConsensusConfig, bonds::Bonds, lifecycle::Census},
    ids::PeerId,
    limits,
    support::sorted::SortedMap,
    time::Instant,
};

/// The reachability of a member that may vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reachability {
    Connected,
    /// The member disconnected at this time, and still counts as reachable for a grace period.
    Disconnected(Instant),
    /// The member disconnected at this time, and the grace period has passed.
    Unreachable(Instant),
}

/// The voting members that this member has been connected to, with their reachability.
#[derive(Debug)]
pub(super) struct KnownMembers(SortedMap<PeerId, Reachability>);

impl KnownMembers {
    /// Records that exactly the members in `here` are connected now.
    fn look(&mut self, here: &BTreeSet<PeerId>, now: Instant) {
        for (peer, reachability) in &mut self.0 {
            if *reachability == Reachability::Connected && !here.contains(peer) {
                *reachability = Reachability::Disconnected(now);
            }
        }
        for peer in here {
            if self.0.len() >= limits::BONDS && !self.0.contains_key(peer) {
                self.forget_unreachable();
            }
            self.0.insert(*peer, Reachability::Connected);
        }
    }

    /// Forgets a member that left or announced that it does not vote.
    pub(super) fn remove(&mut self, peer: &PeerId) {
        self.0.remove(peer);
    }

    /// Forgets the disconnected members, because a new lineage starts without them.
    pub(super) fn forget_unreachable(&mut self) {
        self.0.retain(|_, reachability| *reachability == Reachability::Connected);
    }

    /// Returns when the next grace period ends or the next unreachable member expires.
    pub(super) fn deadline(&self, timing: &ConsensusConfig, durable: bool) -> Option<Instant> {
        let forgets = self.forgets(durable);
        let next = |reachability: &Reachability| match reachability {
            Reachability::Connected => None,
            Reachability::Disconnected(since) => Some(*since + timing.election_timeout),
            Reachability::Unreachable(since) => forgets.then(|| *since + timing.dead_voter_timeout),
        };
        self.0.values().filter_map(next).min()
    }

    /// Handles the deadlines that have passed. Returns true if anything changed.
    pub(super) fn on_timeout(
        &mut self,
        timing: &ConsensusConfig,
        durable: bool,
        now: Instant,
    ) -> bool {
        let forgets = self.forgets(durable);
        let mut changed = false;
        self.0.retain(|_, reachability| {
            match *reachability {
                Reachability::Disconnected(since) if since + timing.election_timeout <= now => {
                    *reachability = Reachability::Unreachable(since);
                }
                Reachability::Unreachable(since)
                    if forgets && since + timing.dead_voter_timeout <= now =>
                {
                    changed = true;
                    return false;
                }
                _ => return true,
            }
            changed = true;
            true
        });
        changed
    }

    /// True if absent members expire. A durable minority keeps waiting, however long the partition lasts.
    fn forgets(&self, durable: bool) -> bool {
        !durable || {
            let (here, away) = self.count();
            here > away
        }
    }

    /// Counts the known members, and those of the `awaited` peers that are not among them.
    pub(super) fn census(&self, awaited: impl Iterator<Item = PeerId>) -> Census {
        let (reachable, unreachable) = self.count();
        let awaited = awaited.filter(|peer| !self.0.contains_key(peer)).count();
        Census { reachable, unreachable, awaited, ..Census::default() }
    }

    /// Returns the numbers of reachable members, including this one, and of unreachable members.
    fn count(&self) -> (usize, usize) {
        let away = self
            .0
            .values()
            .filter(|reachability| matches!(reachability, Reachability::Unreachable(_)))
            .count();
        (self.0.len() - away + 1, away)
    }
}

impl KnownMembers {
    /// Creates an empty set of known members.
    pub(super) const fn new() -> Self {
        Self(SortedMap::new())
    }

    /// Records which voting members are currently connected.
    pub(super) fn note(&mut self, bonds: &Bonds, now: Instant) {
        let mut here = BTreeSet::new();
        for (peer, announced) in bonds.peers() {
            if announced.can_vote && !announced.left {
                here.insert(peer);
            } else {
                self.remove(&peer);
            }
        }
        self.look(&here, now);
    }

    /// Returns the status to report while too few known members are reachable.
    pub(super) fn in_minority(&self) -> Blocked {
        let (here, away) = self.count();
        Blocked::NoQuorum { linked: here, needed: (here + away) / 2 + 1 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grp_10_an_unreachable_member_counts_until_it_expires() {
        let peer = |n: u8| PeerId::from_bytes([n; 32]);
        let at = |seconds: u64| Instant::from_millis(seconds * 1_000);
        let timing = ConsensusConfig::default();
        let mut known_members = KnownMembers::new();
        assert_eq!(known_members.count(), (1, 0));
        known_members.look(&BTreeSet::from([peer(1), peer(2)]), at(1));
        known_members.look(&BTreeSet::from([peer(2)]), at(2));
        known_members.look(&BTreeSet::new(), at(5));
        assert_eq!(known_members.count(), (3, 0), "disconnected members may return soon");
        assert_eq!(known_members.deadline(&timing, false), Some(at(4)));
        assert!(
            !known_members.on_timeout(&timing, false, at(3))
                && known_members.on_timeout(&timing, false, at(7))
        );
        assert_eq!(
            (known_members.count(), known_members.deadline(&timing, false)),
            ((1, 2), Some(at(62)))
        );
        assert!(known_members.on_timeout(&timing, false, at(62)));
        assert_eq!(known_members.count(), (1, 1));
        known_members.look(&BTreeSet::from([peer(2)]), at(63));
        assert_eq!(known_members.count(), (2, 0));
        known_members.remove(&peer(2));
        assert_eq!(known_members.count(), (1, 0));
    }
}
