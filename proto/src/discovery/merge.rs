//! Merging received peer records and tombstones into the catalog, and gossiping them onwards.

use core::time::Duration;

use super::{
    Change, Counter, DiscoveryCore, News, Output, PeerEntryVersion, Step, Timer, Tombstone,
    catalog::Merged,
    frames::Item,
    rejection::Refused,
    send_queue::Gossip,
    validate::{Candidate, Validator},
};
use crate::{
    ids::{LinkId, PeerId},
    limits,
    time::{Backoff, Instant},
};

/// The initial backoff between version increases caused by another node using our key.
const RAISE_MIN: Duration = Duration::from_secs(1);
/// The maximum backoff between version increases caused by another node using our key.
const RAISE_MAX: Duration = Duration::from_secs(60);
/// The backoff is reset after this long without a version conflict.
const RAISE_RESET: Duration = Duration::from_secs(600);

/// The source of a peer record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    /// The handshake of this connection.
    Hello(LinkId),
    /// A gossip or sync frame on this connection.
    Frame(LinkId),
    /// The application.
    Feed,
}

impl Source {
    const fn link(self) -> Option<LinkId> {
        match self {
            Self::Hello(link) | Self::Frame(link) => Some(link),
            Self::Feed => None,
        }
    }
}

/// Tracks conflicting versions of this node's own record, from a previous run or another process
/// with the same key, and rate-limits superseding them.
#[derive(Debug)]
pub(super) struct VersionConflict {
    count: u64,
    wait: Duration,
    next: Instant,
    asked: PeerEntryVersion,
    pending: Option<PeerEntryVersion>,
}

impl VersionConflict {
    pub(super) fn new() -> Self {
        let asked = PeerEntryVersion::default();
        Self { count: 0, wait: RAISE_MIN, next: Instant::ZERO, asked, pending: None }
    }

    /// Returns the number of distinct conflicting versions seen.
    pub(super) const fn count(&self) -> u64 {
        self.count
    }
}

impl DiscoveryCore {
    /// Merges one peer record or tombstone from a frame.
    pub(super) fn merge_item(&mut self, item: Item, link: LinkId, step: &mut Step<'_>) {
        let Some(queue) = self.queues.get_mut(&link).filter(|queue| !queue.closed) else {
            return;
        };
        // Known items need no signature check, so they do not count towards the rate limit.
        let news = self.catalog.rank(&item.peer()) < Some(item.rank());
        if news && !queue.take_gossip_token(step.now.mono) {
            self.refused(Refused::Flood, Some(link), step);
            return self.repair_later(link, step);
        }
        let (peer, rank, result) = match item {
            Item::Entry(entry) => {
                let (peer, rank) = (entry.id(), (entry.version(), false));
                let source = Source::Frame(link);
                (peer, rank, self.merge_entry(Candidate::Claimed(entry), source, step))
            }
            Item::Tombstone(tombstone) => {
                let (peer, rank) = (tombstone.peer(), (tombstone.version(), true));
                let result = self.merge_tombstone(tombstone, link, step);
                let own = self.links.get(&peer) == Some(&link);
                if own && matches!(result, Ok(()) | Err(Refused::Known)) {
                    step.out.push(Output::Retire(link));
                }
                (peer, rank, result)
            }
        };
        if result == Err(Refused::Known) && self.redials.is_down(&peer) && !rank.1 {
            self.reported_alive(peer, step);
        }
        let Some(queue) = self.queues.get_mut(&link) else { return };
        if result.is_err_and(Refused::is_violation) {
            self.violated(link, step);
        } else if self.catalog.rank(&peer) > Some(rank) {
            // The sender's version is outdated, so send it ours.
            queue.push(peer);
            self.ready.insert(link);
        } else {
            queue.cancel_gossip(&peer);
        }
    }

    /// Validates and merges a peer record. Records from every source pass through here (DISC-02).
    pub(super) fn merge_entry(
        &mut self,
        candidate: Candidate,
        source: Source,
        step: &mut Step<'_>,
    ) -> Result<(), Refused> {
        let peer = candidate.id();
        let kept = self.is_linked(&peer) || self.is_configured(&peer);
        let link = source.link();
        let admitted = self.validator(kept, step).entry(candidate);
        let entry = admitted.inspect_err(|refused| {
            self.note_rejected(peer, *refused, step.now.mono);
            self.refused(*refused, link, step);
        })?;
        self.refused.remove(&peer);
        let (before, version) = (self.catalog.rank(&peer), entry.update_version());
        let oldest = self.catalog.next_to_evict();
        let merged = self.catalog.merge_entry(step.now.mono, entry, kept)?;
        if let Some(evicted) = oldest.filter(|oldest| self.catalog.rank(oldest).is_none()) {
            self.timers.cancel(&Timer::Tombstone(evicted));
            self.ended(evicted, false, step);
        }
        if self.catalog.remove_unsigned(&peer) {
            step.out.push(Output::Publish(Change::UnsignedGone(peer)));
        }
        self.timers.cancel(&Timer::Tombstone(peer));
        if let Some(life) = self.config.purge_after {
            self.timers.set(Timer::Purge(peer), Some(step.now.mono + life));
        }
        self.end_redials(peer, step);
        let news = match merged {
            Merged::Discovered => Some(News::Discovered),
            Merged::Updated => Some(News::Updated),
            Merged::Resigned => None,
        };
        if merged == Merged::Discovered {
            self.overlay_changed(peer, true, step);
        }
        if merged == Merged::Resigned {
            self.publish(peer, None, step);
        } else {
            self.show(peer, news.filter(|_| source != Source::Feed), step);
        }
        let idle = |link| self.queues.get(&link).is_some_and(|it| it.gossip == Gossip::Idle);
        if matches!(source, Source::Hello(link) if idle(link)) && self.is_large() {
            // The peer may be redirected. Its contacts then spread its record (DISC-61).
            self.timers.set(Timer::Relay(peer), Some(step.now.mono + limits::JOIN_TIMEOUT));
        } else if matches!(source, Source::Frame(_)) || self.is_large() {
            self.relay(peer, link);
        } else {
            // In a full mesh, one push on each connection reaches everybody.
            self.forward(peer, link, true);
        }
        if before.is_some_and(|(before, _)| before.incarnation < version.incarnation) {
            self.remind(peer, link, step);
        }
        Ok(())
    }

    /// Returns a validator for the current catalog and time.
    fn validator(&self, kept: bool, step: &Step<'_>) -> Validator<'_> {
        let drift = self.config.max_time_drift.unwrap_or(limits::DRIFT_MAX);
        let (now, drift) = (self.clocks.dated(step.now), self.clocks.allowance(drift));
        Validator { catalog: &self.catalog, now, drift, kept, verify: self.verify }
    }

    /// Sends a connected peer a later incarnation of its own record that came from elsewhere. A
    /// peer whose clock went back is unaware of that version and has to supersede it (DISC-05).
    /// More often the peer has restarted, and the connection is dead.
    fn remind(&mut self, peer: PeerId, from: Option<LinkId>, step: &Step<'_>) {
        let Some(link) = self.links.get(&peer).filter(|link| Some(**link) != from) else { return };
        if let Some(queue) = self.queues.get_mut(link) {
            queue.push(peer);
            self.ready.insert(*link);
        }
        self.probe(&peer, step);
    }

    fn merge_tombstone(
        &mut self,
        tombstone: Tombstone,
        link: LinkId,
        step: &mut Step<'_>,
    ) -> Result<(), Refused> {
        let admitted = self.validator(false, step).tombstone(&tombstone);
        admitted.inspect_err(|refused| self.refused(*refused, Some(link), step))?;
        let peer = tombstone.peer();
        let gone = self.catalog.merge_tombstone(step.now.mono, tombstone)?;
        self.ended(peer, gone, step);
        let until = step.now.mono + limits::TOMBSTONE_LIFE;
        self.timers.set(Timer::Tombstone(peer), Some(until));
        self.relay(peer, Some(link));
        Ok(())
    }

    /// Purges the record of a peer that has not updated it for `purge_after` (DISC-37).
    pub(super) fn purge(&mut self, peer: PeerId, step: &mut Step<'_>) {
        let gone = self.catalog.purge(step.now.mono, peer);
        self.ended(peer, gone, step);
    }

    fn ended(&mut self, peer: PeerId, gone: bool, step: &mut Step<'_>) {
        self.timers.cancel(&Timer::Purge(peer));
        self.stop_watching(peer, step);
        if gone {
            self.overlay_changed(peer, false, step);
            self.hide(peer, step);
        }
    }

    /// Records, and logs once, that a peer is invisible because its record was rejected.
    fn note_rejected(&mut self, peer: PeerId, refused: Refused, now: Instant) {
        if !matches!(refused, Refused::Drift | Refused::Limits(_) | Refused::Protocol) {
            return;
        }
        let told = self.refused.contains_key(&peer) || self.refused.len() >= limits::REFUSALS;
        if !told {
            tracing::info!(%peer, "ignoring this peer: {refused}");
        }
        crate::refusals::remember(&mut self.refused, peer, refused, now);
    }

    fn refused(&mut self, refused: Refused, link: Option<LinkId>, step: &mut Step<'_>) {
        if !matches!(refused, Refused::Known | Refused::Own { above: None }) {
            step.out.push(Output::Count(Counter::Refused(refused)));
        }
        match (refused, link) {
            (Refused::Own { above: Some(above) }, _) => self.clashed(above, step),
            (Refused::Drift, Some(link)) => self.clocks.too_late(link),
            _ => {}
        }
    }

    // --- notifications ----------------------------------------------------------------------

    /// Notifies the application and the other cores that a peer's record is visible.
    pub(super) fn show(&mut self, peer: PeerId, news: Option<News>, step: &mut Step<'_>) {
        self.publish(peer, news, step);
        step.out.push(Output::Changed(peer));
        self.check_zone_member(peer, step);
        self.peers_changed(step);
    }

    /// Notifies the application and the other cores that a peer is no longer visible.
    pub(super) fn hide(&mut self, peer: PeerId, step: &mut Step<'_>) {
        step.out.push(Output::Publish(Change::Gone { peer, departed: true }));
        step.out.push(Output::Changed(peer));
        self.check_zone_member(peer, step);
        self.peers_changed(step);
    }

    /// Publishes a peer's current visible state to the driver again.
    pub(super) fn republish(&self, peer: PeerId, step: &mut Step<'_>) {
        if self.catalog.signed(&peer).is_some() {
            self.publish(peer, None, step);
        } else {
            step.out.push(Output::Publish(Change::Gone { peer, departed: false }));
        }
    }

    fn publish(&self, peer: PeerId, news: Option<News>, step: &mut Step<'_>) {
        let Some(entry) = self.catalog.signed(&peer).cloned() else { return };
        let since = self.catalog.since(&peer).unwrap_or(step.now.mono);
        step.out.push(Output::Publish(Change::Entry { entry, since, news }));
    }

    /// Queues a new item for gossip on all connections except the one it came from (DISC-20). Outside
    /// a small network, the items of other nodes are only announced (DISC-23).
    pub(super) fn relay(&mut self, peer: PeerId, from: Option<LinkId>) {
        self.forward(peer, from, peer == self.me || self.is_small());
    }

    fn forward(&mut self, peer: PeerId, from: Option<LinkId>, push: bool) {
        let (large, own, hash) = (self.is_large(), peer == self.me, self.catalog.offer(&peer));
        for (link, queue) in &mut self.queues {
            let has_it = hash.is_some_and(|hash| self.pulls.arrived(*link, hash));
            if has_it || Some(*link) == from || queue.peer == peer || !own && !queue.gossips(large)
            {
                continue;
            }
            if !push && queue.gossip == Gossip::Active {
                queue.announce(peer);
                self.pulls.batched = true;
            } else {
                queue.push(peer);
                self.ready.insert(*link);
            }
        }
    }

    // --- our own key ------------------------------------------------------------------------

    /// Supersedes a conflicting version of this node's record. Backs off, to avoid racing another
    /// process with the same key (DISC-05).
    fn clashed(&mut self, above: PeerEntryVersion, step: &mut Step<'_>) {
        let clash = &mut self.clash;
        if self.departing || above <= clash.asked || Some(above) <= clash.pending {
            return;
        }
        clash.count += 1;
        if step.now.mono < clash.next {
            clash.pending = Some(above);
            self.timers.set(Timer::Raise, Some(clash.next));
        } else {
            self.raise_above(above, step);
        }
    }

    fn raise_above(&mut self, above: PeerEntryVersion, step: &mut Step<'_>) {
        let clash = &mut self.clash;
        if step.now.mono.since(clash.next) > RAISE_RESET {
            clash.wait = RAISE_MIN;
        }
        tracing::warn!(%above, "another node uses this node's secret key (give each its own), or the clock was set back \
         since the last start");
        clash.asked = above;
        clash.next = step.now.mono + clash.wait;
        clash.wait = Backoff::double(clash.wait, RAISE_MAX);
        step.out.push(Output::Raise { above });
    }

    /// Performs the version increase that was delayed by the backoff.
    pub(super) fn raise_pending(&mut self, step: &mut Step<'_>) {
        let Some(above) = self.clash.pending.take() else { return };
        let ours = self.catalog.local().map(|entry| entry.update_version());
        if ours.is_none_or(|ours| ours <= above) {
            self.raise_above(above, step);
        }
    }
}
