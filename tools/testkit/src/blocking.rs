//! Waits that block the calling thread.

use std::{
    ops::ControlFlow,
    panic::Location,
    pin::pin,
    sync::Arc,
    task::{Context, Poll, Wake, Waker},
    thread::{self, Thread},
    time::Duration,
};

use crate::{Outcome, timeout, wait::Retry};

/// Runs a future that needs no runtime on this thread. See [`crate::soon`].
#[track_caller]
pub fn soon<F: IntoFuture>(future: F) -> F::Output {
    let mut future = pin!(crate::soon(future));
    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    loop {
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(value) => return value,
            Poll::Pending => thread::park(),
        }
    }
}

/// Repeats a check until it returns `true`, `Some` or `Ok`. See [`crate::eventually`].
#[track_caller]
pub fn eventually<O: Outcome>(check: impl FnMut() -> O) -> O::Value {
    repeat(timeout(), check)
}

#[track_caller]
pub(crate) fn repeat<O: Outcome>(limit: Duration, mut check: impl FnMut() -> O) -> O::Value {
    let retry = Retry::new(limit, Location::caller());
    loop {
        match retry.after(check()) {
            ControlFlow::Break(value) => return value,
            ControlFlow::Continue(pause) => thread::sleep(pause),
        }
    }
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}
