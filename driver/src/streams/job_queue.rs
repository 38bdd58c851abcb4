//! A worker's job queue, shared between its handle and the event loop.

use std::{
    collections::VecDeque,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use mosaik_proto::{
    PeerId,
    ids::{ConsumerId, SubscriptionId},
    internal::sorted::{SortedMap, SortedSet},
    node,
    streams::{Claim, JobStatus, JobUpdate, Jobs, Request, item},
    time::Instant,
};

use super::corridor::stage_inputs::StageInputs;
use crate::shared::PROBLEM_LIFETIME;
use crate::sync::receive_queue::{ReceiveQueue, State};

/// The settings of a worker.
#[derive(Clone, Debug)]
pub(crate) struct WorkerConfig {
    /// The name of the worker's consumer group.
    pub(crate) group: String,
    pub(crate) ack_timeout: Option<Duration>,
    /// The unconfirmed inputs, if the worker is a stage of a corridor.
    pub(crate) stage: Option<Arc<StageInputs>>,
}

/// A job that the worker has received and the application has not started yet.
#[derive(Debug)]
struct Prefetched {
    claim: Claim,
    peer: PeerId,
    item: Bytes,
    gate: Gate,
}

/// Whether the application may take a job (STR-36).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Gate {
    Open,
    /// The job may start only after the producer has recorded the delivery attempt.
    Closed,
    /// The worker is waiting for the producer to record the delivery attempt.
    Requested,
}

/// A range of consecutive jobs with the same outcome, from the claim's number to `last`.
#[derive(Clone, Copy, Debug)]
struct Outcome {
    from: Claim,
    last: u64,
    done: bool,
}

impl Outcome {
    /// Returns `true` if this outcome confirms the claim's job, in this or an earlier delivery.
    fn ends(&self, claim: &Claim) -> bool {
        let Claim { number, deliveries, .. } = self.from;
        let same = Claim { number, deliveries, ..*claim } == self.from;
        self.done && same && (number..=self.last).contains(&claim.number)
    }
}

/// The worker's bookkeeping, protected by the same lock as its queued jobs.
#[derive(Debug, Default)]
struct Bookkeeping {
    /// Confirmations and failures of jobs that have not been reported to the core yet.
    outcomes: Vec<Outcome>,
    /// The number of queued jobs that are redeliveries.
    repeated: usize,
    /// Requests to start or release jobs that have not been passed to the core yet, in order.
    updates: Vec<(Claim, JobUpdate)>,
    /// Acknowledgement deadlines that have not been passed to the core yet.
    deadlines: SortedMap<Claim, Duration>,
    /// Jobs that the application has and whose deadline is running.
    timed: SortedSet<Claim>,
    /// Subscriptions whose jobs were released. They move to `resumed` when the application asks for a job.
    paused: Vec<SubscriptionId>,
    resumed: Vec<SubscriptionId>,
    /// True once the worker takes no more jobs, and releases those that still arrive.
    stopped: bool,
    record: Record,
}

/// The best that a worker has done with a job so far (INS-07).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Record {
    #[default]
    Unknown,
    /// It has dropped so many jobs that had come back before, the last one at this time.
    DropsAgain(usize, Instant),
    Confirms,
}

/// A worker's prefetched jobs and unreported acknowledgements. The worker's window bounds both.
#[derive(Debug)]
pub(crate) struct JobQueue {
    config: WorkerConfig,
    arrived: ReceiveQueue<Prefetched, Bookkeeping>,
}

impl JobQueue {
    pub(crate) fn new(config: WorkerConfig) -> Self {
        Self { config, arrived: ReceiveQueue::default() }
    }

    /// Returns the name of the worker's consumer group.
    pub(crate) fn group(&self) -> &str {
        &self.config.group
    }

    pub(crate) fn stage(&self) -> Option<&StageInputs> {
        self.config.stage.as_deref()
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.arrived.lock().extra.stopped
    }

    /// Returns true if the worker has confirmed no job, and keeps dropping redelivered ones.
    pub(crate) fn never_confirms(&self, now: Instant) -> bool {
        /// More than a single job that fails until it is a dead letter usually causes.
        const DROPS: usize = 5;
        self.stage().is_none()
            && matches!(self.arrived.lock().extra.record,
                Record::DropsAgain(DROPS.., at) if now.since(at) < PROBLEM_LIFETIME)
    }

    /// Splits a batch into jobs and queues them, so that each can be acknowledged separately.
    pub(crate) fn put(&self, jobs: &Jobs, peer: PeerId) {
        let Jobs { subscription, incarnation, first, deliveries, .. } = *jobs;
        let gate = if jobs.gated { Gate::Closed } else { Gate::Open };
        for (number, item) in (first..).zip(item::Items::new(jobs.data.clone())) {
            let claim = Claim { subscription, incarnation, number, deliveries };
            let item = item.expect("the core delivers only complete items");
            self.put_one(Prefetched { claim, peer, item, gate });
        }
    }

    /// Queues a job, unless it is a redelivery of one whose confirmation has not been reported yet.
    fn put_one(&self, job: Prefetched) {
        self.arrived.deliver_if(job, |bookkeeping, Prefetched { claim, .. }| {
            if bookkeeping.stopped {
                bookkeeping.updates.push((*claim, JobUpdate::Release));
                return false;
            }
            let repeated = claim.deliveries > 1;
            let done = repeated && bookkeeping.outcomes.iter().any(|outcome| outcome.ends(claim));
            bookkeeping.repeated += usize::from(repeated && !done);
            !done
        });
    }

    /// Polls for the next job. Calls `notify_loop` if there are new requests for the core.
    pub(crate) fn next(
        &self,
        mut cx: Option<&mut Context<'_>>,
        notify_loop: impl Fn(),
    ) -> Poll<Option<(Claim, PeerId, Bytes)>> {
        loop {
            let next = self.pop(cx.as_deref_mut(), &notify_loop);
            let (Poll::Ready(Some((claim, peer, _))), Some(stage)) = (&next, self.stage()) else {
                return next;
            };
            if stage.start(*claim, *peer) {
                return next;
            }
            self.lift_deadline(*claim);
            notify_loop();
        }
    }

    fn pop(
        &self,
        cx: Option<&mut Context<'_>>,
        notify_loop: impl FnOnce(),
    ) -> Poll<Option<(Claim, PeerId, Bytes)>> {
        let (mut requested, mut timed) = (false, false);
        let ready = |bookkeeping: &mut Bookkeeping, first: Option<&mut Prefetched>| {
            requested = !bookkeeping.paused.is_empty();
            bookkeeping.resumed.append(&mut bookkeeping.paused);
            let Some(first) = first else { return false };
            if first.gate == Gate::Closed {
                (first.gate, requested) = (Gate::Requested, true);
                bookkeeping.updates.push((first.claim, JobUpdate::Start));
            }
            first.gate == Gate::Open
        };
        let next = self.arrived.poll_next_if(cx, ready, |bookkeeping, job| {
            bookkeeping.repeated -= usize::from(job.claim.deliveries > 1);
            if let Some(timeout) = self.config.ack_timeout {
                bookkeeping.timed.insert(job.claim);
                bookkeeping.deadlines.insert(job.claim, timeout);
                timed = true;
            }
        });
        if requested || timed {
            notify_loop();
        }
        next.map(|job| job.map(|job| (job.claim, job.peer, job.item)))
    }

    /// Extends a job's deadline, if it has one. Returns `false` if the job has expired or was lost.
    pub(crate) fn extend(&self, claim: Claim, time: Duration) -> bool {
        let bookkeeping = &mut self.arrived.lock().extra;
        let running = bookkeeping.timed.contains(&claim);
        if running {
            let pending = bookkeeping.deadlines.entry(claim).or_default();
            *pending = time.max(*pending);
        }
        running || self.config.ack_timeout.is_none()
    }

    /// COR-07: a processed input waits for the sink, which may take any time.
    fn lift_deadline(&self, claim: Claim) {
        if self.config.ack_timeout.is_some() {
            self.extend(claim, Duration::MAX);
        }
    }

    /// Applies a new status of a job. Returns `false` if this worker no longer has the job.
    pub(crate) fn set_status(&self, claim: Claim, status: JobStatus) -> bool {
        let mut arrived = self.arrived.lock();
        if status == JobStatus::TimedOut {
            return arrived.extra.timed.remove(&claim);
        }
        let requested = |job: &&mut Prefetched| job.claim == claim && job.gate == Gate::Requested;
        match (arrived.items.front_mut().filter(requested), status) {
            (Some(first), JobStatus::Granted) => first.gate = Gate::Open,
            (Some(_), _) => {
                arrived.items.pop_front();
                arrived.extra.repeated -= usize::from(claim.deliveries > 1);
            }
            // STR-70: a repeatable job is granted unasked, right after it has arrived.
            (None, JobStatus::Granted) => {
                let job = arrived.items.iter_mut().rfind(|job| job.claim == claim);
                let Some(job) = job else { return false };
                job.gate = Gate::Open;
            }
            (None, _) => return false,
        }
        drop(arrived);
        self.arrived.wake();
        true
    }

    /// STR-35: releases the waiting jobs of a subscription. Returns their number.
    pub(crate) fn recall(&self, subscription: SubscriptionId) -> usize {
        let mut arrived = self.arrived.lock();
        let released = Self::release(&mut arrived, |claim| claim.subscription == subscription);
        if released > 0 && !arrived.extra.paused.contains(&subscription) {
            arrived.extra.paused.push(subscription);
        }
        drop(arrived);
        // An application that is waiting has to resume the subscription.
        self.arrived.wake();
        released
    }

    /// Records that the application is done with a job. A stage confirms it later.
    pub(crate) fn finish(&self, claim: Claim, done: bool) {
        match self.stage() {
            Some(stage) if stage.finish(claim, done) => self.lift_deadline(claim),
            Some(_) => self.settle(claim, false),
            None => self.settle(claim, done),
        }
    }

    /// Returns a job without counting a failure, so that it keeps its place in the order.
    pub(crate) fn give_back(&self, claim: Claim) {
        self.arrived.lock().extra.updates.push((claim, JobUpdate::Release));
    }

    /// Records that a job was confirmed (`done`) or failed.
    pub(crate) fn settle(&self, from: Claim, done: bool) {
        let mut arrived = self.arrived.lock();
        if self.config.ack_timeout.is_some() {
            arrived.extra.timed.remove(&from);
            arrived.extra.deadlines.remove(&from);
        }
        let purge = done && arrived.extra.repeated > 0;
        if purge {
            // The item may have come again over a new link while this worker was at it.
            let done = Outcome { from, last: from.number, done };
            Self::retain(&mut arrived, |claim| !done.ends(claim));
        }
        let outcomes = &mut arrived.extra.outcomes;
        let claim = |number| Claim { number, ..from };
        match outcomes.last_mut() {
            Some(before)
                if before.done == done
                    && before.last + 1 == from.number
                    && before.from == claim(before.from.number) =>
            {
                before.last = from.number;
            }
            _ => outcomes.push(Outcome { from, last: from.number, done }),
        }
        drop(arrived);
        if purge {
            // The reader may have been waiting for the start of the removed job.
            self.arrived.wake();
        }
    }

    /// Moves the pending acknowledgements and job updates into `events`.
    pub(crate) fn requests(
        &self,
        consumer: ConsumerId,
        now: impl Fn() -> Instant,
        events: &mut VecDeque<node::Event>,
    ) {
        let bookkeeping = &mut self.arrived.lock().extra;
        let outcomes = std::mem::take(&mut bookkeeping.outcomes);
        if bookkeeping.record != Record::Confirms {
            let again = outcomes.iter().filter(|outcome| outcome.from.deliveries > 1).count();
            bookkeeping.record = match bookkeeping.record {
                _ if outcomes.iter().any(|outcome| outcome.done) => Record::Confirms,
                record if again == 0 => record,
                Record::DropsAgain(before, _) => Record::DropsAgain(before + again, now()),
                _ => Record::DropsAgain(again, now()),
            };
        }
        events.extend(outcomes.into_iter().map(|Outcome { from, last, done }| {
            let Claim { subscription, incarnation, number: first, deliveries } = from;
            let settle = Request::Settle {
                consumer,
                subscription,
                incarnation,
                deliveries,
                first,
                last,
                done,
            };
            node::Event::Streams(settle)
        }));
        let deadlines = std::mem::take(&mut bookkeeping.deadlines).into_iter();
        let deadlines = deadlines.map(|(claim, time)| (claim, JobUpdate::Deadline(time)));
        let updates = bookkeeping.updates.drain(..).chain(deadlines);
        let updates = updates.map(|(claim, update)| Request::Job { consumer, claim, update });
        let resumed = bookkeeping.resumed.drain(..);
        let resumed = resumed.map(|subscription| Request::Resume { consumer, subscription });
        events.extend(updates.chain(resumed).map(node::Event::Streams));
    }

    /// Drops the jobs of a disconnected subscription, which the producer redelivers.
    pub(crate) fn lose(&self, subscription: SubscriptionId) {
        let mut arrived = self.arrived.lock();
        let other = |claim: &Claim| claim.subscription != subscription;
        Self::retain(&mut arrived, other);
        // The next channel may deliver the same claims again.
        arrived.extra.updates.retain(|(claim, _)| other(claim));
        arrived.extra.timed.retain(other);
        drop(arrived);
        self.arrived.wake();
    }

    /// Returns all queued jobs to their producers, because the worker is stopping.
    pub(crate) fn stop(&self) {
        let mut arrived = self.arrived.lock();
        arrived.extra.stopped = true;
        Self::release(&mut arrived, |_| true);
        drop(arrived);
        self.end();
    }

    fn release(
        arrived: &mut State<Prefetched, Bookkeeping>,
        which: impl Fn(&Claim) -> bool,
    ) -> usize {
        let before = arrived.items.len();
        let claims = arrived.items.iter().map(|job| job.claim).filter(&which);
        arrived.extra.updates.extend(claims.map(|claim| (claim, JobUpdate::Release)));
        Self::retain(arrived, |claim| !which(claim));
        before - arrived.items.len()
    }

    fn retain(arrived: &mut State<Prefetched, Bookkeeping>, keep: impl Fn(&Claim) -> bool) {
        arrived.items.retain(|job| keep(&job.claim));
        let repeated = arrived.items.iter().filter(|job| job.claim.deliveries > 1);
        arrived.extra.repeated = repeated.count();
    }

    /// Closes the job queue because the node has stopped.
    pub(crate) fn end(&self) {
        self.arrived.end();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn claim(number: u64, deliveries: u32) -> Claim {
        Claim { subscription: SubscriptionId(1), incarnation: 5, number, deliveries }
    }

    fn job_queue() -> JobQueue {
        JobQueue::new(WorkerConfig { group: "w".to_owned(), ack_timeout: None, stage: None })
    }

    fn deliver(job_queue: &JobQueue, numbers: std::ops::Range<u64>, deliveries: u32) {
        for number in numbers {
            let claim = claim(number, deliveries);
            let peer = PeerId::from_bytes([1; 32]);
            job_queue.put_one(Prefetched { claim, peer, item: Bytes::new(), gate: Gate::Open });
        }
    }

    fn waiting(job_queue: &JobQueue) -> Vec<(u64, u32)> {
        let arrived = job_queue.arrived.lock();
        arrived.items.iter().map(|job| (job.claim.number, job.claim.deliveries)).collect()
    }

    /// Consecutive jobs with the same outcome are reported to the core as one range.
    #[test]
    fn consecutive_outcomes_are_merged() {
        let job_queue = job_queue();
        for (number, done) in [(1, true), (2, true), (3, false), (4, true), (6, true), (7, true)] {
            job_queue.settle(claim(number, 1), done);
        }
        job_queue.settle(claim(8, 2), true);
        let mut events = VecDeque::new();
        job_queue.requests(ConsumerId(1), || Instant::ZERO, &mut events);
        let reported = events.into_iter().map(|event| match event {
            node::Event::Streams(Request::Settle { first, last, done, deliveries, .. }) => {
                (first, last, done, deliveries)
            }
            other => panic!("{other:?}"),
        });
        let expected =
            [(1, 2, true, 1), (3, 3, false, 1), (4, 4, true, 1), (6, 7, true, 1), (8, 8, true, 2)];
        assert!(reported.eq(expected));
    }

    /// STR-31: the application does not see a confirmed job again, whether the redelivery arrives
    /// before or after the confirmation.
    #[test]
    fn str_31_a_confirmed_job_is_not_queued_again() {
        let job_queue = job_queue();
        deliver(&job_queue, 1..4, 1);
        job_queue.lose(SubscriptionId(1));
        assert_eq!(waiting(&job_queue), []);
        job_queue.settle(claim(2, 1), true);
        deliver(&job_queue, 1..4, 2);
        assert_eq!(
            waiting(&job_queue),
            [(1, 2), (3, 2)],
            "job 2 was confirmed before its redelivery"
        );
        job_queue.settle(claim(3, 1), false);
        job_queue.settle(claim(1, 1), true);
        assert_eq!(
            waiting(&job_queue),
            [(3, 2)],
            "job 1 was confirmed while queued, and job 3 failed"
        );
        assert!(job_queue.next(None, || ()).is_ready() && job_queue.next(None, || ()).is_pending());
    }
}
