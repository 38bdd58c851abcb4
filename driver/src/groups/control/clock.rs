//! Time and entropy for the client, which are virtual in the simulator.

use std::time::Duration;

use futures_util::future::BoxFuture;

/// What the client needs to wait for a response, and to tell it from earlier ones.
pub trait Clock: Sync {
    /// Returns the monotonic time since some fixed moment.
    fn now(&self) -> Duration;

    /// Resolves after `duration`.
    fn sleep(&self, duration: Duration) -> BoxFuture<'_, ()>;

    /// Returns bytes that no earlier call has returned, in any process.
    fn entropy(&self) -> [u8; 32];
}
