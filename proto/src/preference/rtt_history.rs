//! The recent round-trip times to one peer.

use alloc::collections::VecDeque;
use core::time::Duration;

use crate::{limits, time::Instant};

/// The latest samples, and the lowest one of a longer period. They outlive the connection.
#[derive(Debug, Default)]
pub(super) struct RttHistory {
    latest: VecDeque<Duration>,
    /// The samples that no later one undercuts, so the first is the lowest.
    lows: VecDeque<(Instant, Duration)>,
}

impl RttHistory {
    /// Adds a sample, and forgets the lows that are older than `memory`.
    pub(super) fn add(&mut self, rtt: Duration, now: Instant, memory: Duration) {
        if self.latest.len() == limits::RANK_SAMPLES {
            self.latest.pop_front();
        }
        self.latest.push_back(rtt);
        self.lows.retain(|(at, low)| *low < rtt && now.since(*at) < memory);
        self.lows.push_back((now, rtt));
    }

    pub(super) fn median(&self) -> Option<Duration> {
        let mut sorted = [Duration::MAX; limits::RANK_SAMPLES];
        for (place, rtt) in sorted.iter_mut().zip(&self.latest) {
            *place = *rtt;
        }
        sorted.sort_unstable();
        (!self.latest.is_empty()).then(|| sorted[self.latest.len() / 2])
    }

    pub(super) fn lowest(&self) -> Option<Duration> {
        self.lows.front().map(|(_, rtt)| *rtt)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pref_03_outliers_do_not_move_the_median_and_lows_expire() {
        let ms = Duration::from_millis;
        let mut history = RttHistory::default();
        assert_eq!(history.median(), None);
        let mut add = |second: u64, rtt| {
            history.add(ms(rtt), Instant::from_millis(second * 1_000), Duration::from_secs(8));
            (history.median(), history.lowest())
        };
        for (second, rtt) in [(0, 5), (1, 20), (2, 21), (3, 900)] {
            add(second, rtt);
        }
        assert_eq!(add(4, 900), (Some(ms(21)), Some(ms(5))));
        assert_eq!(add(8, 900), (Some(ms(900)), Some(ms(20))));
    }
}
