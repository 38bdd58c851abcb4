//! A bounded log of a collection's recent changes, for watchers.

use alloc::collections::VecDeque;

use crate::{groups::Index, limits};

/// The recent changes of a collection, in order. Each member keeps its own in memory. A watcher
/// that falls further behind gets the whole collection instead.
#[derive(Clone, Debug)]
pub struct Journal<C> {
    /// The journal has all changes after this command index.
    from: Index,
    changes: VecDeque<(Index, usize, C)>,
    bytes: usize,
}

impl<C> Journal<C> {
    /// Creates an empty journal that starts after command index `from`.
    #[must_use]
    pub const fn new(from: Index) -> Self {
        Self { from, changes: VecDeque::new(), bytes: 0 }
    }

    /// Appends a change made by the command at index `at`. `bytes` is the memory that the change
    /// retains.
    pub fn push(&mut self, at: Index, bytes: usize, change: C) {
        self.changes.push_back((at, bytes, change));
        self.bytes += bytes;
        while self.changes.len() > limits::JOURNAL_CHANGES || self.bytes > limits::JOURNAL_BYTES {
            let Some((at, bytes, _)) = self.changes.pop_front() else { return };
            // A command's changes are returned either completely or not at all.
            self.from = at;
            self.bytes -= bytes;
        }
    }

    /// Returns the changes after index `at` with their command indexes, or `None` if some have been
    /// evicted.
    pub fn since(&self, at: Index) -> Option<impl Iterator<Item = (Index, &C)>> {
        let begin = self.changes.partition_point(|(index, _, _)| *index <= at);
        (at >= self.from)
            .then(|| self.changes.range(begin..).map(|(index, _, change)| (*index, change)))
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    fn since(journal: &Journal<u64>, at: u64) -> Option<Vec<u64>> {
        Some(journal.since(Index(at))?.map(|(_, change)| *change).collect())
    }

    #[test]
    fn since_returns_all_later_changes_or_none() {
        let mut journal = Journal::new(Index(3));
        (10..14).for_each(|change| journal.push(Index(change / 2), 1, change));
        assert_eq!(since(&journal, 2), None);
        assert_eq!(since(&journal, 3), Some([10, 11, 12, 13].into()));
        assert_eq!(since(&journal, 5), Some([12, 13].into()));
        assert_eq!(since(&journal, 9), Some(Vec::new()));
    }

    /// Returning only some of a command's changes would expose a state that never existed.
    #[test]
    fn partly_evicted_commands_are_not_returned() {
        let mut journal = Journal::new(Index(0));
        (0..3).for_each(|change| journal.push(Index(1), 0, change));
        (0..limits::JOURNAL_CHANGES as u64 - 1)
            .for_each(|change| journal.push(Index(2), 0, change));
        assert_eq!(since(&journal, 0), None);
        assert_eq!(since(&journal, 1).map(|all| all.len()), Some(limits::JOURNAL_CHANGES - 1));
        journal.push(Index(3), limits::JOURNAL_BYTES + 1, 0);
        assert_eq!((since(&journal, 2), since(&journal, 3)), (None, Some(Vec::new())));
    }
}
