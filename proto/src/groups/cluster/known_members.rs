//! Tracks the known voting members, and whether a majority of them is reachable.
//!
//! Before its first command a lineage has a single voter, whose own vote says nothing about the
//! others. It therefore leads only while it is connected to a majority of the known members, and a
//! member that lost its leader bootstraps again only if it reaches at least half of them (GRP-10).
//! At most one side of a partition can satisfy its condition.
//!
//! The majority is one of those whom the first command would give a vote (GRP-171).
//! Workers that come and go then cannot stop the servers.

use crate::{
    discovery::PeerEntry,
    groups::{Blocked, ConsensusConfig, GroupConfig, bonds::Bonds, context::Cx, lifecycle::Census},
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

/// What decides whether a writer counts towards the majority.
#[derive(Clone, Copy, Debug, Default)]
struct Writer {
    is_durable: bool,
    is_named_founder: bool,
}

/// The writers of which a majority is needed.
#[derive(Clone, Copy, Debug)]
enum Electorate {
    All,
    /// The durable ones and the named founders.
    FirstVoters,
}

impl Electorate {
    const fn has(self, writer: Writer) -> bool {
        matches!(self, Self::All) || writer.is_durable || writer.is_named_founder
    }
}

/// The voting members that this member has been connected to, with their reachability.
#[derive(Debug, Default)]
pub(in crate::groups) struct KnownMembers {
    others: SortedMap<PeerId, (Writer, Reachability)>,
    own: Writer,
    /// False if this member is a reader.
    can_vote: bool,
    /// The number of founders that the group requires.
    founders: usize,
}

impl KnownMembers {
    /// Records which voting members are currently connected.
    pub(super) fn note(&mut self, config: &GroupConfig, bonds: &Bonds, cx: &Cx<'_>) {
        self.founders = config.founders.count();
        self.can_vote = config.can_vote;
        self.own =
            Writer { is_durable: config.durable, is_named_founder: config.founders.names(&cx.me) };
        let mut here = SortedMap::new();
        for (peer, announced) in bonds.peers() {
            if !announced.can_vote || announced.left {
                self.remove(&peer);
                continue;
            }
            let is_durable = announced.is_durable();
            let is_named_founder = config.founders.names(&peer);
            here.insert(peer, Writer { is_durable, is_named_founder });
        }
        self.look(&here, cx.now());
    }

    /// Records that exactly the members in `here` are connected now.
    fn look(&mut self, here: &SortedMap<PeerId, Writer>, now: Instant) {
        for (peer, (_, reachability)) in &mut self.others {
            if *reachability == Reachability::Connected && !here.contains_key(peer) {
                *reachability = Reachability::Disconnected(now);
            }
        }
        for (peer, writer) in here {
            if self.others.len() >= limits::BONDS && !self.others.contains_key(peer) {
                self.forget_unreachable();
            }
            self.others.insert(*peer, (*writer, Reachability::Connected));
        }
    }

    /// Forgets a member that left or announced that it does not vote.
    pub(super) fn remove(&mut self, peer: &PeerId) {
        self.others.remove(peer);
    }

    /// Forgets the disconnected members, because a new lineage starts without them.
    pub(super) fn forget_unreachable(&mut self) {
        self.others.retain(|_, (_, reachability)| *reachability == Reachability::Connected);
    }

    /// Returns when the next grace period ends or the next unreachable member expires.
    pub(super) fn deadline(&self, timing: &ConsensusConfig) -> Option<Instant> {
        let mut forgets = None;
        let next = |(_, reachability): &(Writer, Reachability)| match reachability {
            Reachability::Connected => None,
            Reachability::Disconnected(since) => Some(*since + timing.election_timeout),
            Reachability::Unreachable(since) => forgets
                .get_or_insert_with(|| self.forgets())
                .then(|| *since + timing.dead_voter_timeout),
        };
        self.others.values().filter_map(next).min()
    }

    /// Handles the deadlines that have passed. Returns true if anything changed.
    pub(super) fn on_timeout(&mut self, timing: &ConsensusConfig, now: Instant) -> bool {
        if self.deadline(timing).is_none_or(|at| at > now) {
            return false;
        }
        let forgets = self.forgets();
        self.others.retain(|_, (_, reachability)| match *reachability {
            Reachability::Disconnected(since) if since + timing.election_timeout <= now => {
                *reachability = Reachability::Unreachable(since);
                true
            }
            Reachability::Unreachable(since) => !forgets || since + timing.dead_voter_timeout > now,
            _ => true,
        });
        true
    }

    /// Counts the known members, the awaited peers that are not among them, and those that are ready:
    /// this member and the `caught_up` ones.
    pub(super) fn census(&self, caught_up: &[PeerId], bonds: &Bonds, cx: &Cx<'_>) -> Census {
        let electorate = self.electorate();
        let (reachable, unreachable) = self.count(electorate);
        let counts = |peer: &PeerId| self.others.get(peer).map(|(it, _)| electorate.has(*it));
        let workers = caught_up.iter().filter(|peer| counts(peer) == Some(false)).count()
            + usize::from(!electorate.has(self.own));
        // An awaited peer may have data in memory, so it counts unless a ready worker outweighs it.
        let awaited = || bonds.awaited().filter(|peer| counts(peer) != Some(true));
        let is_worker =
            |peer: &PeerId| cx.env.catalog.get(peer).is_some_and(PeerEntry::is_diskless);
        let awaited = awaited().count() - awaited().filter(is_worker).take(workers).count();
        let ready = 1 + caught_up.len() - workers;
        Census { reachable, unreachable, awaited, ready, ..Census::default() }
    }

    /// Returns the status to report while too few known members are reachable.
    pub(in crate::groups) fn in_minority(&self) -> Blocked {
        let (here, away) = self.count(self.electorate());
        Blocked::NoQuorum { linked: here, needed: (here + away) / 2 + 1 }
    }

    /// True if absent members expire. A durable minority keeps waiting, however long the partition
    /// lasts. So do workers, because the servers may accept a first write without them.
    fn forgets(&self) -> bool {
        let (here, away) = self.count(self.electorate());
        here > away || !self.own.is_durable && !self.has_durable_voters()
    }

    /// GRP-171: the other writers only decide between two halves of the first voters.
    fn electorate(&self) -> Electorate {
        let is_tied = || {
            let (here, away) = self.count(Electorate::FirstVoters);
            here == away
        };
        if self.has_durable_voters() && !is_tied() {
            Electorate::FirstVoters
        } else {
            Electorate::All
        }
    }

    /// True if this member is a writer, and the first command gives the votes to the durable writers.
    fn has_durable_voters(&self) -> bool {
        self.can_vote && self.all().filter(|(it, _)| it.is_durable).count() >= self.founders.max(1)
    }

    /// Returns the numbers of reachable and of unreachable members.
    fn count(&self, electorate: Electorate) -> (usize, usize) {
        let members = self.all().filter(|(writer, _)| electorate.has(*writer));
        members.fold((0, 0), |(here, away), (_, reachability)| match reachability {
            Reachability::Unreachable(_) => (here, away + 1),
            _ => (here + 1, away),
        })
    }

    fn all(&self) -> impl Iterator<Item = (Writer, Reachability)> {
        core::iter::once((self.own, Reachability::Connected)).chain(self.others.values().copied())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grp_10_an_unreachable_member_counts_until_it_expires() {
        let peer = |n: u8| PeerId::from_bytes([n; 32]);
        let writers = |all: &[u8]| -> SortedMap<_, _> {
            all.iter().map(|n| (peer(*n), Writer::default())).collect()
        };
        let at = |seconds: u64| Instant::from_millis(seconds * 1_000);
        let timing = ConsensusConfig::default();
        let mut known_members = KnownMembers::default();
        assert_eq!(known_members.count(Electorate::All), (1, 0));
        known_members.look(&writers(&[1, 2]), at(1));
        known_members.look(&writers(&[2]), at(2));
        known_members.look(&writers(&[]), at(5));
        assert_eq!(
            known_members.count(Electorate::All),
            (3, 0),
            "disconnected members may return soon"
        );
        assert_eq!(known_members.deadline(&timing), Some(at(4)));
        assert!(
            !known_members.on_timeout(&timing, at(3)) && known_members.on_timeout(&timing, at(7))
        );
        assert_eq!(
            (known_members.count(Electorate::All), known_members.deadline(&timing)),
            ((1, 2), Some(at(62)))
        );
        assert!(known_members.on_timeout(&timing, at(62)));
        assert_eq!(known_members.count(Electorate::All), (1, 1));
        known_members.look(&writers(&[2]), at(63));
        assert_eq!(known_members.count(Electorate::All), (2, 0));
        known_members.remove(&peer(2));
        assert_eq!(known_members.count(Electorate::All), (1, 0));
    }
}
