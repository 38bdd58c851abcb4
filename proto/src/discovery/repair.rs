//! Sync rounds that cost in proportion to the difference between two catalogs (DISC-18, DISC-19).

use alloc::vec::Vec;

use super::{
    catalog::bucket,
    context::Cx,
    send_queue::{Gossip, SyncFrame},
    timer::Timer,
    topology::Topology,
};
use crate::{ids::LinkId, limits, time::Now, wire::CloseCode};

/// Returns the frame that opens a round with a digest. `dated` is the common time.
pub(super) fn digest(nonce: u64, dated: Now, cx: &Cx<'_>) -> SyncFrame {
    // The square root balances the digest's size against the hashes sent for one difference.
    let buckets = cx.catalog.held_count().isqrt().clamp(1, limits::DIGEST_BUCKETS);
    let sums = cx.catalog.digest(dated, nonce, buckets);
    SyncFrame::Digest { nonce, sums }
}

/// Answers a digest with the items in the buckets that differ. Returns false if none does.
pub(super) fn answer_digest(
    link: LinkId,
    nonce: u64,
    sums: &[u64],
    dated: Now,
    cx: &mut Cx<'_>,
) -> bool {
    if let Some(queue) = cx.connections.queue_mut(link) {
        queue.comparing = true;
    }
    let ours = cx.catalog.digest(dated, nonce, sums.len());
    let differs: Vec<_> = ours.iter().zip(sums).map(|(ours, theirs)| ours != theirs).collect();
    if !differs.contains(&true) {
        return false;
    }
    announce_buckets(link, &differs, dated, cx);
    cx.mark(link, SyncFrame::Diff { nonce, differs });
    true
}

/// Answers the peer's list of the buckets that differ with our items in them.
pub(super) fn answer_diff(link: LinkId, nonce: u64, differs: &[bool], dated: Now, cx: &mut Cx<'_>) {
    if charge_scan(link, cx) {
        announce_buckets(link, differs, dated, cx);
        cx.mark(link, SyncFrame::Done(nonce));
    }
}

/// Schedules the next periodic repair, if the network is large enough to need one.
pub(super) fn schedule_periodic(topology: &Topology, cx: &mut Cx<'_>) {
    if !topology.is_small(cx) && !cx.is_armed(Timer::PeriodicRepair) {
        let wait = cx.rng.jittered(limits::REPAIR_INTERVAL, 2);
        cx.arm(Timer::PeriodicRepair, wait);
    }
}

/// Schedules a sync to recover the updates that were dropped by the gossip rate limit.
pub(super) fn schedule_on(link: LinkId, cx: &mut Cx<'_>) {
    if !cx.is_armed(Timer::Repair(link)) {
        cx.arm(Timer::Repair(link), limits::SYNC_TIMEOUT);
    }
}

/// Draws the neighbour for a periodic repair.
pub(super) fn draw_neighbour(cx: &mut Cx<'_>) -> Option<LinkId> {
    let active = cx.connections.queues().filter(|(_, queue)| queue.gossip == Gossip::Active);
    let links: Vec<_> = active.map(|(link, _)| link).collect();
    (!links.is_empty()).then(|| links[cx.rng.below(links.len() as u64) as usize])
}

/// Charges a scan of the catalog to a connection, and closes it if that exceeds its budget.
pub(super) fn charge_scan(link: LinkId, cx: &mut Cx<'_>) -> bool {
    let records = cx.catalog.held_count() as u64;
    let queue = cx.connections.queue_mut(link);
    let allowed = queue.is_some_and(|queue| queue.charge(cx.now.mono, records));
    if !allowed {
        cx.close(link, CloseCode::BUSY);
    }
    allowed
}

/// Announces all items in the buckets that differ.
fn announce_buckets(link: LinkId, differs: &[bool], dated: Now, cx: &mut Cx<'_>) {
    let Some(queue) = cx.connections.queue_mut(link) else { return };
    for (peer, _) in cx.catalog.shared(dated) {
        if differs[bucket(&peer, differs.len())] {
            queue.announce(peer);
        }
    }
}
