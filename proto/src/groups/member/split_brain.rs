//! Resolving a split brain: negotiating which lineage continues, and the operator's overrides (GRP-14).

use super::LocalMember;
use crate::{
    groups::{
        Notice, OperatorError,
        cluster::{RequestKind, SplitBrainStates},
        commands::control::Control,
        context::Cx,
        dirty_flags::Changes,
        lifecycle::{Blocker, Discard},
        split_brain::Decision,
    },
    ids::{PeerId, RequestId},
    raft::Lineage,
};

impl LocalMember {
    /// Negotiates with the leaders of other established lineages which side of a split brain
    /// continues.
    pub(super) fn negotiate_conflicts(&mut self, cx: &mut Cx<'_>) {
        self.skip_discarded(cx);
        for rival in self.cluster.negotiate_conflicts(&self.bonds) {
            // The other leader ignores our message unless it knows that this member leads.
            self.announce(cx);
            let empty = self.cluster.yields_to_restore(&rival.0, &self.bonds)
                || self.replaced_by == Some(rival.1);
            let yields = empty || self.operator.yields_to(rival.1);
            let states = SplitBrainStates {
                applied: self.commands.split_brain(),
                logged: self.commands.logged_split_brain(),
                index: self.commands.index(),
            };
            match self.cluster.negotiate(rival, states, yields, &mut self.bonds, cx) {
                Some(Control::Yield { to }) => self.log_yield(to, cx),
                Some(Control::Decided(decision)) if !empty => {
                    self.log_decision(decision, cx);
                }
                _ => {}
            }
        }
    }

    /// Appends a split-brain decision as the leader. Returns false if Raft refuses it.
    fn log_decision(&mut self, decision: Decision, cx: &mut Cx<'_>) -> bool {
        let taken = self.append_control(&Control::Decided(decision), cx).is_some();
        if taken {
            self.commands.decided(decision);
        } else {
            self.cluster.conflicts.again = true;
        }
        taken
    }

    /// Handles a committed split-brain decision.
    pub(in crate::groups) fn on_decided(&mut self, decision: Decision, cx: &mut Cx<'_>) {
        let stopped = self.commands.split_brain().stopped;
        if let Decision::Stops(other) = decision
            && stopped == Some(other)
        {
            self.notice(Notice::Stopped(other.lineage.0), cx);
        }
        if stopped.is_none() {
            self.finish_request(RequestKind::Resume, cx);
        }
        self.changes |= Changes::BONDS | Changes::STATUS;
    }

    /// GRP-14: makes this stopped lineage win the split brain, at an operator's request.
    pub(in crate::groups) fn override_stop(
        &mut self,
        request: RequestId,
        leader: PeerId,
        cx: &mut Cx<'_>,
    ) {
        if leader != cx.me {
            return self.reply(request, Err(OperatorError::NotLeader), cx);
        }
        let weight = self.cluster.weight(self.commands.split_brain());
        let decision = self.commands.logged_split_brain().override_stop(weight);
        let winner = self.commands.split_brain().stopped.map(|winner| winner.lineage.0);
        let last = winner.and_then(|it| self.bonds.leader_of(it)).map_or(0, |(_, it)| it.commands);
        if !self.append_gap(last, cx) || !self.log_decision(decision, cx) {
            return self.reply(request, Err(OperatorError::TimedOut), cx);
        }
        self.begin_request(RequestKind::Resume, request, cx);
    }

    /// GRP-14: discards this lineage in favour of `to`, at an operator's request.
    pub(in crate::groups) fn yield_to(&mut self, request: RequestId, to: Lineage, cx: &mut Cx<'_>) {
        // GRP-18: the other history is an older copy of this lineage.
        if self.lineage() == Some(to) && self.decision(cx).waits_for(Blocker::OtherCluster(to)) {
            self.cluster.forget_boots();
            self.discard_replica(Discard::Yielded, cx);
            return self.reply(request, Ok(()), cx);
        }
        // A lineage that is provisional or has stopped confirms nothing.
        let confirms = self.bonds.leader_of(to).map(|(_, it)| it.established && it.commands > 0);
        let Some(raft) =
            self.cluster.raft().filter(|raft| confirms.is_some() && raft.lineage() != to)
        else {
            return self.reply(request, Err(OperatorError::NoConflict), cx);
        };
        match raft.leader() {
            Some(leader) if leader.peer != cx.me => {
                self.reply(request, Err(OperatorError::NotLeader), cx);
            }
            // Without a leader the decision cannot be logged, so only this member leaves.
            None => {
                self.report_lone_yield(to, cx);
                self.discard_replica(Discard::Yielded, cx);
                self.reply(request, Ok(()), cx);
            }
            Some(_) => {
                self.begin_request(RequestKind::Yield, request, cx);
                self.operator.yield_target = to;
                self.operator.is_yield_logged = false;
                let stopped = self.commands.split_brain().is_stopped();
                if stopped && confirms == Some(false) {
                    self.log_yield(to, cx);
                }
                // Otherwise wait until the other lineage confirms that it continues, so that one
                // survives, and that it has skipped this one's indexes.
                self.changes |= Changes::CLUSTER;
            }
        }
    }

    fn log_yield(&mut self, to: Lineage, cx: &mut Cx<'_>) {
        self.check_skipped(to, cx);
        self.operator.is_yield_logged = self.append_control(&Control::Yield { to }, cx).is_some();
    }

    /// Leaves this lineage after its `Yield` entry was committed. Every member that applies the
    /// entry does so.
    pub(in crate::groups) fn on_yield(&mut self, to: Lineage, cx: &mut Cx<'_>) {
        // First, because the next announcement says whether this member is yielding.
        let is_requested = self.operator.yield_target == to;
        let done = is_requested.then(|| self.operator.finish(RequestKind::Yield)).flatten();
        self.discard_replica(Discard::Yielded, cx);
        if let Some(done) = done {
            self.reply(done, Ok(()), cx);
        }
    }
}
