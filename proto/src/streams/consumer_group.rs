//! A consumer group: the workers that share a producer's items under one name.
//!
//! ```text
//!          ┌──────────── redelivery ◄── rejected, or worker lost
//!          ▼                                    ▲
//! log ─► assign ─► the least loaded worker ─────┴──► confirmed
//! ```
//!
//! An item that was assigned and not yet confirmed is a *job*. Jobs are stored here, outside the
//! log, so that a long job does not keep the log from being trimmed. [`redelivery`] handles failed jobs,
//! [`stalled_workers`] takes unstarted jobs back from stalled workers, and [`silent_workers`] finds
//! those that lose their repeatable jobs.

mod exclusion;
mod invariants;
mod redelivery;
mod silent_workers;
mod stalled_workers;

use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;

pub(super) use self::exclusion::{Vacancy, VacancyCause};
use self::{redelivery::History, stalled_workers::Activity};
use super::{
    DeadLetterReason,
    frames::{Credit, Settle},
    item,
    log::{Cursor, Log, Slice},
    withheld::Withheld,
};
use crate::{
    ids::{PeerId, SubscriptionId},
    inspect::JobQueue,
    limits,
    support::sorted::{SortedMap, SortedSet},
    time::{Instant, earliest},
    why::Reason,
};

/// The item size from which a job shares its batch's memory. Smaller items are copied, so that one
/// of them does not keep a whole batch alive.
const ZERO_COPY_MIN: usize = limits::BATCH_BYTES as usize / 4;

/// A consumer group: its workers and their unconfirmed jobs.
#[derive(Debug, Default)]
pub(super) struct ConsumerGroup {
    /// The log position of the next item that has never been assigned.
    pub(super) cursor: Cursor,
    /// The first item that the group lost when it was evicted, until a job reports the gap (STR-47).
    pub(super) lost_from: Option<u64>,
    /// The first item that the group got or counted (STR-54).
    pub(super) first_due: u64,
    pub(super) vacancy: Option<Vacancy>,
    pub(super) withheld: Withheld,
    jobs: SortedMap<u64, Job>,
    /// Payload bytes of all jobs.
    bytes: u64,
    /// The number and the payload bytes of the jobs that have failed before.
    failing: Credit,
    /// Unassigned jobs, ordered by their redelivery time. A late acknowledgement leaves a stale
    /// entry here and in `undecoded`.
    retry_queue: SortedSet<(Instant, u64)>,
    /// Jobs that wait for a worker that can decode them, keyed by an increasing queue number.
    undecoded: SortedMap<u64, u64>,
    next_position: u64,
    /// The nodes that are running a suspect job on its own, with the job's number and the end of
    /// that isolation.
    isolating: SortedMap<PeerId, (u64, Instant)>,
    /// When to look for stalled workers, expired isolations and undecodable jobs.
    pub(super) check_at: Option<Instant>,
    /// How long a worker may be silent if jobs are repeatable, and when to look for one that was.
    silence: Option<Duration>,
    pub(super) silence_check_at: Option<Instant>,
    /// The delivery limit. Without one, no job is dead-lettered.
    max_deliveries: Option<u32>,
    /// The jobs that were dead-lettered in the current step.
    pub(super) dead: Vec<DeadLetter>,
    /// The number of jobs that were ever dead-lettered.
    dead_letters: u64,
    workers: SortedMap<SubscriptionId, Worker>,
    /// The workers with free capacity, ordered by fewest jobs and then longest wait.
    ready: SortedSet<ReadyKey>,
    /// The number of assignments so far, which orders the workers' turns.
    turns: u64,
    /// When the last worker left, if the group is empty.
    pub(super) empty_since: Option<Instant>,
}

/// A worker's sort key in the ready queue: its job count, its last turn and its id.
type ReadyKey = (usize, u64, SubscriptionId);

/// An item that was assigned to a worker and is not confirmed yet.
#[derive(Debug)]
struct Job {
    /// The length-prefixed item.
    item: Bytes,
    payload: u32,
    /// The number of times that the job has been delivered.
    deliveries: u32,
    /// The worker that the job is or was last assigned to.
    worker: SubscriptionId,
    /// True while the worker must still notify the producer before it starts the job.
    gated: bool,
    /// The number of items that were evicted right before this one (STR-44).
    skipped: u64,
    offered_at: Instant,
    history: History,
}

/// A job that was dead-lettered.
#[derive(Debug)]
pub(super) struct DeadLetter {
    pub(super) number: u64,
    pub(super) deliveries: u32,
    pub(super) reason: DeadLetterReason,
    pub(super) item: Bytes,
}

#[derive(Debug)]
struct Worker {
    peer: PeerId,
    window: Credit,
    jobs: SortedSet<u64>,
    bytes: u64,
    turn: u64,
    /// When the worker joined or last got a job.
    served_at: Instant,
    /// When the worker last finished or returned a job, or got one while it had none.
    busy_since: Instant,
    /// True while the worker's channel is full.
    blocked: bool,
    ready_key: Option<ReadyKey>,
    /// The first position in `undecoded` that has not been offered to this worker.
    position: u64,
    activity: Activity,
}

impl Worker {
    fn has_room(&self) -> bool {
        let room = (self.jobs.len() as u64) < self.window.items && self.bytes < self.window.bytes;
        room && !self.blocked && !self.is_paused()
    }

    const fn is_paused(&self) -> bool {
        self.activity.paused
    }
}

/// A batch of jobs assigned to one worker.
#[derive(Debug)]
pub(super) struct Assignment {
    pub(super) to: SubscriptionId,
    /// The delivery count of these jobs, including this delivery.
    pub(super) deliveries: u32,
    pub(super) items: Slice,
    /// True if the items come from the log. A released job is not fresh, but has one delivery.
    pub(super) fresh: bool,
    /// True if the worker is told at once that it may start the job.
    pub(super) proceeds: bool,
    /// The range of preceding items that were evicted while the group had no workers. It is
    /// repeated with every delivery, because the worker may not have learned of it.
    pub(super) gap: Option<(u64, u64)>,
}

impl ConsumerGroup {
    /// Creates an empty consumer group that starts at `cursor`.
    pub(super) fn new(
        cursor: Cursor,
        max_deliveries: Option<u32>,
        silence: Option<Duration>,
    ) -> Self {
        Self { cursor, silence, max_deliveries, ..Self::default() }
    }

    /// Adds a worker with this limit on unconfirmed items and bytes.
    pub(super) fn join(&mut self, id: SubscriptionId, peer: PeerId, window: Credit, now: Instant) {
        let worker = Worker {
            peer,
            window,
            jobs: SortedSet::new(),
            bytes: 0,
            turn: self.turns,
            served_at: now,
            busy_since: now,
            blocked: false,
            ready_key: None,
            position: 0,
            activity: Activity::new(),
        };
        self.workers.insert(id, worker);
        self.empty_since = None;
        self.update_ready(id);
    }

    /// Removes a worker and requeues its jobs.
    pub(super) fn leave(&mut self, id: SubscriptionId, now: Instant) {
        let Some(worker) = self.workers.remove(&id) else { return };
        if let Some(ready_key) = worker.ready_key {
            self.ready.remove(&ready_key);
        }
        for number in worker.jobs {
            self.end_isolation(worker.peer, number);
            self.on_lost(number, now);
        }
        if self.workers.is_empty() {
            self.empty_since = Some(now);
        }
        self.dead_letter_undecodable(now);
    }

    /// Returns true if a worker has unconfirmed jobs.
    pub(super) fn is_busy(&self, id: SubscriptionId) -> bool {
        self.workers.get(&id).is_some_and(|worker| !worker.jobs.is_empty())
    }

    /// Records whether a worker's channel is full.
    pub(super) fn block(&mut self, id: SubscriptionId, blocked: bool) {
        if let Some(worker) = self.workers.get_mut(&id)
            && worker.blocked != blocked
        {
            worker.blocked = blocked;
            self.update_ready(id);
        }
    }

    /// WIN-07: changes a worker's prefetch window. Jobs beyond a smaller window stay with the worker.
    pub(super) fn resize(&mut self, id: SubscriptionId, window: Credit) {
        if let Some(worker) = self.workers.get_mut(&id) {
            worker.window = window;
            self.update_ready(id);
        }
    }

    /// Removes the jobs that a worker confirmed, or requeues those that it rejected.
    pub(super) fn settle(&mut self, id: SubscriptionId, ack: Settle, now: Instant) {
        let Settle { done, deliveries, first, last } = ack;
        let Some(worker) = self.workers.get(&id) else { return };
        for number in worker.jobs.range(first..=last).copied().collect::<Vec<_>>() {
            if self.jobs.get(&number).is_none_or(|job| job.deliveries != deliveries) {
                continue;
            }
            self.take_from(id, number, now);
            if done {
                self.remove(number);
            } else {
                self.on_failed(number, now);
            }
        }
        self.update_ready(id);
    }

    /// Unassigns a job from a worker, which the caller must then requeue with `update_ready`. Returns
    /// `false` if the worker does not have it.
    fn take_from(&mut self, id: SubscriptionId, number: u64, now: Instant) -> bool {
        let (Some(worker), Some(job)) = (self.workers.get_mut(&id), self.jobs.get(&number)) else {
            return false;
        };
        if !worker.jobs.remove(&number) {
            return false;
        }
        worker.bytes -= u64::from(job.payload);
        worker.busy_since = now;
        worker.activity.on_progress(now, worker.jobs.is_empty());
        let peer = worker.peer;
        self.end_isolation(peer, number);
        self.check_alone(peer);
        true
    }

    /// Removes an unassigned job.
    fn remove(&mut self, number: u64) -> Option<Job> {
        let job = self.jobs.remove(&number)?;
        self.bytes -= u64::from(job.payload);
        if job.history.failed {
            self.failing.items -= 1;
            self.failing.bytes -= u64::from(job.payload);
        }
        Some(job)
    }

    /// Assigns the next jobs to a worker, if there are any and a worker has capacity.
    pub(super) fn assign(&mut self, log: &Log, now: Instant) -> Option<Assignment> {
        let (has, _, first) = *self.ready.first()?;
        while let Some(&(due, number)) = self.retry_queue.first().filter(|(due, _)| *due <= now) {
            self.retry_queue.remove(&(due, number));
            if let Some(job) = self.jobs.get(&number) {
                // Another worker than the last one is preferred.
                let other = self.ready.iter().map(|(_, _, id)| *id).find(|id| *id != job.worker);
                return Some(self.redeliver(number, other.unwrap_or(first), now));
            }
        }
        if let Some((number, to)) = self.next_undecoded() {
            return Some(self.redeliver(number, to, now));
        }
        // An idle worker gets a job beyond the limit, or large items would leave workers idle. But
        // a worker that fails every job is idle again at once.
        let full = self.jobs.len() >= limits::JOBS || self.bytes >= limits::JOBS_BYTES;
        if full && (has > 0 || self.is_failing()) {
            return None;
        }
        let asked = self.lost_from.unwrap_or(self.cursor.seq);
        if self.cursor.seq < log.first() {
            self.cursor = log.seek(log.first());
        }
        let gap = (asked < self.cursor.seq).then(|| (asked, self.cursor.seq - 1));
        // Few items are spread over the workers; many go in runs.
        let each = (log.next() - self.cursor.seq) / self.ready.len() as u64;
        let allowed = self.withheld.next_allowed(self.cursor.seq);
        debug_assert_eq!(allowed.start.min(log.next()), self.cursor.seq, "a withheld item is next");
        let each = each.min(allowed.end - allowed.start);
        let worker = &self.workers[&first];
        let room = Credit {
            items: worker.window.items - worker.jobs.len() as u64,
            bytes: worker.window.bytes - worker.bytes,
        };
        let items = log.take(&mut self.cursor, each.clamp(1, room.items), room.bytes, true)?;
        self.lost_from = None;
        self.store_jobs(first, &items, log.offered_at(items.first).unwrap_or(now));
        self.assign_to(first, &items, now);
        if let Some(job) = gap.and_then(|_| self.jobs.get_mut(&items.first)) {
            job.skipped = items.first - asked;
        }
        Some(Assignment { to: first, deliveries: 1, items, gap, fresh: true, proceeds: false })
    }

    /// Redelivers a job to a worker.
    fn redeliver(&mut self, number: u64, to: SubscriptionId, now: Instant) -> Assignment {
        let job =
            self.jobs.get_mut(&number).expect("every number in the retry queue belongs to a job");
        job.deliveries = job.deliveries.saturating_add(1);
        job.worker = to;
        job.gated = job.deliveries > 1;
        let (deliveries, payload, data) =
            (job.deliveries, u64::from(job.payload), job.item.clone());
        let items = Slice { first: number, items: 1, payload, data };
        let gap = (job.skipped > 0).then(|| (number - job.skipped, number - 1));
        let proceeds = job.gated && self.proceeds_unasked(deliveries);
        self.assign_to(to, &items, now);
        self.begin_isolation(to, number, now);
        Assignment { to, deliveries, items, gap, fresh: false, proceeds }
    }

    /// Stores newly assigned items as unconfirmed jobs.
    fn store_jobs(&mut self, to: SubscriptionId, items: &Slice, offered_at: Instant) {
        let (mut at, data) = (0, &items.data);
        for number in items.first..items.first + u64::from(items.items) {
            let (start, length) =
                item::locate(data, at).expect("batches are checked when they are appended");
            let whole = at..start + length;
            at = whole.end;
            let item = if whole.len() >= ZERO_COPY_MIN {
                data.slice(whole)
            } else {
                Bytes::copy_from_slice(&data[whole])
            };
            let (payload, history) = (length as u32, History::default());
            let job = Job {
                item,
                payload,
                deliveries: 1,
                worker: to,
                gated: false,
                skipped: 0,
                offered_at,
                history,
            };
            self.jobs.insert(number, job);
        }
        self.bytes += items.payload;
    }

    /// Assigns jobs to a worker, and moves it to the back of the ready queue.
    fn assign_to(&mut self, to: SubscriptionId, items: &Slice, now: Instant) {
        self.turns += 1;
        if let Some(worker) = self.workers.get_mut(&to) {
            if worker.jobs.is_empty() {
                worker.busy_since = now;
                let deadline = self.silence.map(|silence| now + silence);
                self.silence_check_at = self.silence_check_at.or(deadline);
            }
            worker.jobs.extend(items.first..items.first + u64::from(items.items));
            worker.bytes += items.payload;
            (worker.turn, worker.served_at) = (self.turns, now);
            self.check_at = earliest([self.check_at, Some(worker.activity.on_delivery(now))]);
        }
        self.update_ready(to);
    }

    /// Updates a worker's position in the ready queue, or removes it if it has no capacity.
    fn update_ready(&mut self, id: SubscriptionId) {
        let Some(worker) = self.workers.get_mut(&id) else { return };
        let ready = worker.has_room() && !self.isolating.contains_key(&worker.peer);
        let ready_key = ready.then_some((worker.jobs.len(), worker.turn, id));
        if let Some(old) = core::mem::replace(&mut worker.ready_key, ready_key) {
            self.ready.remove(&old);
        }
        self.ready.extend(ready_key);
    }

    /// Returns the next redelivery time after `now`.
    pub(super) fn next_due(&self, now: Instant) -> Option<Instant> {
        self.retry_queue.range((now, u64::MAX)..).next().map(|(due, _)| *due)
    }

    /// True if all items before `upto` are confirmed.
    pub(super) fn has_done(&self, upto: u64) -> bool {
        self.first_unconfirmed() >= upto
    }

    /// The number of the first item that is not confirmed.
    pub(super) fn first_unconfirmed(&self) -> u64 {
        self.jobs.first_key_value().map_or(self.cursor.seq, |(number, _)| *number)
    }

    /// Returns the number of items that are assigned to workers and not yet confirmed.
    pub(super) fn unconfirmed(&self) -> usize {
        self.jobs.len()
    }

    /// Returns the group's counts for an inspection report.
    pub(super) fn inspect(&self, name: &str, log: &Log, now: Instant) -> JobQueue {
        let next = self.cursor.seq.max(log.first());
        let unacknowledged = self.workers.values().map(|worker| worker.jobs.len() as u64).sum();
        // Jobs are numbered in the order in which they were offered, and precede the cursor.
        let oldest = self.jobs.values().next().map(|job| job.offered_at);
        let oldest = oldest.or_else(|| log.offered_at(next));
        JobQueue {
            paused: false,
            name: name.into(),
            backlog: (log.next() - next + self.jobs.len() as u64).saturating_sub(unacknowledged),
            unacknowledged,
            oldest_ms: oldest.map(|at| now.since(at).as_millis() as u64),
            workers: self.workers.len() as u64,
            dead_letters: self.dead_letters,
        }
    }

    pub(super) const fn failed_jobs(&self) -> u64 {
        self.failing.items
    }

    /// Returns a worker's state for diagnostics.
    pub(super) fn reason(&self, id: SubscriptionId) -> Reason {
        let Some(worker) = self.workers.get(&id) else { return Reason::Connected };
        let jobs = worker.jobs.len() as u64;
        match self.undecodable_for(id) {
            _ if worker.is_paused() => Reason::Stalled(jobs),
            0 if self.is_failing() => Reason::JobsFailing(self.failing.items),
            0 if worker.has_room() => Reason::Connected,
            0 => Reason::Working(jobs),
            undecodable => Reason::CannotDecode(undecodable),
        }
    }

    /// Returns the subscription ids of the group's workers.
    pub(super) fn workers(&self) -> impl Iterator<Item = SubscriptionId> + '_ {
        self.workers.keys().copied()
    }

    /// True if there is no worker.
    pub(super) fn is_empty(&self) -> bool {
        self.workers.is_empty()
    }

    /// Removes and returns all unconfirmed jobs with their sequence numbers.
    pub(super) fn take_jobs(&mut self) -> impl Iterator<Item = (u64, Bytes)> + use<> {
        self.retry_queue.clear();
        self.undecoded.clear();
        core::mem::take(&mut self.jobs).into_iter().map(|(number, job)| (number, job.item))
    }
}
