//! The runtime of a node: virtual clocks, timers, and tasks in the order of the seed.

use std::{
    fmt,
    future::{Future, poll_fn},
    task::{Context, Poll},
    time::Duration,
};

use mosaik_driver::runtime::{Machines, Runtime, Timer};
use mosaik_proto::time::{Instant, Now};

use super::shared_state::{Due, Kernel, Owner, TimerState};
use crate::net::{HostId, Process};

/// A simulated [`Runtime`] for one node.
#[derive(Clone)]
pub struct SimRuntime {
    pub(super) kernel: Kernel,
    pub(super) process: Process,
}

impl Runtime for SimRuntime {
    type Timer = SimTimer;

    fn now(&self) -> Now {
        self.kernel.read_clock(self.process.host)
    }

    fn timer(&self) -> SimTimer {
        SimTimer::new(&self.kernel, self.process.host)
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.kernel.spawn(Owner::Node(self.process), task);
    }

    /// Runs `work` as a task after a random delay, which simulates busy threads and slow disks.
    fn spawn_blocking(&self, work: impl FnOnce() + Send + 'static) {
        let delay = self.kernel.with(|state| {
            let mut delay = match state.delays.below(20) {
                0 => Duration::from_micros(state.delays.below(60_000)),
                1..10 => Duration::from_micros(state.delays.below(4_000)),
                _ => Duration::ZERO,
            };
            // State machines run in tasks, so blocking work is disk I/O.
            let device = &state.hosts[self.process.host.0].device;
            if !device.latency.is_zero() {
                delay += Duration::from_micros(
                    state.delays.below(device.latency.as_micros() as u64 + 1),
                );
            }
            device.hangs.end_of(state.now, delay).since(state.now)
        });
        let mut timer = self.timer();
        timer.arm(Some(self.now().mono + delay));
        self.spawn(async move {
            if !delay.is_zero() {
                poll_fn(|cx| timer.poll_fired(cx)).await;
            }
            work();
        });
    }

    fn machines(&self) -> Machines {
        Machines::InTasks
    }

    fn entropy(&self) -> [u8; 32] {
        let Process { host, boot } = self.process;
        self.kernel.with(|state| state.rng.fork(&format!("node {host} {boot}")).bytes())
    }
}

impl fmt::Debug for SimRuntime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SimRuntime").field("process", &self.process).finish_non_exhaustive()
    }
}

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
