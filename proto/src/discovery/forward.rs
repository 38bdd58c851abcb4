//! Forwarding of new items to the neighbours: pushed at once, or announced in batches (DISC-20,
//! DISC-23).

use core::time::Duration;

use super::{context::Cx, pull::Pulls, send_queue::Gossip, timer::Timer, topology::Topology};
use crate::{
    ids::{LinkId, PeerId},
    limits,
    time::Instant,
};

/// Queues new items on the connections that carry gossip, and paces their announcements.
#[derive(Debug, Default)]
pub(super) struct Forwarder {
    /// True if announcements wait for the next batch.
    batched: bool,
    /// The times of the first and the last batch of the current burst.
    burst: (Instant, Instant),
}

/// How an item reaches the neighbours that can pull.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Delivery {
    /// Outside a small network, the items of other nodes are only announced.
    BySize,
    /// The item is pushed in a network of any size.
    Push,
}

impl Forwarder {
    /// Queues a peer's item on all connections except the one it came from.
    pub(super) fn forward(
        &mut self,
        peer: PeerId,
        from: Option<LinkId>,
        delivery: Delivery,
        pulls: &mut Pulls,
        topology: &Topology,
        cx: &mut Cx<'_>,
    ) {
        let own = peer == cx.me;
        let push = delivery == Delivery::Push || own || topology.is_small(cx);
        let large = topology.is_large();
        let hash = cx.catalog.offer(&peer);
        cx.connections.update_all(|link, queue| {
            let has_it = hash.is_some_and(|hash| pulls.arrived(link, hash));
            if has_it || Some(link) == from || queue.peer == peer || !own && !queue.gossips(large) {
                return false;
            }
            let announces = !push && queue.gossip == Gossip::Active;
            if announces {
                queue.announce(peer);
                self.batched = true;
            } else {
                queue.push(peer);
            }
            !announces
        });
    }

    /// Releases the queued announcements, unless the pause after the last batch still lasts.
    pub(super) fn announce_batch(&mut self, cx: &mut Cx<'_>) {
        if !self.batched || cx.is_armed(Timer::Batch) {
            return;
        }
        self.batched = false;
        let pause = self.pause_after_batch(cx.now.mono);
        cx.arm(Timer::Batch, pause);
        cx.connections.update_all(|_, queue| queue.release_announcements());
    }

    /// Records a batch, and returns the pause before the next. It grows during a long burst,
    /// because packet headers cost more than the hashes in them.
    fn pause_after_batch(&mut self, now: Instant) -> Duration {
        let (first, last) = self.burst;
        let first = if now.since(last) > 2 * limits::ANNOUNCE_BATCH_MAX { now } else { first };
        self.burst = (first, now);
        (now.since(first) / 8).clamp(limits::ANNOUNCE_BATCH, limits::ANNOUNCE_BATCH_MAX)
    }
}
