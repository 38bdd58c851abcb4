//! Entering and leaving lineages: bootstrap, join and fork.

use super::{LocalMember, write_time::WriteTime};
use crate::{
    discovery::Abilities,
    groups::{
        Index, Notice, Output,
        cluster::{Deferral, Replica, Verdict},
        commit_point::CommitReports,
        context::Cx,
        dirty_flags::Changes,
        precedence,
    },
    limits,
    raft::{self, Lineage, Snapshot},
};

impl LocalMember {
    // --- deciding --------------------------------------------------------------------------

    /// Decides from all announcements whether to bootstrap, fork, join or stay, and acts on that.
    pub(in crate::groups) fn decide(&mut self, cx: &mut Cx<'_>) {
        self.cluster.look(&self.config, &self.bonds);
        let has_commands = self.cluster.last_stored_index().is_some_and(|last| !last.is_zero());
        self.bonds.check_zone(has_commands, cx);
        if self.cluster.is_blank() {
            self.bonds.note_stores(cx);
        }
        self.bonds.expire_awaited(&self.config, cx);
        if self.cluster.is_loading() || self.leaving.has_begun() || self.withdrawn {
            return self.cluster.stop_waiting();
        }
        if self.cluster.must_bootstrap_again(&self.bonds) && !self.bonds.awaits_store() {
            return self.found(cx);
        }
        let (votes, stopped) = (self.votes(), self.commands.split_brain().is_stopped());
        let deferral = self.cluster.defer_restore(votes, stopped, &self.bonds, cx);
        let leadership_blocked = self.enforce_majority(deferral.is_some(), cx);
        match deferral {
            Some(Deferral::Wait) => return,
            Some(Deferral::Join(lineage)) => {
                self.leave_lineage(u64::MAX, cx);
                return self.follow(lineage, cx);
            }
            None => {}
        }
        let says = (self.votes(), leadership_blocked);
        let verdict = self.cluster.decide(says, &self.config, &self.bonds, cx);
        match verdict {
            Verdict::Found => self.found(cx),
            Verdict::Fork => self.fork(false, cx),
            Verdict::Drop => self.leave_lineage(0, cx),
            Verdict::Follow(lineage) => self.follow(lineage, cx),
            Verdict::Stay | Verdict::Wait | Verdict::Conflict(..) => {}
        }
        if self.cluster.note_conflict(verdict) {
            self.changes |= Changes::STATUS;
            if let Verdict::Conflict(_, lineage) = verdict {
                self.notice(Notice::Conflict(lineage), cx);
            }
        }
        self.negotiate_conflicts(cx);
    }

    /// GRP-57: lets Raft lead only while most known members are reachable. Returns true if this
    /// member must not lead.
    fn enforce_majority(&mut self, defers: bool, cx: &mut Cx<'_>) -> bool {
        let back = defers || self.cluster.must_not_lead(&self.bonds);
        // GRP-130: a replica that outlived a deletion does not lead either, but stays in its lineage.
        let blocks = back || self.cluster.replica().is_some_and(|own| own.deleted_on.is_some());
        if self.cluster.raft().is_some_and(|raft| raft.leadership_blocked() != blocks) {
            self.changes |= Changes::STATUS;
            self.raft(raft::Input::BlockLeadership(blocks), cx);
        }
        back
    }

    /// Announces this member's state to the others if it changed.
    pub(in crate::groups) fn announce(&mut self, cx: &mut Cx<'_>) {
        let says = (self.votes(), self.is_closed(), self.commands.split_brain().is_stopped());
        let announced = self.cluster.announcement(
            says,
            self.operator.is_yielding(),
            &self.config,
            self.bonds.mine(),
        );
        if let Some(announced) =
            announced.filter(|_| !self.withdrawn && !self.faults.is_boot_pending())
        {
            self.bonds.announce(announced, cx);
        }
    }

    // --- entering --------------------------------------------------------------------------

    /// GRP-10: bootstraps a new lineage with this member as its only voter.
    pub(in crate::groups) fn found(&mut self, cx: &mut Cx<'_>) {
        self.leave_lineage(0, cx);
        if let Some(replica) = self.cluster.found(&self.config, &self.bonds, cx.env.now) {
            self.enter(replica, cx);
            self.raft(raft::Input::Timeout, cx);
        }
    }

    /// GRP-15: joins another member's lineage as an empty replica.
    fn follow(&mut self, lineage: Lineage, cx: &mut Cx<'_>) {
        let mine = self.cluster.replica().map(Replica::lineage);
        let heirs = self.bonds.peers().filter(|(_, announced)| {
            announced.lineage == Some(lineage) && announced.parent == mine
        });
        // A restore skips indexes, so a far higher count proves nothing.
        let limit =
            self.cluster.replica().map_or(0, Replica::commands_at_risk) + limits::RESTORE_GAP / 2;
        let inherited =
            heirs.map(|(_, announced)| announced.commands).filter(|count| *count < limit).max();
        self.leave_lineage(inherited.unwrap_or(0), cx);
        if let Some(replica) = self.cluster.follow(lineage, &self.config, cx.now()) {
            self.enter(replica, cx);
        }
    }

    /// GRP-16, GRP-17: starts a new lineage from this member's log. `forced` is true for an operator's
    /// recovery.
    pub(in crate::groups) fn fork(&mut self, forced: bool, cx: &mut Cx<'_>) {
        if let Some(base) = self.cluster.fork_base(forced) {
            self.fork_after(base, forced, cx);
        }
    }

    /// Starts a new lineage from the snapshot `base` and the log entries after it.
    pub(in crate::groups) fn fork_after(&mut self, base: Snapshot, forced: bool, cx: &mut Cx<'_>) {
        let gap = if forced { self.gap_after(0, cx) } else { 0 };
        if let Some(replica) = self.cluster.fork(base, gap, &self.config, cx.now()) {
            self.commands.on_fork();
            self.enter(replica, cx);
            self.raft(raft::Input::Timeout, cx);
        }
    }

    /// Enters a lineage and announces it, which must precede any Raft message in that lineage.
    pub(super) fn enter(&mut self, replica: Replica, cx: &mut Cx<'_>) {
        self.write_time.on_new_log(replica.raft().log().commands());
        cx.shared.is_rolled_back |= precedence::is_rollback(replica.lineage());
        self.cluster.enter(replica);
        self.changes |= Changes::NEW_LOG;
        let (_, snapshots, mut step) = self.parts(cx);
        snapshots.reset(&mut step);
        self.moved(cx);
    }

    /// Announces that this member's lineage or replica id changed.
    fn moved(&mut self, cx: &mut Cx<'_>) {
        self.changes |= Changes::ALL;
        self.announce(cx);
    }

    // --- leaving a lineage -----------------------------------------------------------------

    /// Leaves this lineage for one that shares its first `inherited` commands, and reports any lost
    /// writes.
    fn leave_lineage(&mut self, inherited: u64, cx: &mut Cx<'_>) {
        let Some(replica) = self.cluster.replica() else { return };
        let (lineage, lost) = (replica.lineage(), replica.raft().log().commands());
        if lost > 0 {
            self.notice(Notice::Superseded { lineage, lost }, cx);
        }
        if replica.commands_at_risk() > inherited {
            self.notice(
                Notice::WritesDiscarded { lineage, through: Index(replica.commands_at_risk()) },
                cx,
            );
        }
        self.reset_replica(cx);
    }

    /// Discards this replica with everything in it.
    pub(super) fn give_up(&mut self, cx: &mut Cx<'_>) {
        self.leave_lineage(0, cx);
    }

    /// GRP-19: restarts as an empty member with a new replica id. A durable member waits for its
    /// storage to be wiped.
    pub(in crate::groups) fn reset_replica(&mut self, cx: &mut Cx<'_>) {
        self.cluster.keep_loss();
        self.commit_reports = CommitReports::default();
        self.write_time = WriteTime::default();
        self.required = Abilities::NONE;
        if !self.commands.index().is_zero() {
            self.output(Output::Reset, cx);
            if !self.config.restartable {
                self.faults.fence(
                    "its log was discarded, and it cannot be reset; restart the program, and \
                     implement `StateMachine::fresh` so that it recovers by itself",
                );
            }
        }
        self.commands.on_lineage_left(self.cluster.is_alone());
        let (_, snapshots, mut step) = self.parts(cx);
        snapshots.reset(&mut step);
        self.cluster.reset_replica(self.config.durable);
        if self.config.durable {
            self.output(Output::Wipe, cx);
        }
        self.moved(cx);
    }
}
