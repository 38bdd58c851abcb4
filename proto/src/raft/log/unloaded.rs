//! Commands whose payload is only on disk (RAFT-32).
//!
//! An *unloaded* run keeps its term, indexes and origin, so every decision of Raft is made without
//! the disk. Only sending and applying it need a *page*: entries that the host has read back.

use alloc::vec::Vec;

use bytes::Bytes;

use super::{Kind, Log, LogIndex, Position, Run};
use crate::limits;

impl Log {
    /// Drops the payloads of the oldest commands up to `durable`, until about `tail` bytes remain.
    /// The origins of the commands up to `applied` are no longer needed.
    pub fn unload(&mut self, tail: u64, durable: LogIndex, applied: LogIndex) {
        // Work in batches, because closing the gap between the runs moves many of them.
        if self.weight().min(self.end - self.examined) <= tail.saturating_add(tail / 8) {
            return;
        }
        let mut next = self.offsets.partition_point(|offset| *offset < self.examined);
        let mut kept = next;
        while self.weight_from(next) > tail && self.runs[next].end().index <= durable {
            let (run, offset) = (&mut self.runs[next], self.offsets[next]);
            if run.kind == Kind::Commands {
                self.bytes -= run.data.len() as u64;
                run.data = Bytes::new();
                self.unloaded = self.unloaded.max(run.end().index);
            }
            let joins = |before: &usize| {
                offset - self.offsets[*before] < limits::UNLOADED_RUN_BYTES.min(tail)
                    && self.runs[next].continues(&self.runs[*before], applied)
            };
            if let Some(before) = kept.checked_sub(1).filter(joins) {
                self.runs[before].count += self.runs[next].count;
            } else {
                self.runs.swap(kept, next);
                self.offsets[kept] = offset;
                kept += 1;
            }
            next += 1;
        }
        self.examined = self.end - self.weight_from(next);
        self.runs.drain(kept..next);
        self.offsets.drain(kept..next);
        self.release_capacity();
    }

    /// Returns the weight of each unloaded run that has entries after `index`, oldest first.
    #[must_use]
    pub fn unloaded_weights(&self, index: LogIndex) -> Vec<u64> {
        let runs = self.runs.iter().enumerate();
        runs.filter(|(_, run)| run.is_unloaded() && run.end().index > index)
            .map(|(at, _)| self.weight_from(at) - self.weight_from(at + 1))
            .collect()
    }

    /// Gives the unloaded runs their [weights](Self::unloaded_weights) after they were appended.
    pub(crate) fn set_unloaded_weights(&mut self, weights: Vec<u64>) {
        let mut weights = weights.into_iter();
        (self.end, self.examined) = (0, 0);
        for (run, offset) in self.runs.iter().zip(&mut self.offsets) {
            *offset = self.end;
            let stored = run.is_unloaded().then(|| weights.next()).flatten();
            self.end += stored.unwrap_or(0).max((run.data.len() + limits::RUN_COST) as u64);
        }
    }

    /// Returns the index up to which the disk is no longer needed, given a snapshot that ends at
    /// `snapshot`.
    pub(crate) fn releasable(&self, snapshot: LogIndex) -> LogIndex {
        if self.unloaded > self.base.index { self.base.index } else { snapshot }
    }

    /// Keeps the [releasable](Self::releasable) entries loaded until they are compacted.
    pub(in crate::raft) fn release(&mut self, snapshot: LogIndex) {
        if self.unloaded <= self.base.index {
            self.examined = self.examined.max(self.end - self.weight_after(snapshot));
        }
    }

    /// Returns an index after which no entry is unloaded.
    pub(crate) const fn last_unloaded(&self) -> LogIndex {
        self.unloaded
    }

    /// Returns `false` if this entry has to be read from disk.
    pub(crate) fn is_loaded(&self, index: LogIndex) -> bool {
        index > self.unloaded
            || self.page_of(index).is_some()
            || self.run_of(index).is_none_or(|at| !self.runs[at].is_unloaded())
    }

    /// Returns the first entry after `index` that has to be read from disk.
    pub(crate) fn first_missing(&self, index: LogIndex) -> Option<LogIndex> {
        let mut next = index.max(self.base.index).next();
        while next <= self.unloaded {
            let before = next;
            for page in &self.pages {
                if page.has(next) {
                    next = page.last.index.next();
                }
            }
            if next == before {
                let run = &self.runs[self.run_of(next)?];
                if run.is_unloaded() {
                    return Some(next);
                }
                next = run.end().index.next();
            }
        }
        None
    }

    /// Like [`visit`](Self::visit), but stops at the first entry that has to be read from disk, or at
    /// the end of a page.
    pub(crate) fn visit_loaded(
        &self,
        from: LogIndex,
        to: LogIndex,
        bytes: usize,
        mut take: impl FnMut(Run),
    ) {
        if from > self.unloaded {
            return self.visit(from, to, bytes, take);
        }
        if let Some(page) = self.page_of(from) {
            return page.visit(from, to, bytes, take);
        }
        let Some(at) = self.run_of(from) else { return };
        let loaded = self.runs.range(at..).take_while(|run| !run.is_unloaded());
        if let Some(last) = loaded.take(bytes / limits::RUN_COST + 1).last() {
            self.visit(from, to.min(last.end().index), bytes, &mut take);
        }
    }

    /// RAFT-33: returns `true` if `runs` are this log's entries from `from` on. Entries with the same
    /// index and term are identical.
    pub(crate) fn matches(&self, from: LogIndex, runs: &[Run]) -> bool {
        let mut next = from;
        let is_next = |run: &Run| {
            let follows = run.is_valid() && run.first == next;
            next = if follows { run.end().index.next() } else { next };
            follows && [run.first, next.prev()].iter().all(|at| self.term_at(*at) == Some(run.term))
        };
        !runs.is_empty() && runs.iter().all(is_next)
    }

    /// Adds entries that were read from disk, if they [match](Self::matches) this log.
    pub(in crate::raft) fn add_page(&mut self, runs: Vec<Run>) {
        let Some(first) = runs.first().filter(|run| self.matches(run.first, &runs)) else { return };
        let mut page = Self::behind(Position { term: first.term, index: first.first.prev() }, 0);
        runs.into_iter().for_each(|run| page.append(run));
        self.pages.push_back(page);
    }

    /// Returns `true` if entries that were read from disk are in memory.
    pub(crate) fn has_pages(&self) -> bool {
        !self.pages.is_empty()
    }

    /// Keeps only the newest pages that hold one of the entries which are needed `next`.
    pub(crate) fn keep_pages(&mut self, next: &[LogIndex]) {
        self.pages.retain(|page| next.iter().any(|index| page.has(*index)));
        self.pages.drain(..self.pages.len().saturating_sub(limits::LOG_PAGES));
    }

    /// Returns the memory of the runs without their payloads, which unloading does not free.
    pub(crate) fn header_bytes(&self) -> u64 {
        (self.runs.len() * size_of::<Run>()) as u64
    }

    fn page_of(&self, index: LogIndex) -> Option<&Self> {
        self.pages.iter().find(|page| page.has(index))
    }

    fn has(&self, index: LogIndex) -> bool {
        self.base.index < index && index <= self.last.index
    }
}

impl Run {
    /// Returns `true` if the run stands for commands whose payload is only on disk.
    #[must_use]
    pub fn is_unloaded(&self) -> bool {
        self.kind == Kind::Commands && self.data.is_empty()
    }

    /// Returns `true` if one unloaded run can stand for `before` and this one. A new leader needs the
    /// origins of the commands after `applied` to detect duplicates.
    fn continues(&self, before: &Self, applied: LogIndex) -> bool {
        self.is_unloaded()
            && before.is_unloaded()
            && self.term == before.term
            && (self.end().index <= applied || self.origin == before.origin.behind(before.count))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        raft::{Origin, Term},
        streams::item,
    };

    const TAIL: u64 = 10_000;
    const ALL: LogIndex = LogIndex(u64::MAX);

    /// A log of 1,000 single commands, which `sessions` writers propose in turn.
    fn log(sessions: u64) -> Log {
        let mut log = Log::default();
        for index in 0..1_000 {
            let mut data = Vec::new();
            item::append(&mut data, &[index as u8; 100]);
            let origin = Origin { session: index % sessions, number: index / sessions };
            let run = Run::empty(Term(1), LogIndex(index + 1), Kind::Commands);
            log.append(Run { origin, data: data.into(), ..run });
        }
        log
    }

    fn loaded(log: &Log, from: u64, to: u64) -> Vec<Run> {
        let mut runs = Vec::new();
        log.visit_loaded(LogIndex(from), LogIndex(to), usize::MAX, |run| runs.push(run));
        runs
    }

    #[test]
    fn raft_32_only_a_tail_and_a_small_index_stay_in_memory() {
        for (sessions, applied, merges) in
            [(1, LogIndex(0), true), (3, ALL, true), (3, LogIndex(0), false)]
        {
            let (whole, mut log) = (log(sessions), log(sessions));
            log.unload(TAIL, LogIndex(500), applied);
            assert_eq!(log.last_unloaded(), LogIndex(500), "only durable entries are unloaded");
            log.unload(TAIL, ALL, applied);
            assert!(log.bytes() <= TAIL && (log.runs().count() < 100) == merges);
            let totals = |log: &Log| (log.weight(), log.commands(), log.last());
            assert_eq!(totals(&log), totals(&whole));
            let mut resumed = Log::default();
            log.runs().for_each(|run| resumed.append(run.clone()));
            resumed.set_unloaded_weights(log.unloaded_weights(LogIndex(0)));
            assert_eq!(totals(&resumed), totals(&whole));
        }
    }

    #[test]
    fn raft_33_a_page_serves_unloaded_entries_until_they_are_truncated() {
        let (whole, mut log) = (log(1), log(1));
        log.unload(TAIL, ALL, ALL);
        assert!(loaded(&log, 10, 30).is_empty() && !log.is_loaded(LogIndex(10)));
        let page = loaded(&whole, 10, 20);
        assert!(log.matches(LogIndex(10), &page) && !log.matches(LogIndex(9), &page));
        log.add_page(page.clone());
        assert_eq!(loaded(&log, 10, 30), page);
        assert_eq!(log.first_missing(LogIndex(9)), Some(LogIndex(21)));
        log.truncate(LogIndex(15));
        assert_eq!((log.last().index.0, log.commands()), (14, 14));
        log.append(Run { term: Term(2), ..page[5].clone() });
        assert_eq!(loaded(&log, 15, 30)[0].term, Term(2));
        assert!(loaded(&log, 10, 30).is_empty() && !log.matches(LogIndex(10), &page[..6]));
    }

    #[test]
    fn raft_32_released_entries_stay_loaded() {
        let mut log = log(1);
        assert_eq!(log.releasable(LogIndex(50)), LogIndex(50));
        log.release(LogIndex(50));
        log.unload(TAIL, ALL, ALL);
        assert_eq!(loaded(&log, 1, 100).len(), 50);
        assert_eq!(log.releasable(LogIndex(500)), LogIndex(0), "unloaded entries need the disk");
    }
}
