//! The invariants of [`RaftCore`] that one member can check alone.

use super::{RaftCore, State, replication::Leader};
use crate::support::invariants::{Check, Invariants};

impl Invariants for RaftCore {
    fn check_invariants(&self, check: &Check) {
        self.log.check_invariants(check);
        self.store.check_invariants(check);
        self.memberships.check_invariants(check);

        let base = self.log.base().index;
        let last = self.log.last().index;
        let commit = self.commit;
        assert!(base <= commit, "the log is compacted to {base:?}, beyond the commit {commit:?}");
        assert!(commit <= last, "the commit {commit:?} is beyond the last entry {last:?}");
        let durable = self.durable();
        assert!(durable <= last, "{durable:?} is durable, beyond the last entry {last:?}");
        if let Some(first) = self.first_postponed() {
            assert!(durable < first, "{durable:?} is durable, but {first:?} is postponed");
            assert!(base < first && first <= last.next(), "the log lacks the postponed {first:?}");
        }
        let voters = self.membership_index();
        assert!(voters <= last, "the voters are from {voters:?}, beyond the last entry {last:?}");

        if let State::Leader(leader) = &self.state {
            self.check_leader(leader, check);
        }
    }
}

impl RaftCore {
    fn check_leader(&self, leader: &Leader, check: &Check) {
        let me = self.config.replica;
        let last = self.log.last();
        assert_eq!(self.leader, Some(me), "a leader follows itself");
        assert_eq!(last.term, self.hard.term, "a leader's log ends in its own term");
        assert!(
            leader.members.is_sorted_by(|a, b| a.replica < b.replica),
            "members are not sorted: {:?}",
            leader.members
        );
        for replica in check.each(self.peers.keys()).chain([&me]) {
            assert!(leader.member(replica).is_some(), "the leader does not track {replica:?}");
        }
        for member in check.each(&leader.members) {
            member.check_invariants(check);
            let replica = member.replica;
            assert_eq!(
                member.linked,
                self.peers.contains_key(&replica),
                "{replica:?} is connected"
            );
            assert_eq!(member.voter, self.membership().lists(&replica), "{replica:?} is a voter");
            assert!(
                member.received <= last.index && member.next <= last.index.next(),
                "a member is ahead of the log, which ends at {last:?}: {member:?}"
            );
            assert!(member.round <= leader.round, "{member:?} is beyond round {}", leader.round);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        core::{Core, Outbox},
        raft::{Config, Input, LogIndex},
        rng::Rng,
        support::fixtures::replica_id,
        time::Instant,
    };

    fn leader() -> RaftCore {
        let config = Config { durable: false, ..Config::new(replica_id(1)) };
        let mut raft = RaftCore::found(config, Rng::new([0; 32]), Instant::ZERO);
        raft.handle(Instant::ZERO, Input::Timeout, &mut Outbox::new());
        raft.check_invariants(&Check::default());
        raft
    }

    #[test]
    #[should_panic(expected = "is beyond the last entry")]
    fn a_commit_beyond_the_log_is_detected() {
        let mut raft = leader();
        raft.commit = raft.log.last().index.next();
        raft.check_invariants(&Check::default());
    }

    #[test]
    #[should_panic(expected = "a member is ahead of the log")]
    fn progress_beyond_the_log_is_detected() {
        let mut raft = leader();
        if let State::Leader(leader) = &mut raft.state {
            leader.members[0].received = LogIndex(9);
        }
        raft.check_invariants(&Check::default());
    }
}
