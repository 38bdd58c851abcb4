//! The tokio runtime of a simulated process. It runs only when the world tells it to (ADR 0053).

mod blocking;
mod helper_thread;
mod timer_probe;

use std::{
    future::poll_fn,
    sync::Arc,
    task::{Context, Poll, Waker},
    time::Duration,
};

use futures_util::FutureExt;
use mosaik_proto::time::Instant;
use tokio::{
    runtime::{Builder, Runtime, RuntimeMetrics},
    task::{unconstrained, yield_now},
    time::advance,
};

pub(super) use self::timer_probe::TICK;
use self::{blocking::BlockingPool, helper_thread::outside_runtime, timer_probe::TimerProbe};
use super::{host::Host, panics::Reporter, shared_state::Task, system::ProcessHandle};

/// A runtime with a paused clock, and what the world knows about its pending work.
pub(super) struct TokioRuntime {
    executor: Arc<Executor>,
    metrics: RuntimeMetrics,
    /// The world's time that the runtime's clock shows.
    clock: Instant,
    usage: Usage,
    /// True if a timer may be due, or the last turn may have left tasks ready.
    needs_turn: bool,
}

/// Whether the process uses tokio's tasks or timers.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Usage {
    Unused,
    /// The application has run in this millisecond, and may have started a timer.
    Unknown,
    /// The runtime gets a turn at every tick from now on.
    Used,
}

/// The part of a runtime that the helper thread uses too.
struct Executor {
    /// `None` only while it is dropped.
    runtime: Option<Runtime>,
    /// `None` for the runtime of the test itself.
    process: Option<(Host, ProcessHandle)>,
    reporter: Reporter,
    blocking: BlockingPool,
    probe: Arc<TimerProbe>,
}

impl TokioRuntime {
    pub(super) fn new(process: Option<(Host, ProcessHandle)>, reporter: Reporter) -> Self {
        let mut builder = Builder::new_current_thread();
        builder.enable_time().start_paused(true);
        // Each yield of `block_on` then runs one task, first those that were woken from outside.
        builder.event_interval(1).global_queue_interval(1);
        let blocking = BlockingPool::install(&mut builder, reporter.clone());
        let probe = TimerProbe::install(&mut builder);
        let runtime = builder.build().expect("a runtime without I/O needs no resources");
        let metrics = runtime.metrics();
        let executor = Executor { runtime: Some(runtime), process, reporter, blocking, probe };
        Self {
            executor: Arc::new(executor),
            metrics,
            // Each clock starts at the real time, and must not fall behind that of a predecessor.
            clock: Instant::ZERO,
            usage: Usage::Unused,
            needs_turn: false,
        }
    }

    pub(super) fn is_ready(&self) -> bool {
        self.needs_turn || self.metrics.global_queue_depth() > 0
    }

    pub(super) fn needs_ticks(&self) -> bool {
        self.usage != Usage::Unused
    }

    /// Returns true if the runtime has tasks, or may have timers.
    pub(super) fn is_active(&self) -> bool {
        self.needs_ticks() || self.metrics.num_alive_tasks() > 0
    }

    /// Runs code that may spawn tasks and read the clock, but awaits no timer.
    pub(super) fn enter<R>(&mut self, now: Instant, work: impl FnOnce() -> R) -> R {
        let elapsed = self.catch_up(last_tick(now));
        self.executor.enter(elapsed, work)
    }

    /// Like [`enter`](Self::enter), for code that may await timers.
    pub(super) fn enter_async<R>(&mut self, now: Instant, work: impl FnOnce() -> R) -> R {
        self.usage = self.usage.max(Usage::Unknown);
        let elapsed = self.catch_up(now);
        self.executor.enter(elapsed, work)
    }

    /// Polls a task of the world that runs the application's futures.
    pub(super) fn poll(&mut self, now: Instant, task: &mut Task, waker: Waker) -> Poll<()> {
        self.usage = self.usage.max(Usage::Unknown);
        let elapsed = self.catch_up(now);
        let executor = Arc::clone(&self.executor);
        let mut lent = std::mem::replace(task, Box::pin(std::future::pending()));
        // The test's own runtime would keep the waker of `yield_now` until the test has ended.
        let (returned, poll) = outside_runtime(move || {
            let poll = || lent.as_mut().poll(&mut Context::from_waker(&waker));
            let poll = executor.enter(elapsed, || Host::enter(executor.host(), poll));
            (lent, poll)
        });
        *task = returned;
        poll
    }

    /// Fires the timers that are due, and polls the tasks that are ready.
    pub(super) fn turn(&mut self, now: Instant) {
        self.usage = Usage::Used;
        let elapsed = self.catch_up(now);
        let executor = Arc::clone(&self.executor);
        self.needs_turn = !outside_runtime(move || executor.turn(elapsed));
    }

    /// Handles the start of a millisecond, before anything else has happened in it.
    pub(super) fn tick(&mut self, now: Instant) {
        if self.usage == Usage::Unknown {
            let can_probe = self.metrics.num_alive_tasks() == 0 && TimerProbe::works();
            self.usage = if can_probe { self.probe(now) } else { Usage::Used };
        }
        self.needs_turn = self.usage == Usage::Used;
    }

    fn probe(&mut self, now: Instant) -> Usage {
        let elapsed = self.catch_up(now);
        let executor = Arc::clone(&self.executor);
        if !outside_runtime(move || executor.probe.run(executor.runtime(), elapsed)) {
            return Usage::Unused;
        }
        // The clock is ahead until the next tick.
        self.clock = now + TICK;
        Usage::Used
    }

    /// Returns the time by which the caller has to advance the clock.
    fn catch_up(&mut self, now: Instant) -> Duration {
        let before = self.clock;
        self.clock = before.max(now);
        self.clock.since(before)
    }
}

impl Executor {
    fn runtime(&self) -> &Runtime {
        self.runtime.as_ref().expect("it is taken only when dropped")
    }

    fn host(&self) -> Option<Host> {
        self.process.as_ref().map(|(host, _)| host.clone())
    }

    fn enter<R>(&self, elapsed: Duration, work: impl FnOnce() -> R) -> R {
        let _context = self.runtime().enter();
        if !elapsed.is_zero() {
            // The first poll moves the clock, and the rest only yields.
            advance(elapsed).now_or_never();
        }
        // A test that is a tokio task never yields here, so its budget would run out.
        let mut work = Some(|| self.reporter.watch(work));
        let work = unconstrained(poll_fn(|_| Poll::Ready(work.take().map(|work| work()))));
        let output = work.now_or_never().flatten().expect("it is ready at its first poll");
        self.blocking.run();
        output
    }

    /// Returns true if no task is left ready.
    fn turn(&self, elapsed: Duration) -> bool {
        let runtime = self.runtime();
        let turn = async {
            advance(elapsed).await;
            if runtime.metrics().num_alive_tasks() == 0 {
                return true;
            }
            // The queue of ready tasks is private. It was empty if a new task runs first.
            let marker = tokio::spawn(async {});
            let mut polls = 0;
            while !marker.is_finished() {
                yield_now().await;
                polls += 1;
            }
            polls == 1
        };
        let is_idle = self.in_process(|| self.reporter.watch(|| runtime.block_on(turn)));
        self.blocking.run();
        is_idle
    }

    fn in_process<R>(&self, work: impl FnOnce() -> R) -> R {
        match &self.process {
            Some((_, process)) => Host::enter(self.host(), || process.enter(work)),
            None => work(),
        }
    }
}

impl Drop for Executor {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            // Unlike a drop, this is allowed inside another runtime.
            self.in_process(|| self.reporter.watch(|| runtime.shutdown_background()));
        }
    }
}

/// Rounds down to a multiple of [`TICK`].
pub(super) fn last_tick(now: Instant) -> Instant {
    Instant::from_nanos(now.as_nanos() - now.as_nanos() % TICK.as_nanos() as u64)
}
