//! The event loop's cached clock reading and its single timer.

use std::{task::Context, time::Duration};

use mosaik_proto::time::{Instant, Now};

use crate::runtime::{DynRuntime, DynTimer};

/// The minimum interval between two readings of the wall clock, which has millisecond resolution.
const WALL_CLOCK_INTERVAL: Duration = Duration::from_micros(250);
/// The shortest suspend of the host that is reported. Shorter ones add up.
const SUSPEND_MIN: Duration = Duration::from_secs(1);

/// The event loop's timer, with the most recent reading of the runtime's clocks.
pub(super) struct LoopTimer {
    pub(super) runtime: DynRuntime,
    timer: DynTimer,
    armed: Option<Instant>,
    /// The monotonic and wall-clock time at the last reading.
    pub(super) now: Now,
    /// The [uptime](Runtime::uptime) at the last reading of the wall clock.
    pub(super) uptime: Duration,
    /// The uptime and the monotonic time at the start, or at the last reported suspend.
    awake_since: (Duration, Instant),
    wall_due: Instant,
    /// The deadline that was set when the loop went to sleep; cleared by its next round.
    slept_until: Option<Instant>,
}

impl LoopTimer {
    pub(super) fn new(runtime: &DynRuntime) -> Self {
        let timer = runtime.timer();
        let now = runtime.now();
        let uptime = runtime.uptime();
        Self {
            runtime: runtime.clone(),
            timer,
            armed: None,
            now,
            uptime,
            awake_since: (uptime, now.mono),
            wall_due: now.mono,
            slept_until: None,
        }
    }

    /// Reads the clocks. Returns for how long the host was suspended since that was last reported.
    pub(super) fn read_clocks(&mut self) -> Option<Duration> {
        self.now.mono = self.runtime.mono();
        if self.now.mono < self.wall_due {
            return None;
        }
        // In this order, a pause between the two readings cannot look like a suspend.
        self.uptime = self.runtime.uptime();
        self.now = self.runtime.now();
        self.wall_due = self.now.mono + WALL_CLOCK_INTERVAL;
        let (uptime, mono) = self.awake_since;
        let suspended = self.uptime.saturating_sub(uptime + self.now.mono.since(mono));
        if suspended < SUSPEND_MIN {
            return None;
        }
        self.awake_since = (self.uptime, self.now.mono);
        Some(suspended)
    }

    /// Returns `false` if the loop has just woken before its deadline, so that no timer can have
    /// expired.
    pub(super) fn may_be_due(&mut self) -> bool {
        self.slept_until.take().is_none_or(|at| at <= self.now.mono)
    }

    /// Arms the timer for `deadline` or earlier. Returns `true` if the timer has fired.
    ///
    /// Deadlines mostly move later, some with every packet. The timer is then left as it is: it
    /// fires early and is re-armed. If a busy loop has already passed the armed time, the timer is
    /// moved to avoid a spurious wake-up.
    pub(super) fn poll(&mut self, deadline: Option<Instant>, cx: &mut Context<'_>) -> bool {
        self.slept_until = deadline;
        let outdated = |at, armed| at < armed || (armed <= self.now.mono && armed < at);
        if deadline.is_some_and(|at| self.armed.is_none_or(|armed| outdated(at, armed))) {
            self.armed = deadline;
            self.timer.arm(deadline);
        }
        let fired = self.armed.is_some() && self.timer.poll_fired(cx).is_ready();
        if fired {
            self.armed = None;
        }
        fired
    }
}
