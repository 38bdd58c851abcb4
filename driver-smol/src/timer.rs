//! A timer that is cheap to reset.

use std::{
    future::Future,
    pin::Pin,
    task::{Context, Poll, ready},
    time::{Duration, Instant},
};

/// A reactor timer that fires up to a millisecond late and never early.
///
/// QUIC resets its timers on every packet, nearly always to a later time, and updating the reactor
/// costs a system call and often a wake-up. So a later deadline is only recorded: the reactor fires
/// at the earlier one, and the timer is then armed again. That costs one spurious wake-up per
/// timeout instead of one per packet.
#[derive(Debug)]
pub(crate) struct CoarseTimer {
    reactor: async_io::Timer,
    /// Deadlines are rounded up to whole milliseconds from this instant, so that timers fire
    /// together.
    origin: Instant,
    /// The deadline that the reactor's timer is armed with.
    armed_at: Option<Instant>,
    due: Option<Instant>,
}

impl CoarseTimer {
    /// Creates a disarmed timer.
    pub(crate) fn new(origin: Instant) -> Self {
        Self { reactor: async_io::Timer::never(), origin, armed_at: None, due: None }
    }

    /// Sets the deadline, or disarms the timer with `None`.
    pub(crate) fn reset(&mut self, due: Option<Instant>) {
        self.due = due.and_then(|due| self.round_up(due));
        if let Some(due) = self.due
            && self.armed_at.is_none_or(|armed_at| due < armed_at)
        {
            self.arm_reactor(due);
        }
    }

    /// Returns `Ready` once when the timer is due, which disarms it.
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        while let Some(due) = self.due {
            ready!(Pin::new(&mut self.reactor).poll(cx));
            if self.armed_at.take().is_none_or(|armed_at| due <= armed_at) {
                self.due = None;
                return Poll::Ready(());
            }
            self.arm_reactor(due);
        }
        Poll::Pending
    }

    fn arm_reactor(&mut self, at: Instant) {
        self.armed_at = Some(at);
        self.reactor.set_at(at);
    }

    /// Rounds up to a whole millisecond. Returns `None` if the result overflows `Instant`.
    fn round_up(&self, at: Instant) -> Option<Instant> {
        let millis = at.saturating_duration_since(self.origin).as_nanos().div_ceil(1_000_000);
        self.origin.checked_add(Duration::from_millis(u64::try_from(millis).ok()?))
    }
}
