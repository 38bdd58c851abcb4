//! Passes committed entries to the state machine, and control entries to the part that they concern.

use super::{Group, memory_credit::Verdict};
use crate::{
    groups::{commands::control::Control, context::Cx, dirty_flags::Changes},
    raft::{Kind, Run},
};

impl Group {
    /// GRP-20: dispatches committed entries to the state machine while its queue has room.
    #[inline]
    pub(super) fn dispatch_committed(&mut self, cx: &mut Cx<'_>) {
        if self.has_undispatched_entries() {
            self.dispatch_runs(cx);
        }
    }

    #[inline]
    pub(super) fn has_undispatched_entries(&self) -> bool {
        let dispatched = self.member.commands.dispatched();
        self.member.cluster.raft().is_some_and(|raft| raft.commit() > dispatched)
    }

    fn dispatch_runs(&mut self, cx: &mut Cx<'_>) {
        let mut runs = core::mem::take(&mut self.runs);
        while let Some(raft) = self.member.cluster.raft() {
            if self.member.snapshots.fetch.is_installing()
                || self.is_dispatch_held()
                || !self.member.commands.next_runs(raft, &mut runs)
            {
                break;
            }
            let tenure = self.member.cluster.tenure();
            for run in runs.drain(..) {
                // Applying an entry may make this member leave the lineage.
                if self.member.cluster.tenure() != tenure
                    || self.member.memory.room.is_some() && !self.admit_run(&run, cx)
                {
                    break;
                }
                self.dispatch(run, cx);
            }
            if !self.has_undispatched_entries() {
                break;
            }
        }
        runs.clear();
        self.runs = runs;
    }

    const fn is_dispatch_held(&self) -> bool {
        self.credit.is_waiting() || self.halting.holds_log()
    }

    /// MEM-19: returns true if there is memory for these entries. Otherwise dispatching is held.
    fn admit_run(&mut self, run: &Run, cx: &Cx<'_>) -> bool {
        // A leader has admitted the entries of its own term when it appended them.
        let cluster = &self.member.cluster;
        let is_own = cluster.leads() && cluster.raft().is_some_and(|raft| raft.term() == run.term);
        if run.kind != Kind::Commands || is_own {
            return true;
        }
        if self.halting.is_exempt(&self.member) {
            self.credit.on_exempt();
            return true;
        }
        let verdict = self.credit.admit_committed(&self.member, &run.data);
        if let Verdict::Lacks(bytes) = verdict {
            self.halting.on_shortage(&self.member, &self.recovery, bytes, cx);
        }
        if verdict != Verdict::Fits || !self.credit.is_idle() {
            self.mark_changed();
        }
        !self.is_dispatch_held()
    }

    fn dispatch(&mut self, run: Run, cx: &mut Cx<'_>) {
        self.reclaim.on_dispatched(&run);
        let (commands, _, mut step) = self.member.parts(cx);
        // The index gap left by a restore reaches the state machine as one skipped command.
        if run.commands() > 0 {
            let gap = run.gap() > 0;
            commands.dispatch(run, &mut step);
            self.member.changes |= Changes::BONDS.when(gap);
            return;
        }
        let control = commands.pass(&run);
        self.mark_changed();
        if run.kind == Kind::Membership {
            if let Some(replica) = self.member.cluster.replica_mut() {
                replica.on_voters(&run);
            }
            self.member.changes |= Changes::ALL;
        }
        if let Some(control) = control {
            self.on_control(&run, control, cx);
        }
    }

    fn on_control(&mut self, run: &Run, control: Control, cx: &mut Cx<'_>) {
        let member = &mut self.member;
        let index = member.commands.index();
        match control {
            Control::Fork { from } => {
                if let Some(replica) = member.cluster.replica_mut() {
                    replica.on_forked(from, index);
                    member.changes |= Changes::STATUS;
                }
            }
            Control::Inherited { from, extent } => {
                if let Some(replica) = member.cluster.replica_mut() {
                    replica.on_inherited(from, extent);
                }
            }
            Control::Yield { to } => member.on_yield(to, cx),
            Control::Delete { at } => self.deletion.on_applied(member, at, cx),
            Control::Decided(decision) => member.on_decided(decision, cx),
            Control::Mark => {
                let Some(replica) = member.cluster.replica() else { return };
                self.reclaim.on_marker(run.first);
                // GRP-135: the attempt would fill the room that the postponed entries have left.
                let is_postponing = replica.raft().first_postponed().is_some();
                if is_postponing && self.reclaim.garbage.room_for_log().is_none() {
                    return member.snapshots.local.skip_marker(run.first);
                }
                let snapshot = replica.snapshot(run.end(), index);
                let sessions = member.commands.sessions.encode(snapshot.last);
                let (_, snapshots, mut step) = member.parts(cx);
                snapshots.take(snapshot, &sessions, &mut step);
            }
            Control::Compare => {
                let tenure = member.cluster.tenure();
                let (_, snapshots, mut step) = member.parts(cx);
                snapshots.compares_at(index.0);
                snapshots.take_digest(run.first, tenure, &mut step);
            }
            Control::OpenSession { peer, nonce } => {
                let (commands, _, mut step) = member.parts(cx);
                commands.tell_session(peer, nonce, &mut step);
            }
            Control::Skip { .. } => {}
        }
    }
}
