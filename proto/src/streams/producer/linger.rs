//! A producer that closes right after it began stays for the consumers that were waiting (STR-56).

use alloc::collections::BTreeSet;

use super::{exclusion::Audience, start::Beginnings};
use crate::{discovery::PeerEntry, ids::PeerId, limits, streams::context::Cx, time::Instant};

/// The state of a producer's wait for further subscribers.
#[derive(Debug, Default)]
pub(super) struct Linger {
    is_over: bool,
    /// True if the node knew no peer at first, so that its search may find further consumers.
    opened_alone: bool,
    /// When an earlier producer of the stream last had a subscriber.
    renewed_at: Instant,
    /// The peers whose subscriptions have ended since the producer was sealed.
    served: BTreeSet<PeerId>,
}

impl Linger {
    pub(super) fn new(cx: &Cx<'_>) -> Self {
        Self { opened_alone: cx.shared.records.is_alone(), ..Self::default() }
    }

    pub(super) const fn is_over(&self) -> bool {
        self.is_over
    }

    /// Returns until when the producer stays, if a consumer may still come for its items. `sealed`
    /// is their number, once that is final.
    pub(super) fn deadline(
        &self,
        sealed: Option<u64>,
        beginnings: &Beginnings,
        audience: &Audience,
        is_subscribed: impl Fn(&PeerId) -> bool,
        expects_visitor: impl FnOnce() -> bool,
        cx: &Cx<'_>,
    ) -> Option<Instant> {
        let total = sealed.unwrap_or(u64::MAX);
        let until = beginnings.latest(total, audience.latest_grant()).max(self.renewed_at)
            + limits::STREAM_LINGER;
        let until = cx.shared.linger_limit.map_or(until, |limit| limit.min(until));
        // A node that has subscribed may have further consumers, which wait for the new credentials.
        let changed_at = beginnings.last_change(total);
        let has_changed = changed_at.is_some_and(|at| cx.now() < at + limits::STREAM_LINGER);
        let could_subscribe = |entry: &PeerEntry| {
            let peer = entry.id();
            let has_subscribed = self.served.contains(&peer) || is_subscribed(&peer);
            peer != cx.env.catalog.local_id()
                && !entry.is_guest()
                && (has_changed || !has_subscribed)
                && audience.first_due(&peer, 0) < total
        };
        let is_searching = cx.shared.is_searching && (self.opened_alone || sealed.is_some());
        let lingers = total > 0
            && cx.now() < until
            && (is_searching || cx.env.catalog.peers().any(could_subscribe) || expects_visitor());
        lingers.then_some(until)
    }

    pub(super) const fn renew(&mut self, now: Instant) {
        self.renewed_at = now;
    }

    /// Records that a subscription of a sealed producer has ended.
    pub(super) fn on_served(&mut self, peer: PeerId) {
        if !self.is_over {
            self.served.insert(peer);
        }
    }

    pub(super) const fn end(&mut self) {
        self.is_over = true;
    }
}
