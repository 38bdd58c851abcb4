//! The runtime's clock and timer, as the loop uses them.

use std::{sync::Arc, task::Context, time::Duration};

use mosaik_proto::time::{Instant, Now};

use crate::runtime::{Runtime, Timer};

/// Time between two readings of the wall clock, which counts milliseconds.
const WALL_EVERY: Duration = Duration::from_micros(250);

/// A runtime with a timer, and the time at the last reading of its clocks.
pub(super) struct Clocked<R: Runtime> {
    pub(super) runtime: Arc<R>,
    timer: R::Timer,
    armed: Option<Instant>,
    /// The clocks at the last reading.
    pub(super) now: Now,
    wall_due: Instant,
    /// The deadline that the loop went to sleep with, until its next round.
    slept_until: Option<Instant>,
}

impl<R: Runtime> Clocked<R> {
    pub(super) fn new(runtime: &Arc<R>) -> Self {
        let (timer, now) = (runtime.timer(), runtime.now());
        Self {
            runtime: Arc::clone(runtime),
            timer,
            armed: None,
            now,
            wall_due: now.mono,
            slept_until: None,
        }
    }

    /// Reads the clocks.
    pub(super) fn look(&mut self) {
        self.now.mono = self.runtime.mono();
        if self.now.mono >= self.wall_due {
            self.now = self.runtime.now();
            self.wall_due = self.now.mono + WALL_EVERY;
        }
    }

    /// False if the loop was woken before its deadline, and has done nothing since.
    pub(super) fn may_be_due(&mut self) -> bool {
        self.slept_until.take().is_none_or(|at| at <= self.now.mono)
    }

    /// Arms the timer for this moment or an earlier one. True if it fired, or the moment has passed.
    ///
    /// Deadlines mostly move to later moments, and some with every packet. So the timer is left alone then: it fires early,
    /// and is set anew. If a busy loop has passed its moment already, it is moved before it wakes the runtime for nothing.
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
