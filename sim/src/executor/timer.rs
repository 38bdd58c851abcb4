//! The timer of a simulated host.

use std::{
    fmt,
    task::{Context, Poll},
};

use mosaik_driver::runtime::Timer;
use mosaik_proto::time::Instant;

use super::shared_state::{Due, Kernel, TimerState};
use crate::net::HostId;

/// A timer that goes by the monotonic clock of a host.
pub struct SimTimer {
    kernel: Kernel,
    host: HostId,
    number: u64,
    at: Option<Instant>,
}

impl SimTimer {
    pub(super) fn new(kernel: &Kernel, host: HostId) -> Self {
        let number = kernel.with(|state| {
            let number = state.number();
            state.timers.insert(number, TimerState::default());
            number
        });
        Self { kernel: kernel.clone(), host, number, at: None }
    }
}

impl Timer for SimTimer {
    fn arm(&mut self, at: Option<Instant>) {
        self.at = at;
        self.kernel.with(|state| {
            // The moment is rounded up to the millisecond, as with real timers, and never in the
            // past.
            let clock = state.hosts[self.host.0].clock;
            let at = at.map(|at| clock.world_time(at).max(state.now));
            let Some(timer) = state.timers.get_mut(&self.number) else { return };
            timer.at = at;
            if let Some(at) = at {
                state.queue.push(at, Due::Timer(self.number));
            }
        });
    }

    fn poll_fired(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if self.at.is_none() {
            return Poll::Pending;
        }
        let fired = self.kernel.with(|state| {
            let now = state.now;
            let Some(timer) = state.timers.get_mut(&self.number) else { return false };
            if timer.at.is_some_and(|at| at <= now) {
                timer.at = None;
                return true;
            }
            timer.waker = Some(cx.waker().clone());
            false
        });
        if !fired {
            return Poll::Pending;
        }
        self.at = None;
        Poll::Ready(())
    }
}

impl Drop for SimTimer {
    fn drop(&mut self) {
        let timer = self.kernel.with(|state| state.timers.remove(&self.number));
        drop(timer);
    }
}

impl fmt::Debug for SimTimer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SimTimer").field("at", &self.at).finish_non_exhaustive()
    }
}
