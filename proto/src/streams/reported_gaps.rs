//! The gaps that a producer has reported, so that it counts none twice when a consumer resumes
//! without having learned of them (STR-09).

use alloc::collections::VecDeque;

use crate::{ids::PeerId, limits};

/// The gaps of a producer's ended subscriptions, oldest first.
#[derive(Debug, Default)]
pub(super) struct ReportedGaps(VecDeque<Ended>);

impl ReportedGaps {
    /// Remembers the gaps of a subscription that ended before the item `next`.
    pub(super) fn add(&mut self, peer: PeerId, next: u64, gaps: Gaps) {
        if self.0.len() >= limits::REMEMBERED_GAPS {
            self.0.pop_front();
        }
        self.0.push_back(Ended { peer, next, gaps });
    }

    /// Forgets the subscription that a consumer resumes at `next`, and returns how many later items
    /// were reported as missed. Requests do not name their consumer, so it picks the closest one.
    pub(super) fn resume(&mut self, peer: &PeerId, next: u64) -> u64 {
        let fits = |it: &Ended| it.peer == *peer && (it.gaps.from..=it.next).contains(&next);
        let fitting = self.0.iter().enumerate().rev().filter(|(_, it)| fits(it));
        let at = fitting.min_by_key(|(_, it)| it.next).map(|(at, _)| at);
        let Some(ended) = at.and_then(|at| self.0.remove(at)) else { return 0 };
        let unknown = ended.gaps.latest.iter().filter(|(first, _)| *first >= next);
        unknown.map(|(first, last)| last - first + 1).sum()
    }
}

#[derive(Debug)]
struct Ended {
    peer: PeerId,
    next: u64,
    gaps: Gaps,
}

/// The gaps of one subscription.
#[derive(Debug)]
pub(super) struct Gaps {
    /// The item that the consumer expected first.
    pub(super) from: u64,
    latest: VecDeque<(u64, u64)>,
}

impl Gaps {
    pub(super) const fn new(from: u64) -> Self {
        Self { from, latest: VecDeque::new() }
    }

    #[cold]
    pub(super) fn add(&mut self, gap: (u64, u64)) {
        if self.latest.len() >= limits::REMEMBERED_GAPS {
            self.latest.pop_front();
        }
        self.latest.push_back(gap);
    }
}
