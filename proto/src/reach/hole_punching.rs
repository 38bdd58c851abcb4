//! The backoff between hole punching attempts, and which end dials first in each (REACH-08).

use core::net::SocketAddr;

use crate::{
    ids::PeerId,
    limits,
    support::sorted::SortedMap,
    time::{Backoff, Instant},
};

/// The end that dials first in a hole punch. Some NATs change the port mapping if the remote packet
/// arrives before the local one leaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lead {
    Neither,
    Caller,
    Callee,
}

#[derive(Clone, Copy, Debug)]
struct History {
    /// The peer's observed address during these attempts. A new address resets the backoff.
    seen: SocketAddr,
    count: u32,
    began: Instant,
    /// True if a handshake succeeded, whether or not its link was kept.
    through: bool,
}

impl History {
    fn next(&self) -> Instant {
        if self.through && self.count == 1 {
            return self.began + limits::ROUND;
        }
        let quiet = Backoff { min: limits::ROUND_QUIET, max: limits::ROUND_QUIET_MAX };
        self.began + limits::ROUND + quiet.delay(self.count.saturating_sub(2))
    }
}

/// The recent hole punching attempts with up to [`limits::LINKS`] peers.
#[derive(Debug, Default)]
pub(super) struct Rounds(SortedMap<PeerId, History>);

impl Rounds {
    /// Returns which end dials first in an attempt that starts now, or `None` while the NAT state
    /// of the previous attempt must still expire.
    pub(super) fn lead(&self, peer: &PeerId, seen: SocketAddr, now: Instant) -> Option<Lead> {
        let Some(past) = self.0.get(peer).filter(|past| past.seen == seen) else {
            return Some(Lead::Neither);
        };
        let leads = [Lead::Neither, Lead::Caller, Lead::Callee];
        (past.through || past.next() <= now).then_some(leads[past.count as usize % leads.len()])
    }

    /// Records the start of an attempt. Overlapping attempts started by both ends count as one.
    pub(super) fn begin(&mut self, peer: PeerId, seen: SocketAddr, now: Instant) {
        let past = self.0.remove(&peer).filter(|past| past.seen == seen);
        let count =
            past.map_or(1, |past| past.count + u32::from(now.since(past.began) > limits::ROUND));
        if self.0.len() >= limits::LINKS {
            self.0.pop_first();
        }
        self.0.insert(peer, History { seen, count, began: now, through: false });
    }

    /// Records a successful handshake, after which no NAT state needs to expire.
    pub(super) fn on_success(&mut self, peer: PeerId) {
        self.0.entry(peer).and_modify(|past| past.through = true);
    }

    pub(super) fn began(&self, peer: &PeerId) -> Option<Instant> {
        self.0.get(peer).map(|past| past.began)
    }

    pub(super) fn is_running(&self, peer: &PeerId, now: Instant) -> bool {
        self.began(peer).is_some_and(|began| now.since(began) <= limits::ROUND)
    }

    /// Returns when to try again for a direct link.
    pub(super) fn next(&self, peer: &PeerId, now: Instant) -> Instant {
        let next = self.0.get(peer).map(History::next).filter(|next| *next > now);
        next.unwrap_or(now + limits::ROUND_QUIET)
    }

    pub(super) fn forget(&mut self, peer: &PeerId) {
        self.0.remove(peer);
    }
}
