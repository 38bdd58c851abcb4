//! Where blocking work and delayed callbacks run: on a node's runtime, or on the shared pool.

use std::{future::Future, pin::Pin, sync::Arc, time::Duration};

use mosaik_os::internal::{process, watch::Watched};
use mosaik_proto::time::Instant;

pub(crate) mod pool;

/// A piece of work that may block.
pub type Work = Box<dyn FnOnce() + Send>;
/// A future that cancels a delayed callback when it resolves.
pub type Cancel = Pin<Box<dyn Future<Output = ()> + Send>>;
/// A future that resolves at a deadline.
pub type Sleep = Pin<Box<dyn Future<Output = ()> + Send + Sync>>;

/// Runs blocking work and delayed callbacks on a node's runtime.
#[derive(Clone, derive_more::Debug)]
#[debug("Background")]
pub struct Background(Arc<dyn Backend>);

/// The threads and timers behind a [`Background`].
pub trait Backend: Send + Sync {
    /// See [`Background::now`].
    fn now(&self) -> Instant;

    /// See [`Background::run`].
    fn run(&self, work: Work);

    /// See [`Background::call_at`].
    fn call_at(&self, at: Instant, cancel: Cancel, call: Work);

    /// See [`Background::sleep`]. The default is for backends without timers, and cancels nothing.
    fn sleep_until(&self, at: Instant) -> Sleep {
        let over = Arc::new(Watched::new(false));
        let alarm = Arc::clone(&over);
        let ring = move || alarm.change(|over| *over = true);
        self.call_at(at, Box::pin(std::future::pending()), Box::new(ring));
        Box::pin(async move { over.until(|over| over.then_some(())).await })
    }

    /// See [`Background::offload`].
    fn offload(&self, work: Work) {
        self.run(work);
    }

    /// See [`Background::spawn`].
    fn spawn(&self, _: &'static str, _: Pin<Box<dyn Future<Output = ()> + Send>>) {
        debug_assert!(false, "a store without a node spawns no task");
    }

    /// See [`Background::checks_invariants`].
    fn checks_invariants(&self) -> bool {
        false
    }
}

impl Background {
    /// Creates a handle that uses this backend.
    pub fn new(backend: impl Backend + 'static) -> Self {
        Self(Arc::new(backend))
    }

    /// Creates a handle that uses the shared blocking pool, for stores that have no node.
    pub fn threads() -> Self {
        Self(Arc::new(OnThreads(process::monotonic())))
    }

    /// Creates a handle that works and sleeps on the caller's thread, to start a node that may not
    /// use others.
    pub fn inline() -> Self {
        Self(Arc::new(Inline))
    }

    /// Returns the monotonic time.
    pub fn now(&self) -> Instant {
        self.0.now()
    }

    /// Returns true if invariants are to be checked, as in a simulation.
    pub fn checks_invariants(&self) -> bool {
        self.0.checks_invariants()
    }

    /// Runs work on a blocking thread, as `Runtime::spawn_blocking` does.
    pub fn run(&self, work: impl FnOnce() + Send + 'static) {
        self.0.run(Box::new(work));
    }

    /// See `Runtime::offload`.
    pub fn offload(&self, work: Work) {
        self.0.offload(work);
    }

    /// Runs work as [`run`](Self::run) does, and resolves to its result.
    pub async fn run_and_wait<T: Send + 'static>(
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
    pub fn call_at(
        &self,
        at: Instant,
        cancel: impl Future<Output = ()> + Send + 'static,
        call: impl FnOnce() + Send + 'static,
    ) {
        self.0.call_at(at, Box::pin(cancel), Box::new(call));
    }

    /// Spawns a task. Only a node's runtime has tasks.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.0.spawn(std::any::type_name_of_val(&task), Box::pin(task));
    }

    /// Resolves `time` after this call. On a node's runtime, dropping the future frees its timer.
    pub fn sleep(&self, time: Duration) -> Sleep {
        self.0.sleep_until(self.now() + time)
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
