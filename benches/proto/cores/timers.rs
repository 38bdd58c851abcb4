//! Rescheduling and expiring timers in the timer queue.

use std::time::Duration;

use mosaik_bench_support::steps::{Case, Steps};
use mosaik_proto::time::{Instant, TimerQueue};

const KEYS: u64 = 1_000;
const PER_STEP: usize = 64;

pub(crate) fn run(steps: &mut Steps) {
    steps.run("cores/time/timer-move", PER_STEP, || Timers::new(false));
    steps.run("cores/time/timer-pop", PER_STEP, || Timers::new(true));
}

/// A queue of 1,000 timers. Each operation reschedules the earliest timer if `pop` is set, and
/// otherwise visits the keys in a scattered order.
struct Timers {
    queue: TimerQueue<u64>,
    now: Instant,
    next: u64,
    pop: bool,
}

impl Timers {
    fn new(pop: bool) -> Self {
        let mut queue = TimerQueue::new();
        (0..KEYS).for_each(|key| queue.set(key, Some(Instant::from_nanos(key))));
        Self { queue, now: Instant::from_nanos(KEYS), next: 0, pop }
    }
}

impl Case for Timers {
    fn step(&mut self) {
        for _ in 0..PER_STEP {
            self.now = self.now + Duration::from_nanos(1);
            let key = match self.pop {
                true => self.queue.pop_due(self.now).expect("the earliest timer is due"),
                false => self.next,
            };
            self.next = (self.next + 389) % KEYS;
            self.queue.set(key, Some(self.now));
        }
    }
}
