//! Stops a follower from taking entries that its disk or its state machine is not ready for.

use super::Group;
use crate::{
    groups::context::Cx,
    limits,
    raft::{self, RaftCore},
};

impl Group {
    /// RAFT-20: begins or ends the throttle.
    pub(super) fn throttle_entries(&mut self, cx: &mut Cx<'_>) {
        let Some(raft) = self.member.cluster.raft() else { return };
        let throttle = self.needs_throttle(raft);
        if raft.is_throttled() != throttle {
            self.member.raft(raft::Input::Throttle(throttle), cx);
        }
    }

    #[inline]
    pub(super) fn needs_throttle(&self, raft: &RaftCore) -> bool {
        self.reclaim.needs_throttle(&self.member, raft.unwritten_bytes())
            || self.halting.needs_throttle(&self.member)
            || !self.halting.holds_log()
                && (self.is_apply_backlog_full(raft) || self.is_backlog_beyond_memory(raft))
    }

    /// MEM-19: returns true if the entries that wait in a log in memory take the room for applying them.
    fn is_backlog_beyond_memory(&self, raft: &RaftCore) -> bool {
        let member = &self.member;
        let Some(own) = member.memory.room.filter(|_| !member.config.durable) else { return false };
        let log = raft.log();
        let waiting = log.weight_after(member.commands.dispatched());
        let most = (own.room.rewrites / 4).max(limits::LOG_PAGE_BYTES);
        waiting.saturating_sub(log.weight_after(raft.commit())) > most
            && !member.cluster.leads()
            && !member.faults.is_fenced()
    }

    /// GRP-142: returns true if as much of the log waits to be applied as a leader may have in all.
    fn is_apply_backlog_full(&self, raft: &RaftCore) -> bool {
        let member = &self.member;
        let log = raft.log();
        let limit = member.snapshots.local.log_limit();
        // Without snapshots the leader compacts nothing, so its own limit bounds this log too.
        if log.weight() <= limit || !member.config.snapshots || member.cluster.leads() {
            return false;
        }
        // The throttle must end without the leader's help, because the quorum may need this member.
        // So uncommitted entries do not count, and a failed state machine has its own rule (GRP-161).
        let waiting = log.weight_after(member.commands.dispatched());
        waiting.saturating_sub(log.weight_after(raft.commit())) > limit
            && !member.faults.is_fenced()
    }
}
