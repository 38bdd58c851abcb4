//! Records when each peer was excluded, so that it never gets the items of that time (STR-48).
//!
//! A consumer chooses the position at which it resumes or replays, so the producer enforces this.

use alloc::{collections::VecDeque, vec::Vec};
use core::time::Duration;

use super::Producer;
use crate::{
    authorization::{Decision, Stage, Subject},
    discovery::{PeerEntry, PeerInfo},
    ids::{PeerId, SubscriptionId},
    limits,
    streams::{Report, context::Cx, withheld::Withheld},
    support::sorted::SortedMap,
    time::{Instant, earliest},
};

/// The peers that have asked a producer with requirements for its stream, or were disconnected by
/// the node's own requirements.
#[derive(Debug, Default)]
pub(super) struct Audience {
    peers: SortedMap<PeerId, Peer>,
    /// When a peer without a subscription may have lost access. There is no timer for this, because
    /// it matters only to the next item.
    review_at: Option<Instant>,
    /// The changes that wait for the host's count of accepted items, if the host gives counts.
    uncounted: Option<VecDeque<(PeerId, Access)>>,
}

impl Audience {
    pub(super) fn withheld_from(&self, peer: &PeerId) -> &Withheld {
        static NOTHING: Withheld = Withheld::new();
        self.peers.get(peer).map_or(&NOTHING, |peer| &peer.withheld)
    }

    pub(super) fn apply(&mut self, peer: &PeerId, access: Access, first: u64) {
        let Some(peer) = self.peers.get_mut(peer) else { return };
        match access {
            Access::Granted => peer.withheld.allow_from(first),
            Access::Denied | Access::NotAdmitted => peer.withheld.insert(first..u64::MAX),
        }
    }
}

impl Producer {
    /// Records the result of checking a peer.
    pub(super) fn set_access(&mut self, entry: &PeerEntry, access: Access, cx: &mut Cx<'_>) {
        let id = entry.id();
        if !self.audience.peers.contains_key(&id) {
            if access == Access::Granted && !self.has_requirements() {
                return;
            }
            let withheld = self.earlier_exclusions(&id, access, cx);
            self.add_to_audience(entry, withheld, cx);
        }
        let next = self.log.next();
        let audience = &mut self.audience;
        let Some(peer) = audience.peers.get_mut(&id) else { return };
        peer.entry.clone_from(entry);
        peer.seen_at = next;
        peer.rtt = cx.env.paths.min_rtt(&id).or_else(|| cx.env.paths.rtt(&id)).or(peer.rtt);
        if core::mem::replace(&mut peer.access, access) == access {
            return;
        }
        match &mut audience.uncounted {
            Some(uncounted) => {
                uncounted.push_back((id, access));
                cx.shared.reports.push(Report::CountAccepted { producer: self.id });
            }
            None => audience.apply(&id, access, next),
        }
    }

    /// Handles the host's count of accepted items, at which the oldest change takes effect.
    pub(in crate::streams) fn on_accepted(&mut self, total: u64) {
        let total = total.max(self.log.next());
        if let Some((peer, access)) = self.audience.uncounted.get_or_insert_default().pop_front() {
            self.audience.apply(&peer, access, total);
        }
        // A worker may have brought its ranges to its group before this count.
        for group in self.groups.values_mut() {
            group.withheld.close_at(total);
        }
    }

    /// Checks a peer without a subscription, whose entry has changed.
    pub(in crate::streams) fn on_audience_changed(&mut self, entry: &PeerEntry, cx: &mut Cx<'_>) {
        let Some(peer) = self.audience.peers.get(&entry.id()) else { return };
        if peer.access == Access::NotAdmitted || self.is_subscribed(&entry.id(), cx) {
            return;
        }
        let decision = self.check_absent(entry, peer.rtt, cx);
        self.set_access(entry, Access::granted_if(decision.outcome.is_ok()), cx);
        self.review_audience_at(decision.recheck);
    }

    /// Takes over the checks of a peer whose subscription has ended.
    pub(super) fn on_subscriber_left(&mut self, peer: &PeerId, cx: &Cx<'_>) {
        if let Some(peer) = self.audience.peers.get_mut(peer) {
            peer.seen_at = self.log.next();
            self.review_audience_at(Some(cx.now()));
        }
    }

    fn review_audience_at(&mut self, at: Option<Instant>) {
        self.audience.review_at = earliest([self.audience.review_at, at]);
    }

    /// Brings the audience up to date, before items are appended to the log.
    #[inline]
    pub(super) fn update_audience(&mut self, cx: &mut Cx<'_>) {
        while self.audience.uncounted.as_ref().is_some_and(|changes| !changes.is_empty()) {
            self.on_accepted(self.log.next());
        }
        if self.audience.review_at.take_if(|at| *at <= cx.now()).is_some() {
            self.review_audience(cx);
        }
    }

    /// Excludes the peers that have lost access while they had no subscription, and forgets those
    /// that have been gone for the whole replay buffer.
    #[cold]
    fn review_audience(&mut self, cx: &mut Cx<'_>) {
        for id in self.audience.peers.keys().copied().collect::<Vec<_>>() {
            if self.is_subscribed(&id, cx) {
                continue;
            }
            let peer = &self.audience.peers[&id];
            let is_known = cx.entry(&id).is_some();
            if !is_known && peer.seen_at < self.log.first() {
                self.forget(&id, cx);
                continue;
            }
            let decision = (peer.access == Access::Granted)
                .then(|| self.check_absent(&peer.entry, peer.rtt, cx));
            let recheck = decision.and_then(|decision| decision.recheck);
            self.review_audience_at(earliest([recheck, Some(cx.now() + limits::TICKET_LOOK)]));
            let Some(peer) = self.audience.peers.get_mut(&id) else { continue };
            if is_known {
                peer.seen_at = self.log.next();
            }
            if decision.is_some_and(|decision| decision.outcome.is_err()) {
                peer.access = Access::Denied;
                peer.withheld.insert(self.log.next()..u64::MAX);
            }
        }
    }

    /// Withholds all buffered items from a former subscriber that the producer has forgotten,
    /// because it may have been excluded from any of them.
    pub(super) fn restrict_if_forgotten(&mut self, entry: &PeerEntry, cx: &mut Cx<'_>) {
        if self.has_requirements() && !self.audience.peers.contains_key(&entry.id()) {
            let mut withheld = Withheld::new();
            withheld.insert(0..self.log.next());
            self.add_to_audience(entry, withheld, cx);
        }
    }

    pub(super) fn clear_audience(&mut self, cx: &mut Cx<'_>) {
        for peer in core::mem::take(&mut self.audience.peers).keys() {
            cx.shared.audiences.remove(peer, &self.id);
        }
    }

    pub(in crate::streams) fn is_in_audience(&self, peer: &PeerId) -> bool {
        self.audience.peers.contains_key(peer)
    }

    pub(super) fn is_subscribed(&self, peer: &PeerId, cx: &Cx<'_>) -> bool {
        let ours = (self.id, SubscriptionId(0))..=(self.id, SubscriptionId(u64::MAX));
        cx.shared.subscribers.range(peer, ours).any(|(_, id)| self.consumers.contains_key(&id))
    }

    /// Checks a peer without a subscription. A lost connection alone must not exclude it, so it
    /// keeps its last round-trip time.
    fn check_absent(&self, entry: &PeerEntry, rtt: Option<Duration>, cx: &mut Cx<'_>) -> Decision {
        let mut subject = Subject::new(entry, Stage::Open, cx.env.paths);
        subject.rtt = subject.rtt.or(rtt);
        self.requirements().check(subject, &mut cx.shared.resources, cx.env.now)
    }

    fn has_requirements(&self) -> bool {
        self.config.require.can_refuse() || !self.config.validators.is_empty()
    }

    fn add_to_audience(&mut self, entry: &PeerEntry, mut withheld: Withheld, cx: &mut Cx<'_>) {
        if self.audience.peers.len() >= self.consumers.len() + limits::ABSENT_CONSUMERS {
            let absent = self.audience.peers.iter().filter(|(id, _)| !self.is_subscribed(id, cx));
            let oldest = absent.min_by_key(|(id, peer)| (cx.entry(id).is_some(), peer.seen_at));
            if let Some(id) = oldest.map(|(id, _)| *id) {
                self.forget(&id, cx);
            }
        }
        let id = entry.id();
        cx.shared.audiences.add(id, self.id);
        self.review_audience_at(Some(cx.now() + limits::TICKET_LOOK));
        let seen_at = self.log.next();
        // An exclusion that includes the last offered item may include the host's send queue too.
        let is_denied = seen_at > 0 && withheld.next_allowed(seen_at - 1).start == seen_at;
        if is_denied {
            withheld.insert(seen_at..u64::MAX);
        }
        let access = Access::granted_if(!is_denied);
        let peer = Peer { entry: entry.clone(), rtt: None, access, withheld, seen_at };
        self.audience.peers.insert(id, peer);
    }

    /// STR-49: returns the buffered items that a peer was excluded from before its first request.
    fn earlier_exclusions(&self, peer: &PeerId, access: Access, cx: &Cx<'_>) -> Withheld {
        // A former ticket cannot be validated any more: it may have expired after its renewal.
        let qualified = |entry: &PeerEntry| {
            let mut classes = self.config.validators.iter().map(|validator| validator.class());
            classes.all(|class| entry.tickets_of(class).next().is_some())
                && self
                    .config
                    .require
                    .accepts(&PeerInfo::new(entry.clone(), cx.env.paths.rtt(peer)))
        };
        let mut withheld = Withheld::new();
        let mut end = self.log.next();
        for (age, period) in cx.shared.history.of(peer).iter().rev().enumerate() {
            let start = self.log.first_since(period.since);
            let was_denied = match age {
                0 => access == Access::Denied,
                _ => start < end && !qualified(&period.entry),
            };
            if was_denied {
                withheld.insert(start..end);
            }
            end = start;
        }
        withheld
    }

    fn forget(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        self.audience.peers.remove(peer);
        cx.shared.audiences.remove(peer, &self.id);
    }
}

#[derive(Debug)]
struct Peer {
    /// The last known entry.
    entry: PeerEntry,
    /// The last known round-trip time.
    rtt: Option<Duration>,
    access: Access,
    withheld: Withheld,
    /// The end of the log when the peer was last known to be in the catalog.
    seen_at: u64,
}

/// Whether a peer may have the items that are accepted now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Access {
    Granted,
    /// The peer fails the producer's predicate or validators.
    Denied,
    /// The node has refused the peer's connection. Only a new subscription shows that this is over.
    NotAdmitted,
}

impl Access {
    pub(super) const fn granted_if(is_authorized: bool) -> Self {
        if is_authorized { Self::Granted } else { Self::Denied }
    }
}
