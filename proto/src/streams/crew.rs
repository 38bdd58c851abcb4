//! A crew: the consumers of one producer that share its items under one name.
//!
//! ```text
//!          ┌──────────── due again ◄── given back, worker gone
//!          ▼                                    ▲
//! log ─► deal ─► the worker with the fewest ────┴──► confirmed
//! ```
//!
//! An item that was handed out and not confirmed is a *job*. Jobs are kept here, apart from the log, so that a long one
//! does not hold the log behind it. [`retry`] decides what becomes of a job that comes back, and [`recall`] when a worker has to
//! return jobs that it has not started.

mod recall;
mod retry;

use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};

use bytes::Bytes;

use self::{recall::Activity, retry::History};
use super::{
    DeadLetterReason,
    frames::{Credit, Settle},
    item,
    log::{Cursor, Log, Slice},
};
use crate::{
    ids::{PeerId, SubscriptionId},
    limits,
    time::{Instant, earliest},
    why::Reason,
};

/// Items from this size on are kept as a part of their batch; smaller ones are copied, so that one of them does not keep
/// a whole batch in memory.
const SHARED_FROM: usize = limits::BATCH_BYTES as usize / 4;

/// The workers of one name, and what they have between them.
#[derive(Debug)]
pub(super) struct Crew {
    /// The place in the log of the next item that no worker has had.
    pub(super) cursor: Cursor,
    jobs: BTreeMap<u64, Job>,
    /// Payload bytes of all jobs.
    bytes: u64,
    /// Jobs that nobody has, by the time from which on they are handed out again. A late acknowledgement leaves its
    /// entry behind, here and in `undecoded`.
    back: BTreeSet<(Instant, u64)>,
    /// Jobs that wait for a worker that can decode them, by a ticket that rises with each.
    undecoded: BTreeMap<u64, u64>,
    tickets: u64,
    /// Nodes that have an isolated job: its number, and until when they get no other.
    isolating: BTreeMap<PeerId, (u64, Instant)>,
    /// When to look for stalled workers, expired isolations and undecodable jobs.
    pub(super) check_at: Option<Instant>,
    /// The delivery limit. Without one no job is given up.
    max_deliveries: Option<u32>,
    /// Jobs that were given up in the present step.
    pub(super) dead: Vec<Dead>,
    workers: BTreeMap<SubscriptionId, Worker>,
    /// Workers with room, the one with the fewest jobs first, and of these the one that has waited longest.
    ready: BTreeSet<Place>,
    /// Number of times that something was handed out.
    turns: u64,
    /// Since when there is no worker.
    pub(super) empty_since: Option<Instant>,
    /// True if the producer waits for the crew: always while it has workers, and for a while longer.
    pub(super) holds: bool,
}

/// A worker's place in the queue for items: its jobs, its last turn.
type Place = (usize, u64, SubscriptionId);

/// An item that was handed out and not confirmed.
#[derive(Debug)]
struct Job {
    /// The item with its length in front.
    item: Bytes,
    payload: u32,
    /// Number of times that it was handed out.
    deliveries: u32,
    /// The worker that has it, or had it last.
    worker: SubscriptionId,
    /// True while the worker has to ask before it starts the job, and has not.
    gated: bool,
    history: History,
}

/// A job that was given up.
#[derive(Debug)]
pub(super) struct Dead {
    pub(super) number: u64,
    pub(super) deliveries: u32,
    pub(super) reason: DeadLetterReason,
    pub(super) item: Bytes,
}

#[derive(Debug)]
struct Worker {
    peer: PeerId,
    window: Credit,
    jobs: BTreeSet<u64>,
    bytes: u64,
    turn: u64,
    /// When the worker joined or last got a job.
    served_at: Instant,
    /// True while the worker's channel takes no more.
    blocked: bool,
    place: Option<Place>,
    /// The first ticket in `undecoded` that was not considered for this worker.
    ticket: u64,
    /// `None` for a worker that is not tracked.
    activity: Option<Activity>,
}

impl Worker {
    fn has_room(&self) -> bool {
        let room = (self.jobs.len() as u64) < self.window.items && self.bytes < self.window.bytes;
        room && !self.blocked && !self.is_paused()
    }

    fn is_paused(&self) -> bool {
        self.activity.as_ref().is_some_and(|activity| activity.paused)
    }
}

/// Items for one worker.
#[derive(Debug)]
pub(super) struct Handout {
    pub(super) to: SubscriptionId,
    /// Number of times that these items were handed out, this time included.
    pub(super) deliveries: u32,
    pub(super) items: Slice,
    /// The first and last item in front of them that left the tail while nobody was there.
    pub(super) gap: Option<(u64, u64)>,
}

impl Crew {
    /// A crew without workers, whose first item is at `cursor`.
    pub(super) const fn new(cursor: Cursor, max_deliveries: Option<u32>) -> Self {
        Self {
            cursor,
            jobs: BTreeMap::new(),
            bytes: 0,
            back: BTreeSet::new(),
            undecoded: BTreeMap::new(),
            tickets: 0,
            isolating: BTreeMap::new(),
            check_at: None,
            max_deliveries,
            dead: Vec::new(),
            workers: BTreeMap::new(),
            ready: BTreeSet::new(),
            turns: 0,
            empty_since: None,
            holds: true,
        }
    }

    /// Adds a worker that takes so many unconfirmed items and bytes.
    pub(super) fn join(
        &mut self,
        id: SubscriptionId,
        peer: PeerId,
        window: Credit,
        tracked: bool,
        now: Instant,
    ) {
        let worker = Worker {
            peer,
            window,
            jobs: BTreeSet::new(),
            bytes: 0,
            turn: self.turns,
            served_at: now,
            blocked: false,
            place: None,
            ticket: 0,
            activity: tracked.then(Activity::new),
        };
        self.workers.insert(id, worker);
        (self.empty_since, self.holds) = (None, true);
        self.seat(id);
    }

    /// Removes a worker; others get its jobs.
    pub(super) fn leave(&mut self, id: SubscriptionId, now: Instant) {
        let Some(worker) = self.workers.remove(&id) else { return };
        if let Some(place) = worker.place {
            self.ready.remove(&place);
        }
        for number in worker.jobs {
            self.end_isolation(worker.peer, number);
            self.on_lost(number, now);
        }
        if self.workers.is_empty() {
            self.empty_since = Some(now);
        }
        self.give_up_undecodable(now);
    }

    /// Notes whether the channel of a worker takes no more.
    pub(super) fn block(&mut self, id: SubscriptionId, blocked: bool) {
        if let Some(worker) = self.workers.get_mut(&id)
            && worker.blocked != blocked
        {
            worker.blocked = blocked;
            self.seat(id);
        }
    }

    /// Ends jobs that a worker has done, or takes back what it did not do.
    pub(super) fn settle(&mut self, id: SubscriptionId, word: Settle, now: Instant) {
        let Settle { done, deliveries, first, last } = word;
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
        self.seat(id);
    }

    /// Takes a job from a worker, which the caller seats again. False if the worker does not have it.
    fn take_from(&mut self, id: SubscriptionId, number: u64, now: Instant) -> bool {
        let (Some(worker), Some(job)) = (self.workers.get_mut(&id), self.jobs.get(&number)) else {
            return false;
        };
        if !worker.jobs.remove(&number) {
            return false;
        }
        worker.bytes -= u64::from(job.payload);
        if let Some(activity) = &mut worker.activity {
            activity.on_progress(now, worker.jobs.is_empty());
        }
        let peer = worker.peer;
        self.end_isolation(peer, number);
        self.check_alone(peer);
        true
    }

    /// Forgets a job that no worker has.
    fn remove(&mut self, number: u64) -> Option<Job> {
        let job = self.jobs.remove(&number)?;
        self.bytes -= u64::from(job.payload);
        Some(job)
    }

    /// The next items to hand out, if there are any and a worker has room.
    pub(super) fn deal(&mut self, log: &Log, now: Instant) -> Option<Handout> {
        let (has, _, first) = *self.ready.first()?;
        while let Some(&(due, number)) = self.back.first().filter(|(due, _)| *due <= now) {
            self.back.remove(&(due, number));
            if let Some(job) = self.jobs.get(&number) {
                // Another worker than the last one is preferred.
                let other = self.ready.iter().map(|(_, _, id)| *id).find(|id| *id != job.worker);
                return Some(self.deal_again(number, other.unwrap_or(first), now));
            }
        }
        if let Some((number, to)) = self.next_undecoded() {
            return Some(self.deal_again(number, to, now));
        }
        // Whoever has nothing to do gets something in any case, or large items would leave workers idle. But workers that
        // decode nothing are always idle.
        let full = self.jobs.len() >= limits::JOBS || self.bytes >= limits::JOBS_BYTES;
        if full && (has > 0 || !self.undecoded.is_empty()) {
            return None;
        }
        let asked = self.cursor.seq;
        if asked < log.first() {
            self.cursor = log.seek(log.first());
        }
        let gap = (asked < self.cursor.seq).then(|| (asked, self.cursor.seq - 1));
        // Few items are spread over the workers; many go in runs.
        let each = (log.next() - self.cursor.seq) / self.ready.len() as u64;
        let worker = &self.workers[&first];
        let room = Credit {
            items: worker.window.items - worker.jobs.len() as u64,
            bytes: worker.window.bytes - worker.bytes,
        };
        let items = log.take(&mut self.cursor, each.clamp(1, room.items), room.bytes, true)?;
        self.keep(first, &items, now);
        Some(Handout { to: first, deliveries: 1, items, gap })
    }

    /// Hands out a job again.
    fn deal_again(&mut self, number: u64, to: SubscriptionId, now: Instant) -> Handout {
        let job = self.jobs.get_mut(&number).expect("what is due again is a job");
        job.deliveries = job.deliveries.saturating_add(1);
        job.worker = to;
        job.gated = job.deliveries > 1 && self.workers[&to].activity.is_some();
        let (deliveries, payload, data) =
            (job.deliveries, u64::from(job.payload), job.item.clone());
        let items = Slice { first: number, items: 1, payload, data };
        self.give(to, &items, now);
        self.begin_isolation(to, number, now);
        Handout { to, deliveries, items, gap: None }
    }

    /// Remembers items that are handed out for the first time.
    fn keep(&mut self, to: SubscriptionId, items: &Slice, now: Instant) {
        let (mut at, data) = (0, &items.data);
        for number in items.first..items.first + u64::from(items.items) {
            let (start, length) =
                item::locate(data, at).expect("batches are checked when they are appended");
            let whole = at..start + length;
            at = whole.end;
            let item = if whole.len() >= SHARED_FROM {
                data.slice(whole)
            } else {
                Bytes::copy_from_slice(&data[whole])
            };
            let (payload, history) = (length as u32, History::default());
            let job = Job { item, payload, deliveries: 1, worker: to, gated: false, history };
            self.jobs.insert(number, job);
        }
        self.bytes += items.payload;
        self.give(to, items, now);
    }

    /// Counts jobs for a worker, which goes to the end of the queue.
    fn give(&mut self, to: SubscriptionId, items: &Slice, now: Instant) {
        self.turns += 1;
        if let Some(worker) = self.workers.get_mut(&to) {
            worker.jobs.extend(items.first..items.first + u64::from(items.items));
            worker.bytes += items.payload;
            (worker.turn, worker.served_at) = (self.turns, now);
            if let Some(activity) = &mut worker.activity {
                self.check_at = earliest([self.check_at, Some(activity.on_delivery(now))]);
            }
        }
        self.seat(to);
    }

    /// Gives a worker its present place in the queue, or none.
    fn seat(&mut self, id: SubscriptionId) {
        let Some(worker) = self.workers.get_mut(&id) else { return };
        let ready = worker.has_room() && !self.isolating.contains_key(&worker.peer);
        let place = ready.then_some((worker.jobs.len(), worker.turn, id));
        if let Some(old) = core::mem::replace(&mut worker.place, place) {
            self.ready.remove(&old);
        }
        self.ready.extend(place);
    }

    /// The moment after `now` at which a job that came back is due again.
    pub(super) fn next_due(&self, now: Instant) -> Option<Instant> {
        self.back.range((now, u64::MAX)..).next().map(|(due, _)| *due)
    }

    /// True if all items before `upto` are confirmed.
    pub(super) fn has_done(&self, upto: u64) -> bool {
        self.first_unconfirmed() >= upto
    }

    /// The number of the first item that is not confirmed.
    pub(super) fn first_unconfirmed(&self) -> u64 {
        self.jobs.first_key_value().map_or(self.cursor.seq, |(number, _)| *number)
    }

    /// The number of items that are handed out and not confirmed.
    pub(super) fn unconfirmed(&self) -> usize {
        self.jobs.len()
    }

    /// The state of a worker, for `why`.
    pub(super) fn reason(&self, id: SubscriptionId) -> Reason {
        let Some(worker) = self.workers.get(&id) else { return Reason::Connected };
        let jobs = worker.jobs.len() as u64;
        match self.undecodable_for(id) {
            _ if worker.is_paused() => Reason::Stalled(jobs),
            0 if worker.has_room() => Reason::Connected,
            0 => Reason::Working(jobs),
            undecodable => Reason::CannotDecode(undecodable),
        }
    }

    /// The workers.
    pub(super) fn workers(&self) -> impl Iterator<Item = SubscriptionId> + '_ {
        self.workers.keys().copied()
    }

    /// True if there is no worker.
    pub(super) fn is_empty(&self) -> bool {
        self.workers.is_empty()
    }

    /// Takes the jobs that nobody did, with their numbers.
    pub(super) fn take_jobs(&mut self) -> impl Iterator<Item = (u64, Bytes)> + use<> {
        self.back.clear();
        self.undecoded.clear();
        core::mem::take(&mut self.jobs).into_iter().map(|(number, job)| (number, job.item))
    }
}
