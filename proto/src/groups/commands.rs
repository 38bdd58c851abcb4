//! The write and read paths of one group member.
//!
//! ```text
//!  execute ─► client ─propose─► leader's deduplication ─append─► log ─commit─► sessions ─apply─► state machine
//!               ▲                                                                 │
//!               └──────────────────── outcome, after the Apply ───────────────────┘
//! ```
//!
//! [`Pipeline`] tracks the state of each command. This module sends proposals to the leader, responds
//! to the proposals of other members, and passes committed commands to the state machine.

mod apply_queue;
mod batch;
mod client;
pub(super) mod control;
mod deadlines;
mod deduplication;
mod dropped;
pub(crate) mod hold;
mod pipeline;
mod reads;
mod sequence_ranges;
mod sessions;
mod spans;

use alloc::vec::Vec;

use bytes::Bytes;

use self::{
    apply_queue::ApplyQueue, client::Request, control::Control, pipeline::Pipeline,
    spans::CommandSpans,
};
use super::{
    bonds::{
        BondEvent,
        frames::{Class, Frame, Halt, LeaderTime, RefusalReason, Signal},
    },
    config::ConsensusConfig,
    events::{Applying, Output},
    index::{Cursor, Index},
    rejection::Rejection,
    snapshots::header,
    split_brain::{Decision, SplitBrainState},
    step_context::Step,
};
use crate::{
    admission::EntryCounter,
    ids::PeerId,
    limits,
    raft::{Kind, Lineage, LogIndex, Origin, Position, RaftCore, ReplicaId, Role, Run, Snapshot},
    support::invariants::{Check, Invariants},
    time::Instant,
    wire::CloseCode,
};

pub(super) use self::{
    deduplication::ProposalHeader,
    pipeline::{Admission, PendingAppend},
};

/// The leader's response to a proposal: the index of its first command, if known, or the reason for
/// refusing it.
pub(super) type Response = Result<Option<Index>, RefusalReason>;

/// A member's request that the leader append entries to the log.
#[derive(Debug)]
pub(super) enum Proposal {
    /// Opens a client session.
    Open { peer: PeerId, nonce: u64, attempt: u64 },
    /// Appends commands. Without data, appends an entry that skips their sequence numbers.
    Write(ProposalHeader, Bytes),
}

impl Proposal {
    /// Returns the header that identifies this proposal in the response.
    const fn header(&self) -> ProposalHeader {
        match *self {
            Self::Open { peer, attempt, .. } => ProposalHeader::session(peer, attempt),
            Self::Write(header, _) => header,
        }
    }
}

/// The commands and reads of one group member. See the module documentation.
#[derive(Debug)]
pub(super) struct Commands {
    calls: Pipeline,
    apply_queue: ApplyQueue,
    pub(super) spans: CommandSpans,
}

impl Commands {
    /// Creates the state with no pending commands. `nonce` must be random.
    pub(super) fn new(me: PeerId, nonce: u64, timing: &ConsensusConfig) -> Self {
        Self {
            calls: Pipeline::new(me, nonce, timing),
            apply_queue: ApplyQueue::default(),
            spans: CommandSpans::default(),
        }
    }

    /// The next deadline.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.calls.deadline()
    }

    /// Handles the deadlines that have passed.
    pub(super) fn on_timeout(&mut self, now: Instant) {
        self.calls.on_timeout(now);
    }

    // --- requests from the driver ----------------------------------------------------------

    /// Queues commands submitted on this node.
    pub(super) fn execute(&mut self, first: u64, count: u32, data: Bytes, now: Instant) {
        self.calls.client.execute(first, count, data, now, &mut self.calls.out);
    }

    /// Records the deadlines of commands that the next [`execute`](Self::execute) queues.
    pub(super) fn announce_deadlines(&mut self, deadlines: Vec<(u64, Instant)>) {
        self.calls.client.deadlines.announce(deadlines);
    }

    /// Stops sending a command whose caller has left.
    pub(super) fn abandon(&mut self, command: u64) {
        self.calls.client.abandon(command, &mut self.calls.out);
    }

    pub(super) fn on_hold(&mut self, hold: hold::Hold) {
        self.calls.client.on_hold(hold);
    }

    /// Handles commands whose caller has stopped waiting.
    pub(super) fn on_dropped(&mut self, commands: Vec<u64>) {
        commands.into_iter().for_each(|command| self.calls.client.on_dropped(command));
    }

    /// Queues a linearizable read. It fails at once if `serves` is false because this member cannot
    /// serve requests.
    pub(super) fn read(&mut self, id: u64, serves: bool, now: Instant) {
        self.calls.reads.read(id, now, &mut self.calls.out);
        if !serves {
            self.calls.reads.fail_all(&mut self.calls.out);
        }
    }

    /// Rejects new commands with `rejection`, or accepts them again if it is `None`.
    pub(super) fn refuse(&mut self, rejection: Option<Rejection>) {
        self.calls.client.refuse(rejection);
    }

    /// Ends all pending commands and reads, because this member applies no more entries.
    pub(super) fn end(&mut self, rejection: Rejection, step: &mut Step<'_, '_>) {
        self.calls.client.close(rejection, &mut self.calls.out);
        self.calls.reads.fail_all(&mut self.calls.out);
        self.flush(step);
    }

    /// MEM-20: ends the commands and reads that a halted member does not serve.
    pub(super) fn on_halt(&mut self, halt: Option<Halt>) {
        self.calls.client.on_halt(halt, &mut self.calls.out);
        if halt.is_some() {
            self.calls.reads.fail_all(&mut self.calls.out);
        }
    }

    pub(super) fn nonces_of(&self, peer: PeerId) -> impl Iterator<Item = u64> {
        self.calls.sessions.nonces_of(peer)
    }

    /// Returns the client id of this member's own commands.
    pub(super) const fn session(&self) -> Option<u64> {
        self.calls.client.session()
    }

    /// MEM-20: tells a halted member the id of its session, once the entry that opens it is committed.
    pub(super) fn tell_session(&self, peer: PeerId, nonce: u64, step: &mut Step<'_, '_>) {
        if step.leads()
            && step.bonds.halt(&peer) == Some(Halt::Memory)
            && let Some(id) = self.calls.sessions.opened_by(&peer, nonce)
        {
            step.bonds.signal(&peer, Signal::Opened { nonce, id }, step.cx);
        }
    }

    /// Handles the leader's [`tell_session`](Self::tell_session).
    pub(super) fn on_session_told(&mut self, me: PeerId, nonce: u64, id: u64) {
        self.calls.client.on_opened(id, &me, nonce);
    }

    pub(super) const fn set_entry_counter(&mut self, counter: Option<EntryCounter>) {
        self.calls.client.entry_counter = counter;
    }

    /// Returns true if no local command is waiting for its outcome.
    pub(super) fn is_idle(&self) -> bool {
        self.calls.client.is_idle()
    }

    /// Returns true if a command or a read has not been submitted yet.
    #[inline]
    pub(super) fn has_unsubmitted(&self) -> bool {
        self.calls.client.has_unsent() || self.calls.reads.has_unasked()
    }

    /// Emits the ready reads, the send window and the outcomes at the end of a step.
    pub(super) fn settle(&mut self, step: &mut Step<'_, '_>) {
        // GRP-38: a lineage that has lost a split brain misses the writes of the winner.
        let outcome =
            if self.split_brain().is_stopped() { Output::ReadFailed } else { Output::ReadReady };
        self.calls.reads.serve(self.apply_queue.dispatched(), outcome, &mut self.calls.out);
        self.calls.client.end_given_up(&mut self.calls.out);
        self.calls.client.tune(|| step.commit_rtt(), step.now());
        self.calls.client.open_window(&mut self.calls.out);
        self.flush(step);
    }

    #[inline]
    fn flush(&mut self, step: &mut Step<'_, '_>) {
        if !self.calls.out.is_empty() {
            self.calls.out.drain().for_each(|output| step.output(output));
        }
    }

    // --- proposing -------------------------------------------------------------------------

    /// Tells the client when the channel to the leader closes or makes progress.
    pub(super) fn on_bond(&mut self, event: &BondEvent, step: &Step<'_, '_>) {
        let Some(leader) = step.leader() else { return };
        match *event {
            BondEvent::Drained { peer, class: Class::Commands } if peer == leader => {
                self.calls.client.on_progress(step.now());
            }
            BondEvent::Closed { peer, class: Class::Commands, accepted: false }
            | BondEvent::Down(peer)
                if peer == leader =>
            {
                self.calls.client.on_channel_lost(step.now());
            }
            _ => {}
        }
    }

    /// Returns the id of the next read-index request to Raft, if reads are waiting for one.
    pub(super) fn next_read(&mut self) -> Option<u64> {
        self.calls.reads.next()
    }

    /// Handles Raft's read index: the reads are served once the log is applied up to `index`.
    pub(super) fn on_read_ready(&mut self, id: u64, index: LogIndex) {
        self.calls.reads.on_answer(id, index);
    }

    /// Fails the reads whose read-index request Raft refused.
    pub(super) fn on_read_refused(&mut self) {
        self.calls.reads.on_refused(&mut self.calls.out);
    }

    fn next_request(&mut self, now: Instant) -> Option<Request> {
        self.calls.client.end_given_up(&mut self.calls.out);
        let request = self.calls.client.next(now)?;
        if let Request::Commands { session, number, count, .. } = request {
            self.spans.on_numbered(
                self.calls.client.last_sent(),
                count,
                Origin { session, number },
            );
        }
        Some(request)
    }

    /// Returns the next local proposal while this node is the leader.
    pub(super) fn next_proposal(&mut self, me: PeerId, now: Instant) -> Option<Proposal> {
        Some(match self.next_request(now)? {
            Request::Open { nonce, attempt } => Proposal::Open { peer: me, nonce, attempt },
            Request::Commands { session, number, count, attempt, data } => {
                Proposal::Write(ProposalHeader { peer: me, session, number, count, attempt }, data)
            }
        })
    }

    /// Forwards the queued commands to a remote leader.
    pub(super) fn forward(&mut self, leader: PeerId, lineage: Lineage, step: &mut Step<'_, '_>) {
        let now = step.now();
        while step.bonds.undrained(&leader, Class::Commands) < limits::CHANNEL_DEBT
            && let Some(request) = self.next_request(now)
        {
            let frame = match request {
                Request::Open { nonce, attempt } => Frame::OpenSession { lineage, nonce, attempt },
                Request::Commands { session, number, count, attempt, data } => {
                    let commands = (Origin { session, number }, count);
                    self.spans.send(commands, (&leader, Class::Commands), step);
                    let deadline = self.calls.client.last_deadline();
                    Frame::Commands { lineage, session, number, count, attempt, data, deadline }
                }
            };
            if !step.bonds.send(&leader, &frame, step.cx) {
                self.calls.client.on_channel_lost(now);
            }
        }
    }

    // --- responding ------------------------------------------------------------------------

    /// Handles a frame from a command channel. Returns the member's proposal if it is valid and the
    /// member may write.
    pub(super) fn on_frame(
        &mut self,
        peer: PeerId,
        frame: Frame,
        step: &mut Step<'_, '_>,
    ) -> Option<Proposal> {
        let (mine, led) = (step.lineage()?, step.leader() == Some(peer));
        let proposal = match frame {
            Frame::Commands { lineage, session, number, count, attempt, data, deadline }
                if lineage == mine =>
            {
                if !pipeline::is_valid(&data, count) {
                    step.bonds.refuse(&peer, CloseCode::PROTOCOL_VIOLATION, step.cx);
                    return None;
                }
                let header = ProposalHeader { peer, session, number, count, attempt };
                if deadline.is_some_and(|deadline| !self.check_deadline(&header, deadline, step)) {
                    return None;
                }
                Proposal::Write(header, data)
            }
            Frame::Clock { lineage, time } if lineage == mine && led => {
                self.calls.client.deadlines.on_clock(time, step.now());
                return None;
            }
            Frame::OpenSession { lineage, nonce, attempt } if lineage == mine => {
                self.tell_session(peer, nonce, step);
                Proposal::Open { peer, nonce, attempt }
            }
            Frame::Taken { lineage, number, attempt, index } if lineage == mine && led => {
                self.on_taken(attempt, number, index, step.now());
                return None;
            }
            Frame::Refused { lineage, number, attempt, why } if lineage == mine && led => {
                self.on_refused(attempt, number, why, step.now());
                return None;
            }
            // The frame belongs to another lineage. Our announcement will tell the sender so.
            _ => return None,
        };
        // GRP-22: the leader checks that the member may write.
        let writes = step.bonds.may_write(&peer);
        if writes {
            return Some(proposal);
        }
        self.answer(&proposal.header(), Err(RefusalReason::ReadOnly), step);
        None
    }

    /// GRP-160: tells the sender this leader's time. Refuses its commands and returns false if they are late.
    fn check_deadline(
        &mut self,
        header: &ProposalHeader,
        deadline: LeaderTime,
        step: &mut Step<'_, '_>,
    ) -> bool {
        // Any other member refuses them anyway.
        let Some(raft) = step.raft.filter(|_| step.leads()) else { return true };
        let time = LeaderTime { term: raft.term(), nanos: step.now().as_nanos() };
        step.bonds.send(&header.peer, &Frame::Clock { lineage: raft.lineage(), time }, step.cx);
        let is_late = deadline.term != time.term || time.nanos >= deadline.nanos;
        // A refusal promises that no later command of this attempt is appended. That needs a gap,
        // which commands that are in the log already would not leave.
        let is_refused = is_late && self.calls.has_new(header, self.apply_queue.dispatched());
        if is_refused {
            self.answer(header, Err(RefusalReason::Late), step);
        }
        !is_refused
    }

    /// Sends the response to a proposal to its sender, which may be this node.
    pub(super) fn answer(
        &mut self,
        header: &ProposalHeader,
        answer: Response,
        step: &mut Step<'_, '_>,
    ) {
        let ProposalHeader { peer, number, attempt, .. } = *header;
        if peer == step.cx.me {
            return match answer {
                Ok(index) => self.on_taken(attempt, number, index, step.now()),
                Err(why) => self.on_refused(attempt, number, why, step.now()),
            };
        }
        let Some(lineage) = step.lineage() else { return };
        let frame = match answer {
            Ok(index) => Frame::Taken { lineage, number, attempt, index },
            Err(why) => Frame::Refused { lineage, number, attempt, why },
        };
        // A lost response is harmless because the member retries.
        step.bonds.send(&peer, &frame, step.cx);
    }

    fn on_taken(&mut self, attempt: u64, number: u64, index: Option<Index>, now: Instant) {
        self.calls.client.on_taken(attempt, number, index, now, &mut self.calls.out);
    }

    fn on_refused(&mut self, attempt: u64, number: u64, why: RefusalReason, now: Instant) {
        self.calls.on_refused(attempt, number, why, self.apply_queue.dispatched(), now);
    }

    // --- leading ---------------------------------------------------------------------------

    /// Decides, as leader, whether proposed commands are appended, duplicates or refused.
    pub(super) fn admit(
        &mut self,
        header: &ProposalHeader,
        data: Bytes,
    ) -> Result<Admission, RefusalReason> {
        let verdict = self.calls.admit(header, data, self.apply_queue.dispatched())?;
        let writes = matches!(&verdict, Admission::Propose(it, _) if it.kind == Kind::Commands);
        if writes && self.logged_split_brain().is_stopped() {
            Err(RefusalReason::Conflict)
        } else {
            Ok(verdict)
        }
    }

    /// Records that admitted commands were appended. Returns the index of the first.
    pub(super) fn appended(&mut self, append: &PendingAppend, commands: u64) -> Option<Index> {
        self.calls.appended(append, commands)
    }

    /// Returns the log entry that opens a session, unless it is a duplicate or over the limit.
    pub(super) fn admit_opening(&self, peer: PeerId, nonce: u64) -> Option<Control> {
        let opens = self.calls.dedup.admit_opening(&self.calls.sessions, &peer, nonce);
        opens.then_some(Control::OpenSession { peer, nonce })
    }

    /// Records that the entry opening a session was appended at `at`.
    pub(super) fn opening(&mut self, at: LogIndex, peer: PeerId, nonce: u64) {
        self.calls.dedup.opening(at, peer, nonce);
    }

    /// Returns the split-brain state according to the applied entries.
    pub(super) const fn split_brain(&self) -> SplitBrainState {
        self.calls.sessions.split_brain
    }

    /// Returns the split-brain state according to this leader's whole log.
    pub(super) const fn logged_split_brain(&self) -> SplitBrainState {
        self.calls.dedup.split_brain
    }

    /// Records that a split-brain decision was appended.
    pub(super) fn decided(&mut self, decision: Decision) {
        self.calls.dedup.split_brain.apply(decision);
    }

    // --- leader and lineage changes --------------------------------------------------------

    /// Handles a change of role, term or leader.
    pub(super) fn on_leader(&mut self, role: Role, leader: Option<ReplicaId>, raft: &RaftCore) {
        let leader = leader.map(|leader| (leader.peer, raft.term()));
        let (dispatched, commands) = (self.apply_queue.dispatched(), self.apply_queue.index());
        self.calls.on_leader(leader, role == Role::Leader, raft.log(), dispatched, commands);
    }

    /// Resets the state on leaving a lineage. `superseded` means that no other member can have its
    /// log.
    pub(super) fn on_lineage_left(&mut self, superseded: bool) {
        self.calls.on_lineage_left(superseded);
        self.spans.on_lineage_left();
        self.apply_queue = ApplyQueue::default();
    }

    /// Continues with the same log under a new lineage.
    pub(super) fn on_fork(&mut self) {
        self.calls.on_fork();
    }

    /// Continues after a snapshot that the state machine has been restored from.
    pub(super) fn start_after(&mut self, snapshot: &Snapshot) {
        self.apply_queue = ApplyQueue::behind(snapshot);
    }

    /// Encodes the session table for a snapshot that ends at `at`.
    pub(super) fn encoded_sessions(&self, at: Position) -> Bytes {
        self.calls.sessions.encode(at)
    }

    /// Restores the session table from a snapshot. Returns false if the bytes are malformed.
    pub(super) fn restore_sessions(&mut self, sessions: &[u8], snapshot: &Snapshot) -> bool {
        self.calls.install(sessions, snapshot)
    }

    // --- applying --------------------------------------------------------------------------

    /// Returns the log index of the last entry dispatched to the state machine.
    pub(super) const fn dispatched(&self) -> LogIndex {
        self.apply_queue.dispatched()
    }

    /// Returns the index of the last command dispatched to the state machine.
    pub(super) const fn index(&self) -> Index {
        self.apply_queue.index()
    }

    /// GRP-20: collects the committed entries that fit the apply queue. Returns false if there are
    /// none in memory.
    pub(super) fn next_runs(&self, raft: &RaftCore, runs: &mut Vec<Run>) -> bool {
        let (from, to, room) = (self.dispatched().next(), raft.commit(), self.apply_queue.room());
        if from <= to && room > 0 {
            raft.log().visit_loaded(from, to, room, |run| runs.push(run));
        }
        !runs.is_empty()
    }

    /// Processes a committed entry that has no commands. Returns its content if it is a control
    /// entry.
    pub(super) fn pass(&mut self, run: &Run) -> Option<Control> {
        self.apply_queue.dispatch(run);
        let control = (run.kind == Kind::Control).then(|| Control::decode(&run.data)).flatten()?;
        self.calls.apply_control(run, &control);
        Some(control)
    }

    /// Dispatches committed commands to the state machine and reports their outcomes to the driver.
    pub(super) fn dispatch(&mut self, run: Run, step: &mut Step<'_, '_>) {
        self.apply_queue.dispatch(&run);
        let first = Index(self.index().0 + 1 - u64::from(run.count));
        // Write step 10 ends here, on every member. The session table decides whether the commands
        // count, and it changes only through the log, so all members skip the same ones.
        let void = !self.calls.dispatch(&run, first);
        self.spans.report(&run, first, step);
        let Run { term, first: entry, count, data, .. } = run;
        let data = if void { Bytes::new() } else { data };
        // `Apply` precedes the outcomes, which `flush` emits. The host keeps that order, so a
        // caller finds its write in the state machine. Next: the driver's `Runner::apply`.
        step.output(Output::Apply(Applying { term, entry, first, count, data, void }));
        self.flush(step);
    }

    /// Records that the state machine has applied the log up to `through`.
    pub(super) fn on_applied(&mut self, through: LogIndex) {
        self.apply_queue.on_applied(through);
    }
}

/// The sessions of a snapshot, without its split-brain decisions; `None` if they are malformed.
pub(super) fn without_split_brain(encoded: &[u8], snapshot: &Snapshot) -> Option<Bytes> {
    let mut sessions = sessions::Sessions::restore(encoded, snapshot)?;
    sessions.split_brain = SplitBrainState::default();
    Some(sessions.encode(snapshot.last))
}

/// Returns the last command of the snapshot with this header, or `None` if that is malformed.
#[must_use]
pub fn last_command(head: &Bytes) -> Option<Cursor> {
    let (snapshot, sessions) = header::decode(head)?;
    Some(sessions::Sessions::restore(&sessions, &snapshot)?.last_command)
}

impl Invariants for Commands {
    fn check_invariants(&self, check: &Check) {
        self.apply_queue.check_invariants(check);
    }
}
