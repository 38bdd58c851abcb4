use std::{task::Wake, time::Duration};

use futures_util::task::noop_waker_ref;
use metrics::Counter;
use mosaik_proto::time::Instant;

use super::*;
use crate::sync::scheduler::Scheduler;

/// A clock that the test advances, and that counts how often it is read.
#[derive(Default)]
struct Time {
    nanos: AtomicU64,
    reads: AtomicU64,
}

impl Scheduler for Arc<Time> {
    fn now(&self) -> Instant {
        self.reads.fetch_add(1, Relaxed);
        Instant::ZERO + Duration::from_nanos(self.nanos.load(Relaxed))
    }

    fn uptime(&self) -> Duration {
        self.now().since(Instant::ZERO)
    }

    fn defer(&self, _: &Waker) {
        panic!("no task is of the loop's kind");
    }

    fn has_virtual_time(&self) -> bool {
        false
    }

    fn wake_at(&self, _: Instant, _: &Waker) -> Box<dyn Send> {
        panic!("the time is not virtual");
    }

    fn call_on_thread(&self, _: Duration, _: Box<dyn FnOnce() + Send>) {}
}

/// A task that counts its wake-ups.
#[derive(Default)]
struct Task(AtomicU64);

impl Wake for Task {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Relaxed);
    }
}

struct Bench {
    time: Arc<Time>,
    task: Arc<Task>,
    budget: Budget,
}

impl Bench {
    fn new() -> Self {
        let time = Arc::<Time>::default();
        let monitor = LoopMonitor::new(Box::new(Arc::clone(&time)), false, Counter::noop());
        let bench = Self { time, task: Arc::default(), budget: Budget::new(&Arc::new(monitor)) };
        bench.round();
        bench
    }

    fn round(&self) {
        let now = self.time.now();
        self.budget.monitor.on_round(now, now.since(Instant::ZERO), || ());
    }

    /// Works for `nanos`, and returns true if the budget then lets the task continue.
    fn passes(&self, budget: &Budget, nanos: u64) -> bool {
        self.time.nanos.fetch_add(nanos, Relaxed);
        budget.poll(&Context::from_waker(&Arc::clone(&self.task).into())).is_ready()
    }

    fn polls_before_yield(&self, budget: &Budget, nanos: u64) -> usize {
        (0..1_000_000).take_while(|_| self.passes(budget, nanos)).count()
    }
}

#[test]
fn a_slow_task_yields_after_each_item_and_continues_without_a_round() {
    let bench = Bench::new();
    let polls = [(); 6].map(|()| bench.passes(&bench.budget, 5 * SLICE));
    assert_eq!(polls, [true, false, false, true, false, false]);
    assert_eq!(bench.task.0.load(Relaxed), 4, "each pending poll wakes the task");
}

#[test]
fn a_fast_task_yields_after_a_slice_and_rarely_reads_the_clock() {
    let bench = Bench::new();
    let polls = bench.polls_before_yield(&bench.budget, SLICE / 50_000);
    assert!((50_000..50_100).contains(&polls), "{polls}");
    assert!(bench.time.reads.load(Relaxed) < 800);
}

#[test]
fn a_task_does_not_yield_while_the_loop_runs() {
    let bench = Bench::new();
    for _ in 0..10 {
        assert!(bench.passes(&bench.budget, 5 * SLICE));
        bench.round();
    }
}

#[test]
fn a_receiver_of_a_stopped_node_yields_only_after_its_last_item() {
    let bench = Bench::new();
    let budget = bench.budget.for_handle().with_backlog();
    budget.monitor.on_end();
    assert!((0..1_000).all(|_| bench.passes(&budget, 5 * SLICE)));
    budget.on_drained();
    assert_eq!(bench.polls_before_yield(&budget, 5 * SLICE), 8);
}

#[test]
fn a_handle_that_waits_in_between_does_not_yield() {
    let bench = Bench::new();
    for _ in 0..10 {
        assert!(bench.passes(&bench.budget, 5 * SLICE));
        assert!(bench.budget.track(Poll::<()>::Pending).is_pending());
    }
}

#[test]
fn no_op_wakers_never_yield_and_leave_the_yield_to_the_task() {
    let bench = Bench::new();
    assert!(bench.passes(&bench.budget, 0));
    bench.time.nanos.fetch_add(5 * SLICE, Relaxed);
    for waker in [Waker::noop(), noop_waker_ref()] {
        assert!((0..1_000).all(|_| bench.budget.poll(&Context::from_waker(waker)).is_ready()));
    }
    assert!(bench.polls_before_yield(&bench.budget, 0) <= 1);
}

#[test]
fn the_busy_handles_of_a_node_yield_together() {
    let bench = Bench::new();
    let (second, unused) = (bench.budget.for_handle(), bench.budget.for_handle());
    assert!(bench.passes(&bench.budget, SLICE));
    assert!(bench.passes(&second, SLICE / 2));
    assert!(!bench.passes(&bench.budget, SLICE / 2));
    assert!(!bench.passes(&second, 0));
    assert!(bench.passes(&unused, 0));
}

#[test]
fn a_shared_budget_allows_a_few_uses_on_an_idle_node() {
    let bench = Bench::new();
    let shared = Budget::shared(&bench.budget.monitor);
    assert_eq!(bench.polls_before_yield(&shared, 5 * SLICE), SHARED_MIN_CHECKS as usize);
}

#[test]
fn a_task_that_takes_a_new_handle_for_each_item_yields() {
    let bench = Bench::new();
    bench.time.nanos.store(SLICE, Relaxed);
    bench.round();
    for _ in 0..3 {
        let passed = (0..100).take_while(|_| bench.passes(&bench.budget.for_handle(), 5 * SLICE));
        assert_eq!(passed.count(), SHARED_MIN_CHECKS as usize);
    }
}
