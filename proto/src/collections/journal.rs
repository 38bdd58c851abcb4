//! A bounded log of a collection's recent changes, for watchers.

pub(crate) mod ext;

use alloc::collections::VecDeque;

use self::ext::ChangeSize;
use crate::{groups::Index, limits, support::sorted::SortedMap};

/// A limit in bytes also allows one change per so many bytes, which covers a change's own size.
const CHANGE_BYTES: usize = limits::JOURNAL_BYTES / limits::JOURNAL_CHANGES;

/// The recent changes of a collection, in order. Each member keeps its own in memory. A watcher
/// that falls further behind gets the whole collection instead.
#[derive(Clone, Debug)]
pub struct Journal<C> {
    /// The journal has all changes after this command index.
    from: Index,
    changes: VecDeque<(Index, ChangeSize, C)>,
    bytes: usize,
    /// The sum of the bytes that only the changes keep allocated.
    owned: usize,
    /// The limit in bytes for changes that nobody claims.
    history: usize,
    /// The limit in bytes of each claim, oldest position first.
    claims: SortedMap<Claim, usize>,
    next_claim: u64,
}

/// A watcher's request that a [`Journal`] keep the changes that it has not read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Claim {
    seen: Index,
    number: u64,
}

impl Claim {
    /// Returns the index after which changes are claimed.
    #[must_use]
    pub const fn seen(self) -> Index {
        self.seen
    }
}

impl<C> Journal<C> {
    /// Creates an empty journal that starts after command index `from`.
    #[must_use]
    pub const fn new(from: Index) -> Self {
        Self {
            from,
            changes: VecDeque::new(),
            bytes: 0,
            owned: 0,
            history: limits::JOURNAL_BYTES,
            claims: SortedMap::new(),
            next_claim: 0,
        }
    }

    /// Appends a change made by the command at index `at`. `bytes` is the memory that the change
    /// retains.
    pub fn push(&mut self, at: Index, bytes: usize, change: C) {
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        self.push_sized(at, ChangeSize { bytes, owned: bytes }, change);
    }

    /// Drops all changes, and starts again after command index `from`.
    pub fn restart(&mut self, from: Index) {
        self.from = from;
        self.changes = VecDeque::new();
        self.bytes = 0;
        self.owned = 0;
    }

    /// Sets how many bytes of changes are kept without a claim. Default: [`limits::JOURNAL_BYTES`].
    pub fn set_history(&mut self, bytes: usize) {
        self.history = bytes;
        self.evict();
    }

    /// Keeps the changes after index `seen` until they exceed `bytes`. The claim then lapses.
    pub fn claim(&mut self, seen: Index, bytes: usize) -> Claim {
        self.next_claim += 1;
        let claim = Claim { seen, number: self.next_claim };
        self.claims.insert(claim, bytes);
        claim
    }

    /// Ends a claim, and frees the changes that were kept only for it.
    pub fn release(&mut self, claim: Claim) {
        self.claims.remove(&claim);
        self.evict();
    }

    /// Returns the changes after index `at` with their command indexes, or `None` if some have been
    /// evicted.
    pub fn since(&self, at: Index) -> Option<impl Iterator<Item = (Index, &C)>> {
        let begin = self.changes.partition_point(|(index, _, _)| *index <= at);
        (at >= self.from)
            .then(|| self.changes.range(begin..).map(|(index, _, change)| (*index, change)))
    }

    /// Returns true if the changes exceed a limit in bytes.
    #[must_use]
    pub fn exceeds(&self, limit: usize) -> bool {
        self.bytes > limit || self.changes.len() > limit / CHANGE_BYTES
    }

    fn evict(&mut self) {
        while self.exceeds(self.history)
            && let Some(&(at, ..)) = self.changes.front()
            && !self.is_claimed(at)
        {
            self.pop_oldest();
        }
        let needed = self.changes.len().max(16);
        if self.changes.capacity() > 4 * needed {
            self.changes.shrink_to(2 * needed);
        }
    }

    #[inline]
    fn pop_oldest(&mut self) {
        let Some((at, size, _)) = self.changes.pop_front() else { return };
        // A command's changes are returned either completely or not at all.
        self.from = at;
        self.bytes -= size.bytes as usize;
        self.owned -= size.owned as usize;
    }

    /// Returns true if a watcher can still use the oldest change, made at index `at`.
    fn is_claimed(&mut self, at: Index) -> bool {
        while let Some((claim, &limit)) = self.claims.first_key_value()
            && claim.seen < at
        {
            if claim.seen >= self.from && !self.exceeds(limit) {
                return true;
            }
            self.claims.pop_first();
        }
        false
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

    #[test]
    fn changes_are_kept_for_each_claim_up_to_its_own_limit() {
        const KIB: usize = 1_024;
        let mut journal = Journal::new(Index(0));
        journal.set_history(0);
        journal.claim(Index(0), 2 * KIB);
        journal.push(Index(1), KIB, 1);
        let large = journal.claim(Index(1), 4 * KIB);
        journal.push(Index(2), KIB, 2);
        assert_eq!(since(&journal, 0), Some([1, 2].into()));
        (3..6).for_each(|at| journal.push(Index(at), KIB, at));
        assert_eq!((since(&journal, 0), since(&journal, 1)), (None, Some([2, 3, 4, 5].into())));
        journal.release(large);
        assert_eq!((journal.changes.len(), journal.claims.len()), (0, 0));
    }
}
