//! Type-erased access to the runtime's clocks.

use std::{
    task::{Context, Waker},
    time::Duration,
};

use mosaik_proto::time::{Instant, Now};
use mosaik_storage::internal::pool;

use super::DynRuntime;
use crate::sync::scheduler::Scheduler;

/// A type-erased handle of the runtime's monotonic and wall clocks.
#[derive(Clone, derive_more::Debug, derive_more::Deref)]
#[debug("Clock")]
pub(crate) struct Clock(DynRuntime);

impl Clock {
    /// Creates a handle of this runtime's clocks.
    pub(crate) fn of(runtime: &DynRuntime) -> Self {
        Self(runtime.clone())
    }

    /// Creates clocks that never advance, for tests.
    #[cfg(test)]
    pub(crate) fn frozen() -> Self {
        Self(DynRuntime::new(Frozen))
    }

    /// Reads the monotonic clock and the wall clock.
    pub(crate) fn now(&self) -> Now {
        self.0.now()
    }
}

impl Scheduler for Clock {
    fn now(&self) -> Instant {
        self.0.mono()
    }

    fn uptime(&self) -> Duration {
        self.0.uptime()
    }

    fn defer(&self, waker: &Waker) {
        self.0.defer(waker);
    }

    fn has_virtual_time(&self) -> bool {
        self.0.has_virtual_time()
    }

    fn wake_at(&self, at: Instant, waker: &Waker) -> Box<dyn Send> {
        let mut timer = self.0.timer();
        timer.arm(Some(at));
        if timer.poll_fired(&mut Context::from_waker(waker)).is_ready() {
            waker.wake_by_ref();
        }
        Box::new(timer)
    }

    fn call_on_thread(&self, delay: Duration, call: Box<dyn FnOnce() + Send>) {
        pool::run_after(delay, call);
    }
}

/// A runtime, and its timer, on which no time passes and no task runs.
#[cfg(test)]
struct Frozen;

#[cfg(test)]
impl super::Runtime for Frozen {
    type Timer = Self;

    fn now(&self) -> Now {
        Now::default()
    }

    fn timer(&self) -> Self {
        Self
    }

    fn spawn(&self, _: impl Future<Output = ()> + Send + 'static) {}

    fn has_virtual_time(&self) -> bool {
        true
    }
}

#[cfg(test)]
impl super::Timer for Frozen {
    fn arm(&mut self, _: Option<Instant>) {}

    fn poll_fired(&mut self, _: &mut Context<'_>) -> std::task::Poll<()> {
        std::task::Poll::Pending
    }
}
