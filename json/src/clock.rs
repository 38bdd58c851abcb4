//! Coarse timers on the node's clock, which all requests share.
//!
//! A timer of the node is a task that cannot be cancelled. One for each request would outlive it
//! by its whole timeout.

use std::{
    future::poll_fn,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    task::Poll,
    time::Duration,
};

use futures::{
    FutureExt,
    future::{BoxFuture, Either, Shared, select},
};
use mosaik_driver::LocalNode;

const TICK: Duration = Duration::from_millis(100);
pub(crate) const SECOND: Duration = Duration::from_secs(1);

/// Resolves to false if the node has stopped.
type Tick = Shared<BoxFuture<'static, bool>>;

#[derive(Clone)]
pub(crate) struct Clock {
    node: LocalNode,
    /// The pending tick and the pending second. They run only while somebody waits.
    pending: Arc<[Mutex<Option<Tick>>; 2]>,
}

impl Clock {
    pub(crate) fn new(node: &LocalNode) -> Self {
        Self { node: node.clone(), pending: Arc::default() }
    }

    /// Resolves within 100 ms.
    pub(crate) async fn tick(&self) -> bool {
        self.next(TICK).await
    }

    /// Resolves within a second.
    pub(crate) async fn second(&self) -> bool {
        self.next(SECOND).await
    }

    /// Resolves after at least `time`, or when the node stops. It can be late by 100 ms, or from
    /// three seconds on by a second.
    pub(crate) async fn sleep(&self, time: Duration) {
        let period = if time < 3 * SECOND || time.subsec_nanos() > 0 { TICK } else { SECOND };
        // The first period has already begun.
        for _ in 0..=time.as_nanos().div_ceil(period.as_nanos()) {
            if !self.next(period).await {
                return;
            }
        }
    }

    fn next(&self, period: Duration) -> Tick {
        let mut pending = lock(&self.pending[usize::from(period == SECOND)]);
        pending.take_if(|tick| tick.peek().is_some());
        pending.get_or_insert_with(|| self.node.sleep(period).boxed().shared()).clone()
    }
}

/// Returns the output of `work`, or `None` if `limit` resolves first. `work` is polled first.
pub(crate) async fn before<T>(limit: impl Future, work: impl Future<Output = T>) -> Option<T> {
    match select(std::pin::pin!(work), std::pin::pin!(limit)).await {
        Either::Left((output, _)) => Some(output),
        Either::Right(_) => None,
    }
}

/// Lets other tasks run.
pub(crate) async fn yield_now() {
    let mut has_yielded = false;
    poll_fn(|cx| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
