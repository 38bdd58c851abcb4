//! Carries out the decisions of the [life cycle](crate::groups::lifecycle): bootstrap, join and fork.

use super::{LocalMember, write_time::WriteTime};
use crate::{
    discovery::Abilities,
    groups::{
        Blocked, Index, Notice, Output, Rejection,
        cluster::Replica,
        commit_point::CommitReports,
        context::Cx,
        dirty_flags::Changes,
        lifecycle::{self, Blocker, Decision, Discard, Origin, Step, View},
        precedence,
    },
    raft::{self, Kind, Lineage, Snapshot},
};

impl LocalMember {
    // --- deciding --------------------------------------------------------------------------

    /// Returns what this member would do now, and changes nothing.
    pub(in crate::groups) fn decision(&self, cx: &Cx<'_>) -> Decision {
        self.evaluate(cx).0
    }

    /// GRP-10: true if this member leads an empty log, and must not accept a command yet.
    pub(in crate::groups) fn delays_first_command(&self, cx: &Cx<'_>) -> bool {
        self.cluster.is_blank() && self.cluster.leads() && !self.decision(cx).allows_first_write()
    }

    /// GRP-162: returns what may hide a cluster from this member, which awaits it like a seed.
    pub(in crate::groups) fn search_obstacle(&self, cx: &Cx<'_>) -> Option<Blocked> {
        let obstacles = &cx.shared.obstacles;
        // One misconfigured newcomer must not stop a working cluster that has had no write yet.
        if let Some(raft) = self.cluster.raft().filter(|raft| raft.leader().is_some())
            && self.bonds.peers().any(|(_, peer)| peer.lineage == Some(raft.lineage()))
        {
            return None;
        }
        let timeout = self.config.timing.dead_voter_timeout;
        if let Some((peer, refusal)) = obstacles.refusal(timeout, cx.now()) {
            return Some(Blocked::Refused { peer, refusal });
        }
        obstacles.awaits_dht(timeout, cx.now()).then_some(Blocked::AwaitingDht { timeout })
    }

    /// Takes the next step of the life cycle. Returns true if that is a recovery, which is left to
    /// the caller.
    pub(in crate::groups) fn decide(&mut self, cx: &mut Cx<'_>) -> bool {
        self.review_stale_copies(cx);
        self.update_established();
        self.cluster.observe(&self.config, &self.bonds, cx);
        self.replaced_by =
            self.cluster.replacing_restore(self.config.options.housekeeping, &self.bonds, cx);
        let has_commands = self.cluster.last_stored_index().is_some_and(|last| !last.is_zero());
        self.bonds.check_zone(has_commands, cx);
        if has_commands {
            self.bonds.stored = Default::default();
        } else if self.cluster.is_blank() {
            self.bonds.await_stores(&self.config, self.cluster.leader().is_some(), cx);
        }
        self.bonds.update_awaited(&self.config, !has_commands, cx);
        if self.cluster.is_loading() || self.leaving.has_begun() || self.withdrawn {
            self.cluster.stop_waiting();
            return false;
        }
        let (mut decision, mut view) = self.evaluate(cx);
        if view.own.lineage.is_some() && view.replica.has_stepped_down == decision.may_lead {
            self.changes |= Changes::STATUS;
            self.raft(raft::Input::BlockLeadership(!decision.may_lead), cx);
            (decision, view) = self.evaluate(cx);
        }
        self.cluster.set_timers(&decision, &view, &self.config.timing, cx);
        self.cluster.needed_search.follow(&decision, cx.shared);
        if let Some(confirmations) = &mut cx.shared.confirmations {
            let needed = &mut self.cluster.needed_confirmation;
            needed.follow(self.config.id, &decision, confirmations, &mut cx.shared.reports);
        }
        self.refuse_to_start(&decision, cx);
        match decision.step {
            Step::Start(Origin::Empty) => self.found(cx),
            Step::Join(lineage, reason) => self.follow(lineage, reason, cx),
            Step::Yield(winner) => self.replaced_by = Some(winner),
            Step::Start(Origin::OwnLog) | Step::Stay | Step::Wait(_) | Step::Conflict(..) => {}
        }
        if self.cluster.note_conflict(&decision.step) {
            self.changes |= Changes::STATUS;
            if let Step::Conflict(_, lineage) = decision.step {
                self.notice(Notice::Conflict(lineage), cx);
            }
        }
        self.negotiate_conflicts(cx);
        decision.step == Step::Start(Origin::OwnLog)
    }

    /// GRP-180: fails writes at once while only a change of the program would let them succeed.
    fn refuse_to_start(&mut self, decision: &Decision, cx: &mut Cx<'_>) {
        let refusal = decision.waits_for(Blocker::UnstatedFounders).then(|| {
            let is_taken = self.config.is_name_taken(cx.env.catalog);
            if is_taken { Rejection::NameTaken } else { Rejection::UnstatedFounders }
        });
        if core::mem::replace(&mut self.start_refusal, refusal) == refusal {
            return;
        }
        if let Some(refusal) = refusal {
            self.fail_pending(refusal, cx);
        }
        self.update_rejection();
        self.changes |= Changes::STATUS;
    }

    pub(super) fn update_established(&mut self) {
        if let Some(replica) = self.cluster.replica_mut() {
            replica.update_established(&self.config, self.config.options.housekeeping);
        }
    }

    fn evaluate(&self, cx: &Cx<'_>) -> (Decision, View) {
        let mut view = self.cluster.view(self.state(cx.me), &self.config, &self.bonds, cx);
        view.replica.replaced_by = self.replaced_by;
        // Other members may have seen their commands commit, although this one has not.
        if !view.replica.abandoned_by.is_empty() && !self.has_only_own_commands() {
            view.replica.abandoned_by.clear();
        }
        // This may search the whole log, and matters only if there is another cluster to join.
        let has_stranger = view.strangers().next().is_some();
        let replica = self.cluster.replica().filter(|_| has_stranger);
        view.replica.is_expendable = replica
            .is_some_and(|it| it.is_expendable(&self.config, self.config.options.housekeeping));
        view.waits.seeds |= self.search_obstacle(cx).is_some();
        view.waits.network &= self.config.options.existing_network;
        view.waits.unstated_founders &= self.config.options.requires_founders;
        // COL-53: a name that is taken has the same effect, and only another explanation.
        view.waits.unstated_founders |=
            view.own.lineage.is_none() && self.config.is_name_taken(cx.env.catalog);
        (lifecycle::decide(&view), view)
    }

    fn has_only_own_commands(&self) -> bool {
        let mut runs = self.cluster.raft().into_iter().flat_map(|raft| raft.log().runs());
        let session = self.commands.client.session();
        runs.all(|run| run.kind != Kind::Commands || Some(run.origin.session) == session)
    }

    // --- entering --------------------------------------------------------------------------

    /// GRP-10: bootstraps a new lineage with this member as its only voter.
    pub(in crate::groups) fn found(&mut self, cx: &mut Cx<'_>) {
        // An operator who takes the network's data for lost may be wrong (GRP-165).
        let lacks_network = self.evaluate(cx).1.waits.network;
        if self.cluster.replica().is_some() {
            self.discard_replica(Discard::Empty, cx);
        }
        let has_absent_data = lacks_network || self.bonds.stored.has_given_up();
        if let Some(replica) = self.cluster.found(&self.config, has_absent_data, cx.env.now) {
            self.enter(replica, cx);
            self.raft(raft::Input::Timeout, cx);
        }
    }

    /// GRP-15: joins another member's lineage.
    fn follow(&mut self, lineage: Lineage, reason: Discard, cx: &mut Cx<'_>) {
        self.cluster.revoke_force();
        if self.cluster.replica().is_some() {
            let leader = self.bonds.leader_of(lineage).map(|(_, announced)| announced);
            let fork = leader
                .filter(|it| precedence::is_automatic(lineage) && it.parent == self.lineage());
            if let Some(fork) = fork {
                self.notice(Notice::Recovered { through: Index(fork.commands) }, cx);
            }
            if matches!(reason, Discard::Yielded | Discard::Expendable) {
                self.report_lone_yield(lineage, cx);
            }
            self.discard_replica(reason, cx);
        }
        if let Some(replica) = self.cluster.follow(lineage, &self.config, cx.now()) {
            self.enter(replica, cx);
        }
    }

    /// GRP-16, GRP-17: starts a new lineage from the snapshot `base` and the log entries after it.
    pub(in crate::groups) fn fork(&mut self, base: Snapshot, cx: &mut Cx<'_>) {
        if precedence::is_automatic(base.lineage) {
            let through = self.cluster.last_stored_index().unwrap_or_default();
            self.notice(Notice::Recovered { through }, cx);
        }
        let gap = self.gap_after(0, cx);
        if let Some(replica) = self.cluster.fork(base, gap, &self.config, cx.now()) {
            self.commands.on_fork();
            self.enter(replica, cx);
            self.raft(raft::Input::Timeout, cx);
            self.raft(raft::Input::CanVote(self.votes()), cx);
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

    /// Reports the commands that go with the replica.
    fn report_discarded(&self, reason: Discard, cx: &mut Cx<'_>) {
        let Some(replica) = self.cluster.replica() else { return };
        let lineage = replica.lineage();
        let lost = replica.raft().log().commands();
        let through = match reason {
            Discard::Empty => return assert_eq!(lost, 0, "INV-GRP-5"),
            // These have notices of their own.
            Discard::Deleted | Discard::Corrupt => return,
            Discard::Covered | Discard::UnusedRestore | Discard::Uncommitted => Index::ZERO,
            Discard::ReaderCopy | Discard::Expendable | Discard::Yielded => {
                Index(replica.commands_at_risk())
            }
        };
        if lost > 0 {
            self.notice(Notice::Superseded { lineage, lost }, cx);
        }
        if !through.is_zero() {
            self.notice(Notice::WritesDiscarded { lineage, through }, cx);
        }
    }

    /// GRP-19: restarts as an empty member with a new replica id. A durable member waits for its
    /// storage to be wiped. No other function discards a replica.
    pub(in crate::groups) fn discard_replica(&mut self, reason: Discard, cx: &mut Cx<'_>) {
        self.report_discarded(reason, cx);
        self.cluster.keep_loss();
        self.wiped = self.cluster.replica().map(|replica| replica.raft().id());
        self.replaced_by = None;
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
        self.commands.on_lineage_left(self.cluster.replica().is_some_and(Replica::is_alone));
        let (_, snapshots, mut step) = self.parts(cx);
        snapshots.reset(&mut step);
        self.cluster.reset_replica(self.config.durable);
        if self.config.durable {
            self.output(Output::Wipe, cx);
        }
        self.moved(cx);
    }
}
