//! The memory of a journal, and how watchers read it without a copy of their own (MEM-29).

use alloc::vec::Vec;

use super::{CHANGE_BYTES, Journal};
use crate::{admission::Purpose, collections::Blob, groups::Index};

/// The bytes of changes that a watcher takes at once. Those can no longer be evicted.
const PAGE_BYTES: usize = 64 * 1024;

/// The size of a change.
#[derive(Clone, Copy, Debug)]
pub struct ChangeSize {
    /// What counts towards a history or a backlog.
    pub(super) bytes: u32,
    /// What only this change keeps allocated.
    pub(super) owned: u32,
}

/// How far a watcher has read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bookmark {
    /// The last command whose changes it has all read.
    pub seen: Index,
    /// The number of changes that it has read of the next command.
    pub partial: usize,
}

/// Consecutive changes, with the indexes of their commands.
#[derive(Debug)]
pub struct Page<C> {
    /// The changes.
    pub changes: Vec<(Index, C)>,
    /// Where the next page begins, if there are further changes.
    pub rest: Option<Bookmark>,
}

impl<C> Journal<C> {
    /// Appends a change made by the command at index `at`.
    #[doc(hidden)]
    #[inline]
    pub fn push_sized(&mut self, at: Index, size: ChangeSize, change: C) {
        self.changes.push_back((at, size, change));
        self.bytes += size.bytes as usize;
        self.owned += size.owned as usize;
        self.evict();
    }

    /// Returns the bytes that dropping all changes would free.
    #[doc(hidden)]
    #[inline]
    pub fn memory(&self) -> u64 {
        // The queue grows by doubling.
        let slot = size_of::<(Index, ChangeSize, C)>() * 3 / 2;
        (self.owned + self.changes.len() * slot) as u64
    }

    /// Returns the least limit that the changes do not [exceed](Journal::exceeds).
    #[doc(hidden)]
    pub fn backlog(&self) -> usize {
        self.bytes.max(self.changes.len() * CHANGE_BYTES)
    }

    /// Returns what the oldest change is kept for.
    #[doc(hidden)]
    pub fn purpose(&mut self) -> Purpose {
        let oldest = self.changes.front().map(|(at, ..)| *at);
        if oldest.is_some_and(|at| self.is_claimed(at)) {
            Purpose::Reader
        } else {
            Purpose::History
        }
    }

    /// Evicts the oldest changes until `keep` bytes are left. For a history, it stops at a claim.
    #[doc(hidden)]
    pub fn shrink(&mut self, purpose: Purpose, keep: u64) {
        while self.memory() > keep && (purpose == Purpose::Reader || self.purpose() == purpose) {
            self.pop_oldest();
        }
        // No watcher can read the rest of a command, or what only a lapsed claim has kept.
        while self.changes.front().is_some_and(|(at, ..)| *at == self.from) {
            self.pop_oldest();
        }
        self.evict();
        self.changes.shrink_to(self.changes.len() * 3 / 2);
    }

    /// Returns the next changes that `selects` accepts, or `None` if some have been evicted.
    /// With `may_split`, a page can end within a command that fills one alone.
    #[doc(hidden)]
    pub fn page(
        &self,
        from: Bookmark,
        may_split: bool,
        selects: &dyn Fn(&C) -> bool,
    ) -> Option<Page<C>>
    where
        C: Clone,
    {
        let first_after = |seen| self.changes.partition_point(|(at, ..)| *at <= seen);
        let begin = first_after(from.seen) + from.partial;
        if from.seen < self.from || begin > self.changes.len() {
            return None;
        }
        let mut changes: Vec<(Index, C)> = Vec::new();
        let mut bytes = 0;
        let mut earlier_bytes = 0;
        for (position, (at, size, change)) in (begin..).zip(self.changes.range(begin..)) {
            if !selects(change) {
                continue;
            }
            let is_split = changes.last().is_some_and(|(last, _)| last == at);
            let is_full = if is_split {
                may_split && bytes - earlier_bytes >= PAGE_BYTES
            } else {
                earlier_bytes = bytes;
                bytes >= PAGE_BYTES
            };
            if is_full {
                let seen = Index(at.0 - 1);
                let partial = if is_split { position - first_after(seen) } else { 0 };
                return Some(Page { changes, rest: Some(Bookmark { seen, partial }) });
            }
            bytes += CHANGE_BYTES.max(size.bytes as usize);
            changes.push((*at, change.clone()));
        }
        Some(Page { changes, rest: None })
    }
}

impl ChangeSize {
    /// Takes the lengths of a change's key and values.
    #[inline]
    #[must_use]
    pub fn new(key: usize, before: Option<usize>, after: Option<usize>) -> Self {
        // The new value is shared with the content, or with the change that has replaced it.
        let owned = before.map_or(0, |value| Blob::heap_bytes(key) + Blob::heap_bytes(value));
        Self { bytes: (key + before.unwrap_or(0) + after.unwrap_or(0)) as u32, owned: owned as u32 }
    }

    /// Returns what counts towards a history or a backlog.
    #[must_use]
    pub const fn bytes(self) -> usize {
        self.bytes as usize
    }
}

impl Bookmark {
    /// Returns the position after all changes of a command.
    #[must_use]
    pub const fn after(seen: Index) -> Self {
        Self { seen, partial: 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Commands 1 to 10, with 300 changes each.
    fn journal() -> Journal<u64> {
        let mut journal = Journal::new(Index(0));
        (0..3_000).for_each(|change| journal.push(Index(change / 300 + 1), 100, change));
        journal
    }

    #[test]
    fn mem_29_pages_have_each_selected_change_once() {
        let journal = journal();
        for step in [1, 2, 7] {
            let mut next = Some(Bookmark::after(Index(0)));
            let mut read = Vec::new();
            while let Some(from) = next {
                let page = journal.page(from, true, &|change| change % step == 0).unwrap();
                assert!((1..2 * PAGE_BYTES / CHANGE_BYTES).contains(&page.changes.len()));
                read.extend(page.changes.iter().map(|(_, change)| *change));
                next = page.rest;
            }
            assert_eq!(read, Vec::from_iter((0..3_000).step_by(step as usize)));
        }
    }

    #[test]
    fn mem_29_only_a_large_command_is_split_and_only_if_that_is_allowed() {
        for (step, may_split, partial) in [(1, true, 256), (1, false, 0), (2, true, 0)] {
            let page = journal().page(Bookmark::after(Index(0)), may_split, &|it| it % step == 0);
            assert_eq!(page.unwrap().rest.unwrap().partial, partial);
        }
    }

    #[test]
    fn mem_29_a_claim_outlasts_the_history_and_ends_without_a_gap() {
        let mut journal = journal();
        journal.claim(Index(5), usize::MAX);
        let within = Bookmark { seen: Index(5), partial: 10 };
        journal.shrink(Purpose::History, 0);
        assert_eq!((journal.changes.len(), journal.purpose()), (1_500, Purpose::Reader));
        assert_eq!(journal.page(within, true, &|_| true).unwrap().changes[0].1, 1_510);
        journal.shrink(Purpose::Reader, journal.memory() - 1);
        assert!(journal.page(within, true, &|_| true).is_none());
    }
}
