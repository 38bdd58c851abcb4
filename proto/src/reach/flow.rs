//! Detects when steady incoming traffic stops, which may mean that the dialling end's NAT mapping
//! has changed.
//!
//! The listener migrates as soon as a packet arrives from the new address. A dialler that only
//! receives would send none before its next keep-alive, so it sends a ping when steady traffic
//! stops.

use core::time::Duration;

use crate::time::Instant;

/// The silence after which steady traffic counts as stopped.
const SILENCE: Duration = Duration::from_millis(120);
/// Traffic is steady once it has lasted this long without a gap of the same length. Heartbeats and
/// gossip are too sparse to count.
const STEADY: Duration = Duration::from_millis(250);

/// Tracks the current burst of incoming data on a link, to detect when it stops.
#[derive(Debug, Default)]
pub struct Flow {
    first: Instant,
    last: Instant,
    watched: bool,
    is_over_tcp: bool,
}

impl Flow {
    /// Records that data arrived. Returns when to call [`on_time`](Self::on_time) if the traffic
    /// has just become steady.
    pub fn arrived(&mut self, now: Instant) -> Option<Instant> {
        if now.since(core::mem::replace(&mut self.last, now)) >= STEADY {
            self.first = now;
        }
        let begins = !self.watched && now.since(self.first) >= STEADY;
        self.watched |= begins;
        begins.then(|| now + self.silence())
    }

    /// Returns when to check again, or `None` if the traffic has stopped.
    pub fn on_time(&mut self, now: Instant) -> Option<Instant> {
        let stops = self.last + self.silence();
        self.watched = stops > now;
        self.watched.then_some(stops)
    }

    /// Tracks a link over TCP, whose connection may be dropped silently (TCP-22). It waits longer,
    /// so that the probes which an idle leader receives count as traffic that has not stopped.
    #[must_use]
    pub fn over_tcp() -> Self {
        Self { is_over_tcp: true, ..Self::default() }
    }

    const fn silence(&self) -> Duration {
        if self.is_over_tcp { STEADY } else { SILENCE }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_steady_flow_is_watched_until_it_stops() {
        let (mut flow, at) = (Flow::default(), Instant::from_millis);
        assert!((1..10).all(|beat| flow.arrived(at(500 * beat)).is_none()));
        let looks = [5_000, 5_100, 5_200, 5_300, 5_400].map(|now| flow.arrived(at(now)));
        assert_eq!(looks, [None, None, None, Some(at(5_420)), None]);
        assert_eq!(flow.on_time(at(5_420)), Some(at(5_520)));
        assert_eq!(flow.on_time(at(5_520)), None);
    }
}
