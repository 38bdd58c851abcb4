//! One group on this node: the table between its parts. Only here they are all named.
//!
//! | from | to | what |
//! |---|---|---|
//! | host | commands, snapshots, history | calls, the machine's answers, what was stored |
//! | bonds | all | who is bonded; frames by what they are about |
//! | history (Raft) | bonds, host | messages, writes |
//! | history (Raft) | commands, snapshots | who leads, what is committed, what was cut or is missing |
//! | commands | host, snapshots, history | committed entries: for the machine, marks, decisions |
//! | commands, snapshots | history (Raft) | entries to append |
//!
//! A part changes nothing but itself, speaks with members through [`Bonds`], and answers with values:
//! above all with [`Changes`], at which the others look before the step ends ([`Group::settle`]).

mod asking;
mod failover;
mod guests;
mod members;
mod moving;
mod rollback;
mod schemas;
mod upgraded;

use alloc::{collections::BTreeSet, string::String, vec::Vec};

use super::{
    Action, Counter, GroupConfig, Input, MemberOptions, Notice, OperatorError, Output, Rejection,
    SetAside,
    bonds::{
        BondEvent, Bonds,
        frames::{Class, Frame, Told},
    },
    changes::Changes,
    commands::{Commands, control::Control},
    commit_point::CommitReports,
    context::Cx,
    faults::Faults,
    history::{History, Leaving, Operator, Start, new_seat},
    removals::Removals,
    snapshots::Snapshots,
    status::{Published, View},
    step::Step,
};
use crate::{
    core::{Core as _, Outbox},
    ids::{GroupId, PeerId},
    raft::{self, Kind, Lineage, LogIndex, Message, Role, Run, Seat, Ticket},
    rng::Rng,
    time::{Instant, earliest},
    trace::Spans,
};

/// The ticket of the write that asks whether a store works again. Raft's tickets begin with 1.
const PROBE: Ticket = Ticket(0);

/// The place at which Raft appended a proposal, or why it took none.
type Taken = Result<LogIndex, raft::Refused>;

/// A group on this node. See the module's documentation.
#[derive(Debug)]
pub(super) struct Group {
    config: GroupConfig,
    pub(super) bonds: Bonds,
    pub(super) history: History,
    commands: Commands,
    snapshots: Snapshots,
    operator: Operator,
    removals: Removals,
    options: MemberOptions,
    commit_reports: CommitReports,
    /// The leader that is being probed for this group.
    probed: Option<PeerId>,
    /// In-memory writers that have to respond before they are promoted.
    pinged: BTreeSet<PeerId>,
    /// True if released versions cannot read the log.
    upgraded_only: bool,
    faults: Faults,
    /// GRP-82: the member's schema is incompatible with the group's, so it takes no part.
    withdrawn: bool,
    leaving: Leaving,
    published: Published,
    /// Changes that are to be looked at before the step ends.
    changes: Changes,
    /// Buffers of a step, empty between steps.
    actions: Outbox<raft::Action>,
    runs: Vec<Run>,
}

impl Group {
    /// Joins the group. A member with a store waits until that is loaded.
    pub(super) fn join(config: GroupConfig, cx: &mut Cx<'_>) -> Self {
        let mut rng = Rng::new(cx.shared.rng.bytes());
        let idle = config.durable || config.timing.check().is_err();
        let seat = (!idle).then(|| new_seat(cx.me, &mut rng));
        let commands = Commands::new(cx.me, rng.next_u64(), &config.timing);
        let mut group = Self {
            bonds: Bonds::new(&config),
            history: History::new(cx.me, seat, rng.next_u64(), rng),
            commands,
            snapshots: Snapshots::new(&config),
            operator: Operator::default(),
            removals: Removals::default(),
            options: MemberOptions::default(),
            commit_reports: CommitReports::default(),
            probed: None,
            pinged: BTreeSet::new(),
            upgraded_only: false,
            faults: Faults::new(),
            withdrawn: false,
            leaving: Leaving::No,
            published: Published::new(),
            changes: Changes::BONDS | Changes::PART,
            actions: Outbox::new(),
            runs: Vec::new(),
            config,
        };
        group.judge_calls();
        group
    }

    /// GRP-01: members of earlier versions know the group under this id.
    pub(super) fn also_known_as(&mut self, former: GroupId) {
        self.bonds.also_known_as(former, &self.config);
    }

    /// TRC-04: takes the spans of this node's next commands.
    pub(super) fn trace(&mut self, spans: Spans) {
        self.commands.spans.on_own(spans);
    }

    /// True once [`Output::Closed`] was sent: nothing more happens.
    pub(super) fn is_closed(&self) -> bool {
        self.leaving == Leaving::Over
    }

    /// The seat of this member, once it is known.
    #[cfg(test)]
    pub(super) const fn seat(&self) -> Option<Seat> {
        self.history.seat()
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        let parts = [
            self.history.deadline(&self.config),
            self.removals.deadline(),
            self.commit_reports.deadline(),
            self.commands.deadline(),
            self.snapshots.deadline(),
            self.operator.deadline(),
            self.leaving.deadline(),
            self.published.deadline(),
        ];
        earliest(parts)
    }

    // --- from outside ----------------------------------------------------------------------

    pub(super) fn on_timeout(&mut self, cx: &mut Cx<'_>) {
        let now = cx.now();
        if self.history.raft().and_then(raft::Raft::deadline).is_some_and(|at| at <= now) {
            self.raft(raft::Event::Timeout, cx);
        }
        self.changes |= self.history.on_timeout(&self.config, now);
        let (commands, snapshots, mut step) = self.parts(cx);
        snapshots.on_timeout(&mut step);
        commands.on_timeout(now);
        self.requests_timeout(cx);
        self.leaving_timeout(cx);
    }

    pub(super) fn on_input(&mut self, input: Input, cx: &mut Cx<'_>) {
        let now = cx.now();
        match input {
            Input::CanVote(can_vote) => self.on_can_vote(can_vote, cx),
            Input::Leave => self.leave(cx),
            Input::Transfer { request, to } => self.transfer(request, to, cx),
            Input::Recover { request, gone } => self.recover(request, &gone, cx),
            Input::Yield { request, to } => self.yield_to(request, to, cx),
            Input::Loaded(loaded) => self.on_loaded(*loaded, cx),
            Input::StoreFailed(fault) => self.on_store_failed(fault, cx),
            Input::Persisted(PROBE) => self.on_store_well(),
            Input::Persisted(ticket) => {
                self.raft(raft::Event::Persisted(ticket), cx);
            }
            Input::Execute { first, count, data } => {
                self.commands.execute(first, count, data, now);
            }
            Input::Read(id) => self.commands.read(id, self.serves(), now),
            Input::Applied(through) => self.commands.on_applied(through),
            Input::MachineFailed { at, what } => {
                self.end_calls(Rejection::Closed, cx);
                self.fence(alloc::format!("entry {at:?}: {what}"), cx);
            }
            input => self.on_snapshot_input(input, cx),
        }
    }

    fn on_snapshot_input(&mut self, input: Input, cx: &mut Cx<'_>) {
        let tenure = self.history.tenure();
        let (_, snapshots, mut step) = self.parts(cx);
        match input {
            Input::StateDigest { at, digest } => {
                let diverged = snapshots.on_digest(at, digest, tenure, &mut step);
                self.on_diverged(diverged, cx);
            }
            Input::Frozen { snapshot, bytes, digest } => {
                self.on_frozen(&snapshot, bytes, digest, cx);
            }
            Input::FreezeFailed(at) => {
                snapshots.on_freeze_failed(at);
                if let Some(request) = self.operator.recovery_failed(at) {
                    self.reply(request, Err(OperatorError::SnapshotFailed), cx);
                }
            }
            Input::Chunk { read, data } => snapshots.on_read(read, data, &mut step),
            Input::ChunkKept => snapshots.on_chunk_kept(&mut step),
            Input::FetchFailed(what) => snapshots.on_fetch_failed(&what, &mut step),
            Input::Installed(last) => self.on_installed(last, cx),
            Input::InstallFailed { last, why } => {
                snapshots.on_install_failed(last, &why, &mut step);
            }
            _ => {}
        }
    }

    /// Notes that the host found files of an earlier store.
    pub(super) fn on_set_aside(&mut self, store: SetAside) {
        self.history.on_set_aside(store);
        self.changes |= Changes::SEEN;
    }

    /// Notes progress of the node's search for peers and seeds (GRP-56).
    pub(super) fn on_search(&mut self) {
        self.changes |= Changes::SEEN;
    }

    // --- from members ----------------------------------------------------------------------

    fn on_bond(&mut self, event: BondEvent, cx: &mut Cx<'_>) {
        let (commands, snapshots, mut step) = self.parts(cx);
        snapshots.on_bond(&event, &mut step);
        commands.on_bond(&event, &step);
        match event {
            BondEvent::Up(peer) => {
                self.declare_writes(&peer, cx);
                self.ping_guests(peer, cx);
                self.warn_if_outdated(&peer, cx);
                self.on_said(peer, cx);
            }
            BondEvent::Changed(peer) => self.on_said(peer, cx),
            BondEvent::Down(peer) => {
                self.history.forget(&peer);
                self.changes |= Changes::BONDS;
            }
            BondEvent::Frame { peer, frame } => self.on_frame(peer, frame, cx),
            BondEvent::Progress { peer, class: Class::Bond } => self.on_receiving(peer, cx),
            BondEvent::Progress { .. } | BondEvent::Drained { .. } | BondEvent::Closed { .. } => {}
        }
    }

    /// Takes in what a member announced.
    fn on_said(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        self.changes |= Changes::BONDS;
        self.history.forget(&peer);
        let Some(said) = self.bonds.get(&peer) else { return };
        let (seat, boot) = (Seat { peer, id: said.seat }, said.life.boot);
        match self.history.on_said(peer, said) {
            Start::Later if self.config.durable && boot > 0 => {
                self.output(Output::RememberBoot { seat, boot }, cx);
            }
            Start::Known | Start::Later => {}
            Start::RolledBack => self.on_older_start(peer, cx),
        }
    }

    fn on_frame(&mut self, peer: PeerId, frame: Frame, cx: &mut Cx<'_>) {
        match frame {
            Frame::Raft { lineage, seat, message } => {
                self.on_message(Seat { peer, id: seat }, lineage, message, cx);
            }
            Frame::Told(Told::RolledBack) => self.on_told_rolled_back(peer, cx),
            Frame::Signal(signal) => self.on_signal(peer, signal, cx),
            Frame::Spans { lineage, session, spans, .. } => {
                let writes = self.bonds.may_write(&peer);
                let (commands, _, step) = self.parts(cx);
                if writes && step.lineage() == Some(lineage) {
                    commands.spans.on_sent(session, spans);
                }
            }
            Frame::Word(word) => {
                self.history.on_word(peer, word);
                self.changes |= Changes::PART;
            }
            frame if frame.class() == Class::Commands => {
                let (commands, _, mut step) = self.parts(cx);
                if let Some(wish) = commands.on_frame(peer, frame, &mut step) {
                    self.grant(wish, cx);
                }
            }
            frame => {
                let (_, snapshots, mut step) = self.parts(cx);
                let diverged = snapshots.on_frame(peer, frame, &mut step);
                self.on_diverged(diverged, cx);
            }
        }
    }

    fn on_message(&mut self, from: Seat, lineage: Lineage, message: Message, cx: &mut Cx<'_>) {
        // The sender's announcement is taken in before its message, because it may have changed
        // with the frame before.
        self.look_around(cx);
        if let Some(part) = self.history.part_mut().filter(|part| part.lineage() == lineage) {
            part.hear(from, &message);
            self.raft(raft::Event::Message { from, message }, cx);
        }
    }

    /// GRP-08: tells Raft now and then that a large entry arrives.
    fn on_receiving(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        let pause = self.config.timing.heartbeat_interval / 2;
        let Some(part) = self.history.part_mut() else { return };
        let said = self.bonds.get(&peer).filter(|said| said.lineage == Some(part.lineage()));
        let Some(seat) = said.map(|said| Seat { peer, id: said.seat }) else { return };
        if part.on_receiving(seat, cx.now(), pause) {
            self.raft(raft::Event::Receiving(seat), cx);
        }
    }

    // --- from Raft -------------------------------------------------------------------------

    /// Feeds Raft, and carries out what it asks for.
    fn raft(&mut self, event: raft::Event, cx: &mut Cx<'_>) -> Option<Taken> {
        self.history.part_mut()?.handle(cx.now(), event, &mut self.actions);
        self.execute_all(cx)
    }

    /// Gives Raft a directive, and carries out what it asks for.
    fn direct(&mut self, directive: raft::Directive, cx: &mut Cx<'_>) {
        if let Some(part) = self.history.part_mut() {
            part.direct(cx.now(), directive, &mut self.actions);
            self.execute_all(cx);
        }
    }

    fn execute_all(&mut self, cx: &mut Cx<'_>) -> Option<Taken> {
        let mut actions = core::mem::take(&mut self.actions);
        let mut taken = None;
        for action in actions.drain() {
            match action {
                raft::Action::Accepted { first, .. } => taken = Some(Ok(first.index)),
                raft::Action::Refused(refused) => taken = Some(Err(refused)),
                action => self.execute(action, cx),
            }
        }
        self.actions = actions;
        taken
    }

    fn execute(&mut self, action: raft::Action, cx: &mut Cx<'_>) {
        let Some(part) = self.history.part_mut() else { return };
        match action {
            raft::Action::Send { to, message } => {
                let frame = Frame::Raft { lineage: part.lineage(), seat: to.id, message };
                if !self.commands.spans.is_empty()
                    && let Frame::Raft { message: Message::Append(append), .. } = &frame
                {
                    let (commands, _, mut step) = self.parts(cx);
                    for run in &append.runs {
                        commands.spans.send(
                            (run.origin, run.count),
                            (&to.peer, Class::Bond),
                            &mut step,
                        );
                    }
                }
                self.bonds.send(&to.peer, &frame, cx);
            }
            raft::Action::Persist { ticket, write } => {
                self.output(Output::Persist { ticket, write }, cx);
            }
            raft::Action::Apply(run) => part.commit(&run),
            raft::Action::Role { role, leader, .. } => self.on_role(role, leader, cx),
            raft::Action::Faulty { seat, fault } => self.on_faulty(seat.peer, fault, cx),
            raft::Action::ReadReady { id, index } => self.commands.on_read_ready(id, index),
            raft::Action::Truncated(from) => self.snapshots.on_truncated(from),
            raft::Action::Fetch { from, base } => {
                let (_, snapshots, mut step) = self.parts(cx);
                snapshots.on_behind(from, base, &mut step);
            }
            raft::Action::Accepted { .. } | raft::Action::Refused(_) => {}
        }
    }

    /// Takes in another role, term or leader.
    fn on_role(&mut self, role: Role, leader: Option<Seat>, cx: &mut Cx<'_>) {
        self.changes |= Changes::SEEN;
        if let Some(part) = self.history.part_mut() {
            part.on_role(role, leader);
        }
        self.history.reset_rivals();
        if leader.is_some_and(|leader| leader.peer != cx.me)
            && let Some(done) = self.operator.transferred()
        {
            self.reply(done, Ok(()), cx);
        }
        let (commands, snapshots, mut step) = self.parts(cx);
        if let Some(raft) = step.raft {
            commands.on_leader(role, leader, raft);
        }
        snapshots.on_leader(role, leader, &mut step);
        let unfit = role == Role::Leader && self.faults.should_not_lead();
        self.changes |= Changes::LEADS_UNFIT.when(unfit);
        let id = self.config.id;
        cx.out.push(Action::Count(match role {
            Role::Candidate => Counter::Election(id),
            _ => Counter::LeaderChanged(id),
        }));
    }

    // --- from the log ----------------------------------------------------------------------

    /// GRP-20: hands committed entries to the machine, as far as it keeps up.
    fn hand_over(&mut self, cx: &mut Cx<'_>) {
        let mut runs = core::mem::take(&mut self.runs);
        while let Some(raft) = self.history.raft() {
            if self.snapshots.is_installing() || !self.commands.next_runs(raft, &mut runs) {
                break;
            }
            let tenure = self.history.tenure();
            for run in runs.drain(..) {
                // An entry may end the lineage that it stands in.
                if self.history.tenure() == tenure {
                    self.hand(run, cx);
                }
            }
        }
        runs.clear();
        self.runs = runs;
    }

    fn hand(&mut self, run: Run, cx: &mut Cx<'_>) {
        let (commands, _, mut step) = self.parts(cx);
        // The gap of a restore reaches the machine as one void command.
        if run.commands() > 0 {
            return commands.hand(run, &mut step);
        }
        let control = commands.pass(&run);
        if run.kind == Kind::Membership {
            if let Some(part) = self.history.part_mut() {
                part.on_voters(&run);
            }
            self.changes |= Changes::ALL;
        }
        if let Some(control) = control {
            self.on_control(&run, control, cx);
        }
    }

    fn on_control(&mut self, run: &Run, control: Control, cx: &mut Cx<'_>) {
        let (index, tenure) = (self.commands.index(), self.history.tenure());
        match control {
            Control::Fork { from } => {
                if let Some(part) = self.history.part_mut() {
                    part.on_forked(from, index);
                    self.changes |= Changes::STATUS;
                }
            }
            Control::Yield { to } => self.on_yield(to, cx),
            Control::Decided(decision) => self.on_decided(decision, cx),
            Control::Mark => {
                let Some(part) = self.history.part() else { return };
                let snapshot = part.snapshot(run, index);
                let sessions = self.commands.encoded_sessions(run.first);
                let (_, snapshots, mut step) = self.parts(cx);
                snapshots.freeze(snapshot, &sessions, &mut step);
            }
            Control::Compare => {
                let (_, snapshots, mut step) = self.parts(cx);
                snapshots.compares_at(index.0);
                snapshots.take_digest(run.first, tenure, &mut step);
            }
            Control::OpenSession { .. } | Control::Skip { .. } => {}
        }
    }

    // --- the end of a step -----------------------------------------------------------------

    /// Ends a step: decides, hands over what is committed, tells others what changed.
    pub(super) fn settle(&mut self, cx: &mut Cx<'_>) {
        // GRP-24: a group that was left does nothing more. Its store may be another's already.
        if self.is_closed() {
            return;
        }
        // Each round does something that cannot be done twice in a row; the bound is for bugs.
        for _ in 0..16 {
            self.judge_schemas(cx);
            while let Some(event) = self.bonds.next_event() {
                self.on_bond(event, cx);
            }
            self.look_around(cx);
            self.request_removals(cx);
            self.append_marks(cx);
            self.hand_over(cx);
            while self.ask(cx) {
                self.hand_over(cx);
            }
            let (commands, snapshots, mut step) = self.parts(cx);
            snapshots.passed(commands.handed(), &mut step);
            if self.changes.take(Changes::LEADS_UNFIT) {
                self.raft(raft::Event::Transfer(None), cx);
            }
            if self.changes.take(Changes::PART) {
                self.decide(cx);
                self.watch_voters(cx);
            }
            if !self.changes.has(Changes::BONDS | Changes::PART) {
                break;
            }
        }
        let (commands, _, mut step) = self.parts(cx);
        commands.settle(&mut step);
        self.announce(cx);
        self.go_on_leaving(cx);
        if !self.is_closed() {
            self.removals.settle(self.config.id, &self.history, &self.bonds, cx);
            self.report_commit(cx);
            self.publish(cx);
        }
    }

    fn publish(&mut self, cx: &mut Cx<'_>) {
        let changed = self.changes.take(Changes::STATUS);
        let seeds = cx.shared.seeds.clone();
        let view = View {
            seeds: seeds.as_ref(),
            was_online: self.published.is_online(),
            unconfirmed: self.history.leads() && self.history.delays_first_command(&self.bonds, cx),
            config: &self.config,
            bonds: &self.bonds,
            history: &self.history,
            faults: &self.faults,
            leaving: self.leaving.has_begun(),
            fetching: self.snapshots.is_fetching(),
            refused: self.snapshots.refused(),
            stopped: self.commands.stance().stopped,
        };
        self.published.publish(&view, changed, cx);
    }

    // --- for all of it ---------------------------------------------------------------------

    /// The parts that speak with members themselves, and the step with which they do so.
    fn parts<'a, 'c>(
        &'a mut self,
        cx: &'a mut Cx<'c>,
    ) -> (&'a mut Commands, &'a mut Snapshots, Step<'a, 'c>) {
        let step = Step {
            group: self.config.id,
            raft: self.history.raft(),
            fenced: self.faults.is_fenced(),
            bonds: &mut self.bonds,
            cx,
        };
        (&mut self.commands, &mut self.snapshots, step)
    }

    /// True if commands and reads of this node can be of use.
    fn serves(&self) -> bool {
        !self.faults.is_fenced()
            && !self.history.is_given_up()
            && self.config.timing.check().is_ok()
    }

    fn output(&self, output: Output, cx: &mut Cx<'_>) {
        cx.output(self.config.id, output);
    }

    fn notice(&self, notice: Notice, cx: &mut Cx<'_>) {
        self.output(Output::Notice(notice), cx);
    }

    /// GRP-26: a machine that failed serves nobody; the others must not wait for this member to lead.
    fn fence(&mut self, what: impl Into<String>, cx: &mut Cx<'_>) {
        self.faults.fence(what);
        self.changes |= Changes::STATUS;
        self.raft(raft::Event::Transfer(None), cx);
    }
}
