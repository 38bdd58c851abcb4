//! Waits for futures and conditions, on any async runtime.
//!
//! No wait takes a deadline: its timeout only detects a hang, and follows `TIME_FACTOR`.

use std::{
    fmt::Display,
    future::poll_fn,
    ops::ControlFlow,
    panic::Location,
    pin::{Pin, pin},
    task::Poll,
    time::{Duration, Instant},
};

use crate::{long_timeout, timeout, timer::Sleep};

const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// Awaits a future.
///
/// # Panics
/// After [`timeout`], with the caller's source line.
#[track_caller]
pub fn soon<F: IntoFuture>(future: F) -> impl Future<Output = F::Output> {
    within(timeout(), Location::caller(), future.into_future())
}

/// Awaits a future that takes minutes by design, such as a whole stress run.
///
/// # Panics
/// After [`long_timeout`], with the caller's source line.
#[track_caller]
pub fn long_run<F: IntoFuture>(future: F) -> impl Future<Output = F::Output> {
    within(long_timeout(), Location::caller(), future.into_future())
}

/// Repeats a check until it returns `true`, `Some` or `Ok`, for conditions without an event.
///
/// # Panics
/// After [`timeout`], with the caller's source line and the last error.
#[track_caller]
pub fn eventually<O: Outcome>(mut check: impl FnMut() -> O) -> impl Future<Output = O::Value> {
    let caller = Location::caller();
    async move {
        let retry = Retry::new(timeout(), caller);
        loop {
            let pause = match retry.after(check()) {
                ControlFlow::Break(value) => return value,
                ControlFlow::Continue(pause) => pause,
            };
            Sleep::new(pause).await;
        }
    }
}

/// Like [`eventually`], for a check that awaits something.
#[track_caller]
pub fn eventually_async<O: Outcome>(
    mut check: impl AsyncFnMut() -> O,
) -> impl Future<Output = O::Value> {
    let caller = Location::caller();
    async move {
        let retry = Retry::new(timeout(), caller);
        loop {
            let pause = match retry.after(within(timeout(), caller, check()).await) {
                ControlFlow::Break(value) => return value,
                ControlFlow::Continue(pause) => pause,
            };
            Sleep::new(pause).await;
        }
    }
}

async fn within<F: Future>(
    limit: Duration,
    caller: &'static Location<'static>,
    future: F,
) -> F::Output {
    let mut future = pin!(future);
    let mut timer = Sleep::new(limit);
    poll_fn(|cx| {
        // Polling the future after the timer has woken the task would hide a lost wake-up.
        if !timer.is_elapsed()
            && let Poll::Ready(value) = future.as_mut().poll(cx)
        {
            return Poll::Ready(value);
        }
        let is_in_time = Pin::new(&mut timer).poll(cx).is_pending();
        assert!(is_in_time, "timed out after {limit:?} at {caller}");
        Poll::Pending
    })
    .await
}

/// The result of a check that is repeated: a `bool`, an `Option` or a `Result`.
pub trait Outcome {
    /// What the wait returns.
    type Value;

    /// Returns the value, or the reason to try again.
    fn into_result(self) -> Result<Self::Value, impl Display>;
}

impl Outcome for bool {
    type Value = ();

    fn into_result(self) -> Result<(), impl Display> {
        self.then_some(()).ok_or("the condition is still false")
    }
}

impl<T> Outcome for Option<T> {
    type Value = T;

    fn into_result(self) -> Result<T, impl Display> {
        self.ok_or("the check still returns None")
    }
}

impl<T, E: Display> Outcome for Result<T, E> {
    type Value = T;

    fn into_result(self) -> Result<T, impl Display> {
        self
    }
}

/// Decides whether and when a check is repeated.
pub(crate) struct Retry {
    start: Instant,
    limit: Duration,
    caller: &'static Location<'static>,
}

impl Retry {
    pub(crate) fn new(limit: Duration, caller: &'static Location<'static>) -> Self {
        Self { start: Instant::now(), limit, caller }
    }

    /// Returns the value of a check that passed, or the pause before the next attempt.
    pub(crate) fn after<O: Outcome>(&self, outcome: O) -> ControlFlow<O::Value, Duration> {
        let Self { start, limit, caller } = *self;
        let reason = match outcome.into_result() {
            Ok(value) => return ControlFlow::Break(value),
            Err(reason) => reason,
        };
        let waited = start.elapsed();
        assert!(waited < limit, "timed out after {limit:?} at {caller}: {reason}");
        // Some checks start a process, so a long wait checks less often.
        ControlFlow::Continue((waited / 20).clamp(PAUSE_MIN, PAUSE_MAX))
    }
}
