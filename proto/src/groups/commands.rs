//! Commands and reads of one group at one member, and their way to the machine.
//!
//! ```text
//!  execute ─► client ──ask──► intake (of the leader, here or there) ──► log ──► sessions ─► machine
//!               ▲                                                                   │
//!               └──────────────────────── outcome, behind the Apply ────────────────┘
//! ```
//!
//! [`Calls`] knows what is to be done with each command; this part asks the leader for it, answers those
//! that ask this member, and hands over what is committed.

mod applying;
mod batch;
mod calls;
mod client;
pub(super) mod control;
mod intake;
mod places;
mod reads;
mod sessions;
mod spans;

use alloc::vec::Vec;

use bytes::Bytes;

use self::{applying::Handing, calls::Calls, client::Ask, control::Control, spans::CommandSpans};
use super::{
    bonds::{
        BondEvent,
        frames::{Class, Frame, Why},
    },
    config::ConsensusConfig,
    index::Index,
    stance::{Decision, Stance},
    step::Step,
    vocabulary::{Applying, Output, Rejection},
};
use crate::{
    ids::PeerId,
    limits,
    raft::{Kind, Lineage, LogIndex, Origin, Raft, Role, Run, Seat, Snapshot},
    time::Instant,
    wire::CloseCode,
};

pub(super) use self::{
    calls::{Proposal, Verdict},
    intake::Asked,
};

/// An answer to commands: the place of the first, if it is known.
pub(super) type Answer = Result<Option<Index>, Why>;

/// Something that a member wants in the log of this leader.
#[derive(Debug)]
pub(super) enum Wish {
    /// The opening of a session.
    Open { peer: PeerId, nonce: u64, attempt: u64 },
    /// Commands, or, without data, an entry that uses up their numbers.
    Write(Asked, Bytes),
}

impl Wish {
    /// The name of a wish, to which an answer refers.
    const fn asked(&self) -> Asked {
        match *self {
            Self::Open { peer, attempt, .. } => Asked::session(peer, attempt),
            Self::Write(asked, _) => asked,
        }
    }
}

/// Commands and reads of one group at one member. See the module's documentation.
#[derive(Debug)]
pub(super) struct Commands {
    calls: Calls,
    handing: Handing,
    pub(super) spans: CommandSpans,
}

impl Commands {
    /// No calls yet. `nonce` is random.
    pub(super) fn new(me: PeerId, nonce: u64, timing: &ConsensusConfig) -> Self {
        Self {
            calls: Calls::new(me, nonce, timing),
            handing: Handing::default(),
            spans: CommandSpans::default(),
        }
    }

    /// The next deadline.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.calls.deadline()
    }

    /// Serves the deadlines that have passed.
    pub(super) fn on_timeout(&mut self, now: Instant) {
        self.calls.on_timeout(now);
    }

    // --- the host --------------------------------------------------------------------------

    /// Takes commands of this node.
    pub(super) fn execute(&mut self, first: u64, count: u32, data: Bytes, now: Instant) {
        self.calls.client.execute(first, count, data, now, &mut self.calls.out);
    }

    /// Takes a linearizable read of this node. It fails at once where the machine `serves` nobody.
    pub(super) fn read(&mut self, id: u64, serves: bool, now: Instant) {
        self.calls.reads.read(id, now, &mut self.calls.out);
        if !serves {
            self.calls.reads.fail_all(&mut self.calls.out);
        }
    }

    /// Rejects new commands from now on, or accepts them again.
    pub(super) fn refuse(&mut self, rejection: Option<Rejection>) {
        self.calls.client.refuse(rejection);
    }

    /// Ends all calls, because nothing more is applied here.
    pub(super) fn end(&mut self, rejection: Rejection, step: &mut Step<'_, '_>) {
        self.calls.client.close(rejection, &mut self.calls.out);
        self.calls.reads.fail_all(&mut self.calls.out);
        self.say(step);
    }

    /// True if no command of this node waits for its outcome.
    pub(super) fn is_idle(&self) -> bool {
        self.calls.client.is_idle()
    }

    /// Tells the host what is known by the end of a step.
    pub(super) fn settle(&mut self, step: &mut Step<'_, '_>) {
        self.calls.reads.serve(self.handing.handed(), &mut self.calls.out);
        self.calls.client.open_window(&mut self.calls.out);
        self.say(step);
    }

    fn say(&mut self, step: &mut Step<'_, '_>) {
        self.calls.out.drain().for_each(|output| step.output(output));
    }

    // --- asking ----------------------------------------------------------------------------

    /// Notes that the way to the leader was cut, or that bytes moved on it.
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
                self.calls.client.on_cut(step.now());
            }
            _ => {}
        }
    }

    /// The next question to Raft, for the reads that wait.
    pub(super) fn next_read(&mut self) -> Option<u64> {
        self.calls.reads.next()
    }

    /// Takes Raft's answer for a read: everything up to `index` has to be applied.
    pub(super) fn on_read_ready(&mut self, id: u64, index: LogIndex) {
        self.calls.reads.on_answer(id, index);
    }

    /// Notes that Raft did not take the question.
    pub(super) fn on_read_refused(&mut self) {
        self.calls.reads.on_refused(&mut self.calls.out);
    }

    fn next_ask(&mut self, now: Instant) -> Option<Ask> {
        let ask = self.calls.client.next(now)?;
        if let Ask::Commands { session, number, count, .. } = ask {
            self.spans.on_numbered(
                self.calls.client.last_sent(),
                count,
                Origin { session, number },
            );
        }
        Some(ask)
    }

    /// The next wish of this node itself, which leads.
    pub(super) fn next_wish(&mut self, me: PeerId, now: Instant) -> Option<Wish> {
        Some(match self.next_ask(now)? {
            Ask::Open { nonce, attempt } => Wish::Open { peer: me, nonce, attempt },
            Ask::Commands { session, number, count, attempt, data } => {
                Wish::Write(Asked { peer: me, session, number, count, attempt }, data)
            }
        })
    }

    /// Sends the commands that wait to another member, which leads.
    pub(super) fn ask(&mut self, leader: PeerId, lineage: Lineage, step: &mut Step<'_, '_>) {
        let now = step.now();
        while step.bonds.debt(&leader, Class::Commands) < limits::CHANNEL_DEBT
            && let Some(ask) = self.next_ask(now)
        {
            let frame = match ask {
                Ask::Open { nonce, attempt } => Frame::OpenSession { lineage, nonce, attempt },
                Ask::Commands { session, number, count, attempt, data } => {
                    let commands = (Origin { session, number }, count);
                    self.spans.send(commands, (&leader, Class::Commands), step);
                    Frame::Commands { lineage, session, number, count, attempt, data }
                }
            };
            if !step.bonds.send(&leader, &frame, step.cx) {
                self.calls.client.on_cut(now);
            }
        }
    }

    // --- answering -------------------------------------------------------------------------

    /// Reads a frame of a channel for commands. Returns what the member wants, if it may.
    pub(super) fn on_frame(
        &mut self,
        peer: PeerId,
        frame: Frame,
        step: &mut Step<'_, '_>,
    ) -> Option<Wish> {
        let (mine, led) = (step.lineage()?, step.leader() == Some(peer));
        let wish = match frame {
            Frame::Commands { lineage, session, number, count, attempt, data }
                if lineage == mine =>
            {
                if !calls::is_sound(&data, count) {
                    step.bonds.refuse(&peer, CloseCode::PROTOCOL_VIOLATION, step.cx);
                    return None;
                }
                Wish::Write(Asked { peer, session, number, count, attempt }, data)
            }
            Frame::OpenSession { lineage, nonce, attempt } if lineage == mine => {
                Wish::Open { peer, nonce, attempt }
            }
            Frame::Taken { lineage, number, attempt, index } if lineage == mine && led => {
                self.on_taken(attempt, number, index, step.now());
                return None;
            }
            Frame::Refused { lineage, number, attempt, why } if lineage == mine && led => {
                self.on_refused(attempt, number, why, step.now());
                return None;
            }
            // The sender speaks of another lineage, and will hear that this one differs.
            _ => return None,
        };
        // GRP-22: the leader checks that the member may write.
        let writes = step.bonds.may_write(&peer);
        if writes {
            return Some(wish);
        }
        self.answer(&wish.asked(), Err(Why::ReadOnly), step);
        None
    }

    /// Answers the member that asked, or this node itself.
    pub(super) fn answer(&mut self, asked: &Asked, answer: Answer, step: &mut Step<'_, '_>) {
        let Asked { peer, number, attempt, .. } = *asked;
        if peer == step.cx.me {
            return match answer {
                Ok(index) => self.on_taken(attempt, number, index, step.now()),
                Err(why) => self.on_refused(attempt, number, why, step.now()),
            };
        }
        let Some(lineage) = step.lineage() else { return };
        let frame = match answer {
            // The member does not know this reason, and asks again until its deadline.
            Err(Why::Conflict) if !step.cx.reads_decisions(&peer) => {
                Frame::Refused { lineage, number, attempt, why: Why::NotLeader }
            }
            Ok(index) => Frame::Taken { lineage, number, attempt, index },
            Err(why) => Frame::Refused { lineage, number, attempt, why },
        };
        // A lost answer does no harm: the member asks again.
        step.bonds.send(&peer, &frame, step.cx);
    }

    fn on_taken(&mut self, attempt: u64, number: u64, index: Option<Index>, now: Instant) {
        self.calls.client.on_taken(attempt, number, index, now, &mut self.calls.out);
    }

    fn on_refused(&mut self, attempt: u64, number: u64, why: Why, now: Instant) {
        self.calls.on_refused(attempt, number, why, self.handing.handed(), now);
    }

    // --- leading ---------------------------------------------------------------------------

    /// Judges commands that a member wants in the log of this leader.
    pub(super) fn admit(&mut self, asked: &Asked, data: Bytes) -> Result<Verdict, Why> {
        let verdict = self.calls.admit(asked, data, self.handing.handed())?;
        let writes = matches!(&verdict, Verdict::Propose(it, _) if it.kind == Kind::Commands);
        if writes && self.logged_stance().is_stopped() { Err(Why::Conflict) } else { Ok(verdict) }
    }

    /// Notes that admitted commands are in the log. Returns the place of the first.
    pub(super) fn appended(&mut self, proposal: &Proposal, commands: u64) -> Option<Index> {
        self.calls.appended(proposal, commands)
    }

    /// The entry that opens a session, if one is to be appended.
    pub(super) fn admit_opening(&self, peer: PeerId, nonce: u64) -> Option<Control> {
        let opens = self.calls.intake.admit_opening(&self.calls.sessions, &peer, nonce);
        opens.then_some(Control::OpenSession { peer, nonce })
    }

    /// Notes that the entry that opens a session is in the log.
    pub(super) fn opening(&mut self, at: LogIndex, peer: PeerId, nonce: u64) {
        self.calls.intake.opening(at, peer, nonce);
    }

    /// The stance towards other histories, by the entries that are applied.
    pub(super) const fn stance(&self) -> Stance {
        self.calls.sessions.stance
    }

    /// The stance towards other histories, by the whole log of this leader.
    pub(super) const fn logged_stance(&self) -> Stance {
        self.calls.intake.stance
    }

    /// Notes that a decision about other histories is in the log.
    pub(super) fn decided(&mut self, decision: Decision) {
        self.calls.intake.stance.apply(decision);
    }

    // --- the history -----------------------------------------------------------------------

    /// Takes in another role, term or leader.
    pub(super) fn on_leader(&mut self, role: Role, leader: Option<Seat>, raft: &Raft) {
        let leader = leader.map(|leader| (leader.peer, raft.term()));
        let (handed, commands) = (self.handing.handed(), self.handing.index());
        self.calls.on_leader(leader, role == Role::Leader, raft.log(), handed, commands);
    }

    /// Leaves the history. `superseded` says that nothing in its log can live on elsewhere.
    pub(super) fn on_lineage_left(&mut self, superseded: bool) {
        self.calls.on_lineage_left(superseded);
        self.spans.on_lineage_left();
        self.handing = Handing::default();
    }

    /// Goes on with the same log in another lineage.
    pub(super) fn on_fork(&mut self) {
        self.calls.on_fork();
    }

    /// Goes on behind a snapshot, which the machine has.
    pub(super) fn begin_behind(&mut self, snapshot: &Snapshot) {
        self.handing = Handing::behind(snapshot);
    }

    /// The sessions behind an entry, as a snapshot holds them.
    pub(super) fn encoded_sessions(&self, at: LogIndex) -> Bytes {
        self.calls.sessions.encode(at)
    }

    /// Takes over the sessions of a snapshot up to `at`. False if the bytes are none.
    pub(super) fn restore_sessions(&mut self, sessions: &[u8], at: LogIndex) -> bool {
        self.calls.install(sessions, at)
    }

    // --- the machine -----------------------------------------------------------------------

    /// The last entry that was handed over.
    pub(super) const fn handed(&self) -> LogIndex {
        self.handing.handed()
    }

    /// The last command that was handed over.
    pub(super) const fn index(&self) -> Index {
        self.handing.index()
    }

    /// GRP-20: the committed entries that the machine has room for. False if there are none.
    pub(super) fn next_runs(&self, raft: &Raft, runs: &mut Vec<Run>) -> bool {
        let (from, to, room) = (self.handed().next(), raft.commit(), self.handing.room());
        let due = from <= to && room > 0;
        if due {
            raft.log().visit(from, to, room, |run| runs.push(run));
        }
        due
    }

    /// Passes a committed entry without commands. Returns it if it is the group's own.
    pub(super) fn pass(&mut self, run: &Run) -> Option<Control> {
        self.handing.hand(run);
        let control = (run.kind == Kind::Control).then(|| Control::decode(&run.data)).flatten()?;
        self.calls.hand_control(run, &control);
        Some(control)
    }

    /// Hands committed commands to the machine, and the outcomes that they bring to the host.
    pub(super) fn hand(&mut self, run: Run, step: &mut Step<'_, '_>) {
        self.handing.hand(&run);
        let first = Index(self.index().0 + 1 - u64::from(run.count));
        let void = !self.calls.hand(&run, first);
        self.spans.report(&run, first, step);
        let Run { term, first: entry, count, data, .. } = run;
        let data = if void { Bytes::new() } else { data };
        step.output(Output::Apply(Applying { term, entry, first, count, data, void }));
        self.say(step);
    }

    /// Notes that the machine applied everything up to here.
    pub(super) fn on_applied(&mut self, through: LogIndex) {
        self.handing.on_applied(through);
    }
}

/// The sessions of a snapshot at `at`, without its split-brain decisions; `None` if they are malformed.
pub(super) fn without_stance(encoded: &[u8], at: LogIndex) -> Option<Bytes> {
    let mut sessions = sessions::Sessions::decode(encoded)?;
    sessions.stance = Stance::default();
    Some(sessions.encode(at))
}
