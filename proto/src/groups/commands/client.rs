//! This node's commands, from the call to the outcome.
//!
//! ```text
//!  execute ─► unnumbered ──sent──► numbered ──taken──► in the leader's log ──applied here──► outcome
//!                  │                  │  ▲                    │
//!                  └── deadline: ─────┤  └── leader lost: ────┘
//!                      rejected       └── deadline: unknown, unless every copy was refused;
//!                                         the number is used up by nothing
//! ```
//!
//! Commands stay in order, and get their number in the session when they are first sent; a number
//! never names another command. A batch of them costs as much as one: its bytes are kept by
//! reference until it is resolved.

mod outcomes;

use alloc::collections::VecDeque;
use core::time::Duration;

use bytes::Bytes;

use super::batch::Batch;
use crate::{
    core::Outbox,
    groups::{Index, Outcome, Output, Rejection, bonds::frames::Why},
    ids::PeerId,
    limits,
    raft::Term,
    time::{Instant, earliest},
};

/// The session in the present lineage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Session {
    None,
    /// A session is asked for, or is to be asked for.
    Opening {
        nonce: u64,
        asked: bool,
    },
    Open {
        id: u64,
        /// The number for the next batch.
        next: u64,
        /// The first number that is not applied here.
        unresolved: u64,
    },
    /// The leader does not know the session, which is over when the table here says so.
    Ending(u64),
}

/// A question to the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Ask {
    /// Asks for a session.
    Open {
        /// Tells the openings of this peer apart.
        nonce: u64,
        /// The number of the attempt.
        attempt: u64,
    },
    /// Asks to append commands.
    Commands {
        /// The session.
        session: u64,
        /// The number of the first command.
        number: u64,
        /// The count of commands.
        count: u32,
        /// The number of the attempt.
        attempt: u64,
        /// The commands; empty if their numbers are only to be used up.
        data: Bytes,
    },
}

/// How far the first batches are on their way to the leader.
#[derive(Debug)]
struct Way {
    /// Rises whenever something has to be sent again (GRP-34).
    attempt: u64,
    /// Batches that were sent in this attempt.
    sent: usize,
    /// Sent batches that are in the leader's log.
    taken: usize,
    /// Since when the leader owes an answer.
    waiting: Option<Instant>,
    /// The time before which nothing is sent.
    retry_at: Option<Instant>,
}

/// This node's commands. See the module's documentation.
#[derive(Debug)]
pub(super) struct Client {
    me: PeerId,
    command_timeout: Duration,
    forward_timeout: Duration,
    nonce: u64,
    session: Session,
    /// Batches in the order of execution; the numbered ones first.
    batches: VecDeque<Batch>,
    leader: Option<(PeerId, Term)>,
    way: Way,
    /// The reason to give when commands that no leader took are rejected.
    obstacle: Rejection,
    /// The reason to give when new commands are rejected, while they are.
    refusing: Option<Rejection>,
    /// The commands and bytes whose outcome was told, ever.
    told: (u64, u64),
    announced: (u64, u64),
}

impl Client {
    /// No commands. `nonce` is random: openings of an earlier life must not be taken for ours.
    pub(super) const fn new(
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
            way: Way { attempt: 0, sent: 0, taken: 0, waiting: None, retry_at: None },
            obstacle: Rejection::Offline,
            refusing: None,
            told: (0, 0),
            announced: (0, 0),
        }
    }

    /// The session of this node's commands.
    pub(super) const fn session(&self) -> Option<u64> {
        match self.session {
            Session::Open { id, .. } | Session::Ending(id) => Some(id),
            Session::None | Session::Opening { .. } => None,
        }
    }

    /// True if no command waits for its outcome.
    pub(super) fn is_idle(&self) -> bool {
        self.batches.iter().all(|batch| batch.told)
    }

    /// Takes commands of this node, which the host has numbered.
    pub(super) fn execute(
        &mut self,
        first: u64,
        count: u32,
        data: Bytes,
        now: Instant,
        out: &mut Outbox<Output>,
    ) {
        let deadline = now + self.command_timeout;
        let mut batch = Batch { first, count, data, deadline, told: false, ..Batch::NOTHING };
        if let Some(rejection) = self.refusing {
            return self.tell(&mut batch, Outcome::Rejected(rejection), out);
        }
        while let Some(rest) = batch.split_large() {
            self.batches.push_back(core::mem::replace(&mut batch, rest));
        }
        self.batches.push_back(batch);
    }

    /// Rejects new commands from now on, or accepts them again; a closed client stays closed.
    pub(super) fn refuse(&mut self, rejection: Option<Rejection>) {
        if self.refusing != Some(Rejection::Closed) {
            self.refusing = rejection;
        }
    }

    /// Opens the window of the host as far as outcomes allow, in steps of a quarter.
    pub(super) fn open_window(&mut self, out: &mut Outbox<Output>) {
        let commands = self.told.0 + limits::COMMANDS_IN_FLIGHT;
        let bytes = self.told.1 + limits::COMMANDS_BYTES;
        if commands - self.announced.0 >= limits::COMMANDS_IN_FLIGHT / 4
            || bytes - self.announced.1 >= limits::COMMANDS_BYTES / 4
        {
            self.announced = (commands, bytes);
            out.push(Output::Window { commands, bytes });
        }
    }

    // --- sending ---------------------------------------------------------------------------

    /// The next thing to ask the leader for; call again until there is nothing.
    pub(super) fn next(&mut self, now: Instant) -> Option<Ask> {
        if self.leader.is_none()
            || self.way.sent == self.batches.len()
            || self.way.retry_at.is_some_and(|at| now < at)
        {
            return None;
        }
        self.way.retry_at = None;
        let attempt = self.way.attempt;
        match &mut self.session {
            Session::None => {
                self.nonce = self.nonce.wrapping_add(1);
                self.session = Session::Opening { nonce: self.nonce, asked: true };
                self.way.waiting = Some(now);
                Some(Ask::Open { nonce: self.nonce, attempt })
            }
            Session::Opening { nonce, asked } if !*asked => {
                *asked = true;
                self.way.waiting = Some(now);
                Some(Ask::Open { nonce: *nonce, attempt })
            }
            Session::Opening { .. } | Session::Ending(_) => None,
            Session::Open { id, next, unresolved } => {
                let batch = &mut self.batches[self.way.sent];
                let number = match batch.number {
                    Some(number) => number,
                    None => {
                        let under_way = *next - *unresolved;
                        let most = limits::SESSION_WINDOW.max(u64::from(batch.count));
                        if under_way + u64::from(batch.count) > most {
                            return None;
                        }
                        *next += u64::from(batch.count);
                        *next - u64::from(batch.count)
                    }
                };
                batch.number = Some(number);
                self.way.sent += 1;
                self.way.waiting.get_or_insert(now);
                let (session, count, data) = (*id, batch.count, batch.data.clone());
                Some(Ask::Commands { session, number, count, attempt, data })
            }
        }
    }

    /// The host's number for the first of the commands that [`next`](Self::next) has just returned.
    pub(super) fn last_sent(&self) -> u64 {
        self.batches[self.way.sent - 1].first
    }

    /// Takes in another leader, or none: commands that are not applied yet are sent again (GRP-34).
    pub(super) fn on_leader(&mut self, leader: Option<(PeerId, Term)>) {
        if self.leader != leader {
            self.leader = leader;
            self.begin_again();
            self.way.retry_at = None;
        }
    }

    /// Notes that the way to the leader was cut: what was sent may not have arrived.
    pub(super) fn on_cut(&mut self, now: Instant) {
        if self.way.waiting.is_some() || self.way.taken < self.way.sent {
            self.begin_again();
            self.way.retry_at = Some(now + limits::COMMAND_RETRY);
        }
    }

    /// Notes that bytes still move towards the leader, so that its answer is not due yet.
    pub(super) fn on_progress(&mut self, now: Instant) {
        if let Some(waiting) = &mut self.way.waiting {
            *waiting = now;
        }
    }

    fn begin_again(&mut self) {
        self.batches.range_mut(..self.way.sent).for_each(|batch| batch.doubt = true);
        self.withdraw(0);
    }

    /// Counts the batches from `at` on as not sent.
    fn withdraw(&mut self, at: usize) {
        self.way.sent = self.way.sent.min(at);
        self.way.taken = self.way.taken.min(at);
        self.way.attempt += 1;
        self.way.waiting = (self.way.taken < self.way.sent).then_some(self.way.waiting).flatten();
        if let Session::Opening { asked, .. } = &mut self.session {
            *asked = false;
        }
    }

    // --- answers ---------------------------------------------------------------------------

    /// The batch whose numbers begin at or contain `number`, among those that were sent.
    fn sent_at(&self, number: u64) -> Option<usize> {
        let end = |batch: &Batch| batch.number.map(|number| number + u64::from(batch.count));
        let (mut low, mut high) = (0, self.way.sent);
        while low < high {
            let middle = usize::midpoint(low, high);
            if end(&self.batches[middle]).is_some_and(|end| end <= number) {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        (low < self.way.sent).then_some(low)
    }

    /// Notes that the leader has commands in its log.
    pub(super) fn on_taken(
        &mut self,
        attempt: u64,
        number: u64,
        index: Option<Index>,
        now: Instant,
        out: &mut Outbox<Output>,
    ) {
        if attempt != self.way.attempt {
            return;
        }
        self.obstacle = Rejection::Offline;
        if let Some(at) = self.sent_at(number) {
            self.way.taken = self.way.taken.max(at + 1);
            let batch = &mut self.batches[at];
            if let Some(index) = index.filter(|_| batch.number == Some(number))
                && !batch.taken
                && !batch.told
            {
                batch.taken = true;
                let (first, count) = (batch.first, batch.count);
                out.push(Output::Taken { first, count, index });
            }
        }
        self.way.waiting = (self.way.taken < self.way.sent).then_some(now);
    }

    /// Notes a refusal of commands from `number` on, or of an opening (then without a number).
    pub(super) fn on_refused(
        &mut self,
        attempt: u64,
        number: u64,
        why: Why,
        now: Instant,
        out: &mut Outbox<Output>,
    ) {
        if attempt != self.way.attempt {
            return;
        }
        let at = match self.session {
            Session::Open { .. } => self.sent_at(number).unwrap_or(self.way.sent),
            _ => 0,
        };
        self.withdraw(at);
        self.way.retry_at = Some(now + limits::COMMAND_RETRY);
        match why {
            Why::NotLeader => {}
            Why::Gap => self.begin_again(),
            Why::NoSession => {
                if let Session::Open { id, .. } = self.session {
                    self.begin_again();
                    self.session = Session::Ending(id);
                }
            }
            Why::Founders => self.obstacle = Rejection::Founders,
            Why::LogFull => self.reject_from(at, Rejection::LogFull, out),
            // GRP-23: a member that may write since a moment ago has said so on another channel,
            // and the leader may not have heard it yet.
            Why::ReadOnly if self.refusing.is_none() => self.obstacle = Rejection::ReadOnly,
            Why::ReadOnly => self.reject_from(at, Rejection::ReadOnly, out),
            Why::Conflict => self.reject_from(at, Rejection::Conflict, out),
        }
    }

    /// Rejects the batches from `at` on, which are not sent, if no copy of them can be anywhere.
    fn reject_from(&mut self, at: usize, rejection: Rejection, out: &mut Outbox<Output>) {
        let rest = self.batches.split_off(at.min(self.batches.len()));
        for mut batch in rest {
            if !batch.doubt && !batch.told {
                self.tell(&mut batch, Outcome::Rejected(rejection), out);
            }
            if batch.told && batch.number.is_none() {
                continue;
            }
            let joins = batch.told && self.batches.len() > at;
            match self.batches.back_mut() {
                Some(last) if joins && last.told => last.join(&batch),
                _ => self.batches.push_back(batch),
            }
        }
    }

    // --- time ------------------------------------------------------------------------------

    /// Serves the deadlines that have passed (GRP-36).
    pub(super) fn on_timeout(&mut self, now: Instant, out: &mut Outbox<Output>) {
        let mut at = 0;
        while at < self.batches.len() && (self.batches[at].told || self.batches[at].deadline <= now)
        {
            at = self.expire(at, out);
        }
        if self.way.retry_at.is_some_and(|at| at <= now) {
            self.way.retry_at = None;
        }
        if self.way.waiting.is_some_and(|since| since + self.forward_timeout <= now) {
            self.begin_again();
        }
    }

    /// Ends the batch at `at`, before which all are told; returns where the next one is.
    fn expire(&mut self, at: usize, out: &mut Outbox<Output>) -> usize {
        let mut batch = core::mem::replace(&mut self.batches[at], Batch::NOTHING);
        if !batch.told {
            let anywhere = batch.doubt || at < self.way.sent;
            let rejected = Outcome::Rejected(self.obstacle);
            self.tell(&mut batch, if anywhere { Outcome::Unknown } else { rejected }, out);
        }
        let joins =
            at > 0 && at != self.way.sent && at != self.way.taken && self.batches[at - 1].told;
        if batch.number.is_none() {
            self.batches.remove(at);
            at
        } else if joins {
            self.batches[at - 1].join(&batch);
            self.batches.remove(at);
            self.way.sent -= usize::from(at < self.way.sent);
            self.way.taken -= usize::from(at < self.way.taken);
            at
        } else {
            self.batches[at] = batch;
            at + 1
        }
    }

    /// When [`on_timeout`](Self::on_timeout) would change something, or something can be sent again.
    pub(super) fn deadline(&self) -> Option<Instant> {
        let live = self.batches.iter().find(|batch| !batch.told);
        let end = live.map(|batch| batch.deadline);
        let word = self.way.waiting.map(|since| since + self.forward_timeout);
        let unsent = self.leader.is_some() && self.way.sent < self.batches.len();
        let retry = self.way.retry_at.filter(|_| unsent);
        earliest([end, word, retry])
    }

    /// Tells the host how a batch ended.
    fn tell(&mut self, batch: &mut Batch, outcome: Outcome, out: &mut Outbox<Output>) {
        batch.told = true;
        self.told.0 += u64::from(batch.count);
        self.told.1 += core::mem::take(&mut batch.data).len() as u64;
        out.push(Output::Outcome { first: batch.first, count: batch.count, outcome });
    }
}

#[cfg(test)]
mod tests;
