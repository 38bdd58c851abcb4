//! The items that a producer must not send to a peer or consumer group (STR-48).

use alloc::vec::Vec;
use core::ops::Range;

use crate::limits;

/// Ranges of sequence numbers: sorted, and neither empty nor adjacent.
#[derive(Debug, Default)]
pub(super) struct Withheld(Vec<Range<u64>>);

impl Withheld {
    pub(super) const fn new() -> Self {
        Self(Vec::new())
    }

    /// Withholds these items. Beyond the limit, it also withholds those between the oldest ranges.
    pub(super) fn insert(&mut self, mut items: Range<u64>) {
        if items.is_empty() {
            return;
        }
        let from = self.0.partition_point(|range| range.end < items.start);
        let to = self.0.partition_point(|range| range.start <= items.end);
        for range in self.0.drain(from..to) {
            items = items.start.min(range.start)..items.end.max(range.end);
        }
        self.0.insert(from, items);
        if self.0.len() > limits::WITHHELD_RANGES {
            self.0[0].end = self.0.remove(1).end;
        }
    }

    /// Stops withholding the items from `first` on.
    pub(super) fn allow_from(&mut self, first: u64) {
        self.0.retain(|range| range.start < first);
        if let Some(last) = self.0.last_mut() {
            last.end = last.end.min(first);
        }
    }

    /// Ends the last range before `first`, if it has no end yet.
    pub(super) fn close_at(&mut self, first: u64) {
        if self.0.last().is_some_and(|range| range.end == u64::MAX) {
            self.allow_from(first);
        }
    }

    /// Returns the next consecutive items that may be sent, at or after `first`.
    pub(super) fn next_allowed(&self, first: u64) -> Range<u64> {
        let at = self.0.partition_point(|range| range.start <= first);
        let start = self.0[..at].last().map_or(first, |range| range.end.max(first));
        start..self.0.get(at).map_or(u64::MAX, |range| range.start)
    }

    /// Returns the parts of the ranges from `first` on, which may be empty.
    pub(super) fn since(&self, first: u64) -> impl Iterator<Item = Range<u64>> {
        self.0.iter().map(move |range| range.start.max(first)..range.end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rng::Rng;

    #[test]
    fn the_ranges_agree_with_a_list_of_flags() {
        let mut rng = Rng::new([1; 32]);
        let mut withheld = Withheld::new();
        let mut flags = [false; 64];
        for _ in 0..500 {
            let start = rng.below(56);
            if rng.chance(200_000) {
                withheld.allow_from(start);
                flags[start as usize..].fill(false);
            } else {
                let end = start + rng.below(6);
                withheld.insert(start..end);
                flags[start as usize..end as usize].fill(true);
            }
            let first = rng.below(64);
            let start = (first..64).find(|at| !flags[*at as usize]).unwrap();
            let end = (start..64).find(|at| flags[*at as usize]).unwrap_or(u64::MAX);
            assert_eq!(withheld.next_allowed(first), start..end);
        }
    }

    #[test]
    fn the_limit_releases_no_withheld_item() {
        let mut withheld = Withheld::new();
        let items = (0..4 * limits::WITHHELD_RANGES as u64).step_by(2);
        for item in items.clone() {
            withheld.insert(item..item + 1);
        }
        assert_eq!(withheld.0.len(), limits::WITHHELD_RANGES);
        assert!(items.into_iter().all(|item| withheld.next_allowed(item).start > item));
    }
}
