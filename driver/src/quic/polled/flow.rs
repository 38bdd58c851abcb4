//! The flow of data to a dialler, whose sudden end may mean that the dialler has another address.
//!
//! A listener follows its dialler with the first packet from the new address. A dialler that only receives would send none
//! before its next keep-alive, and cannot know that its NAT has moved; so it sends one when a steady flow stops.

use std::time::Duration;

use mosaik_proto::time::Instant;

/// Silence after which a steady flow has stopped.
const LULL: Duration = Duration::from_millis(120);
/// A flow is steady once it has lasted this long without a gap as long. Heartbeats and gossip are not.
const STEADY: Duration = Duration::from_millis(250);

/// The latest run of arrivals on a link.
#[derive(Debug, Default)]
pub(super) struct Flow {
    first: Instant,
    last: Instant,
    watched: bool,
}

impl Flow {
    /// Notes that data arrived. Returns the moment for [`on_time`](Self::on_time), unless one is set.
    pub(super) fn arrived(&mut self, now: Instant) -> Option<Instant> {
        if now.since(std::mem::replace(&mut self.last, now)) >= STEADY {
            self.first = now;
        }
        let begins = !self.watched && now.since(self.first) >= STEADY;
        self.watched |= begins;
        begins.then(|| now + LULL)
    }

    /// The next moment to look; `None` if the flow has stopped.
    pub(super) fn on_time(&mut self, now: Instant) -> Option<Instant> {
        self.watched = self.last + LULL > now;
        self.watched.then_some(self.last + LULL)
    }
}
