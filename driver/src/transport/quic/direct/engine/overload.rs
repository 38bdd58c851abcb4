//! The handshakes of a node that is short of processor time.

use std::time::Duration;

use mosaik_proto::{internal::Turn, reach::race, time::Instant};

use super::{Attempt, Engine};

impl Engine {
    /// Gives handshakes back the time that a late timer has cost them (LINK-48).
    pub(in crate::transport::quic::direct) fn on_lag(&mut self, lag: Duration, now: Instant) {
        for conn in self.conns.values_mut().filter(|conn| conn.inner.is_handshaking()) {
            conn.extend_handshake(race::lost_time(lag), now);
        }
    }

    /// Returns the next connection attempt, and whether it is served or shed (LINK-47).
    pub(in crate::transport::quic::direct) fn next_turn(
        &mut self,
        now: Instant,
    ) -> Option<Turn<Attempt>> {
        self.attempts.next_turn(now)
    }
}
