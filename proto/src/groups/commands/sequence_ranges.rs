//! Maps the sequence numbers of one session to command indexes, stored as ranges.

use alloc::collections::VecDeque;

use serde::{Deserialize, Serialize};

use crate::groups::Index;

/// Consecutive sequence numbers whose commands have consecutive indexes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SequenceRange {
    /// The first sequence number.
    pub(super) number: u64,
    /// How many sequence numbers the range covers.
    pub(super) count: u64,
    /// The index of the first command, or `None` if the sequence numbers were skipped.
    pub(super) index: Option<Index>,
}

/// The sequence number ranges of one session, in order and without gaps.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SequenceRanges {
    ranges: VecDeque<SequenceRange>,
}

impl SequenceRange {
    /// Returns the first sequence number after the range.
    pub(super) const fn end(&self) -> u64 {
        self.number + self.count
    }

    /// Returns the rest of the range starting at `number`, which must lie within it.
    const fn from(self, number: u64) -> Self {
        let gone = number - self.number;
        let index = match self.index {
            Some(index) => Some(Index(index.0 + gone)),
            None => None,
        };
        Self { number, count: self.count - gone, index }
    }

    /// Returns true if `next` directly continues this range.
    fn is_continued_by(&self, next: &Self) -> bool {
        self.end() == next.number
            && match (self.index, next.index) {
                (Some(mine), Some(next)) => mine.0 + self.count == next.0,
                (None, None) => true,
                _ => false,
            }
    }
}

impl SequenceRanges {
    /// Appends a range, merging it with the last one if possible.
    pub(super) fn push(&mut self, range: SequenceRange) {
        match self.ranges.back_mut() {
            Some(last) if last.is_continued_by(&range) => last.count += range.count,
            _ => self.ranges.push_back(range),
        }
    }

    /// Returns the range that contains `number`, trimmed to start there.
    pub(super) fn find(&self, number: u64) -> Option<SequenceRange> {
        let at = self.ranges.partition_point(|range| range.end() <= number);
        let range = self.ranges.get(at).filter(|range| range.number <= number)?;
        Some(range.from(number))
    }

    /// Drops the sequence numbers below `number`.
    pub(super) fn forget_below(&mut self, number: u64) {
        while self.ranges.pop_front_if(|first| first.end() <= number).is_some() {}
        if let Some(first) = self.ranges.front_mut().filter(|first| first.number < number) {
            *first = first.from(number);
        }
    }

    /// Drops the oldest ranges until at most `most` remain.
    pub(super) fn keep(&mut self, most: usize) {
        while self.ranges.len() > most {
            self.ranges.pop_front();
        }
    }

    /// Returns true if there are at most `most` ranges, in order and without gaps, and they end at
    /// `next`.
    pub(super) fn is_valid(&self, next: u64, most: usize) -> bool {
        let mut end = None;
        let whole = self.ranges.iter().all(|range| {
            let follows = end.is_none_or(|end| end == range.number);
            let last = range.number.checked_add(range.count);
            let fits = range.index.is_none_or(|i| i.0.checked_add(range.count).is_some());
            end = last;
            follows && range.count > 0 && last.is_some() && fits
        });
        whole && self.ranges.len() <= most && end.is_none_or(|end| end == next)
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// Every sequence number maps to its index until it is dropped, however the ranges were
        /// pushed.
        #[test]
        fn numbers_are_found(
            parts in proptest::collection::vec((1u64..9, proptest::option::of(0u64..3)), 1..40),
            forget in 0u64..200,
        ) {
            let (mut ranges, mut model) = (SequenceRanges::default(), Vec::new());
            let mut index = 1;
            for (count, gap) in parts {
                let at = gap.map(|gap| Index(index + gap));
                index = at.map_or(index, |at| at.0 + count);
                let number = model.len() as u64;
                ranges.push(SequenceRange { number, count, index: at });
                model.extend((0..count).map(|i| at.map(|at| Index(at.0 + i))));
            }
            ranges.forget_below(forget);
            prop_assert!(ranges.is_valid(model.len() as u64, usize::MAX));
            for (number, at) in (0..).zip(&model) {
                let found = ranges.find(number);
                prop_assert_eq!(found.is_some(), number >= forget);
                if let Some(found) = found {
                    prop_assert_eq!((found.number, found.index), (number, *at));
                }
            }
            prop_assert_eq!(ranges.find(model.len() as u64), None);
        }
    }

    #[test]
    fn adjacent_ranges_are_merged() {
        let mut ranges = SequenceRanges::default();
        for i in 0..100 {
            ranges.push(SequenceRange { number: i * 3, count: 3, index: Some(Index(7 + i * 3)) });
        }
        assert_eq!(ranges.ranges.len(), 1);
        ranges.push(SequenceRange { number: 300, count: 1, index: Some(Index(400)) });
        ranges.push(SequenceRange { number: 301, count: 1, index: None });
        assert_eq!(ranges.ranges.len(), 3);
        ranges.keep(2);
        assert_eq!(ranges.find(299), None);
        assert_eq!(ranges.find(300).unwrap().index, Some(Index(400)));
    }
}
