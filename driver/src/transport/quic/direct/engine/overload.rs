//! The handshakes of a node that is short of processor time.

use std::time::Duration;

use mosaik_proto::{limits, reach::race, time::Instant};

use super::{Attempt, Engine};

impl Engine {
    /// Gives handshakes back the time that a late timer has cost them (LINK-48).
    pub(in crate::transport::quic::direct) fn on_lag(&mut self, lag: Duration, now: Instant) {
        for conn in self.conns.values_mut().filter(|conn| conn.inner.is_handshaking()) {
            conn.extend_handshake(race::lost_time(lag), now);
        }
    }

    /// Returns the next connection attempt that has waited too long (LINK-47). If the rest have too,
    /// moves the newest to the front: the diallers of the oldest may have given up.
    pub(in crate::transport::quic::direct) fn next_stale_attempt(
        &mut self,
        now: Instant,
    ) -> Option<Attempt> {
        if now.since(self.attempts.front()?.arrived) <= limits::ACCEPT_WAIT {
            None
        } else if self.attempts.len() > limits::ACCEPT_BACKLOG {
            self.attempts.pop_front()
        } else {
            self.attempts.rotate_right(1);
            None
        }
    }
}
