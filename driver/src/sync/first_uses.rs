//! The time slice that the first uses of a node's handles share. Without it, a task that takes a new
//! handle for each item, such as a clone of a producer, would never spend a budget.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed};

/// The first uses since a round of the event loop. A race moves a yield by a few uses.
#[derive(Default)]
pub(super) struct FirstUses {
    round: AtomicU64,
    began_at: AtomicU64,
    uses: AtomicU32,
}

impl FirstUses {
    /// Counts a use. Returns the number of earlier ones in its slice, and when that began.
    pub(super) fn count(&self, round: u64, now: u64) -> (u32, u64) {
        if self.round.swap(round, Relaxed) != round {
            self.end_slice();
        }
        let earlier = self.uses.fetch_add(1, Relaxed);
        if earlier == 0 {
            self.began_at.store(now, Relaxed);
        }
        (earlier, self.began_at.load(Relaxed))
    }

    pub(super) fn end_slice(&self) {
        self.uses.store(0, Relaxed);
    }
}
