//! Flap damping. Using a peer can raise its round-trip time above that of an idle one, which no
//! margin prevents, so each switch that is undone makes the next one slower.

use core::time::Duration;

use crate::{
    limits,
    time::{Backoff, Instant},
};

/// The time for which a peer in use is ranked by its lowest round-trip time (PREF-03).
#[derive(Debug)]
pub(super) struct Damping {
    memory: Duration,
    last_flap: Instant,
}

impl Damping {
    pub(super) const fn new() -> Self {
        Self { memory: limits::RANK_MEMORY_MIN, last_flap: Instant::ZERO }
    }

    /// Returns that time, which starts over after a calm period.
    pub(super) fn memory(&mut self, now: Instant) -> Duration {
        if now.since(self.last_flap) > self.memory * 4 {
            self.memory = limits::RANK_MEMORY_MIN;
        }
        self.memory
    }

    /// Records a switch to a better peer, which had itself been outranked at that time.
    pub(super) fn on_switch(&mut self, outranked_at: Option<Instant>, now: Instant) {
        if outranked_at.is_some_and(|at| now.since(at) < self.memory * 2) {
            self.memory = Backoff::double(self.memory, limits::RANK_MEMORY_MAX);
            self.last_flap = now;
        }
    }
}
