//! The event loop's cached clock reading and its single timer.

use std::{task::Context, time::Duration};

use mosaik_proto::time::{Instant, Now};

use crate::runtime::{DynRuntime, DynTimer, Runtime, Timer};

/// The minimum interval between two readings of the wall clock, which has millisecond resolution.
const WALL_CLOCK_INTERVAL: Duration = Duration::from_micros(250);

/// The event loop's timer, with the most recent reading of the runtime's clocks.
pub(super) struct LoopTimer {
    pub(super) runtime: DynRuntime,
    timer: DynTimer,
    armed: Option<Instant>,
    /// The monotonic and wall-clock time at the last reading.
    pub(super) now: Now,
    wall_due: Instant,
    /// The deadline that was set when the loop went to sleep; cleared by its next round.
    slept_until: Option<Instant>,
}

impl LoopTimer {
    pub(super) fn new(runtime: &DynRuntime) -> Self {
        let (timer, now) = (runtime.timer(), runtime.now());
        Self {
            runtime: runtime.clone(),
            timer,
            armed: None,
            now,
            wall_due: now.mono,
            slept_until: None,
        }
    }

    /// Reads the clocks.
    pub(super) fn read_clocks(&mut self) {
        self.now.mono = self.runtime.mono();
        if self.now.mono >= self.wall_due {
            self.now = self.runtime.now();
            self.wall_due = self.now.mono + WALL_CLOCK_INTERVAL;
        }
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
