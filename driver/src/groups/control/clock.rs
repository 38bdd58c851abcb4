//! Time and entropy for the client, which are virtual in the simulator.

use std::{
    thread,
    time::{Duration, Instant},
};

use futures_util::{FutureExt, future::BoxFuture};
use mosaik_proto::Digest;

/// What the client needs to wait for a response, and to tell it from earlier ones.
pub trait Clock: Sync {
    /// Returns the monotonic time since some fixed moment.
    fn now(&self) -> Duration;

    /// Resolves after `duration`.
    fn sleep(&self, duration: Duration) -> BoxFuture<'_, ()>;

    /// Returns bytes that no earlier call has returned, in any process.
    fn entropy(&self) -> [u8; 32];
}

/// Runs `work`, which may wait only for the clock, on this thread and in real time.
pub(super) fn block_on<T>(work: impl AsyncFnOnce(&dyn Clock) -> T) -> T {
    let clock = Blocking { origin: Instant::now() };
    work(&clock).now_or_never().expect("a blocking clock is never pending")
}

struct Blocking {
    origin: Instant,
}

impl Clock for Blocking {
    fn now(&self) -> Duration {
        self.origin.elapsed()
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'_, ()> {
        Box::pin(async move { thread::sleep(duration) })
    }

    fn entropy(&self) -> [u8; 32] {
        *Digest::random().as_bytes()
    }
}
