//! The periods in which a disk completes nothing.

use std::{ops::Range, time::Duration};

use mosaik_proto::time::Instant;

/// The periods in which a disk hangs.
#[derive(Clone, Debug, Default)]
pub struct Hangs(Vec<Range<Instant>>);

impl Hangs {
    /// Adds a period.
    pub fn add(&mut self, period: Range<Instant>) {
        self.0.push(period);
    }

    /// Returns the end of the last hang that has begun by `now`.
    #[must_use]
    pub fn last_end(&self, now: Instant) -> Instant {
        let begun = self.0.iter().filter(|hang| hang.start <= now);
        begun.map(|hang| hang.end).max().unwrap_or(Instant::ZERO)
    }

    /// Returns when an operation ends that begins at `now` and normally takes `time`.
    #[must_use]
    pub fn end_of(&self, now: Instant, time: Duration) -> Instant {
        let mut end = now + time;
        while let Some(hang) = self.0.iter().find(|hang| hang.contains(&end)) {
            end = hang.end;
        }
        end
    }
}
