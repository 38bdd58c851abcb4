//! Gossip outside small networks: neighbours announce the hashes of new items, and each item is pulled
//! from one of them (DISC-23, DISC-24).

use alloc::{collections::BTreeSet, vec::Vec};
use core::time::Duration;

use super::{
    context::Cx, frames::ItemHash, redials::Redials, repair, send_queue::SyncFrame, timer::Timer,
};
use crate::{ids::LinkId, limits, support::sorted::SortedMap, wire::CloseCode};

/// How long a record that was held back waits after a neighbour announces it, for each connection
/// beyond a full mesh. The busier a seed is, the more it leaves to others.
const HOLD_PER_LINK: Duration = Duration::from_micros(500);

/// The announced items that this node lacks.
#[derive(Debug, Default)]
pub(super) struct Pulls {
    /// The connections that have announced such items, or owe a response.
    sources: SortedMap<LinkId, Source>,
    /// The items that are being pulled, so that no other connection is asked for them.
    claimed: BTreeSet<ItemHash>,
    /// True if a connection may have a request to send.
    stale: bool,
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

impl Pulls {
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

    pub(super) fn on_announce(
        &mut self,
        link: LinkId,
        hashes: Vec<ItemHash>,
        redials: &mut Redials,
        cx: &mut Cx<'_>,
    ) {
        let beyond_mesh = cx.connections.queues().len().saturating_sub(limits::FULL_MESH_PEERS);
        let hold = HOLD_PER_LINK * beyond_mesh as u32;
        for hash in hashes {
            let Some(peer) = cx.catalog.by_hash(hash) else {
                let offered = &mut self.sources.entry(link).or_default().offered;
                if offered.len() < limits::CATALOG_PEERS {
                    self.stale |= offered.insert(hash);
                } else {
                    repair::schedule_on(link, cx);
                }
                continue;
            };
            let Some(queue) = cx.connections.queue_mut(link) else { return };
            queue.cancel_announcement(&peer);
            if let Some(held) = cx.timers.at(&Timer::Relay(peer)) {
                // The record is spreading, so most neighbours will soon have pulled it elsewhere.
                cx.timers.set(Timer::Relay(peer), Some(held.min(cx.now.mono + hold)));
            }
            let Some(version) = cx.catalog.given_up(&peer) else { continue };
            // One of the two nodes is wrong, so both check. After a partition it is this one (DISC-19).
            if queue.comparing && !queue.revived {
                queue.suspect(peer, version);
                cx.connections.wake(link);
            }
            redials.reported_alive(peer, cx);
        }
    }

    pub(super) fn on_pulled(&mut self, link: LinkId, cx: &mut Cx<'_>) {
        cx.timers.cancel(&Timer::Pull(link));
        self.release(link);
        self.sources.entry(link).and_modify(|source| source.asked = None);
    }

    /// Sends a request on each connection that has none outstanding and offers unclaimed items.
    /// Returns the connections whose sync rounds have now received all their items.
    pub(super) fn request_missing(&mut self, cx: &mut Cx<'_>) -> Vec<LinkId> {
        if !core::mem::take(&mut self.stale) {
            return Vec::new();
        }
        let Self { sources, claimed, .. } = self;
        let mut requests = Vec::new();
        for (link, source) in sources.iter_mut().filter(|(_, source)| source.asked.is_none()) {
            let unclaimed = source.offered.extract_if(.., |hash| !claimed.contains(hash));
            let missing = unclaimed.filter(|hash| cx.catalog.by_hash(*hash).is_none());
            let hashes: Vec<_> = missing.take(limits::PULL_ITEMS).collect();
            if !hashes.is_empty() {
                claimed.extend(&hashes);
                source.asked = Some(hashes.clone());
                requests.push((*link, hashes));
            }
        }
        let done = sources.extract_if(|_, it| it.asked.is_none() && it.offered.is_empty());
        let synced: Vec<_> = done.filter(|(_, it)| it.ends_round).map(|(link, _)| link).collect();
        for (link, hashes) in requests {
            cx.arm(Timer::Pull(link), limits::PULL_TIMEOUT);
            cx.mark(link, SyncFrame::Pull(hashes));
        }
        synced
    }
}

/// Queues the items that a peer has requested.
pub(super) fn answer(link: LinkId, hashes: &[ItemHash], cx: &mut Cx<'_>) {
    let Some(queue) = cx.connections.queue_mut(link) else { return };
    if !queue.charge(cx.now.mono, hashes.len() as u64) {
        return cx.close(link, CloseCode::BUSY);
    }
    // An item that has been superseded is skipped, because its successor is announced too.
    for peer in hashes.iter().filter_map(|hash| cx.catalog.by_hash(*hash)) {
        queue.promise(peer);
    }
    cx.mark(link, SyncFrame::Pulled);
}
