//! The order in which the parts learn of the beginning and the end of a sync round.

use alloc::vec::Vec;

use super::Parts;
use crate::{
    discovery::{
        EndpointAddr,
        context::Cx,
        frames::{ListedVersion, Range},
        join::{self, Join},
        repair,
        send_queue::{Gossip, SendQueue, SyncFrame},
        sync,
        timer::Timer,
        topology::DIAL_DELAY,
    },
    ids::{LinkId, PeerId, Side},
    limits,
};

impl Parts {
    /// Starts the first round, or waits for the dialler to do so.
    pub(super) fn plan_first_round(
        &mut self,
        peer: PeerId,
        link: LinkId,
        side: Side,
        cx: &mut Cx<'_>,
    ) {
        self.search.wait_for(peer);
        let idle = cx.connections.queue(link).is_some_and(|queue| queue.gossip == Gossip::Idle);
        if self.requests.waits(peer) {
            self.begin_round(link, cx);
        } else if side == Side::Listener {
            cx.timers.set(Timer::Activate(link), idle.then(|| cx.now.mono + DIAL_DELAY));
        } else if let Some(join) = &mut self.join
            && idle
            && !self.topology.overlay().is_chosen(&peer)
        {
            // A further seed, which would have redirected this node too.
            join.hold_redirector(link, &mut self.search, cx);
        } else {
            self.begin_round(link, cx);
        }
    }

    /// Starts the first round on a connection, if it does not carry gossip yet.
    pub(super) fn activate(&mut self, link: LinkId, cx: &mut Cx<'_>) {
        if cx.connections.queue(link).is_some_and(|queue| !queue.gossips(true)) {
            self.begin_round(link, cx);
        }
    }

    pub(super) fn begin_round(&mut self, link: LinkId, cx: &mut Cx<'_>) {
        // The opening frame depends on whether the connection has carried gossip so far.
        if self.rounds.begin(link, &mut self.requests, &self.topology, &self.clocks, cx) {
            self.start_gossip(link, cx);
        }
    }

    /// Makes a connection carry gossip, because one end has started a round (DISC-25).
    fn start_gossip(&mut self, link: LinkId, cx: &mut Cx<'_>) {
        let Some(&SendQueue { peer, gossip, .. }) = cx.connections.queue(link) else { return };
        if matches!(gossip, Gossip::Flood | Gossip::Active) {
            return cx.connections.wake(link);
        }
        cx.connections.update(link, |queue| queue.gossip = Gossip::Active);
        cx.timers.cancel(&Timer::Activate(link));
        if cx.is_armed(Timer::Relay(peer)) {
            cx.timers.cancel(&Timer::Relay(peer));
            self.relay(peer, Some(link), cx);
        }
        self.detector.reports().repeat_alarms(link, cx);
        self.topology.review_role(link, cx);
    }

    /// Ends the confirmation of the seeds, or begins the rounds that it lacks.
    pub(super) fn confirm_seeds(&mut self, cx: &mut Cx<'_>) {
        let Some(mut confirmation) = self.confirmation.take() else { return };
        if confirmation.is_complete(&self.search, cx) {
            confirmation.end(cx);
            return self.search.on_seeds_confirmed();
        }
        for (seed, link) in confirmation.unasked(&self.search, cx) {
            // The answer to an earlier round may have been sent before the confirmation began.
            if !self.rounds.contains(link) {
                self.begin_round(link, cx);
                confirmation.on_round_begun(seed, link);
            }
        }
        self.confirmation = Some(confirmation);
    }

    pub(super) fn on_answer(&mut self, link: LinkId) {
        if let Some(confirmation) = &mut self.confirmation {
            confirmation.on_answer(link);
        }
    }

    /// Recomputes the common time, and fetches the records again that it now admits.
    pub(super) fn settle_clocks(&mut self, cx: &mut Cx<'_>) {
        for link in self.clocks.review(cx) {
            self.begin_round(link, cx);
        }
    }

    pub(super) fn on_have(
        &mut self,
        link: LinkId,
        range: Range,
        versions: &[ListedVersion],
        cx: &mut Cx<'_>,
    ) {
        let is_new = range.after.is_none() && range.last && versions.len() <= limits::SYNC_PROBE;
        let overlay = self.topology.overlay();
        let liveness = self.detector.liveness();
        if is_new && let Some(joiner) = join::redirect(link, range.nonce, overlay, liveness, cx) {
            return self.search.stop_waiting(&joiner);
        }
        self.start_gossip(link, cx);
        sync::answer_have(link, range, versions, &self.clocks, &mut self.redials, cx);
    }

    pub(super) fn on_digest(&mut self, link: LinkId, nonce: u64, sums: &[u64], cx: &mut Cx<'_>) {
        if repair::charge_scan(link, cx) {
            self.start_gossip(link, cx);
            if !repair::answer_digest(link, nonce, sums, self.clocks.dated(cx.now), cx) {
                self.on_done(link, nonce, cx);
            }
        }
    }

    /// Ends a round that the peer started.
    pub(super) fn on_done(&mut self, link: LinkId, nonce: u64, cx: &mut Cx<'_>) {
        // First, because it may complete the join.
        self.on_synced(link, cx);
        match &mut self.join {
            Some(join) => join.hold_round(link, nonce),
            None => cx.mark(link, SyncFrame::Synced(nonce)),
        }
    }

    /// Ends a round that this node started. Requests that came too late for it start another.
    pub(super) fn end_round(&mut self, link: LinkId, cx: &mut Cx<'_>) {
        let requests = self.rounds.end(link, cx);
        // The callers get their replies after all changes of the catalog.
        self.on_synced(link, cx);
        for request in requests {
            self.requests.finish(request, Ok(()), cx);
        }
        if cx.connections.queue(link).is_some_and(|queue| self.requests.waits(queue.peer)) {
            self.begin_round(link, cx);
        }
    }

    /// Handles the end of a round, once the items that the peer has announced have arrived.
    pub(super) fn on_synced(&mut self, link: LinkId, cx: &mut Cx<'_>) {
        let Some(queue) = cx.connections.queue_mut(link) else { return };
        queue.comparing = false;
        if self.pulls.delays_round(link) {
            return;
        }
        let SendQueue { peer, served, .. } = *queue;
        let revived = core::mem::take(&mut queue.revived);
        self.search.mark_synced(peer);
        self.topology.mark_reached(&peer);
        if revived {
            for peer in self.redials.cut_off_by_partition(cx) {
                self.revive(peer, cx);
            }
        }
        // After the revivals, which count towards the catalog that the join waits for.
        if served && self.join.as_ref().is_some_and(|join| join.is_completed_by(&peer, cx)) {
            self.end_join(cx);
        }
        self.topology.review_seeds(self.detector.liveness(), cx);
    }

    pub(super) fn on_redirect(
        &mut self,
        link: LinkId,
        nonce: u64,
        contacts: Vec<EndpointAddr>,
        cx: &mut Cx<'_>,
    ) {
        let contacts = join::usable_contacts(contacts, cx);
        if self.rounds.has_requests(link) || contacts.is_empty() {
            // The second list on a connection is always served.
            return sync::send_list(link, nonce, cx);
        }
        self.rounds.abandon(link, &mut self.requests, cx);
        let join = self.join.get_or_insert_with(|| Join::begin(contacts, &mut self.topology, cx));
        join.hold_redirector(link, &mut self.search, cx);
        self.choose_neighbours(cx);
    }

    /// Asks the redirecting peers for the catalog, because no contact has served it in time.
    pub(super) fn on_join_timeout(&mut self, cx: &mut Cx<'_>) {
        let Some(join) = &self.join else { return };
        let links = join.redirector_links(cx);
        if links.is_empty() {
            return self.end_join(cx);
        }
        for link in links {
            self.begin_round(link, cx);
        }
        cx.arm(Timer::Join, limits::SYNC_TIMEOUT);
    }

    fn end_join(&mut self, cx: &mut Cx<'_>) {
        if let Some(join) = self.join.take() {
            join.end(&mut self.search, &mut self.topology, cx);
            self.topology.review_seeds(self.detector.liveness(), cx);
        }
    }
}
