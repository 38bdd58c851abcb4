//! Limits the probes of a node that joins under overload (DISC-79).
//!
//! Overlapping probes find a seed as soon as it starts. But each is a handshake, so those of many
//! new nodes can leave a seed no time to admit any of them.

use core::{net::SocketAddr, time::Duration};

use crate::{
    ids::PeerId, limits, links::DialError, reach::race, support::sorted::SortedMap, time::Instant,
    wire::CloseCode,
};

/// How long probes do not overlap after a timer has fired late.
const LAG_MEMORY: Duration = Duration::from_secs(10);

/// The signs that this node or its seed is overloaded.
#[derive(Debug)]
pub(super) struct Throttle {
    /// Until when each address with a busy node gets no probe.
    busy: SortedMap<SocketAddr, Instant>,
    lags_until: Instant,
}

impl Throttle {
    pub(super) const fn new() -> Self {
        Self { busy: SortedMap::new(), lags_until: Instant::ZERO }
    }

    pub(super) fn on_step(&mut self, deadline: Instant, now: Instant) {
        self.busy.retain(|_, until| now < *until);
        if now.since(deadline) > limits::LAG_MIN {
            self.lags_until = now + LAG_MEMORY;
        }
    }

    /// Records the result of a probe. `has_others` is true if more are running at its address.
    pub(super) fn on_result(
        &mut self,
        addr: SocketAddr,
        result: Result<PeerId, DialError>,
        has_others: bool,
        now: Instant,
    ) {
        // After a slow answer, the dial needs the seed's time more than another probe does.
        let is_answer = matches!(result, Ok(_) | Err(DialError::Closed(CloseCode::BUSY)));
        if is_answer && (has_others || !self.allows_overlap(now)) {
            self.busy.insert(addr, now + race::TIMEOUT);
        }
    }

    pub(super) fn allows(&self, addr: SocketAddr, has_others: bool, now: Instant) -> bool {
        !self.busy.contains_key(&addr) && (self.allows_overlap(now) || !has_others)
    }

    fn allows_overlap(&self, now: Instant) -> bool {
        now >= self.lags_until
    }
}
