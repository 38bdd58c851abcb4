//! The items that a consumer group misses because its only worker was excluded (STR-51).

use super::ConsumerGroup;
use crate::{
    ids::{PeerId, SubscriptionId},
    streams::{log::Log, withheld::Withheld},
};

/// A time in which a consumer group has no worker.
#[derive(Clone, Copy, Debug)]
pub(in crate::streams) struct Vacancy {
    /// The first item that was offered in this time.
    pub(in crate::streams) first: u64,
    pub(in crate::streams) cause: VacancyCause,
}

/// Why a consumer group has no worker.
#[derive(Clone, Copy, Debug)]
pub(in crate::streams) enum VacancyCause {
    /// The producer has allowed no worker yet, or has excluded the last one.
    NoneAllowed,
    /// The last worker has excluded the producer.
    RefusedBy(PeerId),
    /// The last worker has closed or was lost, so the backlog waits for a successor.
    Left(PeerId),
}

impl ConsumerGroup {
    /// Withholds the items that were offered while the group had no worker, as far as its new worker
    /// was excluded from them. All other items were accepted for the group, and any worker gets them.
    /// `allowed` is the first item after the worker's own refusal of the producer, if it has named one.
    pub(in crate::streams) fn end_vacancy(
        &mut self,
        peer: PeerId,
        of_peer: &Withheld,
        allowed: Option<u64>,
        log: &Log,
    ) {
        let Some(Vacancy { first, cause }) = self.vacancy.take() else { return };
        let allowed = match cause {
            VacancyCause::Left(last) if last != peer => return,
            VacancyCause::RefusedBy(last) if last == peer => allowed.unwrap_or_else(|| log.next()),
            _ => allowed.unwrap_or(first),
        };
        self.withheld.insert(first..allowed);
        of_peer.since(first).for_each(|range| self.withheld.insert(range));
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
