//! Type-erased access to the runtime's clocks.

use std::{
    fmt,
    sync::Arc,
    task::{Context, Waker},
    time::Duration,
};

use mosaik_proto::time::{Instant, Now};
use mosaik_storage::internal::pool;

use super::{DynRuntime, Runtime, Timer as _};
use crate::sync::scheduler::Scheduler;

/// A type-erased handle of the runtime's monotonic and wall clocks.
#[derive(Clone)]
pub(crate) struct Clock(Arc<dyn Clocks>);

trait Clocks: Send + Sync {
    fn now(&self) -> Now;
    fn mono(&self) -> Instant;
    fn uptime(&self) -> Duration;
    fn defer(&self, waker: &Waker);
    fn wake_at(&self, at: Instant, waker: &Waker) -> Box<dyn Send>;
    fn has_virtual_time(&self) -> bool;
}

impl Clock {
    /// Creates a handle of this runtime's clocks.
    pub(crate) fn of(runtime: &DynRuntime) -> Self {
        Self(Arc::new(OfRuntime(runtime.clone())))
    }

    /// Creates clocks that never advance, for tests.
    #[cfg(test)]
    pub(crate) fn frozen() -> Self {
        Self(Arc::new(Now::default()))
    }

    /// Reads the monotonic clock and the wall clock.
    pub(crate) fn now(&self) -> Now {
        self.0.now()
    }

    /// Reads only the monotonic clock, which costs half as much as reading both.
    pub(crate) fn mono(&self) -> Instant {
        self.0.mono()
    }

    /// See [`Runtime::uptime`].
    pub(crate) fn uptime(&self) -> Duration {
        self.0.uptime()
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
        self.0.wake_at(at, waker)
    }

    fn call_on_thread(&self, delay: Duration, call: Box<dyn FnOnce() + Send>) {
        pool::run_after(delay, call);
    }
}

impl fmt::Debug for Clock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Clock")
    }
}

struct OfRuntime(DynRuntime);

impl Clocks for OfRuntime {
    fn now(&self) -> Now {
        self.0.now()
    }

    fn mono(&self) -> Instant {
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
}

#[cfg(test)]
impl Clocks for Now {
    fn now(&self) -> Now {
        *self
    }

    fn mono(&self) -> Instant {
        self.mono
    }

    fn uptime(&self) -> Duration {
        self.mono.since(Instant::ZERO)
    }

    fn defer(&self, waker: &Waker) {
        waker.wake_by_ref();
    }

    fn has_virtual_time(&self) -> bool {
        true
    }

    fn wake_at(&self, _: Instant, _: &Waker) -> Box<dyn Send> {
        Box::new(())
    }
}
