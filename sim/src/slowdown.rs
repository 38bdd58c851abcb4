//! Faults that make a host's disk or link slow or unusable for a while, without breaking anything.

/// A condition of one host that lasts for a period. See [`World::slow_down`](crate::World::slow_down).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Slowdown {
    /// The disk completes no operation, and reports no error.
    HungDisk,
    /// The host receives at most this many bytes per second from each other host.
    SlowLink(u64),
}
