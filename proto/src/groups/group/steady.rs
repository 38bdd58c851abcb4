//! Lets the steps of a healthy group skip the parts that have nothing to do.
//!
//! Most steps are *routine*: they only carry commands and reads, or the messages that replicate them.
//! While all other parts are idle, the group is *steady*. A routine step then runs only the parts that
//! follow the log, and one that just frees a buffer runs none. Any other step ends that state, and so
//! does a routine one that sets a dirty flag, changes the voters or reaches a threshold.
//!
//! A part that can wait for something belongs in [`Group::is_idle`], and a threshold of the log in
//! [`Group::check_positions`]. Builds with debug assertions run the skipped parts too, and assert that
//! they do nothing.

use super::Group;
use crate::{
    groups::{Input, context::Cx, member::LocalMember},
    limits,
    raft::{LogIndex, RaftCore},
    time::{Instant, earliest},
};

/// Whether a group's steps may skip its idle parts.
#[derive(Clone, Copy, Debug)]
pub(super) enum Steadiness {
    /// This step is not routine, and runs every part.
    Changed,
    /// The next step runs every part too, because one may react to what a later one did.
    Settling,
    Steady(Steady),
}

/// What was true when a group last ran every part.
#[derive(Clone, Copy, Debug)]
pub(super) struct Steady {
    /// The earliest deadline of the parts that are skipped.
    deadline: Option<Instant>,
    /// When every part runs again, even without a reason.
    until: Instant,
    /// The number of tombstones that the node has had. One of another group may apply to this one.
    tombstones: u64,
    /// The index of the membership.
    voters: LogIndex,
    /// Where the log was when it was last checked.
    checked: Positions,
    /// True if the current step has passed something to Raft or to the commands.
    has_progress: bool,
}

impl Group {
    /// Makes the current or the next step run every part.
    pub(in crate::groups) const fn mark_changed(&mut self) {
        self.steadiness = Steadiness::Changed;
    }

    /// Makes the current step run the parts that follow the log.
    pub(super) const fn mark_progress(&mut self) {
        if let Steadiness::Steady(steady) = &mut self.steadiness {
            steady.has_progress = true;
        }
    }

    /// Records which parts have to run after this input.
    #[inline]
    pub(super) fn classify_input(&mut self, input: &Input) {
        match input {
            // Its only effect is room for further entries.
            Input::Applied(_) if !self.has_undispatched_entries() => {}
            Input::Applied(_) | Input::Execute { .. } | Input::Read(_) | Input::Persisted(_) => {
                self.mark_progress();
            }
            _ => self.mark_changed(),
        }
    }

    /// Returns true if the step is routine so far, no deadline has passed and no tombstone is new.
    #[inline]
    pub(super) fn begins_steady(&mut self, cx: &Cx<'_>) -> bool {
        let Steadiness::Steady(steady) = &self.steadiness else { return false };
        let stays = cx.now() < steady.until
            && self.timer.is_none_or(|at| cx.now() < at)
            && steady.tombstones == cx.shared.tombstones.added;
        if !stays {
            self.mark_changed();
        }
        stays
    }

    /// Returns true if the step has changed nothing that any part depends on.
    #[inline]
    pub(super) fn is_at_rest(&mut self) -> bool {
        let Steadiness::Steady(steady) = &mut self.steadiness else { return false };
        !core::mem::take(&mut steady.has_progress) && self.member.changes.is_empty()
    }

    /// Returns true if the step may still skip the idle parts, after what it has done so far.
    #[inline]
    pub(super) fn stays_steady(&mut self) -> bool {
        if !self.member.changes.is_empty() {
            self.mark_changed();
        }
        let Steadiness::Steady(steady) = &self.steadiness else { return false };
        let positions = self.member.cluster.raft().map(|raft| Positions::new(&self.member, raft));
        positions == Some(steady.checked) || self.check_positions()
    }

    /// Returns true if the group is still steady, although its log has moved.
    // Keeps `stays_steady` small enough to be inlined.
    #[inline(never)]
    fn check_positions(&mut self) -> bool {
        let Some(raft) = self.member.cluster.raft() else { return false };
        let Steadiness::Steady(steady) = &mut self.steadiness else { return false };
        let positions = Positions::new(&self.member, raft);
        let before = core::mem::replace(&mut steady.checked, positions);
        let stays = steady.voters == raft.membership_index()
            && (before.last == positions.last || !self.wants_marker(raft))
            && (before.dispatched == positions.dispatched || !self.has_garbage(raft))
            && !self.needs_throttle(raft);
        if !stays {
            self.mark_changed();
        }
        stays
    }

    /// Decides about the next step, after one that has run every part.
    pub(super) fn update_steadiness(&mut self, cx: &Cx<'_>) {
        self.steadiness = match self.steadiness {
            Steadiness::Changed => Steadiness::Settling,
            _ => self.steady_state(cx).map_or(Steadiness::Settling, Steadiness::Steady),
        };
    }

    fn steady_state(&self, cx: &Cx<'_>) -> Option<Steady> {
        let raft = self.member.cluster.raft()?;
        let is_due = self.wants_marker(raft) || self.has_garbage(raft) || self.needs_throttle(raft);
        if is_due || !self.is_idle(raft) {
            return None;
        }
        Some(Steady {
            deadline: self.upkeep_deadline(),
            until: cx.now() + limits::STEADY_FOR,
            tombstones: cx.shared.tombstones.added,
            voters: raft.membership_index(),
            checked: Positions::new(&self.member, raft),
            has_progress: false,
        })
    }

    /// Returns true if no part waits for something that a routine step could bring.
    fn is_idle(&self, raft: &RaftCore) -> bool {
        self.member.is_settled()
            && self.readiness.is_idle(&self.member)
            && self.reclaim.is_idle()
            && self.postponement.is_idle(raft)
            && self.credit.is_idle()
            && self.removals.is_idle()
            && self.session_ends.is_idle()
            && self.checks.is_idle(&self.member)
            && self.log_on_disk.is_readable(raft)
            && !self.recovery.is_pending()
    }

    /// Returns true if the log is so long that this leader has to append a marker.
    fn wants_marker(&self, raft: &RaftCore) -> bool {
        let member = &self.member;
        let wants_snapshot = || {
            member.snapshots.wants_marker(raft, false, false) && !self.reclaim.is_too_soon(member)
        };
        member.cluster.leads()
            && (member.snapshots.wants_comparison(raft.log().commands()) || wants_snapshot())
    }

    /// Returns true if the dispatched entries give a reason for a snapshot.
    fn has_garbage(&self, raft: &RaftCore) -> bool {
        // A snapshot that was too soon is due once enough has been dispatched.
        !self.reclaim.garbage.is_negligible()
            || self.reclaim.is_pausing() && self.wants_marker(raft)
    }

    /// Returns the deadline of the group, without asking the parts that are skipped.
    #[inline]
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        match &self.steadiness {
            Steadiness::Steady(steady) => earliest([steady.deadline, self.routine_deadline()]),
            _ => self.deadline(),
        }
    }

    /// Asserts that the parts that a routine step has skipped had nothing to do.
    #[inline]
    pub(super) fn verify_skipped_parts(&mut self, cx: &mut Cx<'_>) {
        // The events of a bond that has just failed belong to the next step.
        if !cfg!(debug_assertions) || !self.member.bonds.events().is_empty() {
            return;
        }
        let effects = |group: &Self, cx: &Cx<'_>| {
            (cx.out.len(), cx.shared.reports.len(), group.member.changes, group.deadline())
        };
        let before = effects(self, cx);
        self.check_schemas(cx);
        self.prepare_log(cx);
        self.dispatch_committed(cx);
        self.submit(cx);
        self.review(cx);
        self.member.announce(cx);
        self.member.report_commit(cx);
        self.publish(cx);
        assert_eq!(effects(self, cx), before, "a routine step skipped work: {:?}", cx.out);
        assert_eq!(self.next_deadline(), self.deadline(), "a routine step missed a deadline");
    }
}

/// How far the log is appended, committed and dispatched.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Positions {
    last: LogIndex,
    commit: LogIndex,
    dispatched: LogIndex,
}

impl Positions {
    const fn new(member: &LocalMember, raft: &RaftCore) -> Self {
        let dispatched = member.commands.dispatched();
        Self { last: raft.log().last().index, commit: raft.commit(), dispatched }
    }
}
