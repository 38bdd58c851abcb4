//! The flow of data to a dialler, whose sudden end may mean that the dialler has another address.
//!
//! A listener follows its dialler with the first packet from the new address. A dialler that only receives would send none
//! before its next keep-alive, and cannot know that its NAT has moved; so it sends one when a steady flow stops.

use core::time::Duration;

use crate::time::Instant;

/// Silence after which a steady flow has stopped.
const LULL: Duration = Duration::from_millis(120);
/// A flow is steady once it has lasted this long without a gap as long. Heartbeats and gossip are not.
const STEADY: Duration = Duration::from_millis(250);

/// The latest run of arrivals on a link.
#[derive(Debug, Default)]
pub struct Flow {
    first: Instant,
    last: Instant,
    watched: bool,
}

impl Flow {
    /// Notes that data arrived. Returns the moment for [`on_time`](Self::on_time), unless one is set.
    pub fn arrived(&mut self, now: Instant) -> Option<Instant> {
        if now.since(core::mem::replace(&mut self.last, now)) >= STEADY {
            self.first = now;
        }
        let begins = !self.watched && now.since(self.first) >= STEADY;
        self.watched |= begins;
        begins.then(|| now + LULL)
    }

    /// The next moment to look; `None` if the flow has stopped.
    pub fn on_time(&mut self, now: Instant) -> Option<Instant> {
        self.watched = self.last + LULL > now;
        self.watched.then_some(self.last + LULL)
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
