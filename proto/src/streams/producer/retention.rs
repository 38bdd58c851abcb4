//! A producer whose items wait for the next subscriber until one has acknowledged them (STR-53).

use super::Producer;
use crate::{limits, time::Instant};

/// Where the new subscribers of such a producer start.
#[derive(Debug, Default)]
pub(super) struct Retention {
    /// The end of the last flush.
    pub(super) delivered: u64,
    /// Subscribers that come before this time start together with the first one.
    gather_until: Option<Instant>,
}

impl Retention {
    /// Notes that a subscriber has left. The next may be its successor, which wants no repeats.
    pub(super) const fn on_subscriber_left(&mut self) {
        self.gather_until = Some(Instant::ZERO);
    }
}

impl Producer {
    pub(in crate::streams) fn retain(&mut self) {
        self.retention.get_or_insert_default();
    }

    /// Returns the first item for a new consumer or consumer group that asks for no replay.
    pub(super) fn start_for_newcomer(&mut self, now: Instant) -> u64 {
        let Some(retention) = &mut self.retention else { return self.log.next() };
        let until = *retention.gather_until.get_or_insert(now + limits::SUBSCRIBE_TIMEOUT);
        if now < until { 0 } else { retention.delivered }
    }
}
