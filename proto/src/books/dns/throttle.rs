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

/// The longest pause between the probes of a busy seed.
const PAUSE_MAX: Duration = Duration::from_secs(20);

/// The signs that this node or its seed is overloaded.
#[derive(Debug)]
pub(super) struct Throttle {
    /// The addresses at which a node has answered slowly.
    busy: SortedMap<SocketAddr, Pause>,
    lags_until: Instant,
}

/// A time without probes.
#[derive(Clone, Copy, Debug)]
struct Pause {
    length: Duration,
    until: Instant,
}

impl Throttle {
    pub(super) const fn new() -> Self {
        Self { busy: SortedMap::new(), lags_until: Instant::ZERO }
    }

    pub(super) fn on_step(&mut self, deadline: Instant, now: Instant) {
        self.busy.retain(|_, pause| now < pause.until + PAUSE_MAX);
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
        let last = self.busy.get(&addr).copied();
        let is_answer = matches!(result, Ok(_) | Err(DialError::Closed(CloseCode::BUSY)));
        let length = match last {
            Some(pause) if now < pause.until => return,
            Some(pause) if result.is_err() => PAUSE_MAX.min(2 * pause.length),
            // After a slow answer, the dial needs the seed's time more than another probe does.
            _ if is_answer && (has_others || !self.allows_overlap(now)) => race::TIMEOUT,
            _ => {
                self.busy.remove(&addr);
                return;
            }
        };
        self.busy.insert(addr, Pause { length, until: now + length });
    }

    pub(super) fn allows(&self, addr: SocketAddr, has_others: bool, now: Instant) -> bool {
        match self.busy.get(&addr) {
            Some(pause) => now >= pause.until && !has_others,
            None => self.allows_overlap(now) || !has_others,
        }
    }

    fn allows_overlap(&self, now: Instant) -> bool {
        now >= self.lags_until
    }
}
