//! Throughput measurement, from which windows and queue limits are sized.

use core::time::Duration;

use crate::{limits, time::Instant};

/// Measures the largest amount that was recently transferred within one period.
///
/// With a period of several round trips, that amount is the window that the path needs, as in
/// TCP's receive buffer autotuning. A window that limits the transfer is used more than once per
/// period, so it grows. A single burst is at most one window, so it causes no growth.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Meter {
    /// The start of the current period, and the amount recorded in it.
    current: (Instant, u64),
    /// The largest amounts per period in the current epoch and in the previous one.
    peaks: [u64; 2],
    /// The start of the current epoch.
    epoch: Instant,
}

impl Meter {
    /// Records an amount, and returns the largest amount per `period` of the last two epochs.
    pub(crate) fn record(&mut self, amount: u64, period: Duration, now: Instant) -> u64 {
        let (age, epoch) = (now.since(self.epoch), limits::WINDOW_MEMORY.max(period));
        if age >= epoch {
            self.peaks = [0, if age / 2 < epoch { self.peaks[0] } else { 0 }];
            self.epoch = now;
        }
        if self.current.1 == 0 || now.since(self.current.0) >= period {
            self.current = (now, 0);
        }
        self.current.1 = self.current.1.saturating_add(amount);
        self.peaks[0] = self.peaks[0].max(self.current.1);
        self.peaks[0].max(self.peaks[1])
    }

    /// Records an amount that was consumed or acknowledged, and returns the window that the path
    /// needs. `rtt` comes from [`Paths::long_rtt`](crate::support::paths::Paths::long_rtt); without it the
    /// result is zero.
    pub(crate) fn window(&mut self, amount: u64, rtt: Option<Duration>, now: Instant) -> u64 {
        let period = rtt.map(|rtt| rtt.saturating_mul(limits::WINDOW_ROUND_TRIPS));
        period.map_or(0, |period| self.record(amount, period, now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RTT: Option<Duration> = Some(Duration::from_millis(100));

    #[test]
    fn win_01_a_window_grows_to_four_round_trips_and_is_forgotten() {
        let (mut meter, mut window) = (Meter::default(), 10);
        for trip in 0..12 {
            let now = Instant::from_millis(trip * 100);
            window = meter.window(window.min(100), RTT, now).max(10);
        }
        assert_eq!(window, 400);
        assert_eq!(meter.window(0, RTT, Instant::from_millis(3_000)), 400);
        assert_eq!(meter.window(0, RTT, Instant::from_millis(5_000)), 0);
    }

    #[test]
    fn win_01_bursts_and_short_paths_cause_no_growth() {
        let mut meter = Meter::default();
        for second in 0..10 {
            assert_eq!(meter.window(16, RTT, Instant::from_millis(second * 1_000)), 16);
        }
        assert_eq!(meter.window(1 << 30, None, Instant::from_millis(10_000)), 0);
    }
}
