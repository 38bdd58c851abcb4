//! Limits how long a state machine applies commands before it yields to other tasks.

use mosaik_proto::{limits, time::Instant};

/// The maximum number of commands between two reads of the clock.
const MAX_CHECK_INTERVAL: u32 = 16;

/// The time budget for applying commands. While commands are fast, the clock is read less often.
#[derive(Debug)]
pub(crate) struct TimeSlice {
    until: Instant,
    every: u32,
    left: u32,
}

impl TimeSlice {
    pub(crate) const fn new() -> Self {
        Self { until: Instant::ZERO, every: 1, left: 1 }
    }

    /// Starts a new time slice.
    pub(crate) fn begin(&mut self, now: Instant) {
        self.until = now + limits::APPLY_SLICE;
        self.left = self.every;
    }

    /// Returns true if the time slice has run out. Call it before each command.
    pub(crate) fn is_over(&mut self, now: impl FnOnce() -> Instant) -> bool {
        self.left -= 1;
        if self.left > 0 {
            return false;
        }
        let over = now() >= self.until;
        self.every = if over { 1 } else { (2 * self.every).min(MAX_CHECK_INTERVAL) };
        self.left = self.every;
        over
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// Returns the number of commands in each of `count` time slices, if a command takes `each`.
    fn turns(slice: &mut TimeSlice, each: Duration, count: usize) -> Vec<u32> {
        let mut now = Instant::ZERO;
        let mut turn = || {
            slice.begin(now);
            (1..).find(|_| {
                now = now + each;
                slice.is_over(|| now)
            })
        };
        (0..count).map(|_| turn().expect("every time slice ends")).collect()
    }

    #[test]
    fn a_time_slice_is_one_slow_command_or_many_fast_ones() {
        let mut slice = TimeSlice::new();
        let quick = limits::APPLY_SLICE / 1_000;
        assert!(turns(&mut slice, quick, 3).iter().all(|many| (1_000..1_032).contains(many)));
        // The first time slice still reads the clock as rarely as for fast commands.
        let slow = turns(&mut slice, limits::APPLY_SLICE * 2, 4);
        assert!(slow[0] <= MAX_CHECK_INTERVAL, "{slow:?}");
        assert_eq!(slow[1..], [1, 1, 1]);
    }
}
