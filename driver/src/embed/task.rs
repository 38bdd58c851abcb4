//! [`Task`], the handle of a future that a driver runs.

use std::{
    panic::{AssertUnwindSafe, resume_unwind},
    pin::Pin,
    task::{Context, Poll, Waker, ready},
    thread,
};

use futures_util::FutureExt as _;

use crate::sync::oneshot;

/// The result of a future that was passed to [`Driver::spawn`](super::Driver::spawn).
///
/// The loop checks it with [`try_take`](Self::try_take). It is also a future, which resolves to
/// `None` if the driver was dropped first or the result has been taken. Dropping it does not
/// cancel the spawned future.
#[derive(derive_more::Debug)]
#[debug("Task {{ .. }}")]
pub struct Task<T> {
    result: Option<oneshot::Receiver<thread::Result<T>>>,
}

/// Returns a handle, and the work that completes it.
pub(super) fn new<F>(future: F) -> (Task<F::Output>, impl Future<Output = ()> + Send + 'static)
where
    F: Future<Output: Send + 'static> + Send + 'static,
{
    let (sender, receiver) = oneshot::channel();
    let work = async move { _ = sender.send(AssertUnwindSafe(future).catch_unwind().await) };
    (Task { result: Some(receiver) }, work)
}

impl<T> Task<T> {
    /// Returns the future's output once it has resolved, and `None` before and after that.
    ///
    /// # Panics
    /// Resumes the panic of a future that panicked.
    pub fn try_take(&mut self) -> Option<T> {
        match Pin::new(self).poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(output) => output,
            Poll::Pending => None,
        }
    }
}

impl<T> Future for Task<T> {
    type Output = Option<T>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<T>> {
        let Some(receiver) = &mut self.result else { return Poll::Ready(None) };
        let result = ready!(receiver.poll_unpin(cx)).ok();
        self.result = None;
        Poll::Ready(result.map(|result| result.unwrap_or_else(|panic| resume_unwind(panic))))
    }
}
