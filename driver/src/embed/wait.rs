//! [`Wait`], which lets a plain thread use any handle.

use std::{
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::{Context, Poll, Wake, Waker},
    thread::{self, Thread},
    time::{Duration, Instant},
};

use super::current_thread;
use crate::sync::spin_guard::PENDING_POLLS_MAX;

/// The time after which a wait on a driver's own thread is reported as a likely deadlock.
const WARN_AFTER: Duration = Duration::from_secs(2);
/// The polls after the timeout that a future gets if it wakes itself, as a handle that yields does.
const LATE_POLLS: u32 = 2 * PENDING_POLLS_MAX;

/// Blocks a thread until a future resolves, for code that is not async.
///
/// This works with nodes on every runtime, as long as **another thread** runs the node. On the
/// thread of a [`Driver`](super::Driver), wait only for `build`, and [`spawn`](super::Driver::spawn)
/// all other futures. In async code, use `.await`.
///
/// # Examples
/// ```no_run
/// use std::time::Duration;
///
/// use mosaik::{Wait, collections::Map};
///
/// fn save(scores: &Map<String, u64>) {
///     match scores.insert("ada".into(), 7).wait_timeout(Duration::from_secs(1)) {
///         Some(result) => println!("{result:?}"),
///         None => println!("not committed yet"),
///     }
/// }
/// ```
pub trait Wait: IntoFuture + Sized {
    /// Blocks until the future resolves, and returns its output.
    ///
    /// # Panics
    /// Panics inside [`Driver::run`](super::Driver::run), where it would stop the node.
    #[track_caller]
    fn wait(self) -> Self::Output {
        block_on(self, Duration::MAX).expect("the wait has no timeout")
    }

    /// Like [`wait`](Self::wait), but drops the future and returns `None` after `timeout`. The
    /// method that returned the future says whether that cancels its operation. To keep a pinned
    /// future, call this on its `as_mut()`.
    ///
    /// # Panics
    /// As for [`wait`](Self::wait).
    #[track_caller]
    fn wait_timeout(self, timeout: Duration) -> Option<Self::Output> {
        block_on(self, timeout)
    }
}

impl<F: IntoFuture> Wait for F {}

#[track_caller]
fn block_on<F: IntoFuture>(future: F, timeout: Duration) -> Option<F::Output> {
    assert!(
        !current_thread::is_in_run(),
        "`wait` was called inside `Driver::run`, which would stop the node; use `.await` there"
    );
    let started = Instant::now();
    let mut future = pin!(future.into_future());
    let unpark = Arc::new(Unpark { thread: thread::current(), is_woken: AtomicBool::new(false) });
    let waker = Waker::from(Arc::clone(&unpark));
    let mut late_polls = 0;
    let mut may_deadlock = current_thread::owns_driver();
    loop {
        if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            return Some(output);
        }
        let waited = started.elapsed();
        if waited >= timeout {
            if late_polls == LATE_POLLS || !unpark.is_woken.swap(false, Relaxed) {
                return None;
            }
            late_polls += 1;
            continue;
        }
        if may_deadlock && waited >= WARN_AFTER {
            may_deadlock = false;
            // The driver may have been moved to another thread, and run there, meanwhile.
            if current_thread::owns_driver() {
                tracing::warn!(
                    at = %std::panic::Location::caller(),
                    "`wait` blocks the thread that runs a `Driver`, whose node makes no progress meanwhile; use `Driver::spawn`, or wait on another thread"
                );
            }
        }
        let until = if may_deadlock { timeout.min(WARN_AFTER) } else { timeout };
        thread::park_timeout(until - waited);
    }
}

struct Unpark {
    thread: Thread,
    is_woken: AtomicBool,
}

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, Relaxed);
        self.thread.unpark();
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use super::*;

    /// Returns a future that yields this many times.
    fn yielding(mut times: u32) -> impl Future<Output = ()> {
        poll_fn(move |cx| {
            if times == 0 {
                return Poll::Ready(());
            }
            times -= 1;
            cx.waker().wake_by_ref();
            Poll::Pending
        })
    }

    #[test]
    fn a_timeout_of_zero_outlasts_a_yield_but_not_a_future_that_spins() {
        assert_eq!(yielding(2).wait_timeout(Duration::ZERO), Some(()));
        assert_eq!(yielding(u32::MAX).wait_timeout(Duration::ZERO), None);
    }
}
