//! The items that a worker has, between its handle and the loop.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use mosaik_proto::{
    ids::{ConsumerId, SubscriptionId},
    node,
    streams::{Claim, JobStatus, JobUpdate, Jobs, Request, item},
};

use crate::sync::arrivals::{Arrivals, State};

/// The settings of a worker.
#[derive(Clone, Debug)]
pub(crate) struct WorkerConfig {
    /// The name that the worker has in common with others.
    pub(crate) crew: String,
    pub(crate) ack_timeout: Option<Duration>,
}

/// A job that the application has not taken.
#[derive(Debug)]
struct Prefetched {
    claim: Claim,
    item: Bytes,
    gate: Gate,
}

/// Whether the application may take a job (STR-36).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Gate {
    Open,
    /// The producer has to record the start first.
    Closed,
    /// The producer was asked to record the start.
    Asked,
}

/// Items with one outcome, from a claim's number to `last`.
#[derive(Clone, Copy, Debug)]
struct Outcome {
    from: Claim,
    last: u64,
    done: bool,
}

impl Outcome {
    /// True if the item of a claim is done, by an earlier claim or this one.
    fn ends(&self, claim: &Claim) -> bool {
        let Claim { number, deliveries, .. } = self.from;
        let same = Claim { number, deliveries, ..*claim } == self.from;
        self.done && same && (number..=self.last).contains(&claim.number)
    }
}

/// What is kept beside the items, under their lock.
#[derive(Debug, Default)]
struct Beside {
    /// Outcomes that the core does not know yet.
    outcomes: Vec<Outcome>,
    /// Number of waiting items that were handed out before.
    repeated: usize,
    /// Starts and releases that the core does not know yet, in order.
    updates: Vec<(Claim, JobUpdate)>,
    /// Deadlines that the core does not know yet.
    deadlines: BTreeMap<Claim, Duration>,
    /// Jobs that the application has and whose deadline is running.
    timed: BTreeSet<Claim>,
    /// Subscriptions whose jobs were released. They move to `resumed` when the application asks for a job.
    paused: Vec<SubscriptionId>,
    resumed: Vec<SubscriptionId>,
}

/// Items that have arrived for a worker, and what became of those before. The worker's window bounds both.
#[derive(Debug)]
pub(crate) struct Tray {
    config: WorkerConfig,
    arrived: Arrivals<Prefetched, Beside>,
}

impl Tray {
    pub(crate) fn new(config: WorkerConfig) -> Self {
        Self { config, arrived: Arrivals::default() }
    }

    /// The name that the worker has in common with others.
    pub(crate) fn crew(&self) -> &str {
        &self.config.crew
    }

    /// Adds items, one by one: each is settled by itself.
    pub(crate) fn put(&self, jobs: &Jobs) {
        let Jobs { subscription, incarnation, first, deliveries, .. } = *jobs;
        let gate = if jobs.gated { Gate::Closed } else { Gate::Open };
        for (number, item) in (first..).zip(item::Items::new(jobs.data.clone())) {
            let claim = Claim { subscription, incarnation, number, deliveries };
            let item = item.expect("the core delivers whole items");
            self.put_one(Prefetched { claim, item, gate });
        }
    }

    /// Adds an item, unless the application has done it and the core does not know yet.
    fn put_one(&self, job: Prefetched) {
        self.arrived.deliver_if(job, |beside, Prefetched { claim, .. }| {
            let repeated = claim.deliveries > 1;
            let done = repeated && beside.outcomes.iter().any(|outcome| outcome.ends(claim));
            beside.repeated += usize::from(repeated && !done);
            !done
        });
    }

    /// The next item. Calls `announce` if there are new requests for the core.
    pub(crate) fn next(
        &self,
        cx: Option<&mut Context<'_>>,
        announce: impl FnOnce(),
    ) -> Poll<Option<(Claim, Bytes)>> {
        let (mut asked, mut timed) = (false, false);
        let ready = |beside: &mut Beside, first: Option<&mut Prefetched>| {
            asked = !beside.paused.is_empty();
            beside.resumed.append(&mut beside.paused);
            let Some(first) = first else { return false };
            if first.gate == Gate::Closed {
                (first.gate, asked) = (Gate::Asked, true);
                beside.updates.push((first.claim, JobUpdate::Start));
            }
            first.gate == Gate::Open
        };
        let next = self.arrived.poll_next_if(cx, ready, |beside, job| {
            beside.repeated -= usize::from(job.claim.deliveries > 1);
            if let Some(timeout) = self.config.ack_timeout {
                beside.timed.insert(job.claim);
                beside.deadlines.insert(job.claim, timeout);
                timed = true;
            }
        });
        if asked || timed {
            announce();
        }
        next.map(|job| job.map(|job| (job.claim, job.item)))
    }

    /// Extends the deadline of a job, if it has one. False if the delivery is over.
    pub(crate) fn extend(&self, claim: Claim, time: Duration) -> bool {
        let beside = &mut self.arrived.lock().side;
        let running = beside.timed.contains(&claim);
        if running {
            let pending = beside.deadlines.entry(claim).or_default();
            *pending = time.max(*pending);
        }
        running || self.config.ack_timeout.is_none()
    }

    /// Applies a new status of a job. False if the job is not here any more.
    pub(crate) fn set_status(&self, claim: Claim, status: JobStatus) -> bool {
        let mut arrived = self.arrived.lock();
        if status == JobStatus::TimedOut {
            return arrived.side.timed.remove(&claim);
        }
        let asked = |job: &&mut Prefetched| job.claim == claim && job.gate == Gate::Asked;
        let Some(first) = arrived.items.front_mut().filter(asked) else { return false };
        if status == JobStatus::Granted {
            first.gate = Gate::Open;
        } else {
            arrived.items.pop_front();
            arrived.side.repeated -= usize::from(claim.deliveries > 1);
        }
        drop(arrived);
        self.arrived.wake();
        true
    }

    /// STR-35: releases the waiting jobs of a subscription. Returns their number.
    pub(crate) fn recall(&self, subscription: SubscriptionId) -> usize {
        let mut arrived = self.arrived.lock();
        let released = Self::release(&mut arrived, |claim| claim.subscription == subscription);
        if released > 0 && !arrived.side.paused.contains(&subscription) {
            arrived.side.paused.push(subscription);
        }
        drop(arrived);
        // An application that is waiting has to resume the subscription.
        self.arrived.wake();
        released
    }

    /// Notes what became of an item.
    pub(crate) fn settle(&self, from: Claim, done: bool) {
        let mut arrived = self.arrived.lock();
        if self.config.ack_timeout.is_some() {
            arrived.side.timed.remove(&from);
            arrived.side.deadlines.remove(&from);
        }
        let purge = done && arrived.side.repeated > 0;
        if purge {
            // The item may have come again over a new link while this worker was at it.
            let done = Outcome { from, last: from.number, done };
            Self::retain(&mut arrived, |claim| !done.ends(claim));
        }
        let outcomes = &mut arrived.side.outcomes;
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

    /// Takes the requests for the core.
    pub(crate) fn requests(&self, consumer: ConsumerId, events: &mut VecDeque<node::Event>) {
        let beside = &mut self.arrived.lock().side;
        let outcomes = std::mem::take(&mut beside.outcomes);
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
        let deadlines = std::mem::take(&mut beside.deadlines).into_iter();
        let deadlines = deadlines.map(|(claim, time)| (claim, JobUpdate::Deadline(time)));
        let updates = beside.updates.drain(..).chain(deadlines);
        let updates = updates.map(|(claim, update)| Request::Job { consumer, claim, update });
        let resumed = beside.resumed.drain(..);
        let resumed = resumed.map(|subscription| Request::Resume { consumer, subscription });
        events.extend(updates.chain(resumed).map(node::Event::Streams));
    }

    /// Drops items of a subscription that is over: others get them.
    pub(crate) fn lose(&self, subscription: SubscriptionId) {
        let mut arrived = self.arrived.lock();
        let other = |claim: &Claim| claim.subscription != subscription;
        Self::retain(&mut arrived, other);
        // The next channel may deliver the same claims again.
        arrived.side.updates.retain(|(claim, _)| other(claim));
        arrived.side.timed.retain(other);
        drop(arrived);
        self.arrived.wake();
    }

    /// Releases all items, because the worker ends.
    pub(crate) fn clear(&self) {
        Self::release(&mut self.arrived.lock(), |_| true);
    }

    fn release(arrived: &mut State<Prefetched, Beside>, which: impl Fn(&Claim) -> bool) -> usize {
        let before = arrived.items.len();
        let claims = arrived.items.iter().map(|job| job.claim).filter(&which);
        arrived.side.updates.extend(claims.map(|claim| (claim, JobUpdate::Release)));
        Self::retain(arrived, |claim| !which(claim));
        before - arrived.items.len()
    }

    fn retain(arrived: &mut State<Prefetched, Beside>, keep: impl Fn(&Claim) -> bool) {
        arrived.items.retain(|job| keep(&job.claim));
        let repeated = arrived.items.iter().filter(|job| job.claim.deliveries > 1);
        arrived.side.repeated = repeated.count();
    }

    /// Ends with the node.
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

    fn tray() -> Tray {
        Tray::new(WorkerConfig { crew: "w".to_owned(), ack_timeout: None })
    }

    fn deliver(tray: &Tray, numbers: std::ops::Range<u64>, deliveries: u32) {
        for number in numbers {
            let claim = claim(number, deliveries);
            tray.put_one(Prefetched { claim, item: Bytes::new(), gate: Gate::Open });
        }
    }

    fn waiting(tray: &Tray) -> Vec<(u64, u32)> {
        let arrived = tray.arrived.lock();
        arrived.items.iter().map(|job| (job.claim.number, job.claim.deliveries)).collect()
    }

    /// The core hears of a run of confirmed items at once.
    #[test]
    fn outcomes_in_a_row_are_one() {
        let tray = tray();
        for (number, done) in [(1, true), (2, true), (3, false), (4, true), (6, true), (7, true)] {
            tray.settle(claim(number, 1), done);
        }
        tray.settle(claim(8, 2), true);
        let mut events = VecDeque::new();
        tray.requests(ConsumerId(1), &mut events);
        let told = events.into_iter().map(|event| match event {
            node::Event::Streams(Request::Settle { first, last, done, deliveries, .. }) => {
                (first, last, done, deliveries)
            }
            other => panic!("{other:?}"),
        });
        let expected =
            [(1, 2, true, 1), (3, 3, false, 1), (4, 4, true, 1), (6, 7, true, 1), (8, 8, true, 2)];
        assert!(told.eq(expected));
    }

    /// STR-31: whether an item comes again before it is confirmed or behind that, the application does not see it twice.
    #[test]
    fn str_31_what_is_done_does_not_wait_again() {
        let tray = tray();
        deliver(&tray, 1..4, 1);
        tray.lose(SubscriptionId(1));
        assert_eq!(waiting(&tray), []);
        tray.settle(claim(2, 1), true);
        deliver(&tray, 1..4, 2);
        assert_eq!(waiting(&tray), [(1, 2), (3, 2)], "done before it came");
        tray.settle(claim(3, 1), false);
        tray.settle(claim(1, 1), true);
        assert_eq!(waiting(&tray), [(3, 2)], "done while it waited, and given back");
        assert!(tray.next(None, || ()).is_ready() && tray.next(None, || ()).is_pending());
    }
}
