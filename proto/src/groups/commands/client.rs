//! The client that proposes this node's commands and tracks them until their outcome is known.
//!
//! ```text
//!  execute ─► unnumbered ──sent──► numbered ──taken──► in the leader's log ──applied here──► outcome
//!                  │                  │  ▲                    │
//!                  └── deadline: ─────┤  └── leader lost: ────┘
//!                      rejected       └── deadline: unknown, unless every copy was refused;
//!                                         a no-op consumes the number
//! ```
//!
//! Commands stay in order. Each gets a sequence number in the session when it is first sent, and a
//! number is never reused. A batch costs as much as one command, because its bytes are shared until
//! it is resolved.

mod memory;
mod outcomes;

use alloc::{collections::VecDeque, vec::Vec};
use core::time::Duration;

use bytes::Bytes;

use super::{
    batch::Batch,
    deadlines::Deadlines,
    dropped::DroppedCommands,
    hold::{HeldCommands, Hold},
};
use crate::{
    admission::EntryCounter,
    core::Outbox,
    groups::{
        Index, Outcome, Output, Rejection,
        bonds::frames::{LeaderTime, RefusalReason},
    },
    ids::PeerId,
    limits,
    raft::Term,
    streams::item,
    support::meter::Meter,
    time::{Instant, earliest},
};

/// The state of this node's client session in the current cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Session {
    None,
    /// A session has been requested, or is about to be.
    Opening {
        nonce: u64,
        asked: bool,
    },
    Open {
        id: u64,
        /// The sequence number for the first command of the next batch.
        next: u64,
        /// The first sequence number that this member has not applied.
        unresolved: u64,
    },
    /// The leader does not know the session. It ends once the local session table agrees.
    Ending(u64),
}

/// A request to the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Request {
    /// Asks for a session.
    Open {
        /// Distinguishes this peer's requests for a session.
        nonce: u64,
        /// The number of the attempt.
        attempt: u64,
    },
    /// Asks to append commands.
    Commands {
        /// The id of the client session.
        session: u64,
        /// The number of the first command.
        number: u64,
        /// The count of commands.
        count: u32,
        /// The number of the attempt.
        attempt: u64,
        /// The encoded commands; empty to consume their sequence numbers with a no-op.
        data: Bytes,
    },
}

/// The progress of sending the queued batches to the leader.
#[derive(Debug)]
struct SendProgress {
    /// The attempt number, which increases whenever commands have to be resent (GRP-34).
    attempt: u64,
    /// Batches that were sent in this attempt.
    sent: usize,
    /// Sent batches that are in the leader's log.
    taken: usize,
    /// Since when the client has been waiting for the leader's response.
    waiting: Option<Instant>,
    /// The time before which nothing is sent.
    retry_at: Option<Instant>,
}

/// Proposes this node's commands and tracks their outcomes. See the module's documentation.
#[derive(Debug)]
pub(in crate::groups) struct Client {
    me: PeerId,
    command_timeout: Duration,
    forward_timeout: Duration,
    nonce: u64,
    session: Session,
    /// Batches in the order of execution; the numbered ones first.
    batches: VecDeque<Batch>,
    leader: Option<(PeerId, Term)>,
    progress: SendProgress,
    /// The rejection reason for commands that time out before a leader accepts them.
    timeout_rejection: Rejection,
    /// The reason for rejecting new commands, if they are currently rejected.
    refusing: Option<Rejection>,
    /// True while this member is halted for memory, and so sends only removals (MEM-20).
    is_behind: bool,
    /// The total commands and bytes whose outcome has been reported.
    reported: (u64, u64),
    announced: (u64, u64),
    /// A meter for the rate at which commands complete, and the total bytes recorded in it.
    meter: (Meter, u64),
    /// The maximum bytes of commands that may be awaiting their outcome (WIN-11).
    window_bytes: u64,
    pub(super) deadlines: Deadlines,
    dropped: DroppedCommands,
    held: HeldCommands,
    pub(in crate::groups) entry_counter: Option<EntryCounter>,
}

impl Client {
    /// Creates an idle client. `nonce` is random, so that sessions from before a restart are not
    /// mistaken for this one's.
    pub(super) fn new(
        me: PeerId,
        nonce: u64,
        command_timeout: Duration,
        forward_timeout: Duration,
    ) -> Self {
        Self {
            me,
            command_timeout,
            forward_timeout,
            nonce,
            session: Session::None,
            batches: VecDeque::new(),
            leader: None,
            progress: SendProgress { attempt: 0, sent: 0, taken: 0, waiting: None, retry_at: None },
            timeout_rejection: Rejection::Offline,
            refusing: None,
            is_behind: false,
            reported: (0, 0),
            announced: (0, 0),
            meter: (Meter::default(), 0),
            window_bytes: limits::COMMANDS_BYTES,
            deadlines: Deadlines::default(),
            dropped: DroppedCommands::default(),
            held: HeldCommands::default(),
            entry_counter: None,
        }
    }

    /// The session of this node's commands.
    pub(in crate::groups) const fn session(&self) -> Option<u64> {
        match self.session {
            Session::Open { id, .. } | Session::Ending(id) => Some(id),
            Session::None | Session::Opening { .. } => None,
        }
    }

    /// True if no command waits for its outcome.
    pub(in crate::groups) fn is_idle(&self) -> bool {
        self.batches.iter().all(|batch| batch.reported)
    }

    pub(super) fn has_unsent(&self) -> bool {
        self.progress.sent < self.batches.len()
    }

    /// Queues a batch of this node's commands, which the host has numbered.
    ///
    /// Write step 5 begins here. The batch is kept until its outcome is known, because a new leader
    /// may need it again. `Group::submit` sends it, in this step if it can, through
    /// [`next`](Self::next).
    pub(super) fn execute(
        &mut self,
        first: u64,
        count: u32,
        data: Bytes,
        now: Instant,
        out: &mut Outbox<Output>,
    ) {
        let oldest = || self.batches.iter().find(|it| !it.reported).map_or(first, |it| it.first);
        if self.deadlines.has_announced() {
            self.deadlines.start(oldest());
        }
        self.dropped.on_received(first + u64::from(count), oldest);
        let deadline = now + self.command_timeout;
        let mut batch =
            Batch { first, count, data, deadline, reported: false, ..Batch::PLACEHOLDER };
        if let Some(rejection) = self.refusing {
            return self.report(&mut batch, Outcome::Rejected(rejection), out);
        }
        let at = self.batches.len();
        while let Some(rest) = batch.split_large() {
            self.batches.push_back(core::mem::replace(&mut batch, rest));
        }
        self.batches.push_back(batch);
        self.replace_revised();
        if self.is_behind {
            self.give_up_additions(at, out);
        }
    }

    pub(super) fn on_hold(&mut self, hold: Hold) {
        self.held.handle(hold);
        self.replace_revised();
    }

    fn replace_revised(&mut self) {
        let end = self.batches.back().map_or(0, |last| last.first + u64::from(last.count));
        while let Some((command, revised)) = self.held.pop_replacement(end) {
            let Some(at) = self.isolate(command) else { continue };
            let batch = &mut self.batches[at];
            debug_assert!(batch.number.is_none(), "a held command was not sent");
            let mut data = Vec::new();
            item::append(&mut data, &revised);
            // The driver has counted the original against the window, which must not shrink for good.
            self.reported.1 += batch.data.len().saturating_sub(data.len()) as u64;
            batch.data = data.into();
        }
    }

    /// Rejects new commands from now on, or accepts them again; a closed client stays closed.
    pub(in crate::groups) fn refuse(&mut self, rejection: Option<Rejection>) {
        if self.refusing != Some(Rejection::Closed) {
            self.refusing = rejection;
        }
    }

    /// Resizes the byte window by the recent outcomes. `rtt` returns the round-trip time of a commit on a long path.
    pub(super) fn tune(&mut self, rtt: impl FnOnce() -> Option<Duration>, now: Instant) {
        let bytes = self.reported.1 - self.meter.1;
        if bytes >= limits::APPEND_BYTES as u64 {
            self.meter.1 = self.reported.1;
            let needed = self.meter.0.window(bytes, rtt(), now);
            self.window_bytes = needed.clamp(limits::COMMANDS_BYTES, limits::APPEND_WINDOW_MAX);
        }
    }

    /// Extends the host's command window as outcomes are reported, a quarter of the window at a
    /// time. Smaller steps while no command is in flight give a burst nearly the whole window.
    pub(super) fn open_window(&mut self, out: &mut Outbox<Output>) {
        let commands = self.reported.0 + limits::COMMANDS_IN_FLIGHT;
        let bytes = (self.reported.1 + self.window_bytes).max(self.announced.1);
        let step = limits::COMMANDS_IN_FLIGHT / if self.is_idle() { 64 } else { 4 };
        if commands - self.announced.0 >= step
            || bytes - self.announced.1 >= limits::COMMANDS_BYTES / 4
        {
            self.announced = (commands, bytes);
            out.push(Output::Window { commands, bytes });
        }
    }

    // --- sending ---------------------------------------------------------------------------

    /// Returns the next request for the leader. Call it until it returns `None`.
    pub(super) fn next(&mut self, now: Instant) -> Option<Request> {
        if self.leader.is_none()
            || self.progress.sent == self.batches.len()
            || self.progress.retry_at.is_some_and(|at| now < at)
            // The timer has yet to remove a command that must not be sent.
            || self.deadlines.is_due(now)
        {
            return None;
        }
        self.progress.retry_at = None;
        let attempt = self.progress.attempt;
        match &mut self.session {
            Session::None => {
                self.nonce = self.nonce.wrapping_add(1);
                self.session = Session::Opening { nonce: self.nonce, asked: true };
                self.progress.waiting = Some(now);
                Some(Request::Open { nonce: self.nonce, attempt })
            }
            Session::Opening { nonce, asked } if !*asked => {
                *asked = true;
                self.progress.waiting = Some(now);
                Some(Request::Open { nonce: *nonce, attempt })
            }
            Session::Opening { .. } | Session::Ending(_) => None,
            Session::Open { id, next, unresolved } => {
                let batch = &mut self.batches[self.progress.sent];
                // GRP-33: a batch is numbered when it is first sent, so one that times out earlier
                // leaves no gap to fill. It keeps that number in every attempt, which is how the
                // leader recognizes a duplicate.
                let number = match batch.number {
                    Some(number) => number,
                    None if self.held.is_holding() => return None,
                    None => {
                        let in_flight = *next - *unresolved;
                        let most = limits::SESSION_WINDOW.max(u64::from(batch.count));
                        // A member that is behind resolves nothing until a removal has freed it.
                        if in_flight + u64::from(batch.count) > most && !self.is_behind {
                            return None;
                        }
                        *next += u64::from(batch.count);
                        *next - u64::from(batch.count)
                    }
                };
                batch.number = Some(number);
                self.progress.sent += 1;
                self.progress.waiting.get_or_insert(now);
                let (session, count, data) = (*id, batch.count, batch.data.clone());
                Some(Request::Commands { session, number, count, attempt, data })
            }
        }
    }

    /// The host's number for the first of the commands that [`next`](Self::next) has just returned.
    pub(super) fn last_sent(&self) -> u64 {
        self.batches[self.progress.sent - 1].first
    }

    /// The deadline of the commands that [`next`](Self::next) has just returned, if a caller has set one.
    #[inline]
    pub(super) fn last_deadline(&self) -> Option<LeaderTime> {
        self.deadlines.deadline()?;
        let batch = Some(&self.batches[self.progress.sent - 1]).filter(|batch| !batch.reported)?;
        self.deadlines.for_leader(batch.first..batch.first + u64::from(batch.count))
    }

    /// Handles a leader change by resending the commands that are not applied yet (GRP-34).
    pub(super) fn on_leader(&mut self, leader: Option<(PeerId, Term)>) {
        if self.leader != leader {
            self.leader = leader;
            self.resend_all();
            self.deadlines.on_leader();
            self.progress.retry_at = None;
        }
    }

    /// Handles a lost channel to the leader by resending the commands that may not have arrived.
    pub(super) fn on_channel_lost(&mut self, now: Instant) {
        if self.progress.waiting.is_some() || self.progress.taken < self.progress.sent {
            self.resend_all();
            self.progress.retry_at = Some(now + limits::COMMAND_RETRY);
        }
    }

    /// Restarts the response timeout, because bytes are still being sent to the leader.
    pub(super) fn on_progress(&mut self, now: Instant) {
        if let Some(waiting) = &mut self.progress.waiting {
            *waiting = now;
        }
    }

    fn resend_all(&mut self) {
        self.batches.range_mut(..self.progress.sent).for_each(|batch| batch.may_be_appended = true);
        self.dropped.on_attempt_failed();
        self.withdraw(0);
    }

    /// Marks the batches from `at` onwards as unsent, and starts a new attempt.
    fn withdraw(&mut self, at: usize) {
        self.progress.sent = self.progress.sent.min(at);
        self.progress.taken = self.progress.taken.min(at);
        self.progress.attempt += 1;
        self.progress.waiting =
            (self.progress.taken < self.progress.sent).then_some(self.progress.waiting).flatten();
        if let Session::Opening { asked, .. } = &mut self.session {
            *asked = false;
        }
    }

    // --- answers ---------------------------------------------------------------------------

    /// Returns the position of the first sent batch that ends after sequence number `number`.
    fn sent_at(&self, number: u64) -> Option<usize> {
        let end = |batch: &Batch| batch.number.map(|number| number + u64::from(batch.count));
        let at = self.batches.partition_point(|batch| end(batch).is_some_and(|end| end <= number));
        (at < self.progress.sent).then_some(at)
    }

    /// Records that the leader appended the commands that start at `number`.
    pub(super) fn on_taken(
        &mut self,
        attempt: u64,
        number: u64,
        index: Option<Index>,
        now: Instant,
        out: &mut Outbox<Output>,
    ) {
        if attempt != self.progress.attempt {
            return;
        }
        self.timeout_rejection = Rejection::Offline;
        if let Some(at) = self.sent_at(number) {
            self.progress.taken = self.progress.taken.max(at + 1);
            let batch = &mut self.batches[at];
            if let Some(index) = index.filter(|_| batch.number == Some(number))
                && !batch.taken
                && !batch.reported
            {
                batch.taken = true;
                let (first, count) = (batch.first, batch.count);
                out.push(Output::Taken { first, count, index });
            }
        }
        self.progress.waiting = (self.progress.taken < self.progress.sent).then_some(now);
    }

    /// Handles the leader's refusal of the commands from `number` onwards, or of a session request.
    pub(super) fn on_refused(
        &mut self,
        attempt: u64,
        number: u64,
        why: RefusalReason,
        now: Instant,
        out: &mut Outbox<Output>,
    ) {
        if attempt != self.progress.attempt {
            return;
        }
        let at = match self.session {
            Session::Open { .. } => self.sent_at(number).unwrap_or(self.progress.sent),
            _ => 0,
        };
        self.withdraw(at);
        self.progress.retry_at = Some(now + limits::COMMAND_RETRY);
        match why {
            RefusalReason::NotLeader => {}
            // The leader has just reported its time, so the next attempt can succeed.
            RefusalReason::Late => self.progress.retry_at = None,
            RefusalReason::Gap => self.resend_all(),
            RefusalReason::NoSession => {
                if let Session::Open { id, .. } = self.session {
                    self.resend_all();
                    self.session = Session::Ending(id);
                    self.leave_ended_session(out);
                }
            }
            RefusalReason::Founders => {
                self.timeout_rejection = Rejection::Founders;
                self.dropped.on_attempt_failed();
            }
            RefusalReason::LogFull => self.reject_from(at, Rejection::LogFull, out),
            // GRP-23: this member has just announced on another channel that it may write, and the
            // leader may not have received that yet.
            RefusalReason::ReadOnly if self.refusing.is_none() => {
                self.timeout_rejection = Rejection::ReadOnly
            }
            RefusalReason::ReadOnly => self.reject_from(at, Rejection::ReadOnly, out),
            RefusalReason::Conflict => self.reject_from(at, Rejection::Conflict, out),
            RefusalReason::MemoryFull => self.give_up_additions(at, out),
        }
    }

    /// Rejects the unsent batches from `at` onwards, unless an earlier attempt may have delivered
    /// them.
    fn reject_from(&mut self, at: usize, rejection: Rejection, out: &mut Outbox<Output>) {
        let rest = self.batches.split_off(at.min(self.batches.len()));
        for mut batch in rest {
            if !batch.may_be_appended && !batch.reported {
                self.report(&mut batch, Outcome::Rejected(rejection), out);
            }
            if batch.reported && batch.number.is_none() {
                continue;
            }
            let joins = batch.reported && self.batches.len() > at;
            match self.batches.back_mut() {
                Some(last) if joins && last.reported => last.join(&batch),
                _ => self.batches.push_back(batch),
            }
        }
    }

    // --- time ------------------------------------------------------------------------------

    /// Handles expired command deadlines and retry timers (GRP-36).
    pub(super) fn on_timeout(&mut self, now: Instant, out: &mut Outbox<Output>) {
        let mut at = 0;
        while at < self.batches.len()
            && (self.batches[at].reported || self.batches[at].deadline <= now)
        {
            at = self.expire(at, self.timeout_rejection, out);
        }
        if self.deadlines.is_due(now) {
            for command in self.deadlines.take_due(now) {
                self.abandon(command, out);
            }
        }
        if self.progress.retry_at.is_some_and(|at| at <= now) {
            self.progress.retry_at = None;
        }
        if self.progress.waiting.is_some_and(|since| since + self.forward_timeout <= now) {
            self.resend_all();
        }
    }

    /// GRP-199: handles a command whose caller has stopped waiting.
    pub(super) fn on_dropped(&mut self, command: u64) {
        let next = self.batches.get(self.progress.sent);
        let awaits_resend = next.is_some_and(|it| it.may_be_appended && it.first <= command);
        self.dropped.add(command, self.leader.is_some() && !awaits_resend);
    }

    /// Times out the dropped commands that must not be sent. Call it before [`next`](Self::next).
    #[inline]
    pub(super) fn end_given_up(&mut self, out: &mut Outbox<Output>) {
        while let Some(command) = self.dropped.pop_given_up() {
            self.abandon(command, out);
        }
    }

    /// GRP-159: times out one command, unless it has an outcome. The rest of its batch continues.
    pub(super) fn abandon(&mut self, command: u64, out: &mut Outbox<Output>) {
        if let Some(at) = self.isolate(command) {
            self.expire(at, self.timeout_rejection, out);
        }
    }

    /// Gives a command that has no outcome a batch of its own, and returns the position of that.
    fn isolate(&mut self, command: u64) -> Option<usize> {
        let mut at = self.batches.partition_point(|batch| batch.first <= command).checked_sub(1)?;
        let batch = &self.batches[at];
        let offset = command - batch.first;
        if batch.reported || offset >= u64::from(batch.count) {
            return None;
        }
        at += usize::from(self.split(at, offset as u32));
        self.split(at, 1);
        Some(at)
    }

    /// Splits the batch at `at` after `count` commands. Returns false if a part would be empty.
    fn split(&mut self, at: usize, count: u32) -> bool {
        let batch = &mut self.batches[at];
        let rest = (1..batch.count).contains(&count).then(|| batch.split(count));
        let Some(rest) = rest.flatten() else { return false };
        self.batches.insert(at + 1, rest);
        self.progress.sent += usize::from(at < self.progress.sent);
        self.progress.taken += usize::from(at < self.progress.taken);
        true
    }

    /// Times out the batch at `at`. Returns the position of the next batch.
    fn expire(&mut self, at: usize, rejection: Rejection, out: &mut Outbox<Output>) -> usize {
        let mut batch = core::mem::replace(&mut self.batches[at], Batch::PLACEHOLDER);
        if !batch.reported {
            let anywhere = batch.may_be_appended || at < self.progress.sent;
            let rejected = Outcome::Rejected(rejection);
            self.report(&mut batch, if anywhere { Outcome::Unknown } else { rejected }, out);
        }
        let joins = at > 0
            && at != self.progress.sent
            && at != self.progress.taken
            && self.batches[at - 1].reported;
        if batch.number.is_none() {
            self.batches.remove(at);
            at
        } else if joins {
            self.batches[at - 1].join(&batch);
            self.batches.remove(at);
            self.progress.sent -= usize::from(at < self.progress.sent);
            self.progress.taken -= usize::from(at < self.progress.taken);
            at
        } else {
            self.batches[at] = batch;
            at + 1
        }
    }

    /// Returns the next command deadline, response timeout or retry time.
    #[inline]
    pub(super) fn deadline(&self) -> Option<Instant> {
        let live = self.batches.iter().find(|batch| !batch.reported);
        let end = live.map(|batch| batch.deadline);
        let response = self.progress.waiting.map(|since| since + self.forward_timeout);
        let unsent = self.leader.is_some() && self.has_unsent();
        let retry = self.progress.retry_at.filter(|_| unsent);
        earliest([end, response, retry, self.deadlines.deadline()])
    }

    /// Reports a batch's outcome to the host.
    fn report(&mut self, batch: &mut Batch, outcome: Outcome, out: &mut Outbox<Output>) {
        batch.reported = true;
        self.reported.0 += u64::from(batch.count);
        self.reported.1 += core::mem::take(&mut batch.data).len() as u64;
        out.push(Output::Outcome { first: batch.first, count: batch.count, outcome });
    }
}

#[cfg(test)]
mod tests;
