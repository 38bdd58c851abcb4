//! Everything that appends to the log: local and forwarded commands, snapshot markers, operator
//! requests and split-brain decisions.

use alloc::{boxed::Box, collections::BTreeSet};

use bytes::Bytes;

use super::{AppendResult, Group};
use crate::{
    Digest,
    groups::{
        Counter, FrozenHead, Notice, OperatorError, Output, Rejection,
        bonds::frames::RefusalReason,
        cluster::{SplitBrainStates, outdated_member},
        commands::{Admission, Proposal, ProposalHeader, Response, control::Control},
        context::Cx,
        dirty_flags::Changes,
        snapshots::header,
        split_brain::Decision,
    },
    ids::{PeerId, RequestId},
    raft::{self, Kind, Lineage, LogIndex, Origin, Seat, Snapshot},
    time::Instant,
};

impl Group {
    // --- appending -------------------------------------------------------------------------

    /// Proposes entries to Raft on behalf of `peer`. Returns the log index of the first.
    fn propose(
        &mut self,
        peer: PeerId,
        (kind, count, origin): (Kind, u32, Origin),
        data: Bytes,
        cx: &mut Cx<'_>,
    ) -> Result<LogIndex, RefusalReason> {
        let waits = || self.delays_first_command(cx) || self.awaits_room();
        if self.is_stalled() || kind == Kind::Commands && waits() {
            return Err(RefusalReason::NotLeader);
        }
        if let Some(last) = self.cluster.replaced_history().filter(|_| kind == Kind::Commands)
            && !self.append_gap(last.0, cx)
        {
            return Err(RefusalReason::NotLeader);
        }
        let asker = self.bonds.get(&peer).map(|announced| Seat { peer, id: announced.seat });
        match self.raft(raft::Input::Propose { kind, count, origin, data, asker }, cx) {
            Some(taken) => taken.map_err(RefusalReason::from),
            None => Err(RefusalReason::NotLeader),
        }
    }

    /// GRP-65: returns true while the first command has to wait. If initial members are configured,
    /// Raft's check for them comes first.
    fn delays_first_command(&self, cx: &Cx<'_>) -> bool {
        self.cluster.delays_first_command(&self.bonds, cx)
            && self.cluster.raft().is_some_and(raft::RaftCore::founders_are_here)
    }

    /// GRP-50: returns true if this member is the only voter and its storage is failing. Commands
    /// then stay out of the log, so their outcome is never in doubt.
    fn is_stalled(&self) -> bool {
        let alone = |raft: &raft::RaftCore| raft.membership().seats().len() == 1;
        self.faults.store().is_some() && self.cluster.raft().is_some_and(alone)
    }

    /// Appends a control entry as the leader. Returns `None` if Raft refuses it.
    pub(super) fn append_control(
        &mut self,
        control: &Control,
        cx: &mut Cx<'_>,
    ) -> Option<LogIndex> {
        let (kind, origin, data) = (Kind::Control, Origin::default(), control.encode());
        let event = raft::Input::Propose { kind, count: 1, origin, data, asker: None };
        self.raft(event, cx).and_then(AppendResult::ok)
    }

    /// Appends the markers for snapshots and state comparisons that are due, if this member leads.
    pub(super) fn append_markers(&mut self, cx: &mut Cx<'_>) {
        let reclaims = self.reclaim_space(cx);
        let Some(raft) = self.cluster.raft().filter(|_| self.cluster.leads()) else { return };
        if self.faults.is_fenced() {
            return;
        }
        let unreadable = self.unreadable_entry() > self.snapshots.last();
        let urgent = unreadable || self.cluster.gap_excludes_member;
        if reclaims || self.snapshots.wants_marker(raft, urgent) {
            // A full log must not refuse the entry that compacts it.
            self.limit_log(u64::MAX, cx);
            if let Some(at) = self.append_control(&Control::Mark, cx) {
                self.snapshots.marked(at);
            }
        }
        self.limit_log(self.snapshots.log_limit(), cx);
        let Some(raft) = self.cluster.raft() else { return };
        let commands = raft.log().commands();
        if self.snapshots.wants_comparison(commands)
            && self.append_control(&Control::Compare, cx).is_some()
        {
            self.snapshots.compares_at(commands);
        }
    }

    pub(super) fn limit_log(&mut self, bytes: u64, cx: &mut Cx<'_>) {
        if self.cluster.raft().is_some_and(|raft| raft.log_limit() != bytes) {
            self.raft(raft::Input::LogLimit(bytes), cx);
        }
    }

    // --- commands --------------------------------------------------------------------------

    /// Updates whether new commands are rejected, and with which reason.
    pub(super) fn update_rejection(&mut self) {
        let rejection = if self.leaving.has_begun() || self.withdrawn {
            Some(Rejection::Closed)
        } else if self.config.timing.check().is_err() {
            Some(Rejection::Timing)
        } else if self.cluster.is_storage_unusable() {
            Some(Rejection::StoreFailed)
        } else {
            (!self.config.can_vote && !self.options.writes_without_vote)
                .then_some(Rejection::ReadOnly)
        };
        self.commands.refuse(rejection);
    }

    /// Ends all pending commands and reads, because this member applies no more entries.
    pub(super) fn fail_pending(&mut self, rejection: Rejection, cx: &mut Cx<'_>) {
        let (commands, _, mut step) = self.parts(cx);
        commands.end(rejection, &mut step);
    }

    /// Submits the queued reads and commands. Returns true if Raft got local input, which may have
    /// committed entries.
    pub(super) fn submit(&mut self, cx: &mut Cx<'_>) -> bool {
        let Some(lineage) = self.cluster.raft().map(raft::RaftCore::lineage) else { return false };
        let mut submitted = self.submit_reads(cx);
        let Some(leader) = self.cluster.leader() else { return submitted };
        if leader != cx.me {
            let (commands, _, mut step) = self.parts(cx);
            commands.forward(leader, lineage, &mut step);
            return false;
        }
        if self.delays_first_command(cx) {
            self.bonds.expire_awaited(&self.config, cx);
            return submitted;
        }
        while let Some(proposal) = self.commands.next_proposal(leader, cx.now()) {
            submitted = true;
            self.on_proposal(proposal, cx);
        }
        submitted
    }

    fn submit_reads(&mut self, cx: &mut Cx<'_>) -> bool {
        let Some(id) = self.commands.next_read() else { return false };
        if let Some(Err(_)) = self.raft(raft::Input::Read { id }, cx) {
            self.commands.on_read_refused();
        }
        true
    }

    /// Appends a member's proposal if this node is the leader, and sends the response.
    pub(super) fn on_proposal(&mut self, proposal: Proposal, cx: &mut Cx<'_>) {
        let (header, answer) = match proposal {
            Proposal::Open { peer, nonce, attempt } => match self.open_session(peer, nonce, cx) {
                // The committed session entry serves as the response.
                Ok(()) => return,
                Err(why) => (ProposalHeader::session(peer, attempt), Err(why)),
            },
            Proposal::Write(header, data) => (header, self.append_commands(&header, data, cx)),
        };
        let (commands, _, mut step) = self.parts(cx);
        commands.answer(&header, answer, &mut step);
    }

    /// Deduplicates and appends commands. Returns the index of the first, if known.
    fn append_commands(
        &mut self,
        header: &ProposalHeader,
        data: Bytes,
        cx: &mut Cx<'_>,
    ) -> Response {
        if !self.cluster.leads() {
            return Err(RefusalReason::NotLeader);
        }
        match self.commands.admit(header, data)? {
            Admission::Known(index) => Ok(index),
            Admission::Propose(append, data) => {
                self.propose(header.peer, append.entries(), data, cx)?;
                let raft = self.cluster.raft().ok_or(RefusalReason::NotLeader)?;
                Ok(self.commands.appended(&append, raft.log().commands()))
            }
        }
    }

    fn open_session(
        &mut self,
        peer: PeerId,
        nonce: u64,
        cx: &mut Cx<'_>,
    ) -> Result<(), RefusalReason> {
        if !self.cluster.leads() {
            return Err(RefusalReason::NotLeader);
        }
        if let Some(opening) = self.commands.admit_opening(peer, nonce) {
            let entry = (Kind::Control, 1, Origin::default());
            let at = self.propose(peer, entry, opening.encode(), cx)?;
            self.commands.opening(at, peer, nonce);
        }
        Ok(())
    }

    // --- snapshots -------------------------------------------------------------------------

    /// Handles a snapshot that the driver took, either for a recovery or at a snapshot marker.
    pub(super) fn on_frozen(
        &mut self,
        snapshot: &Snapshot,
        bytes: u64,
        digest: Digest,
        cx: &mut Cx<'_>,
    ) {
        if let Some(request) = self.operator.recovered(snapshot) {
            let result = self.recover_after(snapshot, bytes, digest, cx);
            return self.reply(request, result, cx);
        }
        let Some(raft) = self.cluster.raft() else { return };
        self.snapshots.on_frozen(snapshot, bytes, digest, raft, cx.now());
        self.compact_log(cx);
        let (_, snapshots, mut step) = self.parts(cx);
        snapshots.serve(&mut step);
    }

    /// Updates the Raft log, the voters and the sessions after the state machine was restored from
    /// a fetched snapshot.
    pub(super) fn on_installed(&mut self, last: LogIndex, cx: &mut Cx<'_>) {
        let Some(fetched) = self.snapshots.on_installed(last) else { return };
        let Some(replica) = self.cluster.replica_mut() else { return };
        let (term, snapshot) = (fetched.manifest.term, fetched.manifest.snapshot);
        let (last, base) = (snapshot.last, replica.raft().log().base());
        replica.on_installed(&snapshot);
        self.commands.start_after(&snapshot);
        self.commands.restore_sessions(&fetched.sessions, last.index);
        self.raft(raft::Input::Install { term, snapshot: snapshot.clone() }, cx);
        let Some(replica) = self.cluster.replica_mut() else { return };
        if replica.keeps_log(&snapshot, base) {
            // The log after the snapshot is kept. Storage drops only the entries that it covers.
            self.raft(raft::Input::Compact(last.index), cx);
            self.output(Output::Compact(last), cx);
        }
        cx.count(Counter::SnapshotFetched(self.config.id));
        self.changes |= Changes::CLUSTER_AND_STATUS;
    }

    /// GRP-48: fences this member if its state diverged from the other replicas at log index `at`.
    pub(super) fn on_diverged(&mut self, at: Option<LogIndex>, cx: &mut Cx<'_>) {
        if let Some(at) = at.filter(|_| !self.faults.is_fenced()) {
            self.notice(Notice::Diverged { at }, cx);
            self.snapshots.on_diverged();
            self.fence("its state diverged from the other replicas", cx);
        }
    }

    // --- the operator ----------------------------------------------------------------------

    pub(super) fn reply(
        &self,
        request: RequestId,
        result: Result<(), OperatorError>,
        cx: &mut Cx<'_>,
    ) {
        self.output(Output::Reply { request, result }, cx);
    }

    fn until(&self, cx: &Cx<'_>) -> Instant {
        cx.now() + self.config.timing.election_timeout
    }

    pub(super) fn requests_timeout(&mut self, cx: &mut Cx<'_>) {
        for late in self.operator.on_timeout(cx.now()) {
            self.reply(late, Err(OperatorError::TimedOut), cx);
        }
    }

    /// Fails all pending operator requests, because the group is closing.
    pub(super) fn end_requests(&mut self, cx: &mut Cx<'_>) {
        let checks = core::mem::take(&mut self.checks).into_iter().map(|check| check.request);
        let checks = checks.chain(self.log_on_disk.end_recovery());
        let changes = self.removals.end().chain(self.deletion.end()).chain(self.reclaim.end());
        for request in self.operator.end().chain(changes).chain(checks) {
            self.reply(request, Err(OperatorError::Closed), cx);
        }
    }

    /// GRP-25: transfers leadership to another voter.
    pub(super) fn transfer(&mut self, request: RequestId, to: Option<PeerId>, cx: &mut Cx<'_>) {
        match self.cluster.successor(to, &self.bonds) {
            Ok(seat) => {
                if let Some(earlier) = self.operator.transfer(request, self.until(cx)) {
                    self.reply(earlier, Err(OperatorError::TimedOut), cx);
                }
                self.raft(raft::Input::Transfer(seat), cx);
            }
            Err(error) => self.reply(request, Err(error), cx),
        }
    }

    /// GRP-17: forces a recovery without the voters that the operator declares permanently lost.
    pub(super) fn recover(&mut self, request: RequestId, gone: &BTreeSet<PeerId>, cx: &mut Cx<'_>) {
        if let Some(result) = self.cluster.release(&self.config, &self.bonds, cx) {
            if result.is_ok() {
                self.bonds.clear_awaited();
                // An empty replica is discarded first, which is asynchronous for a durable member.
                self.found(cx);
            }
            return self.reply(request, result, cx);
        }
        if self.commands.split_brain().is_stopped()
            && let Some(leader) = self.cluster.leader()
        {
            return self.override_stop(request, leader, cx);
        }
        let result = self.cluster.check_recovery(gone, &self.bonds);
        if result.is_ok() && self.missing_for_fork().is_some() {
            return self.load_for_recovery(request, gone, cx);
        }
        // The stored snapshot belongs to the old lineage, so durable storage needs a new snapshot
        // to start the new lineage from.
        let stored = self.config.durable && self.config.snapshots;
        if result.is_err() || !stored || self.commands.dispatched() == LogIndex(0) {
            if result.is_ok() {
                self.fork(true, cx);
            }
            return self.reply(request, result, cx);
        }
        match self.freeze_for_fork(cx) {
            Some(snapshot) => self.operator.recover(request, snapshot),
            None => self.reply(request, Err(OperatorError::TimedOut), cx),
        }
    }

    fn freeze_for_fork(&mut self, cx: &mut Cx<'_>) -> Option<Snapshot> {
        let (dispatched, commands) = (self.commands.dispatched(), self.commands.index());
        let snapshot = self.cluster.frozen_base(dispatched, commands)?;
        let head = header::encode(&snapshot, &self.commands.encoded_sessions(dispatched))?;
        if self.snapshots.is_busy() || self.operator.is_recovering() {
            return None;
        }
        self.output(Output::Freeze { snapshot: Box::new(snapshot.clone()), head }, cx);
        Some(snapshot)
    }

    /// Completes a recovery once its snapshot is written. The new lineage starts after that
    /// snapshot.
    fn recover_after(
        &mut self,
        snapshot: &Snapshot,
        bytes: u64,
        digest: Digest,
        cx: &mut Cx<'_>,
    ) -> Result<(), OperatorError> {
        let at = snapshot.last.index;
        let leaderless = self.cluster.raft().is_some_and(|raft| raft.leader().is_none());
        let unchanged =
            leaderless && self.commands.dispatched() == at && self.missing_for_fork().is_none();
        let head = header::encode(snapshot, &self.commands.encoded_sessions(at));
        let head = head.filter(|_| unchanged).ok_or(OperatorError::NothingToRecover)?;
        self.fork_after(snapshot.clone(), true, cx);
        self.snapshots.begin_with(snapshot.clone(), &FrozenHead { head, bytes, digest });
        Ok(())
    }

    // --- split brain -----------------------------------------------------------------------

    /// Negotiates with the leaders of other established lineages which side of a split brain
    /// continues.
    pub(super) fn negotiate_conflicts(&mut self, cx: &mut Cx<'_>) {
        self.skip_discarded(cx);
        let (met, changes) = self.cluster.negotiate_conflicts(&self.bonds, cx);
        self.changes |= changes;
        for rival in met {
            // The other leader ignores our message unless it knows that this member leads.
            self.announce(cx);
            let empty = self.cluster.yields_to_restore(&rival.0, &self.bonds);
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
            self.cluster.decide_again();
        }
        taken
    }

    /// Handles a committed split-brain decision.
    pub(super) fn on_decided(&mut self, decision: Decision, cx: &mut Cx<'_>) {
        let stopped = self.commands.split_brain().stopped;
        if let Decision::Stops(other) = decision
            && stopped == Some(other)
        {
            self.notice(Notice::Stopped(other.lineage.0), cx);
        }
        if stopped.is_none()
            && let Some(done) = self.operator.resumed()
        {
            self.reply(done, Ok(()), cx);
        }
        self.changes |= Changes::BONDS | Changes::STATUS;
    }

    /// GRP-14: makes this stopped lineage win the split brain, at an operator's request.
    fn override_stop(&mut self, request: RequestId, leader: PeerId, cx: &mut Cx<'_>) {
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
        if let Some(earlier) = self.operator.resume(request, self.until(cx)) {
            self.reply(earlier, Err(OperatorError::TimedOut), cx);
        }
    }

    /// GRP-14: discards this lineage in favour of `to`, at an operator's request.
    pub(super) fn yield_to(&mut self, request: RequestId, to: Lineage, cx: &mut Cx<'_>) {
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
                self.give_up(cx);
                self.reply(request, Ok(()), cx);
            }
            Some(_) => {
                self.operator.give_up(request, self.until(cx), to);
                let stopped = self.commands.split_brain().is_stopped();
                if stopped && confirms == Some(false) || outdated_member(&self.bonds, cx).is_some()
                {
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
        let taken = self.append_control(&Control::Yield { to }, cx).is_some();
        self.operator.logged(taken);
    }

    /// Leaves this lineage after its `Yield` entry was committed. Every member that applies the
    /// entry does so.
    pub(super) fn on_yield(&mut self, to: Lineage, cx: &mut Cx<'_>) {
        let done = self.operator.yielded(to);
        self.give_up(cx);
        if let Some(done) = done {
            self.reply(done, Ok(()), cx);
        }
    }
}
