//! Numbers the local producers, and remembers which numbers were used (STR-09).

use alloc::collections::VecDeque;

use crate::{limits, time::UnixMillis};

/// The incarnations of this process.
#[derive(Debug)]
pub(super) struct Incarnations {
    last: u64,
    /// Those that began while an earlier producer had not finished, in ascending order.
    successors: VecDeque<u64>,
    /// The highest successor that exceeded the limit.
    forgotten: u64,
}

impl Incarnations {
    pub(super) const fn new() -> Self {
        Self { last: 0, successors: VecDeque::new(), forgotten: 0 }
    }

    /// Returns the incarnation of a new producer.
    pub(super) fn next(&mut self, now: UnixMillis, is_successor: bool) -> u64 {
        // Wall time orders incarnations across restarts; within a process it must rise as well.
        self.last = now.0.max(self.last + 1);
        if is_successor {
            if self.successors.len() == limits::LINGERING_PRODUCERS {
                self.forgotten = self.successors.pop_front().unwrap_or_default();
            }
            self.successors.push_back(self.last);
        }
        self.last
    }

    /// Returns `true` if `other` began in this process after `own`. A higher number alone does not
    /// show that, because the clock may have been set back at a restart.
    pub(super) fn is_successor(&self, own: u64, other: u64) -> bool {
        other > own && (other <= self.forgotten || self.successors.binary_search(&other).is_ok())
    }

    /// Frees the successors, because their predecessors have finished.
    pub(super) fn forget_successors(&mut self) {
        *self = Self { last: self.last, ..Self::new() };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_successor_beyond_the_limit_stays_one() {
        let mut all = Incarnations::new();
        let own = all.next(UnixMillis(1), false);
        for step in 1..=limits::LINGERING_PRODUCERS as u64 + 1 {
            all.next(UnixMillis(10 * step), true);
        }
        assert_eq!(all.successors.len(), limits::LINGERING_PRODUCERS);
        assert!(all.is_successor(own, 10) && all.is_successor(own, 20));
        assert!(!all.is_successor(own, 15) && !all.is_successor(20, 10));
        all.forget_successors();
        assert!(!all.is_successor(own, 10) && !all.is_successor(own, 20));
    }
}
