//! What handles need from the runtime in order to yield.

use std::{task::Waker, time::Duration};

use mosaik_proto::time::Instant;

/// The services of the runtime that a `LoopMonitor` uses.
pub(crate) trait Scheduler: Send + Sync {
    fn now(&self) -> Instant;

    /// Reads the clock that keeps running while the host is suspended.
    fn uptime(&self) -> Duration;

    /// Wakes a task of this runtime after the runtime has checked its sockets and timers.
    fn defer(&self, waker: &Waker);

    /// Returns true if no time passes while a task runs.
    fn has_virtual_time(&self) -> bool;

    /// Wakes a task at this time, unless the result is dropped first.
    fn wake_at(&self, at: Instant, waker: &Waker) -> Box<dyn Send>;

    /// Calls `call` after `delay`, on a thread that the application cannot block.
    fn call_on_thread(&self, delay: Duration, call: Box<dyn FnOnce() + Send>);
}
