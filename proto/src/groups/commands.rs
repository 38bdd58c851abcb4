//! The write and read paths of one group member.
//!
//! ```text
//!  execute ─► client ─propose─► leader's deduplication ─append─► log ─commit─► sessions ─apply─► state machine
//!               ▲                                                                 │
//!               └──────────────────── outcome, after the Apply ───────────────────┘
//! ```
//!
//! This module sends proposals to the leader, responds to the proposals of other members, and passes
//! committed commands to the state machine. [`pipeline`] has the steps that send nothing.

mod apply_queue;
mod batch;
mod client;
pub(crate) mod control;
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
    apply_queue::ApplyQueue,
    client::{Client, Request},
    control::Control,
    deduplication::Deduplicator,
    reads::Reads,
    sessions::Sessions,
    spans::CommandSpans,
};
use super::{
    bonds::{
        BondEvent,
        frames::{Class, Frame, Halt, LeaderTime, RefusalReason, Signal},
    },
    config::ConsensusConfig,
    events::{Applying, CommandInput, Output},
    index::{Cursor, Index},
    rejection::Rejection,
    snapshots::header,
    split_brain::{Decision, SplitBrainState},
    step_context::Step,
};
use crate::{
    core::Outbox,
    ids::PeerId,
    limits,
    raft::{Kind, Lineage, LogIndex, Origin, RaftCore, Run, Snapshot},
    support::invariants::{Check, Invariants},
    time::{Instant, earliest},
    wire::CloseCode,
};

pub(super) use self::{deduplication::ProposalHeader, pipeline::Admission};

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
    pub(super) sessions: Sessions,
    dedup: Deduplicator,
    pub(super) client: Client,
    pub(super) reads: Reads,
    pub(super) apply_queue: ApplyQueue,
    pub(super) spans: CommandSpans,
    /// The outputs for the driver, which wait for [`flush`](Self::flush).
    out: Outbox<Output>,
}

impl Commands {
    /// Creates the state with no pending commands. `nonce` must be random.
    pub(super) fn new(me: PeerId, nonce: u64, timing: &ConsensusConfig) -> Self {
        Self {
            sessions: Sessions::default(),
            dedup: Deduplicator::default(),
            client: Client::new(me, nonce, timing.command_timeout, timing.forward_timeout),
            reads: Reads::new(timing.query_timeout),
            apply_queue: ApplyQueue::default(),
            spans: CommandSpans::default(),
            out: Outbox::new(),
        }
    }

    /// The next deadline.
    #[inline]
    pub(super) fn deadline(&self) -> Option<Instant> {
        earliest([self.client.deadline(), self.reads.deadline()])
    }

    /// Handles the deadlines that have passed.
    pub(super) fn on_timeout(&mut self, now: Instant) {
        self.client.on_timeout(now, &mut self.out);
        self.reads.on_timeout(now, &mut self.out);
    }

    // --- requests from the driver ----------------------------------------------------------

    /// Queues commands submitted on this node.
    pub(super) fn execute(&mut self, first: u64, count: u32, data: Bytes, now: Instant) {
        self.client.execute(first, count, data, now, &mut self.out);
    }

    /// Handles what the driver says about its commands, beyond their content.
    pub(super) fn on_input(&mut self, input: CommandInput) {
        match input {
            CommandInput::Spans { spans } => self.spans.on_own(spans),
            CommandInput::Deadlines { deadlines } => self.client.deadlines.announce(deadlines),
            CommandInput::Abandoned { command } => self.client.abandon(command, &mut self.out),
            CommandInput::Dropped { commands } => {
                commands.into_iter().for_each(|command| self.client.on_dropped(command));
            }
            CommandInput::Hold(hold) => self.client.on_hold(hold),
        }
    }

    /// Queues a linearizable read. It fails at once if `serves` is false because this member cannot
    /// serve requests.
    pub(super) fn read(&mut self, id: u64, serves: bool, now: Instant) {
        self.reads.read(id, now, &mut self.out);
        if !serves {
            self.reads.fail_all(&mut self.out);
        }
    }

    /// Ends all pending commands and reads, because this member applies no more entries.
    pub(super) fn end(&mut self, rejection: Rejection, step: &mut Step<'_, '_>) {
        self.client.close(rejection, &mut self.out);
        self.reads.fail_all(&mut self.out);
        self.flush(step);
    }

    /// MEM-20: ends the commands and reads that a halted member does not serve.
    pub(super) fn on_halt(&mut self, halt: Option<Halt>) {
        self.client.on_halt(halt, &mut self.out);
        if halt.is_some() {
            self.reads.fail_all(&mut self.out);
        }
    }

    /// MEM-20: tells a halted member the id of its session, once the entry that opens it is committed.
    pub(super) fn tell_session(&self, peer: PeerId, nonce: u64, step: &mut Step<'_, '_>) {
        if step.leads()
            && step.bonds.memory(&peer).halt == Some(Halt::Memory)
            && let Some(id) = self.sessions.opened_by(&peer, nonce)
        {
            step.bonds.signal(&peer, Signal::Opened { nonce, id }, step.cx);
        }
    }

    /// Returns true if a command or a read has not been submitted yet.
    #[inline]
    pub(super) fn has_unsubmitted(&self) -> bool {
        self.client.has_unsent() || self.reads.has_unasked()
    }

    /// Emits the ready reads, the send window and the outcomes at the end of a step.
    pub(super) fn settle(&mut self, step: &mut Step<'_, '_>) {
        // GRP-38: a lineage that has lost a split brain misses the writes of the winner.
        let outcome =
            if self.split_brain().is_stopped() { Output::ReadFailed } else { Output::ReadReady };
        self.reads.serve(self.apply_queue.dispatched(), outcome, &mut self.out);
        self.client.end_given_up(&mut self.out);
        self.client.tune(|| step.commit_rtt(), step.now());
        self.client.open_window(&mut self.out);
        self.flush(step);
    }

    #[inline]
    fn flush(&mut self, step: &mut Step<'_, '_>) {
        if !self.out.is_empty() {
            self.out.drain().for_each(|output| step.output(output));
        }
    }

    // --- proposing -------------------------------------------------------------------------

    /// Tells the client when the channel to the leader closes or makes progress.
    pub(super) fn on_bond(&mut self, event: &BondEvent, step: &Step<'_, '_>) {
        let Some(leader) = step.leader() else { return };
        match *event {
            BondEvent::Drained { peer, class: Class::Commands } if peer == leader => {
                self.client.on_progress(step.now());
            }
            BondEvent::Closed { peer, class: Class::Commands, accepted: false }
            | BondEvent::Down(peer)
                if peer == leader =>
            {
                self.client.on_channel_lost(step.now());
            }
            _ => {}
        }
    }

    /// Fails the reads whose read-index request Raft refused.
    pub(super) fn on_read_refused(&mut self) {
        self.reads.on_refused(&mut self.out);
    }

    fn next_request(&mut self, now: Instant) -> Option<Request> {
        self.client.end_given_up(&mut self.out);
        let request = self.client.next(now)?;
        if let Request::Commands { session, number, count, .. } = request {
            self.spans.on_numbered(self.client.last_sent(), count, Origin { session, number });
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
                    let deadline = self.client.last_deadline();
                    Frame::Commands { lineage, session, number, count, attempt, data, deadline }
                }
            };
            if !step.bonds.send(&leader, &frame, step.cx) {
                self.client.on_channel_lost(now);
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
                self.client.deadlines.on_clock(time, step.now());
                return None;
            }
            Frame::OpenSession { lineage, nonce, attempt } if lineage == mine => {
                self.tell_session(peer, nonce, step);
                Proposal::Open { peer, nonce, attempt }
            }
            Frame::Taken { lineage, number, attempt, index } if lineage == mine && led => {
                self.client.on_taken(attempt, number, index, step.now(), &mut self.out);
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
        let is_refused = is_late && self.has_new(header);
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
                Ok(index) => {
                    self.client.on_taken(attempt, number, index, step.now(), &mut self.out)
                }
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

    // --- leading ---------------------------------------------------------------------------

    /// Returns the log entry that opens a session, unless it is a duplicate or over the limit.
    pub(super) fn admit_opening(&self, peer: PeerId, nonce: u64) -> Option<Control> {
        let opens = self.dedup.admit_opening(&self.sessions, &peer, nonce);
        opens.then_some(Control::OpenSession { peer, nonce })
    }

    /// Records that the entry opening a session was appended at `at`.
    pub(super) fn opening(&mut self, at: LogIndex, peer: PeerId, nonce: u64) {
        self.dedup.opening(at, peer, nonce);
    }

    /// Returns the split-brain state according to the applied entries.
    pub(super) const fn split_brain(&self) -> SplitBrainState {
        self.sessions.split_brain
    }

    /// Returns the split-brain state according to this leader's whole log.
    pub(super) const fn logged_split_brain(&self) -> SplitBrainState {
        self.dedup.split_brain
    }

    /// Records that a split-brain decision was appended.
    pub(super) fn decided(&mut self, decision: Decision) {
        self.dedup.split_brain.apply(decision);
    }

    // --- applying --------------------------------------------------------------------------

    /// Continues after a snapshot that the state machine has been restored from.
    pub(super) fn start_after(&mut self, snapshot: &Snapshot) {
        self.apply_queue = ApplyQueue::behind(snapshot);
    }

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
        self.apply_control(run, &control);
        Some(control)
    }

    /// Dispatches committed commands to the state machine and reports their outcomes to the driver.
    pub(super) fn dispatch(&mut self, run: Run, step: &mut Step<'_, '_>) {
        self.apply_queue.dispatch(&run);
        let first = Index(self.index().0 + 1 - u64::from(run.count));
        // Write step 10 ends here, on every member. The session table decides whether the commands
        // count, and it changes only through the log, so all members skip the same ones.
        let void = !self.apply_commands(&run, first);
        self.spans.report(&run, first, step);
        let Run { term, first: entry, count, data, .. } = run;
        let data = if void { Bytes::new() } else { data };
        // `Apply` precedes the outcomes, which `flush` emits. The host keeps that order, so a
        // caller finds its write in the state machine. Next: the driver's `Runner::apply`.
        step.output(Output::Apply(Applying { term, entry, first, count, data, void }));
        self.flush(step);
    }
}

/// The sessions of a snapshot, without its split-brain decisions; `None` if they are malformed.
pub(super) fn without_split_brain(encoded: &[u8], snapshot: &Snapshot) -> Option<Bytes> {
    let mut sessions = Sessions::restore(encoded, snapshot)?;
    sessions.split_brain = SplitBrainState::default();
    Some(sessions.encode(snapshot.last))
}

/// Returns the last command of the snapshot with this header, or `None` if that is malformed.
#[must_use]
pub fn last_command(head: &Bytes) -> Option<Cursor> {
    let (snapshot, sessions) = header::decode(head)?;
    Some(Sessions::restore(&sessions, &snapshot)?.last_command)
}

impl Invariants for Commands {
    fn check_invariants(&self, check: &Check) {
        self.apply_queue.check_invariants(check);
    }
}
