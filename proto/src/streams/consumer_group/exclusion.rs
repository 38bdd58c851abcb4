//! The items that a consumer group misses because its only worker was excluded (STR-51).

use super::ConsumerGroup;
use crate::{
    ids::{PeerId, SubscriptionId},
    streams::{log::Log, withheld::Withheld},
};

/// The exclusion by which a consumer group lost its last worker.
#[derive(Clone, Copy, Debug)]
pub(in crate::streams) struct Vacancy {
    /// The first item that was offered while the group had no worker.
    pub(in crate::streams) first: u64,
    /// The last worker, if it refused the producer.
    pub(in crate::streams) refused_by: Option<PeerId>,
}

impl ConsumerGroup {
    /// Withholds the items that were offered while the group had no worker, as far as its new worker
    /// was excluded from them. All other items were accepted for the group, and any worker gets them.
    pub(in crate::streams) fn end_vacancy(&mut self, peer: PeerId, of_peer: &Withheld, log: &Log) {
        let Some(Vacancy { first, refused_by }) = self.vacancy.take() else { return };
        if refused_by == Some(peer) {
            return self.withheld.insert(first..log.next());
        }
        for range in of_peer.since(first) {
            self.withheld.insert(range);
        }
    }

    /// Moves the cursor past withheld items. Returns the gap, and a worker that is to learn of it.
    pub(in crate::streams) fn skip_withheld(
        &mut self,
        log: &Log,
    ) -> Option<(SubscriptionId, (u64, u64))> {
        let next = self.cursor.seq.max(log.first());
        let allowed = self.withheld.next_allowed(next).start.min(log.next());
        let worker = self.workers().next().filter(|_| allowed > next)?;
        let first = self.lost_from.take().unwrap_or(self.cursor.seq);
        self.cursor = log.seek(allowed);
        Some((worker, (first, allowed - 1)))
    }
}
