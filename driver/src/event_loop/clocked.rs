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
}

impl<R: Runtime> Clocked<R> {
    pub(super) fn new(runtime: &Arc<R>) -> Self {
        let (timer, now) = (runtime.timer(), runtime.now());
        Self { runtime: Arc::clone(runtime), timer, armed: None, now, wall_due: now.mono }
    }

    /// Reads the clocks.
    pub(super) fn look(&mut self) {
        self.now.mono = self.runtime.mono();
        if self.now.mono >= self.wall_due {
            self.now = self.runtime.now();
            self.wall_due = self.now.mono + WALL_EVERY;
        }
    }

    /// Arms the timer for this moment or an earlier one. True if it fired, or the moment has passed.
    ///
    /// Deadlines mostly move to later moments, and some with every packet. So the timer is left alone then: it fires early,
    /// and is set anew.
    pub(super) fn poll(&mut self, deadline: Option<Instant>, cx: &mut Context<'_>) -> bool {
        if deadline.is_some_and(|at| self.armed.is_none_or(|armed| at < armed)) {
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
