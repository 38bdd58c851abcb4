//! Decides whether a deletion has seen all the writes of a replica (GRP-130).
//!
//! Members that are reverted to copies from before a deletion continue the deleted lineage. Their
//! log may then be shorter than the deleted one, and have the same terms, just like that of a member
//! that lags. But they have to elect a leader first, which the deleted cluster can no longer do.

use super::{DeletionClaim, Index, commands::control::Control, store_marks::StoreMarks};
use crate::{
    ids::PeerId,
    raft::{Kind, Position, ReplicaId, Run, Term},
    time::UnixMillis,
};

/// What a replica's log shows of its latest writes. Not a stable API.
#[derive(Debug)]
pub struct WriteHistory {
    /// The term of the last command, or of the snapshot that covers it.
    term: Term,
    committed: Index,
    /// See [`StoreMarks::write_time`]. A store may lack it.
    since: Option<UnixMillis>,
    has_deletion: bool,
}

impl WriteHistory {
    /// Starts with a log that follows `base`, and whose commands are committed up to `committed`.
    #[must_use]
    pub const fn new(base: Position, committed: Index, since: Option<UnixMillis>) -> Self {
        Self { term: base.term, committed, since, has_deletion: false }
    }

    /// Returns the time that [`new`](Self::new) needs, given the boot numbers in a store.
    #[must_use]
    pub fn stored_time(boots: &[(ReplicaId, u64)]) -> Option<UnixMillis> {
        StoreMarks::decode(boots).write_time
    }

    /// Adds the next entries of the log.
    pub fn append(&mut self, run: &Run) {
        if run.kind == Kind::Commands {
            self.term = run.term;
        } else if run.kind == Kind::Control {
            self.has_deletion |= matches!(Control::decode(&run.data), Some(Control::Delete { .. }));
        }
    }

    /// Returns a claim that deletes the replica, or `None` if it has writes that the deletion never
    /// saw. `claims` are about its lineage, and from different peers.
    #[must_use]
    pub fn deleted_by(
        &self,
        claims: &[(PeerId, DeletionClaim)],
        voters: &[PeerId],
    ) -> Option<DeletionClaim> {
        // A clock may be wrong. But a write needs a majority, whose members keep their replicas, so
        // there was none if half of the voters have deleted theirs. A claim without an end proves nothing.
        let has_checked =
            |(peer, claim): &&(PeerId, DeletionClaim)| claim.end.is_some() && voters.contains(peer);
        let is_outvoted = claims.iter().filter(has_checked).count() * 2 >= voters.len().max(1);
        let covers = |claim: &DeletionClaim| {
            let is_past_end =
                claim.end.is_some_and(|end| self.term > end.term || self.committed.0 > end.last);
            let is_later = self.since.is_some_and(|since| since > claim.at) && !is_outvoted;
            self.has_deletion || !is_past_end && !is_later
        };
        claims
            .iter()
            .map(|(_, claim)| *claim)
            .filter(covers)
            .max_by_key(|claim| claim.end.is_some())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        groups::{Tombstone, tombstone::LogEnd},
        ids::UniqueId,
        raft::{Lineage, LogIndex},
    };

    const AT: UnixMillis = UnixMillis(100);
    const END: Option<LogEnd> = Some(LogEnd { term: Term(5), last: 50, was_voter: true });

    fn history(term: u64, committed: u64, since: Option<u64>) -> WriteHistory {
        let mut history =
            WriteHistory::new(Position::default(), Index(committed), since.map(UnixMillis));
        history.append(&Run::empty(Term(term), LogIndex(1), Kind::Commands));
        history
    }

    /// Returns whether the claims of this many of three voters delete a replica.
    fn is_deleted(history: &WriteHistory, end: Option<LogEnd>, senders: usize) -> bool {
        let voters = [1, 2, 3].map(|number| PeerId::from_bytes([number; 32]));
        let tombstone =
            Tombstone::new(UniqueId::zero(), [UniqueId::zero(); 2], Lineage([1; 16]), AT);
        let claims = voters.map(|peer| (peer, Tombstone { end, ..tombstone }.claim()));
        history.deleted_by(&claims[..senders], &voters).is_some()
    }

    #[test]
    fn grp_129_the_end_of_the_log_decides_whatever_the_clock_says() {
        assert!(is_deleted(&history(5, 50, Some(99)), END, 1));
        for mut later in [history(6, 1, Some(1)), history(5, 51, None)] {
            assert!(!is_deleted(&later, END, 2));
            let data = Control::Delete { at: AT }.encode();
            later.append(&Run { data, ..Run::empty(Term(5), LogIndex(2), Kind::Control) });
            assert!(is_deleted(&later, END, 1));
        }
    }

    #[test]
    fn grp_130_a_later_time_keeps_a_replica_unless_half_of_the_voters_have_checked_theirs() {
        let later = history(2, 7, Some(101));
        assert!(!is_deleted(&later, END, 1) && is_deleted(&later, END, 2));
        assert!(!is_deleted(&later, None, 2), "tombstones without an end");
        for since in [Some(99), None] {
            assert!(is_deleted(&history(2, 7, since), None, 1));
        }
    }
}
