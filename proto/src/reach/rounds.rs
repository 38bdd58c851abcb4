//! Rounds that brought no link: when the next one may be, and who dials first in it (REACH-08).

use alloc::collections::BTreeMap;
use core::net::SocketAddr;

use crate::{ids::PeerId, limits, time::Instant};

/// The end that dials first. Some gateways give the port away if the other end's packet arrives ahead of their own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lead {
    Neither,
    Caller,
    Callee,
}

#[derive(Clone, Copy, Debug)]
struct Past {
    /// The peer's address in these rounds; at another one it starts afresh.
    seen: SocketAddr,
    count: u32,
    began: Instant,
    /// True if a handshake got through, whether or not its link was kept.
    through: bool,
}

impl Past {
    fn next(&self) -> Instant {
        if self.through && self.count == 1 {
            return self.began + limits::ROUND;
        }
        let quiet = limits::ROUND_QUIET * (1 << self.count.saturating_sub(2).min(8));
        self.began + limits::ROUND + quiet.min(limits::ROUND_QUIET_MAX)
    }
}

/// The latest rounds with up to [`limits::LINKS`] peers.
#[derive(Debug, Default)]
pub(super) struct Rounds(BTreeMap<PeerId, Past>);

impl Rounds {
    /// The lead of a round that begins now; `None` while gateways have to forget the last one.
    pub(super) fn lead(&self, peer: &PeerId, seen: SocketAddr, now: Instant) -> Option<Lead> {
        let Some(past) = self.0.get(peer).filter(|past| past.seen == seen) else {
            return Some(Lead::Neither);
        };
        let leads = [Lead::Neither, Lead::Caller, Lead::Callee];
        (past.through || past.next() <= now).then_some(leads[past.count as usize % leads.len()])
    }

    /// Notes a round. Two that overlap, because both ends called, count as one.
    pub(super) fn begin(&mut self, peer: PeerId, seen: SocketAddr, now: Instant) {
        let past = self.0.remove(&peer).filter(|past| past.seen == seen);
        let count =
            past.map_or(1, |past| past.count + u32::from(now.since(past.began) > limits::ROUND));
        if self.0.len() >= limits::LINKS {
            self.0.pop_first();
        }
        self.0.insert(peer, Past { seen, count, began: now, through: false });
    }

    /// Notes that a handshake got through: the gateways have nothing to forget.
    pub(super) fn got_through(&mut self, peer: PeerId) {
        self.0.entry(peer).and_modify(|past| past.through = true);
    }

    pub(super) fn began(&self, peer: &PeerId) -> Option<Instant> {
        self.0.get(peer).map(|past| past.began)
    }

    pub(super) fn is_running(&self, peer: &PeerId, now: Instant) -> bool {
        self.began(peer).is_some_and(|began| now.since(began) <= limits::ROUND)
    }

    /// The moment at which to try again for a direct link.
    pub(super) fn next(&self, peer: &PeerId, now: Instant) -> Instant {
        let next = self.0.get(peer).map(Past::next).filter(|next| *next > now);
        next.unwrap_or(now + limits::ROUND_QUIET)
    }

    pub(super) fn forget(&mut self, peer: &PeerId) {
        self.0.remove(peer);
    }
}
