//! A set of sequence numbers.

use alloc::{collections::BTreeMap, vec::Vec};

/// Disjoint half-open ranges of sequence numbers. There are rarely more than a few, because items
/// are sent in contiguous runs.
#[derive(Debug, Default)]
pub(super) struct Ranges {
    ranges: BTreeMap<u64, u64>,
}

impl Ranges {
    /// Returns the lowest number.
    pub(super) fn first(&self) -> Option<u64> {
        self.ranges.keys().next().copied()
    }

    /// Adds the items `first..end`, which are above all others.
    pub(super) fn add(&mut self, first: u64, end: u64) {
        match self.ranges.last_entry() {
            Some(mut last) if *last.get() == first => *last.get_mut() = end,
            _ if first < end => drop(self.ranges.insert(first, end)),
            _ => {}
        }
    }

    /// Removes the items `first..end`, and returns the ranges that were present.
    pub(super) fn remove(&mut self, first: u64, end: u64) -> Vec<(u64, u64)> {
        let mut removed = Vec::new();
        while let Some((&from, &to)) = self.ranges.range(..end).next_back() {
            if to <= first {
                break;
            }
            self.ranges.remove(&from);
            if to > end {
                self.ranges.insert(end, to);
            }
            if from < first {
                self.ranges.insert(from, first);
            }
            removed.push((from.max(first), to.min(end)));
        }
        removed.reverse();
        removed
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// The ranges behave like a set of numbers.
        #[test]
        fn ranges_are_a_set(steps in proptest::collection::vec((0u64..60, 0u64..20), 1..40)) {
            let (mut set, mut model) = (Ranges::default(), BTreeSet::new());
            let mut next = 0;
            for (at, length) in steps {
                set.add(next, next + length % 4);
                model.extend(next..next + length % 4);
                next += length % 4;
                let removed = set.remove(at, at + length);
                let expected: Vec<u64> =
                    (at..at + length).filter(|number| model.remove(number)).collect();
                let removed: Vec<u64> = removed.into_iter().flat_map(|(a, b)| a..b).collect();
                prop_assert_eq!(removed, expected);
                prop_assert!(set.ranges.len() <= model.len());
            }
        }
    }
}
