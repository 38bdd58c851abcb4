//! Timers of quinn's runtime, as futures.

use std::{
    fmt,
    future::Future,
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures_util::future::{Either, select};
use quinn::{AsyncTimer, Runtime};

/// A future that resolves after a delay.
pub(super) struct Timer {
    inner: Pin<Box<dyn AsyncTimer>>,
}

impl Timer {
    /// Creates a timer that expires after `wait`.
    pub(super) fn after(runtime: &Arc<dyn Runtime>, wait: Duration) -> Self {
        Self { inner: runtime.new_timer(runtime.now() + wait) }
    }

    /// Returns `Ready` once the timer has expired.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.inner.as_mut().poll(cx)
    }
}

impl Future for Timer {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        Self::poll(self.get_mut(), cx)
    }
}

impl fmt::Debug for Timer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Timer").finish_non_exhaustive()
    }
}

/// Runs `future` with a timeout. If it takes longer than `wait`, drops it and returns `None`.
pub(super) async fn timeout<F: Future>(
    runtime: &Arc<dyn Runtime>,
    wait: Duration,
    future: F,
) -> Option<F::Output> {
    match select(pin!(future), Timer::after(runtime, wait)).await {
        Either::Left((output, _)) => Some(output),
        Either::Right(((), _)) => None,
    }
}
