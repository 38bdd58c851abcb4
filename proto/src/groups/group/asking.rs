//! Requests for entries in the log: of this node's host, of other members, of the operator, of
//! other histories, and of the group itself.

use alloc::{boxed::Box, collections::BTreeSet};

use bytes::Bytes;

use super::{Group, Taken};
use crate::{
    Digest,
    groups::{
        Counter, FrozenHead, Notice, OperatorError, Output, Rejection,
        bonds::frames::Why,
        changes::Changes,
        commands::{Answer, Asked, Verdict, Wish, control::Control},
        context::Cx,
        history::{Stances, who_cannot_decide},
        snapshots::head,
        stance::Decision,
    },
    ids::{PeerId, RequestId},
    raft::{self, Kind, Lineage, LogIndex, Origin, Seat, Snapshot},
    time::Instant,
};

impl Group {
    // --- appending -------------------------------------------------------------------------

    /// Proposes entries that a member asks for. Returns the place of the first.
    fn propose(
        &mut self,
        peer: PeerId,
        (kind, count, origin): (Kind, u32, Origin),
        data: Bytes,
        cx: &mut Cx<'_>,
    ) -> Result<LogIndex, Why> {
        if self.is_stalled() || kind == Kind::Commands && self.delays_first_command(cx) {
            return Err(Why::NotLeader);
        }
        let asker = self.bonds.get(&peer).map(|said| Seat { peer, id: said.seat });
        match self.raft(raft::Event::Propose { kind, count, origin, data, asker }, cx) {
            Some(taken) => taken.map_err(Why::from),
            None => Err(Why::NotLeader),
        }
    }

    /// GRP-65: true while the first command has to wait. With founders, Raft has its own rule first.
    fn delays_first_command(&self, cx: &Cx<'_>) -> bool {
        self.history.delays_first_command(&self.bonds, cx)
            && self.history.raft().is_some_and(raft::Raft::founders_are_here)
    }

    /// GRP-50: true if this member leads alone, and its store refuses to write: commands wait outside of the
    /// log, where nobody has to doubt what becomes of them.
    fn is_stalled(&self) -> bool {
        let alone = |raft: &raft::Raft| raft.membership().seats().len() == 1;
        self.faults.store().is_some() && self.history.raft().is_some_and(alone)
    }

    /// Appends an entry of the group's own, as the leader. `None` if Raft does not take it now.
    fn append_control(&mut self, control: &Control, cx: &mut Cx<'_>) -> Option<LogIndex> {
        let (kind, origin, data) = (Kind::Control, Origin::default(), control.encode());
        let event = raft::Event::Propose { kind, count: 1, origin, data, asker: None };
        self.raft(event, cx).and_then(Taken::ok)
    }

    /// Appends the marks for snapshots and comparisons, which a leader puts into the log by itself.
    pub(super) fn append_marks(&mut self, cx: &mut Cx<'_>) {
        let Some(raft) = self.history.raft().filter(|_| self.history.leads()) else { return };
        if self.faults.is_fenced() {
            return;
        }
        if self.snapshots.wants_mark(raft) {
            // A full log must not refuse the entry that compacts it.
            self.limit_log(u64::MAX);
            if let Some(at) = self.append_control(&Control::Mark, cx) {
                self.snapshots.marked(at);
            }
        }
        self.limit_log(self.snapshots.log_limit());
        let Some(raft) = self.history.raft() else { return };
        let commands = raft.log().commands();
        if self.snapshots.wants_comparison(commands)
            && self.append_control(&Control::Compare, cx).is_some()
        {
            self.snapshots.compares_at(commands);
        }
    }

    const fn limit_log(&mut self, bytes: u64) {
        if let Some(part) = self.history.part_mut() {
            part.limit_log(bytes);
        }
    }

    // --- commands --------------------------------------------------------------------------

    /// Has new commands rejected as long as this member may not write.
    pub(super) fn judge_calls(&mut self) {
        let rejection = if self.leaving.has_begun() || self.withdrawn {
            Some(Rejection::Closed)
        } else if self.config.timing.check().is_err() {
            Some(Rejection::Timing)
        } else if self.history.is_given_up() {
            Some(Rejection::StoreFailed)
        } else {
            (!self.config.can_vote && !self.options.writes_without_vote)
                .then_some(Rejection::ReadOnly)
        };
        self.commands.refuse(rejection);
    }

    /// Ends all calls, because nothing more is applied here.
    pub(super) fn end_calls(&mut self, rejection: Rejection, cx: &mut Cx<'_>) {
        let (commands, _, mut step) = self.parts(cx);
        commands.end(rejection, &mut step);
    }

    /// Asks the leader for what waits. True if this member leads: something may be committed.
    pub(super) fn ask(&mut self, cx: &mut Cx<'_>) -> bool {
        let Some(lineage) = self.history.raft().map(raft::Raft::lineage) else { return false };
        let mut asked = self.ask_reads(cx);
        let Some(leader) = self.history.leader() else { return asked };
        if leader != cx.me {
            let (commands, _, mut step) = self.parts(cx);
            commands.ask(leader, lineage, &mut step);
            return false;
        }
        if self.delays_first_command(cx) {
            self.bonds.expire_awaited(&self.config, cx);
            return asked;
        }
        while let Some(wish) = self.commands.next_wish(leader, cx.now()) {
            asked = true;
            self.grant(wish, cx);
        }
        asked
    }

    fn ask_reads(&mut self, cx: &mut Cx<'_>) -> bool {
        let Some(id) = self.commands.next_read() else { return false };
        if let Some(Err(_)) = self.raft(raft::Event::Read { id }, cx) {
            self.commands.on_read_refused();
        }
        true
    }

    /// Gives a member what it wants, if this one leads, and tells it.
    pub(super) fn grant(&mut self, wish: Wish, cx: &mut Cx<'_>) {
        let (asked, answer) = match wish {
            Wish::Open { peer, nonce, attempt } => match self.open_session(peer, nonce, cx) {
                // The entry that opens the session is the answer.
                Ok(()) => return,
                Err(why) => (Asked::session(peer, attempt), Err(why)),
            },
            Wish::Write(asked, data) => (asked, self.take(&asked, data, cx)),
        };
        let (commands, _, mut step) = self.parts(cx);
        commands.answer(&asked, answer, &mut step);
    }

    /// Takes commands into the log. Returns the place of the first, if that is known.
    fn take(&mut self, asked: &Asked, data: Bytes, cx: &mut Cx<'_>) -> Answer {
        if !self.history.leads() {
            return Err(Why::NotLeader);
        }
        match self.commands.admit(asked, data)? {
            Verdict::Known(index) => Ok(index),
            Verdict::Propose(proposal, data) => {
                self.propose(asked.peer, proposal.entries(), data, cx)?;
                let raft = self.history.raft().ok_or(Why::NotLeader)?;
                Ok(self.commands.appended(&proposal, raft.log().commands()))
            }
        }
    }

    fn open_session(&mut self, peer: PeerId, nonce: u64, cx: &mut Cx<'_>) -> Result<(), Why> {
        if !self.history.leads() {
            return Err(Why::NotLeader);
        }
        if let Some(opening) = self.commands.admit_opening(peer, nonce) {
            let entry = (Kind::Control, 1, Origin::default());
            let at = self.propose(peer, entry, opening.encode(), cx)?;
            self.commands.opening(at, peer, nonce);
        }
        Ok(())
    }

    // --- snapshots -------------------------------------------------------------------------

    /// Takes in that the host froze the machine: for a recovery, or because a mark said so.
    pub(super) fn on_frozen(
        &mut self,
        snapshot: &Snapshot,
        bytes: u64,
        digest: Digest,
        cx: &mut Cx<'_>,
    ) {
        if let Some(request) = self.operator.recovered(snapshot) {
            let result = self.recover_behind(snapshot, bytes, digest, cx);
            return self.reply(request, result, cx);
        }
        let Some(raft) = self.history.raft() else { return };
        let kept = self.snapshots.on_frozen(snapshot, bytes, digest, raft.log());
        if let Some(index) = kept {
            self.changes |= Changes::BONDS.when(self.history.has_gap());
            self.raft(raft::Event::Compact(index), cx);
        }
        let (_, snapshots, mut step) = self.parts(cx);
        snapshots.serve(&mut step);
    }

    /// Goes on from a snapshot that the machine was restored from, with Raft's log, the voters and
    /// the sessions.
    pub(super) fn on_installed(&mut self, last: LogIndex, cx: &mut Cx<'_>) {
        let Some(fetched) = self.snapshots.on_installed(last) else { return };
        let Some(part) = self.history.part_mut() else { return };
        let (term, snapshot) = (fetched.manifest.term, fetched.manifest.snapshot);
        let (last, base) = (snapshot.last, part.raft().log().base());
        part.on_installed(&snapshot);
        self.commands.begin_behind(&snapshot);
        self.commands.restore_sessions(&fetched.sessions, last.index);
        self.raft(raft::Event::Install { term, snapshot: snapshot.clone() }, cx);
        let Some(part) = self.history.part_mut() else { return };
        if part.keeps_log(&snapshot, base) {
            // The log behind the snapshot stays, and the store drops what that covers.
            self.raft(raft::Event::Compact(last.index), cx);
            self.output(Output::Compact(last), cx);
        }
        cx.count(Counter::SnapshotFetched(self.config.id));
        self.changes |= Changes::SEEN;
    }

    /// GRP-48: fences this member if its machine went another way behind that entry.
    pub(super) fn on_diverged(&mut self, at: Option<LogIndex>, cx: &mut Cx<'_>) {
        if let Some(at) = at.filter(|_| !self.faults.is_fenced()) {
            self.notice(Notice::Diverged { at }, cx);
            self.snapshots.on_diverged();
            self.fence("its state is not that of the others", cx);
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

    /// Answers all requests, because the group is left.
    pub(super) fn end_requests(&mut self, cx: &mut Cx<'_>) {
        for request in self.operator.end().chain(self.removals.end()) {
            self.reply(request, Err(OperatorError::Closed), cx);
        }
    }

    /// GRP-25: has another member lead.
    pub(super) fn transfer(&mut self, request: RequestId, to: Option<PeerId>, cx: &mut Cx<'_>) {
        match self.history.successor(to, &self.bonds) {
            Ok(seat) => {
                if let Some(earlier) = self.operator.transfer(request, self.until(cx)) {
                    self.reply(earlier, Err(OperatorError::TimedOut), cx);
                }
                self.raft(raft::Event::Transfer(seat), cx);
            }
            Err(error) => self.reply(request, Err(error), cx),
        }
    }

    /// GRP-17: goes on without voters that the operator calls lost for good.
    pub(super) fn recover(&mut self, request: RequestId, gone: &BTreeSet<PeerId>, cx: &mut Cx<'_>) {
        if let Some(result) = self.history.release(&self.config, &self.bonds, cx) {
            if result.is_ok() {
                self.bonds.clear_awaited();
                // An empty copy is left first, which takes a store a while.
                self.found(cx);
            }
            return self.reply(request, result, cx);
        }
        if self.commands.stance().is_stopped()
            && let Some(leader) = self.history.leader()
        {
            return self.call_back(request, leader, cx);
        }
        let result = self.history.check_recovery(gone, &self.bonds);
        // A store can begin the new lineage only behind a snapshot of it: the one that it has is of
        // the old lineage.
        let stored = self.config.durable && self.config.snapshots;
        if result.is_err() || !stored || self.commands.handed() == LogIndex(0) {
            if result.is_ok() {
                self.fork(cx);
            }
            return self.reply(request, result, cx);
        }
        match self.freeze_for_fork(cx) {
            Some(snapshot) => self.operator.recover(request, snapshot),
            None => self.reply(request, Err(OperatorError::TimedOut), cx),
        }
    }

    fn freeze_for_fork(&mut self, cx: &mut Cx<'_>) -> Option<Snapshot> {
        let (handed, commands) = (self.commands.handed(), self.commands.index());
        let snapshot = self.history.frozen_base(handed, commands)?;
        let head = head::encode(&snapshot, &self.commands.encoded_sessions(handed))?;
        if self.snapshots.is_busy() || self.operator.is_recovering() {
            return None;
        }
        self.output(Output::Freeze { snapshot: Box::new(snapshot.clone()), head }, cx);
        Some(snapshot)
    }

    /// Ends a recovery whose snapshot is frozen: the new lineage begins behind it.
    fn recover_behind(
        &mut self,
        snapshot: &Snapshot,
        bytes: u64,
        digest: Digest,
        cx: &mut Cx<'_>,
    ) -> Result<(), OperatorError> {
        let at = snapshot.last.index;
        let leaderless = self.history.raft().is_some_and(|raft| raft.leader().is_none());
        let unchanged = leaderless && self.commands.handed() == at;
        let head = head::encode(snapshot, &self.commands.encoded_sessions(at));
        let head = head.filter(|_| unchanged).ok_or(OperatorError::NothingToRecover)?;
        self.fork_behind(snapshot.clone(), cx);
        self.snapshots.begin_with(snapshot.clone(), &FrozenHead { head, bytes, digest });
        Ok(())
    }

    // --- other histories -------------------------------------------------------------------

    /// Speaks with the leaders of other established histories, and decides which of them go on.
    pub(super) fn meet_rivals(&mut self, cx: &mut Cx<'_>) {
        let (met, changes) = self.history.meet_rivals(&self.bonds, cx);
        self.changes |= changes;
        for rival in met {
            // A rival ignores the word of a member that it does not know to be a leader.
            self.announce(cx);
            let empty = self.history.yields_to_restore(&rival.0, &self.bonds);
            let yields = empty || self.operator.yields_to(rival.1);
            let stances =
                Stances { applied: self.commands.stance(), logged: self.commands.logged_stance() };
            match self.history.speak(rival, stances, yields, &mut self.bonds, cx) {
                Some(Control::Yield { to }) => self.log_yield(to, cx),
                Some(Control::Decided(decision)) if !empty => {
                    self.log_decision(decision, cx);
                }
                _ => {}
            }
        }
    }

    /// Logs a decision, as the leader. False if Raft does not take it now.
    fn log_decision(&mut self, decision: Decision, cx: &mut Cx<'_>) -> bool {
        let taken = self.append_control(&Control::Decided(decision), cx).is_some();
        if taken {
            self.commands.decided(decision);
        } else {
            self.history.decide_again();
        }
        taken
    }

    /// Takes in a decision that is committed.
    pub(super) fn on_decided(&mut self, decision: Decision, cx: &mut Cx<'_>) {
        let stopped = self.commands.stance().stopped;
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

    /// GRP-14: has this history go on, as the operator says, so that the others stop.
    fn call_back(&mut self, request: RequestId, leader: PeerId, cx: &mut Cx<'_>) {
        if leader != cx.me {
            return self.reply(request, Err(OperatorError::NotLeader), cx);
        }
        let weight = self.history.weight(self.commands.stance());
        let decision = self.commands.logged_stance().call_back(weight);
        if !self.log_decision(decision, cx) {
            return self.reply(request, Err(OperatorError::TimedOut), cx);
        }
        if let Some(earlier) = self.operator.resume(request, self.until(cx)) {
            self.reply(earlier, Err(OperatorError::TimedOut), cx);
        }
    }

    /// GRP-14: gives this lineage up for the one that the operator names.
    pub(super) fn yield_to(&mut self, request: RequestId, to: Lineage, cx: &mut Cx<'_>) {
        let met = self.bonds.peers().any(|(_, said)| said.leads && said.lineage == Some(to));
        let Some(raft) = self.history.raft().filter(|raft| met && raft.lineage() != to) else {
            return self.reply(request, Err(OperatorError::NoConflict), cx);
        };
        match raft.leader() {
            Some(leader) if leader.peer != cx.me => {
                self.reply(request, Err(OperatorError::NotLeader), cx);
            }
            // Without a leader nobody can log it, so this member goes alone.
            None => {
                self.give_up(cx);
                self.reply(request, Ok(()), cx);
            }
            Some(_) => {
                self.operator.give_up(request, self.until(cx), to);
                let stopped = self.commands.stance().is_stopped();
                if stopped || who_cannot_decide(&self.bonds, cx).is_some() {
                    self.log_yield(to, cx);
                }
                // Otherwise the other history says first that it goes on, so that one always does.
                self.changes |= Changes::PART;
            }
        }
    }

    fn log_yield(&mut self, to: Lineage, cx: &mut Cx<'_>) {
        let taken = self.append_control(&Control::Yield { to }, cx).is_some();
        self.operator.logged(taken);
    }

    /// Leaves a lineage that was given up by an entry of its own, as every member does that has it.
    pub(super) fn on_yield(&mut self, to: Lineage, cx: &mut Cx<'_>) {
        let done = self.operator.yielded(to);
        self.give_up(cx);
        if let Some(done) = done {
            self.reply(done, Ok(()), cx);
        }
    }
}
