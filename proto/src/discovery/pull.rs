//! Gossip outside small networks: neighbours announce the hashes of new items, and each item is pulled
//! from one of them (DISC-23, DISC-24).

use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use core::time::Duration;

use super::{
    Abilities, DiscoveryCore, PeerEntry, Step, Timer, frames::ItemHash, send_queue::SyncFrame,
};
use crate::{ids::LinkId, limits, time::Instant, wire::CloseCode};

/// How long a record that was held back waits after a neighbour announces it, for each connection
/// beyond a full mesh. The busier a seed is, the more it leaves to others.
const HOLD_PER_LINK: Duration = Duration::from_micros(500);

/// The announced items that this node lacks.
#[derive(Debug, Default)]
pub(super) struct Pulls {
    /// The connections that have announced such items, or owe a response.
    sources: BTreeMap<LinkId, Source>,
    /// The items that are being pulled, so that no other connection is asked for them.
    claimed: BTreeSet<ItemHash>,
    /// True if a connection may have a request to send.
    stale: bool,
    /// True if announcements wait for the next batch.
    pub(super) batched: bool,
    /// The times of the first and the last batch of the current burst.
    burst: (Instant, Instant),
}

#[derive(Debug, Default)]
struct Source {
    /// The items that the peer has announced and has not been asked for.
    offered: BTreeSet<ItemHash>,
    /// The items that the outstanding request has claimed. Empty once it has timed out.
    asked: Option<Vec<ItemHash>>,
    /// True if a sync round has ended, and is complete once its items have arrived.
    ends_round: bool,
}

impl PeerEntry {
    /// Returns true if the node announces and pulls items. Monitoring clients only receive them.
    pub(super) fn pulls(&self) -> bool {
        self.abilities().has(Abilities::GOSSIP) && !self.is_guest()
    }
}

impl Pulls {
    /// Records a batch, and returns the pause before the next. It grows during a long burst,
    /// because packet headers cost more than the hashes in them.
    fn pause_after_batch(&mut self, now: Instant) -> Duration {
        let (first, last) = self.burst;
        let first = if now.since(last) > 2 * limits::ANNOUNCE_BATCH_MAX { now } else { first };
        self.burst = (first, now);
        (now.since(first) / 8).clamp(limits::ANNOUNCE_BATCH, limits::ANNOUNCE_BATCH_MAX)
    }

    /// Notes that an item has arrived. Returns true if the peer on `link` is known to have it.
    pub(super) fn arrived(&mut self, link: LinkId, hash: ItemHash) -> bool {
        let known = self.sources.get_mut(&link).is_some_and(|it| it.offered.remove(&hash));
        self.stale |= known;
        known
    }

    /// Returns true if the end of a sync round has to wait for items that were announced on `link`.
    pub(super) fn delays_round(&mut self, link: LinkId) -> bool {
        self.sources.get_mut(&link).map(|source| source.ends_round = true).is_some()
    }

    /// Lets other connections be asked for the items of the request on `link`.
    pub(super) fn release(&mut self, link: LinkId) {
        let asked = self.sources.get_mut(&link).and_then(|source| source.asked.as_mut());
        for hash in asked.into_iter().flat_map(|asked| asked.drain(..)) {
            self.claimed.remove(&hash);
        }
        self.stale = true;
    }

    pub(super) fn forget(&mut self, link: LinkId) {
        self.release(link);
        self.sources.remove(&link);
    }
}

impl DiscoveryCore {
    pub(super) fn on_announce(&mut self, link: LinkId, hashes: Vec<ItemHash>, step: &mut Step<'_>) {
        let hold = HOLD_PER_LINK * self.queues.len().saturating_sub(limits::FULL_MESH_PEERS) as u32;
        for hash in hashes {
            let Some(peer) = self.catalog.by_hash(hash) else {
                let offered = &mut self.pulls.sources.entry(link).or_default().offered;
                if offered.len() < limits::CATALOG_PEERS {
                    self.pulls.stale |= offered.insert(hash);
                } else {
                    self.repair_later(link, step);
                }
                continue;
            };
            let Some(queue) = self.queues.get_mut(&link) else { return };
            queue.cancel_announcement(&peer);
            if let Some(held) = self.timers.at(&Timer::Relay(peer)) {
                // The record is spreading, so most neighbours will soon have pulled it elsewhere.
                self.timers.set(Timer::Relay(peer), Some(held.min(step.now.mono + hold)));
            }
            let Some(version) = self.catalog.given_up(&peer) else { continue };
            // One of the two nodes is wrong, so both check. After a partition it is this one (DISC-19).
            if queue.comparing && !queue.revived {
                queue.suspect(peer, version);
                self.ready.insert(link);
            }
            self.reported_alive(peer, step);
        }
    }

    pub(super) fn on_pull(&mut self, link: LinkId, hashes: &[ItemHash], step: &mut Step<'_>) {
        let Some(queue) = self.queues.get_mut(&link) else { return };
        if !queue.charge(step.now.mono, hashes.len() as u64) {
            return self.close(link, CloseCode::BUSY, step);
        }
        // An item that has been superseded is skipped, because its successor is announced too.
        hashes
            .iter()
            .filter_map(|hash| self.catalog.by_hash(*hash))
            .for_each(|it| queue.promise(it));
        self.mark(link, SyncFrame::Pulled, step);
    }

    pub(super) fn on_pulled(&mut self, link: LinkId) {
        self.timers.cancel(&Timer::Pull(link));
        self.pulls.release(link);
        self.pulls.sources.entry(link).and_modify(|source| source.asked = None);
    }

    /// Sends a request on each connection that has none outstanding and offers unclaimed items.
    pub(super) fn pull(&mut self, step: &mut Step<'_>) {
        if !core::mem::take(&mut self.pulls.stale) {
            return;
        }
        let Pulls { sources, claimed, .. } = &mut self.pulls;
        let mut requests = Vec::new();
        for (link, source) in sources.iter_mut().filter(|(_, source)| source.asked.is_none()) {
            let unclaimed = source.offered.extract_if(.., |hash| !claimed.contains(hash));
            let missing = unclaimed.filter(|hash| self.catalog.by_hash(*hash).is_none());
            let hashes: Vec<_> = missing.take(limits::PULL_ITEMS).collect();
            if !hashes.is_empty() {
                claimed.extend(&hashes);
                source.asked = Some(hashes.clone());
                requests.push((*link, hashes));
            }
        }
        let done = sources.extract_if(.., |_, it| it.asked.is_none() && it.offered.is_empty());
        let synced: Vec<_> = done.filter(|(_, it)| it.ends_round).map(|(link, _)| link).collect();
        for (link, hashes) in requests {
            self.timers.set(Timer::Pull(link), Some(step.now.mono + limits::PULL_TIMEOUT));
            self.mark(link, SyncFrame::Pull(hashes), step);
        }
        synced.into_iter().for_each(|link| self.synced(link, step));
    }

    /// Releases the queued announcements, unless the pause after the last batch still lasts.
    pub(super) fn announce_batch(&mut self, step: &Step<'_>) {
        if !self.pulls.batched || self.timers.at(&Timer::Batch).is_some() {
            return;
        }
        self.pulls.batched = false;
        let pause = self.pulls.pause_after_batch(step.now.mono);
        self.timers.set(Timer::Batch, Some(step.now.mono + pause));
        for (link, queue) in &mut self.queues {
            if queue.release_announcements() {
                self.ready.insert(*link);
            }
        }
    }
}
