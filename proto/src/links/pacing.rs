//! Spaces the dials of a node whose timers fire late (LINK-42).
//!
//! Concurrent handshakes share the processor. If it is too slow for all of them, all time out and
//! start again, and the overload sustains itself. A dial that waits costs nothing and has no
//! timeout.
//!
//! The signal is local, and limits a rate instead of the dials in progress, so that dead
//! peers neither cause pacing nor hold up the queue until their dials time out.

use core::time::Duration;

use crate::{limits, time::Instant};

/// The most that one late timer adds to the pause, so that a single stall has little effect.
const INCREASE: Duration = Duration::from_millis(500);
/// The longest pause as a multiple of the lag. A handshake waits for about this many steps of its
/// two nodes.
const STEPS_PER_HANDSHAKE: u32 = 8;
/// The time without lag in which a pause shrinks to zero, as a multiple of the pause.
const RECOVERY: u32 = 4;

/// The pause between the starts of two dials.
#[derive(Debug)]
pub(super) struct Pacer {
    /// The pause at `late_at`.
    pause: Duration,
    late_at: Instant,
    last_dial: Option<Instant>,
}

impl Pacer {
    pub(super) const fn new() -> Self {
        Self { pause: Duration::ZERO, late_at: Instant::ZERO, last_dial: None }
    }

    /// Lengthens the pause, because a timer has fired `lag` after its deadline. Returns the part
    /// of the lag that no other timer has reported.
    pub(super) fn on_lag(&mut self, lag: Duration, now: Instant) -> Duration {
        let lag = lag.min(now.since(self.late_at));
        if lag <= limits::LAG_MIN {
            return Duration::ZERO;
        }
        let pause = self.pause_after(now.since(self.late_at).saturating_sub(lag));
        let most = lag.saturating_mul(STEPS_PER_HANDSHAKE).min(limits::DIAL_PAUSE_MAX);
        self.pause = (pause + INCREASE).min(most).max(pause);
        self.late_at = now;
        lag
    }

    pub(super) const fn on_dial(&mut self, now: Instant) {
        self.last_dial = Some(now);
    }

    /// Returns the earliest start of the next dial, or `None` if dials are not paced.
    pub(super) fn next_dial(&self, wanted_peers: usize, now: Instant) -> Option<Instant> {
        let pause = self.pause_after(now.since(self.late_at));
        if pause.is_zero() || wanted_peers <= limits::SMALL_NETWORK_PEERS {
            return None;
        }
        // The lag may have another cause, and never end.
        Some(self.last_dial? + pause.min(limits::DIAL_PAUSES_TOTAL / wanted_peers as u32))
    }

    fn pause_after(&self, without_lag: Duration) -> Duration {
        self.pause.saturating_sub(without_lag / RECOVERY)
    }
}
