//! Compares state digests, so that a member whose state has diverged stops serving (GRP-48).

use alloc::{collections::BTreeSet, vec::Vec};

use crate::{
    Digest,
    ids::PeerId,
    limits,
    raft::{LogIndex, Membership},
    support::sorted::SortedMap,
};

/// The result of a comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// This member's state has diverged from the others.
    Mine(LogIndex),
    /// Another member's state has diverged from the others.
    Theirs(PeerId, LogIndex),
}

/// The state digests of this member and others, by log index.
#[derive(Debug, Default)]
pub(super) struct Digests {
    mine: SortedMap<LogIndex, Digest>,
    /// The digests of others, which only a leader has: at most [`limits::DIGESTS`] of each.
    theirs: SortedMap<PeerId, SortedMap<LogIndex, Digest>>,
    /// The members that were notified that their state has diverged.
    notified: BTreeSet<PeerId>,
}

impl Digests {
    /// Clears all digests, after a change of cluster or a snapshot installation.
    pub(super) fn reset(&mut self) {
        *self = Self::default();
    }

    /// Records a digest of this member's state machine.
    pub(super) fn mine(&mut self, at: LogIndex, digest: Digest) {
        keep(&mut self.mine, at, digest);
    }

    /// Returns this member's latest digests, to send to a new leader.
    pub(super) fn latest(&self) -> impl Iterator<Item = (LogIndex, Digest)> + '_ {
        self.mine.iter().map(|(at, digest)| (*at, *digest))
    }

    /// Returns `true` if this member has a digest at this index, which the leader may declare
    /// diverged.
    pub(super) fn has(&self, at: LogIndex) -> bool {
        self.mine.contains_key(&at)
    }

    /// Records a digest of another member's state machine.
    pub(super) fn theirs(&mut self, peer: PeerId, at: LogIndex, digest: Digest) {
        keep(self.theirs.entry(peer).or_default(), at, digest);
    }

    /// Drops the digests of a member that disconnected. It sends them again when it reconnects.
    pub(super) fn lost(&mut self, peer: PeerId) {
        self.theirs.remove(&peer);
        self.notified.remove(&peer);
    }

    /// Forgets the digests of others, because this member does not lead any more.
    pub(super) fn on_step_down(&mut self) {
        self.theirs.clear();
        self.notified.clear();
    }

    /// Returns the members that have diverged, as judged by the leader `me`. The state of a
    /// majority of voters is correct. If all connected voters have reported and there is no
    /// majority, the leader's state wins, because two states must not be served.
    pub(super) fn verdicts(
        &mut self,
        me: PeerId,
        voters: &Membership,
        linked: impl Fn(&PeerId) -> bool,
    ) -> Vec<Verdict> {
        let mut verdicts = Vec::new();
        for (at, mine) in &self.mine {
            let of = |peer: &PeerId| {
                if *peer == me { Some(mine) } else { self.theirs.get(peer)?.get(at) }
            };
            let agree =
                |digest: &Digest| voters.has_majority(|id| of(&id.peer) == Some(digest), |_| false);
            let right = self.theirs.values().filter_map(|all| all.get(at)).chain([mine]);
            let right = right.copied().find(agree);
            let reported = |id: &crate::raft::ReplicaId| of(&id.peer).is_some();
            let waits = |id: &crate::raft::ReplicaId| linked(&id.peer) && !reported(id);
            let right = match right {
                Some(right) => right,
                None if voters.replicas().iter().any(waits) => continue,
                None => *mine,
            };
            if right != *mine {
                return [Verdict::Mine(*at)].into();
            }
            for (peer, all) in &self.theirs {
                if all.get(at).is_some_and(|theirs| *theirs != right) && self.notified.insert(*peer)
                {
                    verdicts.push(Verdict::Theirs(*peer, *at));
                }
            }
        }
        verdicts
    }
}

/// Inserts a digest, and evicts the oldest beyond the limit.
fn keep(all: &mut SortedMap<LogIndex, Digest>, at: LogIndex, digest: Digest) {
    all.insert(at, digest);
    while all.len() > limits::DIGESTS {
        all.pop_first();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        raft::{ReplicaId, StorageId, Voters},
        support::fixtures::peer,
    };

    fn voters(names: &[u8]) -> Membership {
        let replica = |name: &u8| ReplicaId { peer: peer(*name), id: StorageId([0; 16]) };
        Membership::single(Voters::new(names.iter().map(replica)))
    }

    /// Returns the members that the leader, member 1, finds to have diverged at entry 9.
    fn diverged(votes: &[u8], all: &[(u8, &str)], linked: &[u8]) -> Vec<(u8, u64)> {
        let mut digests = Digests::default();
        for (name, digest) in all {
            match name {
                1 => digests.mine(LogIndex(9), Digest::from(*digest)),
                _ => digests.theirs(peer(*name), LogIndex(9), Digest::from(*digest)),
            }
        }
        let linked = |peer: &PeerId| linked.iter().any(|name| self::peer(*name) == *peer);
        let verdicts = digests.verdicts(peer(1), &voters(votes), linked);
        assert!(digests.verdicts(peer(1), &voters(votes), linked).len() <= 1, "told once");
        let name = |verdict| match verdict {
            Verdict::Mine(at) => (1, at.0),
            Verdict::Theirs(peer, at) => (peer.as_bytes()[0], at.0),
        };
        verdicts.into_iter().map(name).collect()
    }

    /// GRP-48: the state that a majority of the voters has is right.
    #[test]
    fn grp_48_the_majority_digest_is_correct() {
        let three = [1, 2, 3];
        assert_eq!(diverged(&three, &[(1, "a"), (2, "a"), (3, "a")], &three), []);
        assert_eq!(diverged(&three, &[(1, "a"), (2, "a"), (3, "b")], &three), [(3, 9)]);
        assert_eq!(diverged(&three, &[(1, "a"), (2, "b"), (3, "b")], &three), [(1, 9)]);
        // A member that does not vote does not count, but is told.
        assert_eq!(diverged(&three, &[(1, "a"), (2, "a"), (7, "b")], &three), [(7, 9)]);
        assert_eq!(diverged(&[1], &[(1, "a"), (6, "b"), (7, "b")], &three), [(6, 9), (7, 9)]);
    }

    /// GRP-48: there is no verdict until a majority agrees or all connected voters have reported.
    #[test]
    fn grp_48_no_verdict_without_enough_digests() {
        let three = [1, 2, 3];
        assert_eq!(
            diverged(&three, &[(1, "a"), (2, "b")], &three),
            [],
            "the third voter has not reported yet"
        );
        assert_eq!(
            diverged(&three, &[(1, "a"), (2, "b")], &[2]),
            [(2, 9)],
            "no other voter is connected"
        );
        assert_eq!(diverged(&three, &[(1, "a"), (2, "b"), (3, "c")], &three), [(2, 9), (3, 9)]);
        assert_eq!(diverged(&three, &[(2, "b"), (3, "b")], &three), [], "not applied here yet");
        assert_eq!(diverged(&[1, 2], &[(1, "a"), (2, "b")], &[2]), [(2, 9)]);
    }

    /// GRP-48: digests are compared only at equal indexes, and their number is bounded.
    #[test]
    fn grp_48_only_equal_indexes_are_compared() {
        let mut digests = Digests::default();
        digests.mine(LogIndex(9), Digest::from("a"));
        digests.theirs(peer(2), LogIndex(10), Digest::from("b"));
        assert_eq!(digests.verdicts(peer(1), &voters(&[1, 2]), |_| true), []);
        for at in 0..100 {
            digests.mine(LogIndex(at), Digest::from("a"));
            digests.theirs(peer(2), LogIndex(at), Digest::from("a"));
        }
        assert_eq!(digests.latest().count(), limits::DIGESTS);
        assert_eq!(digests.theirs[&peer(2)].len(), limits::DIGESTS);
        assert!(digests.has(LogIndex(99)) && !digests.has(LogIndex(9)));
        digests.lost(peer(2));
        assert!(digests.theirs.is_empty());
    }
}
