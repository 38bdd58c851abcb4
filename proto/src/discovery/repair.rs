//! Sync rounds that cost in proportion to the difference between two catalogs (DISC-18, DISC-19).

use alloc::vec::Vec;

use super::{
    DiscoveryCore, Step, Timer,
    catalog::bucket,
    send_queue::{Gossip, SyncFrame},
};
use crate::{ids::LinkId, limits, wire::CloseCode};

impl DiscoveryCore {
    /// Returns the frame that opens a round with a digest.
    pub(super) fn digest(&self, nonce: u64, step: &Step<'_>) -> SyncFrame {
        // The square root balances the digest's size against the hashes sent for one difference.
        let buckets = self.catalog.held_count().isqrt().clamp(1, limits::DIGEST_BUCKETS);
        let sums = self.catalog.digest(self.clocks.dated(step.now), nonce, buckets);
        SyncFrame::Digest { nonce, sums }
    }

    pub(super) fn on_digest(
        &mut self,
        link: LinkId,
        nonce: u64,
        sums: &[u64],
        step: &mut Step<'_>,
    ) {
        if !self.charge_scan(link, step) {
            return;
        }
        self.start_gossip(link);
        self.queues.entry(link).and_modify(|queue| queue.comparing = true);
        let ours = self.catalog.digest(self.clocks.dated(step.now), nonce, sums.len());
        let differs: Vec<_> = ours.iter().zip(sums).map(|(ours, theirs)| ours != theirs).collect();
        if differs.contains(&true) {
            self.announce_buckets(link, &differs, step);
            self.mark(link, SyncFrame::Diff { nonce, differs }, step);
        } else {
            self.on_done(link, nonce, step);
        }
    }

    pub(super) fn on_diff(
        &mut self,
        link: LinkId,
        nonce: u64,
        differs: &[bool],
        step: &mut Step<'_>,
    ) {
        if self.is_round(link, nonce) && self.charge_scan(link, step) {
            self.announce_buckets(link, differs, step);
            self.mark(link, SyncFrame::Done(nonce), step);
        }
    }

    /// Schedules the next periodic repair, if the network is large enough to need one.
    pub(super) fn arm_repair(&mut self, step: &Step<'_>) {
        if !self.is_small() && self.timers.at(&Timer::PeriodicRepair).is_none() {
            let wait = self.rng.jittered(limits::REPAIR_INTERVAL, 2);
            self.timers.set(Timer::PeriodicRepair, Some(step.now.mono + wait));
        }
    }

    /// Starts a round with a random neighbour.
    pub(super) fn repair(&mut self, step: &mut Step<'_>) {
        let active = self.queues.iter().filter(|(_, it)| it.gossip == Gossip::Active);
        let links: Vec<_> = active.map(|(link, _)| *link).collect();
        if !links.is_empty() {
            let link = links[self.rng.below(links.len() as u64) as usize];
            self.begin_round(link, step);
        }
        self.arm_repair(step);
    }

    /// Announces all items in the buckets that differ.
    fn announce_buckets(&mut self, link: LinkId, differs: &[bool], step: &Step<'_>) {
        let Some(queue) = self.queues.get_mut(&link) else { return };
        for (peer, _) in self.catalog.shared(self.clocks.dated(step.now)) {
            if differs[bucket(&peer, differs.len())] {
                queue.announce(peer);
            }
        }
    }

    /// Charges a scan of the catalog to a connection, and closes it if that exceeds its budget.
    fn charge_scan(&mut self, link: LinkId, step: &mut Step<'_>) -> bool {
        let records = self.catalog.held_count() as u64;
        let allowed =
            self.queues.get_mut(&link).is_some_and(|it| it.charge(step.now.mono, records));
        if !allowed {
            self.close(link, CloseCode::BUSY, step);
        }
        allowed
    }
}
