//! Type-erased access to a node's runtime, for blocking work and delayed callbacks.

use std::{
    fmt,
    future::{Future, poll_fn},
    pin::{Pin, pin},
    sync::Arc,
    time::Duration,
};

use mosaik_host::internal::process;
use mosaik_proto::time::Instant;

use super::{DynRuntime, Runtime, Timer};
use crate::sync::watch::Watched;

pub(crate) mod pool;

/// A piece of work that may block.
pub(crate) type Work = Box<dyn FnOnce() + Send>;
/// A future that cancels a delayed callback when it resolves.
pub(crate) type Cancel = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Runs blocking work and delayed callbacks on a node's runtime.
#[derive(Clone)]
pub(crate) struct Background(Arc<dyn Backend>);

trait Backend: Send + Sync {
    fn now(&self) -> Instant;
    fn run(&self, work: Work);
    fn call_at(&self, at: Instant, cancel: Cancel, call: Work);

    fn offload(&self, work: Work) {
        self.run(work);
    }

    fn spawn(&self, _: &'static str, _: Pin<Box<dyn Future<Output = ()> + Send>>) {
        debug_assert!(false, "a store without a node spawns no task");
    }

    fn checks_invariants(&self) -> bool {
        false
    }
}

impl Background {
    /// Creates a handle that uses this runtime.
    pub(crate) fn of(runtime: &DynRuntime) -> Self {
        Self(Arc::new(OnRuntime(runtime.clone())))
    }

    /// Creates a handle that uses the shared blocking pool, for stores that have no node.
    pub(crate) fn threads() -> Self {
        Self(Arc::new(OnThreads(process::monotonic())))
    }

    /// Creates a handle that works and sleeps on the caller's thread, to start a node that may not
    /// use others.
    pub(crate) fn inline() -> Self {
        Self(Arc::new(Inline))
    }

    /// Returns the monotonic time.
    pub(crate) fn now(&self) -> Instant {
        self.0.now()
    }

    /// See [`Runtime::checks_invariants`].
    pub(crate) fn checks_invariants(&self) -> bool {
        self.0.checks_invariants()
    }

    /// Runs work on a blocking thread, as [`Runtime::spawn_blocking`] does.
    pub(crate) fn run(&self, work: impl FnOnce() + Send + 'static) {
        self.0.run(Box::new(work));
    }

    /// See [`Runtime::offload`].
    pub(crate) fn offload(&self, work: Work) {
        self.0.offload(work);
    }

    /// Runs work as [`run`](Self::run) does, and resolves to its result.
    pub(crate) async fn run_and_wait<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        let slot = Arc::new(Watched::new(None));
        let answer = Arc::clone(&slot);
        self.run(move || {
            let result = work();
            answer.change(|answer| *answer = Some(result));
        });
        slot.until(Option::take).await
    }

    /// Runs `call` at the time `at`, unless `cancel` resolves first. The callback must not block.
    pub(crate) fn call_at(
        &self,
        at: Instant,
        cancel: impl Future<Output = ()> + Send + 'static,
        call: impl FnOnce() + Send + 'static,
    ) {
        self.0.call_at(at, Box::pin(cancel), Box::new(call));
    }

    /// Spawns a task. Only a node's runtime has tasks.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.0.spawn(std::any::type_name_of_val(&task), Box::pin(task));
    }

    /// Resolves after `time`, which must be short: the timer runs on if the future is dropped.
    pub(crate) async fn sleep(&self, time: Duration) {
        let over = Arc::new(Watched::new(false));
        let alarm = Arc::clone(&over);
        self.call_at(self.now() + time, std::future::pending(), move || {
            alarm.change(|over| *over = true)
        });
        over.until(|over| over.then_some(())).await;
    }
}

impl fmt::Debug for Background {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Background")
    }
}

struct OnRuntime(DynRuntime);

impl Backend for OnRuntime {
    fn now(&self) -> Instant {
        self.0.mono()
    }

    fn run(&self, work: Work) {
        self.0.spawn_work(work);
    }

    fn offload(&self, work: Work) {
        self.0.offload(work);
    }

    fn spawn(&self, name: &'static str, task: Pin<Box<dyn Future<Output = ()> + Send>>) {
        self.0.spawn_erased(name, task);
    }

    fn checks_invariants(&self) -> bool {
        self.0.checks_invariants()
    }

    fn call_at(&self, at: Instant, cancel: Cancel, call: Work) {
        let mut timer = self.0.timer();
        timer.arm(Some(at));
        self.0.spawn(async move {
            let time = pin!(poll_fn(|cx| timer.poll_fired(cx)));
            if let futures_util::future::Either::Right(_) =
                futures_util::future::select(cancel, time).await
            {
                call();
            }
        });
    }
}

/// The backend for the shared blocking pool. A delayed callback sleeps on one of its threads.
struct OnThreads(Duration);

impl Backend for OnThreads {
    fn now(&self) -> Instant {
        Instant::ZERO + process::monotonic().saturating_sub(self.0)
    }

    fn run(&self, work: Work) {
        pool::run(work);
    }

    fn call_at(&self, at: Instant, _: Cancel, call: Work) {
        pool::run_after(at.since(self.now()), call);
    }
}

/// The backend that has finished each piece of work when it returns.
struct Inline;

impl Backend for Inline {
    fn now(&self) -> Instant {
        Instant::ZERO + process::monotonic()
    }

    fn run(&self, work: Work) {
        work();
    }

    fn call_at(&self, at: Instant, _: Cancel, call: Work) {
        process::pause(at.since(self.now()));
        call();
    }
}
