//! A sparse index from log entries to their records in the segments (STORE-41).

use std::collections::VecDeque;

use mosaik_proto::{
    internal::invariants::{Check, Invariants},
    raft::{LogIndex, Run},
};

use super::hash_chain::Chain;

/// The distance in bytes between two indexed records of a segment.
const SPACING: u64 = 128 * 1024;

/// The place of a record, and the hash chain before it, with which its checksum is verified.
#[derive(Clone, Copy, Debug)]
pub(super) struct Place {
    pub(super) segment: u64,
    pub(super) at: u64,
    pub(super) chain: Chain,
}

/// Where to start reading for each entry of the log.
///
/// The entries from one point to the next are consecutive runs in one segment. Whatever follows them
/// there may have been truncated.
#[derive(Debug, Default)]
pub(super) struct RecordIndex {
    /// The first entry of each indexed record, in ascending order.
    points: VecDeque<(LogIndex, Place)>,
    last: LogIndex,
}

impl RecordIndex {
    /// Records that a run was appended. It replaces all entries from its first on.
    pub(super) fn push(&mut self, run: &Run, place: Place) {
        let follows = run.first == self.last.next();
        if run.first > self.last.next() {
            self.points.clear();
        }
        while self.points.pop_back_if(|(first, _)| *first >= run.first).is_some() {}
        let is_near = |(_, point): &(LogIndex, Place)| {
            point.segment == place.segment && place.at - point.at < SPACING
        };
        if !follows || !self.points.back().is_some_and(is_near) {
            self.points.push_back((run.first, place));
        }
        self.last = run.end().index;
    }

    /// Forgets the records from `end` on, and the entries after `last`.
    pub(super) fn truncate(&mut self, end: Place, last: LogIndex) {
        self.last = self.last.min(last);
        let is_gone = |place: &Place| (place.segment, place.at) >= (end.segment, end.at);
        while let Some((first, _)) =
            self.points.pop_back_if(|(first, place)| is_gone(place) || *first > self.last)
        {
            self.last = self.last.min(first.prev());
        }
    }

    /// Returns the first entry that is indexed.
    pub(super) fn first(&self) -> Option<LogIndex> {
        self.points.front().map(|(first, _)| *first)
    }

    /// Returns where to start reading for an entry, and the last entry that is valid from there.
    pub(super) fn find(&self, index: LogIndex) -> Option<(Place, LogIndex)> {
        let at = self.points.partition_point(|(first, _)| *first <= index).checked_sub(1)?;
        (index <= self.last).then(|| (self.points[at].1, self.end_of(at)))
    }

    /// Forgets the entries up to `through`. Returns true if a segment is no longer indexed.
    pub(super) fn release(&mut self, through: LogIndex) -> bool {
        let oldest = |this: &Self| this.points.front().map(|(_, place)| place.segment);
        let before = oldest(self);
        while !self.points.is_empty() && self.end_of(0) <= through {
            self.points.pop_front();
        }
        oldest(self) != before
    }

    fn end_of(&self, point: usize) -> LogIndex {
        self.points.get(point + 1).map_or(self.last, |(first, _)| first.prev())
    }
}

impl Invariants for RecordIndex {
    fn check_invariants(&self, check: &Check) {
        let points =
            check.each(&self.points).map(|(first, place)| (first, (place.segment, place.at)));
        let rises = points.is_sorted_by(|a, b| a.0 < b.0 && a.1 < b.1);
        let fits = self.points.back().is_none_or(|(first, _)| *first <= self.last);
        assert!(rises && fits, "STORE-41: the index is out of order: {self:?}");
    }
}
