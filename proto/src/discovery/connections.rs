//! Sets up and removes discovery's state for each connection.

use super::{
    DiscoveryCore, SignedPeerEntry, Step, Timer,
    connect_reasons::ConnectReason,
    merge::Source,
    overlay::DIAL_DELAY,
    send_queue::{Gossip, SendQueue},
    validate::Candidate,
};
use crate::{
    ids::{LinkId, PeerId, Side},
    paths::DownReason,
};

/// The reasons for which a connection is synced and carries gossip in a large network (DISC-25).
const GOSSIP_REASONS: [ConnectReason; 5] = [
    ConnectReason::Named,
    ConnectReason::Seed,
    ConnectReason::Overlay,
    ConnectReason::Hint,
    ConnectReason::Revive,
];

impl DiscoveryCore {
    pub(super) fn connected(
        &mut self,
        peer: PeerId,
        link: LinkId,
        side: Side,
        entry: SignedPeerEntry,
        step: &mut Step<'_>,
    ) {
        debug_assert_eq!(entry.id(), peer);
        let before = self.links.insert(peer, link).filter(|before| *before != link);
        let old = before.and_then(|before| self.remove_queue(before, step));
        let mut queue = old.map_or_else(|| SendQueue::new(peer, step.now.mono), SendQueue::renewed);
        let pulls = entry.pulls() && self.catalog.local().is_some_and(|ours| ours.pulls());
        queue.gossip = if pulls { Gossip::Idle } else { Gossip::Flood };
        self.queues.insert(link, queue);
        self.ready.insert(link);
        let needs_sync = !pulls
            || !self.is_large()
            || self.overlay.is_chosen(&peer)
            || GOSSIP_REASONS.iter().any(|reason| self.wants.has(&peer, *reason));
        self.compare_clocks(link, &entry, step);
        let rank = (entry.update_version(), false);
        let merged = self.merge_entry(Candidate::Signed(entry), Source::Hello(link), step);
        let revived = self.revive(peer, step);
        let outdated = merged.is_err() && self.catalog.rank(&peer) > Some(rank);
        self.queues.entry(link).and_modify(|queue| {
            queue.revived = revived;
            if outdated {
                // The peer has to learn of the newer version of its own record, and exceed it.
                queue.push(peer);
            }
        });
        self.peers_changed(step);
        if !self.is_large() {
            self.choose_neighbours(step);
        }
        self.want_neighbour(peer, step);
        self.end_hint(peer, step);
        self.check_zone_member(peer, step);
        if needs_sync || self.requests.waits(peer) {
            self.plan_first_round(peer, link, side, step);
        }
        self.review_role(link);
    }

    pub(super) fn disconnected(
        &mut self,
        peer: PeerId,
        link: LinkId,
        reason: DownReason,
        step: &mut Step<'_>,
    ) {
        let Some(queue) = self.remove_queue(link, step) else { return };
        if self.links.get(&peer) == Some(&link) {
            self.links.remove(&peer);
            self.search.forget(&peer);
            self.link_lost(peer, reason, step);
        }
        self.peers_changed(step);
        if queue.gossips(true) {
            self.review_seeds(step);
        }
    }

    /// Starts the first round, or waits for the dialler to do so.
    fn plan_first_round(&mut self, peer: PeerId, link: LinkId, side: Side, step: &mut Step<'_>) {
        self.search.wait_for(peer);
        let idle = self.queues.get(&link).is_some_and(|queue| queue.gossip == Gossip::Idle);
        if self.requests.waits(peer) {
            self.begin_round(link, step);
        } else if side == Side::Listener {
            self.timers.set(Timer::Activate(link), idle.then(|| step.now.mono + DIAL_DELAY));
        } else if idle && self.join.is_some() && !self.overlay.is_chosen(&peer) {
            // A further seed, which would have redirected this node too.
            self.hold_redirector(link, step);
        } else {
            self.begin_round(link, step);
        }
    }

    fn remove_queue(&mut self, link: LinkId, step: &mut Step<'_>) -> Option<SendQueue> {
        let queue = self.queues.remove(&link)?;
        self.ready.remove(&link);
        self.abandon_round(link, step);
        for timer in [Timer::Activate(link), Timer::Pull(link), Timer::Probe(link)] {
            self.timers.cancel(&timer);
        }
        self.clocks.forget(link);
        self.zones.forget(link);
        self.pulls.forget(link);
        self.roles.remove(&link);
        self.join.iter_mut().for_each(|join| _ = join.waiting.remove(&link));
        Some(queue)
    }
}
