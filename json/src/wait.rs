//! Helpers for waiting: deadlines, polling intervals, yields and mutexes.

use std::{future::poll_fn, task::Poll, time::Duration};

use futures::future::{Either, select};
pub(crate) use mosaik_driver::internal::lock;

/// The pause between two attempts or checks.
pub(crate) const TICK: Duration = Duration::from_millis(100);
pub(crate) const SECOND: Duration = Duration::from_secs(1);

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
