//! The ways from one history to another, and what the other parts of a member have to do with them.

use super::{Group, PROBE};
use crate::{
    groups::{
        CommitPoint, Index, Loaded, Notice, Output, Rejection, Report, StoreFault,
        changes::Changes,
        commit_point::CommitReports,
        context::Cx,
        history::{Deferral, LOST_STORE, Part, Phase, Verdict},
    },
    ids::PeerId,
    limits,
    raft::{self, Lineage, LogIndex, Snapshot, Stored, Write},
};

impl Group {
    // --- deciding --------------------------------------------------------------------------

    /// Decides by all announcements whether to found, fork, follow or stay, and does so.
    pub(super) fn decide(&mut self, cx: &mut Cx<'_>) {
        self.history.look(&self.config, &self.bonds);
        self.bonds.expire_awaited(&self.config, cx);
        if self.history.is_loading() || self.leaving.has_begun() || self.withdrawn {
            return self.history.stop_waiting();
        }
        let (votes, stopped) = (self.votes(), self.commands.stance().is_stopped());
        let deferral = self.history.defer_restore(votes, stopped, &self.bonds, cx);
        let stands_back = self.judge_company(deferral.is_some(), cx);
        match deferral {
            Some(Deferral::Wait) => return,
            Some(Deferral::Join(lineage)) => {
                self.leave_lineage(u64::MAX, cx);
                return self.follow(lineage, cx);
            }
            None => {}
        }
        let says = (self.votes(), stands_back);
        let verdict = self.history.decide(says, &self.config, &self.bonds, cx);
        match verdict {
            Verdict::Found => self.found(cx),
            Verdict::Fork => self.fork(cx),
            Verdict::Drop => self.leave_lineage(0, cx),
            Verdict::Follow(lineage) => self.follow(lineage, cx),
            Verdict::Stay | Verdict::Wait | Verdict::Conflict(..) => {}
        }
        if self.history.note_conflict(verdict) {
            self.changes |= Changes::STATUS;
            if let Verdict::Conflict(_, lineage) = verdict {
                self.notice(Notice::Conflict(lineage), cx);
            }
        }
        self.meet_rivals(cx);
    }

    /// GRP-57: has Raft lead only while this member is with most of those that it met. True if it
    /// must not.
    fn judge_company(&mut self, defers: bool, cx: &mut Cx<'_>) -> bool {
        let back = defers || self.history.must_stand_back(&self.bonds);
        if self.history.part_mut().is_some_and(|part| part.stand_back(back, cx.now())) {
            self.changes |= Changes::STATUS;
            self.raft(raft::Event::Timeout, cx);
        }
        back
    }

    /// True if this member may vote, by the will of its host.
    pub(super) fn votes(&self) -> bool {
        self.config.can_vote && !self.leaving.resigns()
    }

    /// Tells the others what this member is, if that changed.
    pub(super) fn announce(&mut self, cx: &mut Cx<'_>) {
        let says = (self.votes(), self.is_closed(), self.commands.stance().is_stopped());
        let said = self.history.announcement(says, &self.config, self.bonds.mine());
        if let Some(said) = said.filter(|_| !self.withdrawn) {
            self.bonds.announce(said, cx);
        }
    }

    // --- entering --------------------------------------------------------------------------

    /// GRP-10: begins a history.
    pub(super) fn found(&mut self, cx: &mut Cx<'_>) {
        self.leave_lineage(0, cx);
        if let Some(part) = self.history.found(&self.config, cx.env.now) {
            self.enter(part, cx);
            self.raft(raft::Event::Timeout, cx);
        }
    }

    /// GRP-15: takes part in a history that another member has.
    fn follow(&mut self, lineage: Lineage, cx: &mut Cx<'_>) {
        let mine = self.history.part().map(Part::lineage);
        let heirs = self
            .bonds
            .peers()
            .filter(|(_, said)| said.lineage == Some(lineage) && said.parent == mine);
        // A restore skips indexes, so a far higher count proves nothing.
        let limit = self.history.part().map_or(0, Part::at_stake) + limits::RESTORE_GAP / 2;
        let inherited = heirs.map(|(_, said)| said.commands).filter(|count| *count < limit).max();
        self.leave_lineage(inherited.unwrap_or(0), cx);
        if let Some(part) = self.history.follow(lineage, &self.config, cx.now()) {
            self.enter(part, cx);
        }
    }

    /// GRP-16, GRP-17: begins a new lineage with the log of this one.
    pub(super) fn fork(&mut self, cx: &mut Cx<'_>) {
        if let Some(base) = self.history.fork_base() {
            self.fork_behind(base, cx);
        }
    }

    /// Begins a new lineage with the log behind `base`: the part up to there is in a snapshot.
    pub(super) fn fork_behind(&mut self, base: Snapshot, cx: &mut Cx<'_>) {
        if let Some(part) = self.history.fork(base, &self.config, cx.now()) {
            self.commands.on_fork();
            self.enter(part, cx);
            self.raft(raft::Event::Timeout, cx);
        }
    }

    /// Enters a lineage. Everything afterwards is said in it, so the others are told first.
    fn enter(&mut self, part: Part, cx: &mut Cx<'_>) {
        self.history.enter(part);
        let (_, snapshots, mut step) = self.parts(cx);
        snapshots.reset(&mut step);
        self.moved(cx);
    }

    /// Announces another lineage or seat of this member.
    fn moved(&mut self, cx: &mut Cx<'_>) {
        self.changes |= Changes::ALL;
        self.announce(cx);
    }

    // --- leaving a history -----------------------------------------------------------------

    /// Leaves the lineage for one that has its first `inherited` commands, and reports what is lost.
    fn leave_lineage(&mut self, inherited: u64, cx: &mut Cx<'_>) {
        let Some(part) = self.history.part() else { return };
        let (lineage, lost) = (part.lineage(), part.raft().log().commands());
        if lost > 0 {
            self.notice(Notice::Superseded { lineage, lost }, cx);
        }
        if part.at_stake() > inherited {
            self.notice(Notice::WritesDiscarded { lineage, through: Index(part.at_stake()) }, cx);
        }
        self.begin_anew(cx);
    }

    /// Discards this replica with everything in it.
    pub(super) fn give_up(&mut self, cx: &mut Cx<'_>) {
        self.leave_lineage(0, cx);
    }

    /// GRP-19: begins as an empty member under a new seat. With a store that takes a while.
    fn begin_anew(&mut self, cx: &mut Cx<'_>) {
        self.history.keep_loss();
        self.commit_reports = CommitReports::default();
        if !self.commands.index().is_zero() {
            self.output(Output::Reset, cx);
            if !self.config.restartable {
                self.faults.fence("its history was lost");
            }
        }
        self.commands.on_lineage_left(self.history.is_alone());
        let (_, snapshots, mut step) = self.parts(cx);
        snapshots.reset(&mut step);
        self.history.begin_anew(self.config.durable);
        if self.config.durable {
            self.output(Output::Wipe, cx);
        }
        self.moved(cx);
    }

    // --- the store -------------------------------------------------------------------------

    pub(super) fn on_loaded(&mut self, loaded: Loaded, cx: &mut Cx<'_>) {
        if !self.history.is_loading() {
            return;
        }
        let foreign = |owner: &PeerId| *owner != cx.me;
        if let Some(owner) = loaded.owner().filter(foreign) {
            return self.on_foreign_store(owner, cx);
        }
        let Loaded { seat, boot, boots, stored, snapshot } = loaded;
        self.history.open(seat, boot, boots);
        self.faults.on_loaded();
        self.judge_calls();
        self.changes |= Changes::ALL;
        if stored.base.lineage != Lineage::default() {
            let base = stored.base.clone();
            self.resume(stored, cx);
            let whole = base.last.index == LogIndex(0) || {
                let at = base.last.index;
                let sessions = snapshot.and_then(|it| self.snapshots.restore(base, &it));
                sessions.is_some_and(|sessions| self.commands.restore_sessions(&sessions, at))
            };
            if !whole {
                let what = "the snapshot is not what the log begins with";
                return self.on_store_failed(StoreFault::Damaged(what.into()), cx);
            }
        }
        if self.history.is_refilling() {
            // The store gets it again even if it is there, because it forgets first what was raised
            // longest ago.
            let boot = self.history.mark();
            self.output(Output::RememberBoot { seat: LOST_STORE, boot }, cx);
        }
    }

    /// GRP-64: applies the log up to the commit point that the host stored.
    pub(in crate::groups) fn on_commit_point(&mut self, point: CommitPoint, cx: &mut Cx<'_>) {
        if self.history.part().is_some_and(|part| part.lineage() == point.lineage) {
            self.direct(raft::Directive::Committed(point.position), cx);
            self.changes |= Changes::SEEN;
        }
    }

    /// GRP-64: gives the host the commit point to store, when that is due.
    pub(super) fn report_commit(&mut self, cx: &mut Cx<'_>) {
        let (part, closed) =
            (self.history.part().filter(|_| self.config.durable), self.is_closed());
        // A host does not have to take reports.
        if let Some(point) = self.commit_reports.poll(part, closed, cx.now())
            && cx.shared.reports.len() < limits::GROUPS
        {
            cx.shared.reports.push_back(Report::Committed { group: self.config.id, point });
        }
    }

    /// Takes part in the history that the store holds.
    fn resume(&mut self, stored: Stored, cx: &mut Cx<'_>) {
        self.commands.begin_behind(&stored.base);
        if let Some(part) = self.history.resume(stored, &self.config, cx.now()) {
            self.enter(part, cx);
        }
    }

    /// GRP-29: leaves the store of another peer alone: it is neither taken over nor wiped.
    fn on_foreign_store(&mut self, owner: PeerId, cx: &mut Cx<'_>) {
        let fault = StoreFault::Foreign(owner);
        self.notice(Notice::StoreLost(fault.clone()), cx);
        self.faults.on_store(fault);
        self.changes |= Changes::STATUS;
        self.end_without_store(cx);
    }

    /// GRP-19: only a store that is damaged is begun anew. Any other fault says nothing about what is
    /// stored, and may be that of all members at once: it passes.
    pub(super) fn on_store_failed(&mut self, fault: StoreFault, cx: &mut Cx<'_>) {
        if self.faults.store() != Some(&fault) {
            self.notice(Notice::StoreLost(fault.clone()), cx);
        }
        let passes = matches!(fault, StoreFault::Failed(_));
        match *self.history.phase() {
            Phase::Loading { anew, .. } if anew || passes => self.end_without_store(cx),
            _ if passes => self.await_store(cx),
            _ => self.lose_store(cx),
        }
        self.faults.on_store(fault);
        self.changes |= Changes::STATUS;
    }

    /// GRP-50: goes on while the store does not write. Messages that promise something wait for it,
    /// the others need not; so another member should lead.
    fn await_store(&mut self, cx: &mut Cx<'_>) {
        self.raft(raft::Event::Transfer(None), cx);
        self.output(Output::Persist { ticket: PROBE, write: Write::default().into() }, cx);
    }

    /// Notes that the store writes again, and that everything that waited for it is durable.
    pub(super) fn on_store_well(&mut self) {
        if !self.history.is_loading() && self.faults.on_store_well() {
            self.changes |= Changes::STATUS;
        }
    }

    /// True if there is a store with something in it that was not given up already.
    pub(super) const fn has_store_to_lose(&self) -> bool {
        self.config.durable && !matches!(self.history.phase(), Phase::Loading { anew: true, .. })
    }

    /// Begins as an empty member, because the store lost what it held, or was overtaken.
    pub(super) fn lose_store(&mut self, cx: &mut Cx<'_>) {
        let reached = self.history.end_of_store();
        self.begin_anew(cx);
        self.history.lose(reached);
    }

    /// Ends commands and reads, which would wait in vain.
    fn end_without_store(&mut self, cx: &mut Cx<'_>) {
        self.history.give_up_store();
        self.end_calls(Rejection::StoreFailed, cx);
    }
}
