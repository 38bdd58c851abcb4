//! The items that a worker has, between its handle and the loop.

use std::{
    collections::VecDeque,
    task::{Context, Poll},
};

use bytes::Bytes;
use mosaik_proto::{
    ids::{ConsumerId, SubscriptionId},
    node,
    streams::{Jobs, Request, item},
};

use crate::sync::arrivals::{Arrivals, State};

/// One handing-out of one item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Claim {
    pub(crate) subscription: SubscriptionId,
    pub(crate) incarnation: u64,
    pub(crate) number: u64,
    pub(crate) deliveries: u32,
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
}

/// Items that have arrived for a worker, and what became of those before. The worker's window bounds both.
#[derive(Debug)]
pub(crate) struct Tray {
    crew: String,
    arrived: Arrivals<(Claim, Bytes), Beside>,
}

impl Tray {
    /// A tray of one of the workers that say this name.
    pub(crate) fn new(crew: String) -> Self {
        Self { crew, arrived: Arrivals::default() }
    }

    /// The name that the worker has in common with others.
    pub(crate) fn crew(&self) -> &str {
        &self.crew
    }

    /// Adds items, one by one: each is settled by itself.
    pub(crate) fn put(&self, jobs: &Jobs) {
        let Jobs { subscription, incarnation, first, deliveries, .. } = *jobs;
        let items = item::Items::new(jobs.data.clone()).flatten();
        for (number, item) in (first..).zip(items) {
            self.put_one(Claim { subscription, incarnation, number, deliveries }, item);
        }
    }

    /// Adds an item, unless the application has done it and the core does not know yet.
    fn put_one(&self, claim: Claim, item: Bytes) {
        self.arrived.deliver_if((claim, item), |beside, (claim, _)| {
            let repeated = claim.deliveries > 1;
            let done = repeated && beside.outcomes.iter().any(|outcome| outcome.ends(claim));
            beside.repeated += usize::from(repeated && !done);
            !done
        });
    }

    /// The next item.
    pub(crate) fn next(&self, cx: Option<&mut Context<'_>>) -> Poll<Option<(Claim, Bytes)>> {
        self.arrived.poll_next(cx, |beside, (claim, _)| {
            beside.repeated -= usize::from(claim.deliveries > 1);
        })
    }

    /// Notes what became of an item.
    pub(crate) fn settle(&self, from: Claim, done: bool) {
        let mut arrived = self.arrived.lock();
        if done && arrived.side.repeated > 0 {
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
    }

    /// Takes the outcomes for the core.
    pub(crate) fn outcomes(&self, consumer: ConsumerId, events: &mut VecDeque<node::Event>) {
        let outcomes = std::mem::take(&mut self.arrived.lock().side.outcomes);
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
    }

    /// Drops items of a subscription that is over: others get them.
    pub(crate) fn lose(&self, subscription: SubscriptionId) {
        Self::retain(&mut self.arrived.lock(), |claim| claim.subscription != subscription);
    }

    /// Drops all items, because the handle is gone.
    pub(crate) fn clear(&self) {
        Self::retain(&mut self.arrived.lock(), |_| false);
    }

    fn retain(arrived: &mut State<(Claim, Bytes), Beside>, keep: impl Fn(&Claim) -> bool) {
        arrived.items.retain(|(claim, _)| keep(claim));
        let repeated = arrived.items.iter().filter(|(claim, _)| claim.deliveries > 1);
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

    fn deliver(tray: &Tray, numbers: std::ops::Range<u64>, deliveries: u32) {
        for number in numbers {
            tray.put_one(claim(number, deliveries), Bytes::new());
        }
    }

    fn waiting(tray: &Tray) -> Vec<(u64, u32)> {
        let arrived = tray.arrived.lock();
        arrived.items.iter().map(|(claim, _)| (claim.number, claim.deliveries)).collect()
    }

    /// The core hears of a run of confirmed items at once.
    #[test]
    fn outcomes_in_a_row_are_one() {
        let tray = Tray::new("w".to_owned());
        for (number, done) in [(1, true), (2, true), (3, false), (4, true), (6, true), (7, true)] {
            tray.settle(claim(number, 1), done);
        }
        tray.settle(claim(8, 2), true);
        let mut events = VecDeque::new();
        tray.outcomes(ConsumerId(1), &mut events);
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
        let tray = Tray::new("w".to_owned());
        deliver(&tray, 1..4, 1);
        tray.lose(SubscriptionId(1));
        assert_eq!(waiting(&tray), []);
        tray.settle(claim(2, 1), true);
        deliver(&tray, 1..4, 2);
        assert_eq!(waiting(&tray), [(1, 2), (3, 2)], "done before it came");
        tray.settle(claim(3, 1), false);
        tray.settle(claim(1, 1), true);
        assert_eq!(waiting(&tray), [(3, 2)], "done while it waited, and given back");
        assert!(tray.next(None).is_ready() && tray.next(None).is_pending());
    }
}
