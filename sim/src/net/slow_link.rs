//! Paths with a low bandwidth.
//!
//! A real sender keeps the queue of such a path short and shares it among its channels. Here, each
//! channel has only a fraction of a second's worth of bytes in flight.

use std::{ops::Range, time::Duration};

use mosaik_proto::{internal::sorted::SortedMap, time::Instant};

use super::HostId;

/// The number of windows of one channel that a slow path carries in a second.
const WINDOWS_PER_SECOND: u64 = 8;

/// The limits on what hosts receive.
#[derive(Debug, Default)]
pub(crate) struct SlowLinks {
    /// The receiving host, its bytes per second from each sender, and the period of the limit.
    limits: Vec<(HostId, u64, Range<Instant>)>,
    /// The time until which each path is busy.
    busy: SortedMap<(HostId, HostId), Instant>,
}

impl SlowLinks {
    pub(crate) fn add(&mut self, to: HostId, bytes_per_second: u64, period: Range<Instant>) {
        self.limits.push((to, bytes_per_second.max(WINDOWS_PER_SECOND), period));
    }

    /// Returns the window of a channel to this host, if its link is slow now.
    pub(super) fn window(&self, now: Instant, to: HostId) -> Option<usize> {
        self.rate(now, to).map(|rate| (rate / WINDOWS_PER_SECOND) as usize)
    }

    /// Queues bytes that enter a path at `at`, and returns when the last of them leaves the queue.
    pub(super) fn pass(&mut self, at: Instant, path: (HostId, HostId), bytes: usize) -> Instant {
        let Some(rate) = self.rate(at, path.1) else { return at };
        let busy = self.busy.entry(path).or_insert(at);
        *busy = at.max(*busy) + Duration::from_nanos(bytes as u64 * 1_000_000_000 / rate);
        *busy
    }

    fn rate(&self, now: Instant, to: HostId) -> Option<u64> {
        let limits = self.limits.iter().filter(|(host, _, at)| *host == to && at.contains(&now));
        limits.map(|(_, rate, _)| *rate).min()
    }
}
