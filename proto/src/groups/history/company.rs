//! Company: the members that this one met, and whether most of them are still here.
//!
//! Before the first command a history has one voter, whose vote proves nothing about the others. So
//! it leads only while it is bonded with most of the members that it met, and a member that lost
//! its leader founds anew only if at least half of them are here (GRP-57). The two sides of a cut
//! cannot both go on: the side with the leader needs more than half, the other at least half.

use alloc::collections::{BTreeMap, BTreeSet};

use crate::{
    groups::{Blocked, ConsensusConfig, bonds::Bonds},
    ids::PeerId,
    limits,
    raft::Raft,
    time::Instant,
};

/// A member that may vote, as this one sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Presence {
    Here,
    /// The member's bond ended at this moment, and may soon be back.
    Late(Instant),
    /// The member's bond ended at this moment, and did not come back.
    Away(Instant),
}

/// Voters that this member met.
#[derive(Debug)]
pub(super) struct Company(BTreeMap<PeerId, Presence>);

impl Company {
    /// Notes that the members `here` are bonded now, and no others.
    fn look(&mut self, here: &BTreeSet<PeerId>, now: Instant) {
        for (peer, presence) in &mut self.0 {
            if *presence == Presence::Here && !here.contains(peer) {
                *presence = Presence::Late(now);
            }
        }
        for peer in here {
            if self.0.len() >= limits::BONDS && !self.0.contains_key(peer) {
                self.write_off();
            }
            self.0.insert(*peer, Presence::Here);
        }
    }

    /// Forgets a member that said goodbye, or that it does not vote.
    pub(super) fn part(&mut self, peer: &PeerId) {
        self.0.remove(peer);
    }

    /// Forgets the members that are away: a new history begins without them.
    pub(super) fn write_off(&mut self) {
        self.0.retain(|_, presence| *presence == Presence::Here);
    }

    /// When the next member counts as away, or is forgotten.
    pub(super) fn deadline(&self, timing: &ConsensusConfig, durable: bool) -> Option<Instant> {
        let forgets = self.forgets(durable);
        let next = |presence: &Presence| match presence {
            Presence::Here => None,
            Presence::Late(since) => Some(*since + timing.election_timeout),
            Presence::Away(since) => forgets.then(|| *since + timing.dead_voter_timeout),
        };
        self.0.values().filter_map(next).min()
    }

    /// Serves the deadlines that have passed. True if something changed.
    pub(super) fn on_timeout(
        &mut self,
        timing: &ConsensusConfig,
        durable: bool,
        now: Instant,
    ) -> bool {
        let forgets = self.forgets(durable);
        let mut changed = false;
        self.0.retain(|_, presence| {
            match *presence {
                Presence::Late(since) if since + timing.election_timeout <= now => {
                    *presence = Presence::Away(since);
                }
                Presence::Away(since) if forgets && since + timing.dead_voter_timeout <= now => {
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

    /// The number of members, including this one and `others`.
    pub(super) fn size_with(&self, others: impl Iterator<Item = PeerId>) -> usize {
        1 + self.0.len() + others.filter(|peer| !self.0.contains_key(peer)).count()
    }

    /// Numbers of members that are here, this one included, and that are away.
    fn count(&self) -> (usize, usize) {
        let away = self.0.values().filter(|presence| matches!(presence, Presence::Away(_))).count();
        (self.0.len() - away + 1, away)
    }
}

impl Company {
    /// The company of a member that met nobody.
    pub(super) const fn new() -> Self {
        Self(BTreeMap::new())
    }

    /// Notes which members are here.
    pub(super) fn note(&mut self, bonds: &Bonds, now: Instant) {
        let mut here = BTreeSet::new();
        for (peer, said) in bonds.peers() {
            if said.can_vote && !said.left {
                here.insert(peer);
            } else {
                self.part(&peer);
            }
        }
        self.look(&here, now);
    }

    /// GRP-57: true if this member may found: at least half of the members that it met are here.
    pub(super) fn is_enough(&self) -> bool {
        let (here, away) = self.count();
        here >= away
    }

    /// GRP-57: true if this member would lead by its own vote alone, and must not: most of the
    /// members that it met are away, or went on with another history.
    pub(super) fn holds_back(&self, raft: &Raft, bonds: &Bonds) -> bool {
        let (here, away) = self.count();
        let mine = Some(raft.lineage());
        let elsewhere = || {
            let mut others = bonds.peers().filter(|(_, s)| !s.left && s.lineage != mine);
            others.any(|(_, said)| said.leads || said.holds || said.follows.is_some())
        };
        let bare = raft.log().commands() == 0 && raft.membership().seats() == [raft.seat()];
        let lonely = here <= away;
        bare && (lonely || raft.stands_back() && elsewhere())
    }

    /// The reason why a member stands back.
    pub(super) fn lonely(&self) -> Blocked {
        let (here, away) = self.count();
        Blocked::NoQuorum { linked: here, needed: (here + away) / 2 + 1 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grp_57_who_is_away_counts_until_it_is_forgotten() {
        let peer = |n: u8| PeerId::from_bytes([n; 32]);
        let at = |seconds: u64| Instant::from_millis(seconds * 1_000);
        let timing = ConsensusConfig::default();
        let mut company = Company::new();
        assert_eq!(company.count(), (1, 0));
        company.look(&BTreeSet::from([peer(1), peer(2)]), at(1));
        company.look(&BTreeSet::from([peer(2)]), at(2));
        company.look(&BTreeSet::new(), at(5));
        assert_eq!(company.count(), (3, 0), "they may be back in a moment");
        assert_eq!(company.deadline(&timing, false), Some(at(4)));
        assert!(
            !company.on_timeout(&timing, false, at(3)) && company.on_timeout(&timing, false, at(7))
        );
        assert_eq!((company.count(), company.deadline(&timing, false)), ((1, 2), Some(at(62))));
        assert!(company.on_timeout(&timing, false, at(62)));
        assert_eq!(company.count(), (1, 1));
        company.look(&BTreeSet::from([peer(2)]), at(63));
        assert_eq!(company.count(), (2, 0));
        company.part(&peer(2));
        assert_eq!(company.count(), (1, 0));
    }
}
