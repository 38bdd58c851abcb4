//! Rate-limited reports of a member's commit point (GRP-64).

use super::{CommitPoint, cluster::Replica};
use crate::{limits, raft::Position, time::Instant};

/// Decides when the driver gets a new commit point to store.
#[derive(Debug, Default)]
pub(super) struct CommitReports {
    last: Option<CommitPoint>,
    /// The earliest time for the next report.
    next: Instant,
    /// True if a newer point waits for that time.
    pending: bool,
}

impl CommitReports {
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.pending.then_some(self.next)
    }

    /// The point to report now, if any. `flush` ignores the rate limit.
    pub(super) fn poll(
        &mut self,
        replica: Option<&Replica>,
        flush: bool,
        now: Instant,
    ) -> Option<CommitPoint> {
        self.pending = false;
        let replica = replica?;
        let (raft, lineage) = (replica.raft(), replica.lineage());
        let index = raft.commit().min(raft.durable());
        if index.0 == 0
            || self.last.is_some_and(|last| last.lineage == lineage && last.position.index >= index)
        {
            return None;
        }
        let position = Position { term: raft.log().term_at(index)?, index };
        self.pending = now < self.next && !flush;
        if self.pending {
            return None;
        }
        // The first write is reported at once, so that a crash does not leave the replica looking empty.
        if replica.committed() > 0 {
            self.next = now + limits::COMMIT_REPORT;
        }
        self.last = Some(CommitPoint { lineage, position });
        self.last
    }
}
