//! The jobs that a worker holds, and until when. It has no clock and does no I/O.
//!
//! All times are uptimes of this node. The leader counts a deadline from the commit of a take or a
//! renewal, and the ledger from before that was sent, so the worker gives a job up first (JSON-81).

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use futures::channel::oneshot;
use mosaik_proto::{collections::queue::Receipt, limits};

use crate::{
    error::Result,
    wire::{Report, Taken},
};

/// The renewals within one session timeout.
const RENEWALS: u32 = 5;
/// A program that has dropped this many jobs, and has ended none in another way, gets a warning.
const SUSPICIOUS_DROPS: u32 = 3;

pub(super) type Reply = oneshot::Sender<Result<()>>;
/// The reports that end deliveries, and where the result of each goes.
pub(super) type Endings = (Vec<(Receipt, Report)>, Vec<Reply>);

#[derive(Default)]
pub(super) struct Ledger {
    slots: usize,
    timeout: Duration,
    phase: Phase,
    /// The slots of the jobs that have not been ended, and those that takes in flight have reserved.
    occupied: usize,
    /// The jobs whose endings are queued or in flight.
    ending: usize,
    /// The deliveries that are renewed, by token.
    held: BTreeMap<u64, Held>,
    /// Those that the program has not received.
    ready: VecDeque<Taken>,
    endings: Endings,
    /// Each delivery has been in a request that was sent at this time or later.
    last_renewal: Duration,
    /// True if the last take got all that it asked for.
    has_backlog: bool,
    /// The jobs that were dropped before the first other ending.
    drops: u32,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Open,
    /// No further job is taken or started.
    Closed,
    /// The task has ended, so nothing is sent any more.
    Abandoned,
}

struct Held {
    receipt: Receipt,
    /// When the last request was sent that has started its deadline.
    since: Duration,
    is_ending: bool,
}

impl Ledger {
    pub(super) fn new(slots: usize, timeout: Duration) -> Self {
        Self { slots, timeout, ..Self::default() }
    }

    pub(super) fn is_closed(&self) -> bool {
        self.phase != Phase::Open
    }

    pub(super) const fn is_settled(&self) -> bool {
        self.ending == 0
    }

    pub(super) fn is_done(&self) -> bool {
        self.is_closed() && self.occupied == 0 && self.is_settled()
    }

    pub(super) fn has_jobs(&self) -> bool {
        !self.held.is_empty()
    }

    /// Returns true if no other worker can get this job before a timer has woken the program.
    pub(super) fn holds(&self, receipt: Receipt, now: Duration) -> bool {
        let time = self.timeout - limits::MEMBER_PROBE;
        self.held.get(&receipt.token).is_some_and(|held| now < held.since + time)
    }

    pub(super) fn running(&self) -> Vec<Receipt> {
        self.held.values().filter(|held| !held.is_ending).map(|held| held.receipt).collect()
    }

    /// Returns whether a take is likely to get a job, or `None` if there is no room for one.
    pub(super) fn expects_jobs(&self) -> Option<bool> {
        (self.room() > 0).then_some(self.has_backlog)
    }

    /// Occupies the free slots for a take, and returns their number.
    pub(super) fn reserve(&mut self) -> Option<usize> {
        let count = Some(self.room()).filter(|room| *room > 0)?;
        self.occupied += count;
        Some(count)
    }

    pub(super) fn on_taken(&mut self, reserved: usize, mut jobs: Vec<Taken>, sent: Duration) {
        jobs.truncate(reserved);
        self.occupied -= reserved - jobs.len();
        self.has_backlog = jobs.len() == reserved;
        if !jobs.is_empty() && (self.held.is_empty() || sent < self.last_renewal) {
            self.last_renewal = sent;
        }
        for job in jobs {
            let receipt = job.receipt;
            self.held.insert(receipt.token, Held { receipt, since: sent, is_ending: false });
            self.ready.push_back(job);
        }
        if self.is_closed() {
            self.return_unstarted();
        }
    }

    /// Returns the next job for the program, unless it has too little time left and needs a renewal.
    pub(super) fn start(&mut self, now: Duration) -> Option<Taken> {
        let next = self.ready.front()?.receipt;
        self.holds(next, now + self.timeout / RENEWALS).then(|| self.ready.pop_front())?
    }

    /// Returns all deliveries if their renewal is due.
    pub(super) fn begin_renewal(&mut self, now: Duration) -> Option<Vec<Receipt>> {
        if self.held.is_empty() || now < self.last_renewal + self.timeout / RENEWALS {
            return None;
        }
        self.last_renewal = now;
        Some(self.held.values().map(|held| held.receipt).collect())
    }

    /// Records when a successful renewal was sent, or with `None` that the delivery has ended.
    pub(super) fn on_renewal(&mut self, receipt: Receipt, sent: Option<Duration>) {
        let Some(held) = self.held.get_mut(&receipt.token) else { return };
        if let Some(sent) = sent {
            held.since = sent.max(held.since);
            return;
        }
        self.held.remove(&receipt.token);
        if let Some(at) = self.ready.iter().position(|job| job.receipt == receipt) {
            self.ready.remove(at);
            self.occupied -= 1;
        }
    }

    /// Frees the slot of a job, and queues its report unless a transaction has ended it. The job is
    /// renewed until the report is settled, which may take several nodes.
    pub(super) fn end(&mut self, receipt: Receipt, ending: Option<(Report, Reply)>) {
        self.occupied -= 1;
        self.count_drop(matches!(ending, Some((Report::Drop(None), _))));
        let Some((report, reply)) = ending.filter(|_| self.phase != Phase::Abandoned) else {
            self.held.remove(&receipt.token);
            return;
        };
        self.held.entry(receipt.token).and_modify(|held| held.is_ending = true);
        self.ending += 1;
        self.endings.0.push((receipt, report));
        self.endings.1.push(reply);
    }

    pub(super) fn take_endings(&mut self) -> Option<Endings> {
        (!self.endings.0.is_empty()).then(|| std::mem::take(&mut self.endings))
    }

    /// Forgets a job whose ending has a result. If that is a failure, its deadline returns it.
    pub(super) fn on_settled(&mut self, receipt: Receipt) {
        self.ending -= 1;
        self.held.remove(&receipt.token);
    }

    pub(super) fn close(&mut self) {
        if self.phase == Phase::Open {
            self.phase = Phase::Closed;
            self.return_unstarted();
        }
    }

    pub(super) fn abandon(&mut self) -> Option<Endings> {
        self.phase = Phase::Abandoned;
        self.held.clear();
        self.take_endings()
    }

    /// A job that is ending needs no slot, so that the next take and its report share a commit. As many
    /// jobs can be ending as there are slots.
    fn room(&self) -> usize {
        let busy = self.occupied + self.ending.saturating_sub(self.slots);
        if self.is_closed() { 0 } else { self.slots.saturating_sub(busy) }
    }

    fn return_unstarted(&mut self) {
        while let Some(job) = self.ready.pop_front() {
            self.end(job.receipt, Some((Report::Postpone(0), oneshot::channel().0)));
        }
    }

    fn count_drop(&mut self, is_drop: bool) {
        self.drops = if is_drop { self.drops.saturating_add(1) } else { u32::MAX };
        if self.drops == SUSPICIOUS_DROPS {
            tracing::warn!(
                "probable mistake: a worker has confirmed no job, so its jobs are delivered again; call \
                 `confirm()` on each job that is done"
            );
        }
    }
}
