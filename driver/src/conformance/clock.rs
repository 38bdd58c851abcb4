//! A runtime whose wall clock can jump, whose entropy is fixed, and whose tasks are counted.

use std::{
    future::Future,
    mem::DropGuard,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicI64, AtomicUsize, Ordering},
    },
    time::Duration,
};

use mosaik_proto::time::{Now, UnixMillis};

use crate::runtime::{Machines, Runtime, Timer};

/// The wall-clock offset and task count of one node, shared between its runtime and the bench.
#[derive(Debug, Default)]
pub(super) struct Handles {
    ahead_ms: AtomicI64,
    tasks: AtomicUsize,
}

impl Handles {
    pub(super) fn jump(&self, by_ms: i64) {
        self.ahead_ms.fetch_add(by_ms, Ordering::SeqCst);
    }

    pub(super) fn tasks(&self) -> usize {
        self.tasks.load(Ordering::SeqCst)
    }
}

/// The runtime of one node on a [`Bench`](super::Bench).
#[derive(Debug)]
pub struct BenchRuntime<R> {
    inner: R,
    handles: Arc<Handles>,
    entropy: [u8; 32],
}

impl<R: Runtime> BenchRuntime<R> {
    pub(super) const fn new(inner: R, handles: Arc<Handles>, entropy: [u8; 32]) -> Self {
        Self { inner, handles, entropy }
    }
}

impl<R: Runtime> Runtime for BenchRuntime<R> {
    type Timer = R::Timer;

    fn now(&self) -> Now {
        let now = self.inner.now();
        let ahead = self.handles.ahead_ms.load(Ordering::SeqCst);
        Now { wall: UnixMillis(now.wall.0.saturating_add_signed(ahead)), ..now }
    }

    fn timer(&self) -> Self::Timer {
        self.inner.timer()
    }

    fn current_task(&self) -> Option<u64> {
        self.inner.current_task()
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.handles.tasks.fetch_add(1, Ordering::SeqCst);
        let uncount = |handles: Arc<Handles>| _ = handles.tasks.fetch_sub(1, Ordering::SeqCst);
        let counted = DropGuard::new(Arc::clone(&self.handles), uncount);
        self.inner.spawn(async move {
            let _counted = counted;
            task.await;
        });
    }

    fn spawn_blocking(&self, work: impl FnOnce() + Send + 'static) {
        self.inner.spawn_blocking(work);
    }

    fn machines(&self) -> Machines {
        self.inner.machines()
    }

    fn entropy(&self) -> [u8; 32] {
        self.entropy
    }
}

/// Resolves after this time by the runtime's clock.
pub(super) fn sleep<R: Runtime>(
    runtime: &R,
    time: Duration,
) -> impl Future<Output = ()> + Send + use<R> {
    let mut timer = runtime.timer();
    timer.arm(Some(runtime.now().mono + time));
    std::future::poll_fn(move |cx| timer.poll_fired(cx))
}

/// The result of a future, or `None` if `limit` resolves first.
pub(super) async fn within<T>(
    limit: impl Future<Output = ()>,
    future: impl Future<Output = T>,
) -> Option<T> {
    match futures_util::future::select(pin!(future), pin!(limit)).await {
        futures_util::future::Either::Left((value, _)) => Some(value),
        futures_util::future::Either::Right(((), _)) => None,
    }
}
