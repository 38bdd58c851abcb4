//! Estimates for how long the program's loop has left its node waiting (WIN-14).

use std::time::{Duration, Instant};

use crate::transport::quic::catch_up::Pause;

/// A late run is remembered for one to two such periods.
const PERIOD: Duration = Duration::from_secs(5);

/// Tells the pauses of a loop with a fixed tick from the sleep of a loop that wakes on time.
///
/// Only a run after its deadline shows that the loop is late. Datagrams have no time of arrival, so
/// the other runs of such a loop are taken to be late too.
#[derive(Debug)]
pub(super) struct Pauses {
    last_run: Instant,
    /// When a loop that follows `Driver::timeout` runs next, at the latest.
    due: Instant,
    /// The most by which a run was late in the current and the previous period.
    lateness: [Duration; 2],
    period_began: Instant,
    current: Pause,
}

impl Pauses {
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            last_run: now,
            due: now,
            lateness: [Duration::ZERO; 2],
            period_began: now,
            current: Pause { length: Duration::ZERO, ended: now },
        }
    }

    /// Returns the pause that a run which starts now makes up for.
    pub(super) fn on_run(&mut self, now: Instant) -> Pause {
        if now - self.period_began >= PERIOD {
            self.lateness = [Duration::ZERO, self.lateness[0]];
            self.period_began = now;
        }
        self.lateness[0] = self.lateness[0].max(now.saturating_duration_since(self.due));
        // A deadline falls anywhere within a tick, so the tick can be longer than the lateness.
        let longest = 2 * self.lateness[0].max(self.lateness[1]);
        let length = longest.min(now - std::mem::replace(&mut self.last_run, now));
        // Further runs of the same tick share its pause.
        if length + (now - self.current.ended) >= self.current.length {
            self.current = Pause { length, ended: now };
        }
        self.current
    }

    /// Records the timeout after the latest run.
    pub(super) fn set_timeout(&mut self, timeout: Duration) {
        self.due = self.last_run + timeout;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TICK: Duration = Duration::from_millis(16);
    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn a_loop_has_pauses_only_while_it_has_recently_been_late() {
        let mut now = Instant::now();
        let mut pauses = Pauses::new(now);
        let mut run_after = |gap, timeout| {
            pauses.set_timeout(timeout);
            now += gap;
            pauses.on_run(now)
        };
        assert_eq!(run_after(TICK, SECOND).length, Duration::ZERO);
        let late = run_after(TICK, Duration::ZERO);
        assert_eq!(late.length, TICK);
        assert_eq!(run_after(TICK / 16, Duration::ZERO), late, "a second run of the same tick");
        assert_eq!(run_after(TICK, SECOND).length, TICK, "a tick without a deadline");
        let on_time = (0..11).map(|_| run_after(SECOND, SECOND).length).max();
        assert_eq!(on_time, Some(2 * TICK));
        assert_eq!(run_after(TICK, SECOND).length, Duration::ZERO);
    }
}
