//! The order in which the parts learn of a change to a peer.
//!
//! Each takes the same order: the catalog, failure detection and redials, the topology, the
//! application and the other cores, and then gossip, which depends on the size of the overlay.

use super::Parts;
use crate::{
    discovery::{
        Change, News, Output, Tombstone,
        catalog::Merged,
        context::Cx,
        forward::Delivery,
        frames::Item,
        merge::{self, Source},
        publish,
        rejection::Refused,
        send_queue::Gossip,
        timer::Timer,
        validate::Candidate,
    },
    ids::{LinkId, PeerId},
    limits,
};

impl Parts {
    /// Merges one peer record or tombstone from a frame.
    pub(super) fn merge_item(&mut self, item: Item, link: LinkId, cx: &mut Cx<'_>) {
        if !merge::take_gossip_token(&item, link, cx) {
            return;
        }
        let peer = item.peer();
        let rank = item.rank();
        let result = match item {
            Item::Entry(entry) => {
                let result = self.merge_entry(Candidate::Claimed(entry), Source::Frame(link), cx);
                if result == Err(Refused::Known) {
                    self.redials.reported_alive(peer, cx);
                }
                result
            }
            Item::Tombstone(tombstone) => {
                let result = self.merge_tombstone(tombstone, link, cx);
                let own = cx.connections.link(&peer) == Some(link);
                if own && matches!(result, Ok(()) | Err(Refused::Known)) {
                    cx.out.push(Output::Retire(link));
                }
                result
            }
        };
        merge::answer_sender(link, peer, rank, result, cx);
    }

    /// Validates and merges a peer record. Records from every source pass through here (DISC-02).
    pub(super) fn merge_entry(
        &mut self,
        candidate: Candidate,
        source: Source,
        cx: &mut Cx<'_>,
    ) -> Result<(), Refused> {
        let peer = candidate.claimed().id();
        let kept = cx.connections.is_linked(&peer) || self.topology.is_configured(&peer, cx);
        let link = source.link();
        let admitted = self.intake.admit_entry(candidate, link, kept, &mut self.clocks, cx);
        self.search.await_records(self.intake.skewed_records_until(cx.now.mono));
        let entry = admitted?;
        let incarnation = entry.update_version().incarnation;
        let restarted =
            cx.catalog.rank(&peer).is_some_and(|(old, _)| old.incarnation < incarnation);
        let oldest = cx.catalog.next_to_evict();
        let merged = cx.catalog.merge_entry(cx.now.mono, entry, kept)?;
        if let Some(evicted) = oldest.filter(|oldest| cx.catalog.rank(oldest).is_none()) {
            cx.timers.cancel(&Timer::Tombstone(evicted));
            self.on_record_removed(evicted, false, cx);
        }
        merge::supersede(peer, cx);
        self.redials.end(peer, cx);
        let news = |news| (source != Source::Feed).then_some(news);
        match merged {
            Merged::Discovered => {
                self.topology.set_visible(peer, true, self.detector.liveness(), cx);
                self.show(peer, news(News::Discovered), cx);
            }
            Merged::Updated => self.show(peer, news(News::Updated), cx),
            Merged::Resigned => publish::entry(peer, None, cx),
        }
        self.spread(peer, source, cx);
        if restarted && merge::remind(peer, link, cx) {
            self.topology.probe(&peer, cx);
        }
        Ok(())
    }

    fn merge_tombstone(
        &mut self,
        tombstone: Tombstone,
        link: LinkId,
        cx: &mut Cx<'_>,
    ) -> Result<(), Refused> {
        self.intake.admit_tombstone(&tombstone, link, &mut self.clocks, cx)?;
        let peer = tombstone.peer();
        let was_visible = cx.catalog.merge_tombstone(cx.now.mono, tombstone)?;
        self.on_record_removed(peer, was_visible, cx);
        cx.arm(Timer::Tombstone(peer), limits::TOMBSTONE_LIFE);
        self.relay(peer, Some(link), cx);
        // The tombstone may be that of a former process. A peer that is really leaving ignores it.
        merge::remind(peer, Some(link), cx);
        Ok(())
    }

    /// Handles a record that has left the catalog: by a tombstone, a purge (DISC-37) or eviction.
    pub(super) fn on_record_removed(&mut self, peer: PeerId, was_visible: bool, cx: &mut Cx<'_>) {
        self.dial_loop.on_peer_lost(cx);
        cx.timers.cancel(&Timer::Purge(peer));
        self.detector.stop_watching(peer, cx);
        self.redials.end(peer, cx);
        if was_visible {
            self.hide(peer, cx);
        }
    }

    /// Clears any suspicion or down state of a peer. Returns true if it was marked down.
    pub(super) fn revive(&mut self, peer: PeerId, cx: &mut Cx<'_>) -> bool {
        let revived = cx.catalog.revive(&peer);
        self.detector.stop_watching(peer, cx);
        self.redials.end(peer, cx);
        if revived {
            self.topology.set_visible(peer, true, self.detector.liveness(), cx);
            self.show(peer, Some(News::Discovered), cx);
            self.relay(peer, None, cx);
        }
        revived
    }

    pub(super) fn mark_down(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        debug_assert!(!cx.connections.is_linked(&peer));
        if !cx.catalog.mark_down(cx.now.mono, peer) {
            return;
        }
        self.redials.begin(peer, self.detector.liveness().is_storm(cx.now.mono), cx);
        self.hide(peer, cx);
        if cx.connections.is_isolated() && self.topology.is_large() {
            self.detector.check_all(&self.topology, cx);
        }
    }

    /// Notifies the application and the other cores that a peer's record is visible.
    pub(super) fn show(&mut self, peer: PeerId, news: Option<News>, cx: &mut Cx<'_>) {
        publish::entry(peer, news, cx);
        self.on_peer_changed(peer, cx);
    }

    /// Removes a peer from the overlay, and notifies the application and the other cores.
    fn hide(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        self.topology.set_visible(peer, false, self.detector.liveness(), cx);
        cx.out.push(Output::Publish(Change::Gone { peer, departed: true }));
        self.dial_loop.on_peer_lost(cx);
        self.on_peer_changed(peer, cx);
    }

    fn on_peer_changed(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        cx.out.push(Output::Changed(peer));
        self.saved.on_peer_changed(peer, cx);
        self.zones.check_member(peer, cx);
        self.search.on_peers_changed(cx);
    }

    /// Gossips a new record in the way that suits its source.
    fn spread(&mut self, peer: PeerId, source: Source, cx: &mut Cx<'_>) {
        let large = self.topology.is_large();
        let gossip = source.link().and_then(|link| cx.connections.queue(link)).map(|it| it.gossip);
        let is_new = matches!(source, Source::Hello(_)) && gossip == Some(Gossip::Idle);
        if large && (is_new || gossip == Some(Gossip::Redirected)) {
            // The peer is or may be redirected, and its contacts spread its record. If the seed
            // announced it first, all of its neighbours would pull it from there (DISC-61).
            cx.arm(Timer::Relay(peer), limits::JOIN_TIMEOUT);
        } else if large || matches!(source, Source::Frame(_)) {
            self.relay(peer, source.link(), cx);
        } else {
            // In a full mesh, one push on each connection reaches everybody.
            let from = source.link();
            self.forwarder.forward(peer, from, Delivery::Push, &mut self.pulls, &self.topology, cx);
        }
    }

    pub(super) fn relay(&mut self, peer: PeerId, from: Option<LinkId>, cx: &mut Cx<'_>) {
        self.forwarder.forward(peer, from, Delivery::BySize, &mut self.pulls, &self.topology, cx);
    }
}
