//! Faults that make a host's disk or link slow or unusable for a while, without breaking anything.

use std::{ops::Range, time::Duration};

use mosaik_proto::time::Instant;

/// A condition of one host that lasts for a period. See [`World::slow_down`](crate::World::slow_down).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Slowdown {
    /// The disk completes no operation, and reports no error.
    HungDisk,
    /// The host receives at most this many bytes per second from each other host.
    SlowLink(u64),
}

/// The periods in which a disk hangs.
#[derive(Clone, Debug, Default)]
pub(crate) struct Hangs(Vec<Range<Instant>>);

impl Hangs {
    pub(crate) fn add(&mut self, period: Range<Instant>) {
        self.0.push(period);
    }

    /// Returns the end of the last hang that has begun by `now`.
    pub(crate) fn last_end(&self, now: Instant) -> Instant {
        let begun = self.0.iter().filter(|hang| hang.start <= now);
        begun.map(|hang| hang.end).max().unwrap_or(Instant::ZERO)
    }

    /// Returns when an operation ends that begins at `now` and normally takes `time`.
    pub(crate) fn end_of(&self, now: Instant, time: Duration) -> Instant {
        let mut end = now + time;
        while let Some(hang) = self.0.iter().find(|hang| hang.contains(&end)) {
            end = hang.end;
        }
        end
    }
}
