//! The replicated log: contiguous runs of entries that share a term.

mod unloaded;

use alloc::{collections::VecDeque, vec::Vec};

use bytes::Bytes;

use super::{Kind, LogIndex, Origin, Position, Run, Term};
use crate::{
    limits,
    streams::item,
    support::invariants::{Check, Invariants},
};

/// The number of most recent runs to scan linearly before searching the whole log.
const LINEAR_SCAN_RUNS: usize = 8;
/// The memory of a run beyond its weight: the headers of its allocations, and spare room in the queues.
const RUN_OVERHEAD_BYTES: u64 = 160;

/// The log entries after the snapshot. A run's bytes are shared with the messages that carry it, so
/// entries are never copied.
#[derive(Clone, Debug, Default)]
pub struct Log {
    runs: VecDeque<Run>,
    /// For each run, the weight of all runs before it, including the compacted ones.
    offsets: VecDeque<u64>,
    /// The offset of the next run.
    end: u64,
    /// The last entry of the snapshot, just before the first run.
    base: Position,
    last: Position,
    /// All entries after this one have the term of the last.
    before_last_term: LogIndex,
    commands: u64,
    bytes: u64,
    /// No entry after this one is unloaded.
    unloaded: LogIndex,
    /// The offset up to which [`unload`](Self::unload) is finished with the runs.
    examined: u64,
    /// Entries that were read back from disk, oldest read first.
    pages: VecDeque<Self>,
}

impl Log {
    /// Creates an empty log that follows a snapshot containing `commands` commands.
    #[must_use]
    pub fn behind(base: Position, commands: u64) -> Self {
        Self { base, last: base, commands, ..Self::default() }
    }

    /// The last entry of the snapshot, before the first entry kept.
    #[must_use]
    pub const fn base(&self) -> Position {
        self.base
    }

    /// Returns the term and index of the last entry.
    #[must_use]
    pub const fn last(&self) -> Position {
        self.last
    }

    /// Returns the total number of commands, including those covered by the snapshot.
    #[must_use]
    pub const fn commands(&self) -> u64 {
        self.commands
    }

    /// Returns the total payload bytes of the entries in memory.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns the approximate size of the log in bytes: payload plus per-run overhead, including what
    /// was [unloaded](Self::unload).
    #[must_use]
    pub fn weight(&self) -> u64 {
        self.weight_from(0)
    }

    /// Returns the weight of the runs that have entries after `index`.
    pub(crate) fn weight_after(&self, index: LogIndex) -> u64 {
        if index <= self.base.index {
            return self.weight();
        }
        self.run_of(index.next()).map_or(0, |at| self.weight_from(at))
    }

    /// Returns the weight of the runs from this position on.
    fn weight_from(&self, at: usize) -> u64 {
        self.offsets.get(at).map_or(0, |offset| self.end - offset)
    }

    /// Returns the last index that can be compacted while keeping `bytes` of the log.
    pub(crate) fn before_tail(&self, bytes: u64) -> LogIndex {
        for (at, run) in self.runs.iter().enumerate().rev() {
            // STORE-30: the tail ends at a gap.
            if self.weight_from(at + 1) >= bytes || run.gap() > 0 {
                return run.end().index;
            }
        }
        self.base.index
    }

    /// Returns the first index after which the log weighs at most `bytes`.
    pub(crate) fn before_at_most(&self, bytes: u64) -> LogIndex {
        let older = self.offsets.partition_point(|offset| self.end - offset > bytes);
        older.checked_sub(1).map_or(self.base.index, |at| self.runs[at].end().index)
    }

    /// Returns the weight of the log without the payloads that were unloaded.
    pub(crate) fn loaded_weight(&self) -> u64 {
        self.bytes + (self.runs.len() * limits::RUN_COST) as u64
    }

    /// Returns the bytes of memory for each byte of that weight, which are more for small runs.
    pub(crate) fn memory_per_weight(&self) -> u64 {
        let weight = self.loaded_weight().max(1);
        1 + (self.runs.len() as u64 * RUN_OVERHEAD_BYTES + weight / 2) / weight
    }

    /// Returns the runs of the log, oldest first.
    pub fn runs(&self) -> impl Iterator<Item = &Run> {
        self.runs.iter()
    }

    /// Returns the runs of the log, newest first.
    #[doc(hidden)]
    pub fn runs_from_the_end(&self) -> impl Iterator<Item = &Run> {
        self.runs.iter().rev()
    }

    /// The term of an entry; `None` if it is not known here.
    #[must_use]
    pub fn term_at(&self, index: LogIndex) -> Option<Term> {
        // Every step asks for the term of the commit index, which is usually the last term.
        let after = self.before_last_term.max(self.base.index);
        if index == self.last.index || after < index && index < self.last.index {
            return Some(self.last.term);
        }
        if index == self.base.index {
            return Some(self.base.term);
        }
        self.run_of(index).map(|at| self.runs[at].term)
    }

    /// Returns the position of the run that contains an entry.
    fn run_of(&self, index: LogIndex) -> Option<usize> {
        if index <= self.base.index || index > self.last.index {
            return None;
        }
        // Most callers ask for one of the newest entries; a search would touch all of the log.
        for age in 1..LINEAR_SCAN_RUNS + 1 {
            let at = self.runs.len().checked_sub(age)?;
            if self.runs[at].first <= index {
                return Some(at);
            }
        }
        self.runs.partition_point(|run| run.first <= index).checked_sub(1)
    }

    /// Appends a run after the last entry.
    ///
    /// # Panics
    /// If the run is not contiguous with the log, or its term is lower than that of the last entry.
    pub fn append(&mut self, run: Run) {
        assert!(run.first == self.last.index.next(), "INV-RAFT-2: runs are contiguous");
        assert!(run.term >= self.last.term, "INV-RAFT-2: terms in the log must not decrease");
        self.push(run);
    }

    fn push(&mut self, run: Run) {
        if run.term != self.last.term {
            self.before_last_term = run.first.prev();
        }
        self.last = run.end();
        self.bytes += run.data.len() as u64;
        self.commands += run.commands();
        if run.is_unloaded() {
            self.unloaded = self.last.index;
        }
        self.offsets.push_back(self.end);
        self.end += (run.data.len() + limits::RUN_COST) as u64;
        self.runs.push_back(run);
    }

    /// Removes the entries from `index` onwards.
    pub fn truncate(&mut self, index: LogIndex) {
        while let Some(run) = self.runs.pop_back_if(|newest| newest.end().index >= index) {
            let end = self.end;
            self.end = self.offsets.pop_back().expect("each run has an offset");
            self.bytes -= run.data.len() as u64;
            self.commands -= run.commands();
            if run.first < index {
                let count = (index.0 - run.first.0) as u32;
                let unloaded = run.is_unloaded();
                self.push(run.split(count).0);
                if unloaded {
                    // The sizes of its entries are unknown.
                    self.end = end;
                }
            }
        }
        self.last = self.runs.back().map_or(self.base, Run::end);
        self.before_last_term = self.last.index;
        self.unloaded = self.unloaded.min(self.last.index);
        self.examined = self.examined.min(self.end);
        self.pages.clear();
    }

    /// Removes the entries up to `index`, which a snapshot covers. Only whole runs are removed, so
    /// some may remain. Returns the new base of the log.
    pub fn compact(&mut self, index: LogIndex) -> Position {
        while let Some(run) = self.runs.pop_front_if(|oldest| oldest.end().index <= index) {
            self.offsets.pop_front();
            self.bytes -= run.data.len() as u64;
            self.base = run.end();
        }
        self.release_capacity();
        self.base
    }

    /// Frees the room in the queues that a much longer log has needed.
    fn release_capacity(&mut self) {
        let needed = 2 * self.runs.len().max(32);
        if self.runs.capacity() > 3 * needed {
            self.runs.shrink_to(needed);
            self.offsets.shrink_to(needed);
        }
    }

    /// Returns the entries in `from..=to` that fit in `bytes`, and at least one.
    #[must_use]
    pub fn slice(&self, from: LogIndex, to: LogIndex, bytes: usize) -> Vec<Run> {
        let mut runs = Vec::new();
        self.visit(from, to, bytes, |run| runs.push(run));
        runs
    }

    /// Calls `take` with the entries of [`slice`](Self::slice), run by run.
    pub(crate) fn visit(
        &self,
        from: LogIndex,
        to: LogIndex,
        bytes: usize,
        mut take: impl FnMut(Run),
    ) {
        let Some(mut at) = self.run_of(from) else { return };
        let (mut from, mut left) = (from, bytes);
        while from <= to && at < self.runs.len() && left > 0 {
            let mut run = self.runs[at].clone();
            if run.first < from {
                run = run.behind(from.prev());
            }
            if run.end().index > to {
                run = run.split((to.0 - from.0 + 1) as u32).0;
            }
            if run.data.len() > left {
                // One entry goes whatever its size, or a large one would never be sent.
                let fits = run.fitting(left).max(u32::from(left == bytes));
                if fits == 0 {
                    return;
                }
                if fits < run.count {
                    return take(run.split(fits).0);
                }
            }
            // The cost of each run counts as well: small runs cost more than their bytes (GRP-08).
            left = left.saturating_sub(run.data.len().saturating_add(limits::RUN_COST));
            from = run.end().index.next();
            take(run);
            at += 1;
        }
    }

    /// Returns the last entry at or before `index` whose term is at most `term`.
    pub(super) fn last_within(&self, index: LogIndex, term: Term) -> Position {
        let index = index.min(self.last.index);
        let Some(at) = self.run_of(index) else { return self.base };
        let run = self.runs.range(..=at).rfind(|run| run.term <= term);
        run.map_or(self.base, |run| Position { term: run.term, index: run.end().index.min(index) })
    }
}

/// The origin of entries that hold no commands.
const NO_ORIGIN: Origin = Origin { session: 0, number: 0 };

impl Origin {
    /// The client id of control entries that a restore appends. Their number is a count of skipped
    /// command indexes (STORE-27).
    pub(crate) const RESTORE: u64 = 1 << 61;

    /// Returns the origin of a control entry that skips `count` command indexes.
    pub(crate) const fn gap(count: u64) -> Self {
        Self { session: Self::RESTORE, number: count }
    }

    /// Returns the origin of the command that comes `count` commands later from the same client.
    pub(crate) const fn behind(self, count: u32) -> Self {
        Self { number: self.number.wrapping_add(count as u64), ..self }
    }
}

impl Run {
    /// Creates a run of one entry with no payload.
    #[must_use]
    pub const fn empty(term: Term, first: LogIndex, kind: Kind) -> Self {
        Self { term, first, count: 1, kind, origin: NO_ORIGIN, data: Bytes::new() }
    }

    /// Returns the term and index of the run's last entry.
    #[must_use]
    pub const fn end(&self) -> Position {
        Position { term: self.term, index: LogIndex(self.first.0 + self.count as u64 - 1) }
    }

    /// The number of command indexes that the run uses: its commands, or the gap left by a restore.
    #[must_use]
    pub fn commands(&self) -> u64 {
        if self.kind == Kind::Commands { u64::from(self.count) } else { self.gap() }
    }

    /// Returns the run's commands without their length prefixes. Other kinds of runs have none.
    pub fn payloads(&self) -> impl Iterator<Item = Bytes> + use<> {
        let batch = if self.kind == Kind::Commands { self.data.clone() } else { Bytes::new() };
        item::Items::new(batch).map_while(Result::ok)
    }

    /// The number of command indexes that a restore skipped at this entry (STORE-27).
    #[must_use]
    pub fn gap(&self) -> u64 {
        let skips = self.kind == Kind::Control && self.origin.session == Origin::RESTORE;
        if skips { self.origin.number.min(limits::RESTORE_INDEX) } else { 0 }
    }

    /// Returns the entries after `index`, which must be in the run and not its last entry.
    pub(super) fn behind(self, index: LogIndex) -> Self {
        let count = (index.0 + 1 - self.first.0) as u32;
        self.split(count).1
    }

    /// Returns how many of the run's entries fit in `bytes`.
    fn fitting(&self, bytes: usize) -> u32 {
        if self.kind != Kind::Commands {
            return u32::from(self.data.len() <= bytes);
        }
        let (mut at, mut fits) = (0, 0);
        while let Ok((start, length)) = item::locate(&self.data, at) {
            at = start + length;
            if at > bytes || fits == self.count {
                break;
            }
            fits += 1;
        }
        fits
    }

    /// Splits the run after its first `count` entries.
    ///
    /// # Panics
    /// If either part would be empty. Only runs of commands have several entries.
    pub(super) fn split(self, count: u32) -> (Self, Self) {
        assert!(count > 0 && count < self.count, "both parts have entries");
        let end = if self.is_unloaded() {
            0
        } else {
            item::prefix(&self.data, 0, u64::from(count), u64::MAX, usize::MAX)
                .expect("runs are checked when they arrive")
                .end
        };
        let tail = Self {
            first: LogIndex(self.first.0 + u64::from(count)),
            count: self.count - count,
            origin: self.origin.behind(count),
            data: self.data.slice(end..),
            ..self
        };
        let head = Self { count, data: self.data.slice(..end), ..self };
        (head, tail)
    }

    /// Returns `true` if the run is well formed: it has exactly `count` complete entries.
    pub(super) fn is_valid(&self) -> bool {
        let whole = match self.kind {
            Kind::Commands => {
                item::prefix(&self.data, 0, u64::from(self.count), u64::MAX, usize::MAX)
                    .is_ok_and(|prefix| prefix.items == self.count && prefix.end == self.data.len())
            }
            Kind::Noop => self.count == 1 && self.data.is_empty(),
            Kind::Control | Kind::Membership => self.count == 1,
        };
        whole && self.count > 0 && self.first.0.checked_add(u64::from(self.count)).is_some()
    }
}

impl Invariants for Log {
    fn check_invariants(&self, check: &Check) {
        let mut last = self.base;
        let mut bytes = 0;
        for run in check.each(&self.runs) {
            assert!(
                run.first == last.index.next() && run.term >= last.term,
                "INV-RAFT-2: {:?} of {:?} follows {last:?}",
                run.first,
                run.term
            );
            last = run.end();
            bytes += run.data.len() as u64;
            assert!(
                !run.is_unloaded() || last.index <= self.unloaded,
                "{last:?} is unloaded, beyond {:?}",
                self.unloaded
            );
            assert!(
                last.index <= self.before_last_term || run.term == self.last.term,
                "{last:?} is not of the last term, which follows {:?}",
                self.before_last_term
            );
        }
        assert_eq!(self.last, last, "the last entry");
        assert_eq!(self.bytes, bytes, "the bytes of the log");
        assert_eq!(self.offsets.len(), self.runs.len(), "offsets and runs");
        assert!(
            self.offsets.iter().chain([&self.end]).is_sorted(),
            "the offsets {:?} do not rise to {}",
            self.offsets,
            self.end
        );
        assert!(self.examined <= self.end, "offset {} is beyond {}", self.examined, self.end);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// A run of commands whose payloads have these lengths.
    fn run(term: u64, first: u64, lengths: &[usize]) -> Run {
        let mut data = Vec::new();
        for length in lengths {
            data.extend(item::short(*length).unwrap());
            data.extend(core::iter::repeat_n(term as u8, *length));
        }
        let count = lengths.len() as u32;
        let (term, first) = (Term(term), LogIndex(first));
        Run {
            term,
            first,
            count,
            kind: Kind::Commands,
            origin: Origin::default(),
            data: data.into(),
        }
    }

    fn log() -> Log {
        let mut log = Log::default();
        log.append(run(1, 1, &[10, 10, 10]));
        log.append(Run::empty(Term(3), LogIndex(4), Kind::Noop));
        log.append(run(3, 5, &[10, 100, 10]));
        log
    }

    fn ends(runs: &[Run]) -> Vec<(u64, u64)> {
        runs.iter().map(|run| (run.first.0, run.end().index.0)).collect()
    }

    #[test]
    fn slices_respect_both_ends_and_the_budget() {
        let log = log();
        let slice = |from, to, bytes| ends(&log.slice(LogIndex(from), LogIndex(to), bytes));
        assert_eq!(slice(1, 7, 1_000), [(1, 3), (4, 4), (5, 7)]);
        assert_eq!(slice(2, 6, 1_000), [(2, 3), (4, 4), (5, 6)]);
        assert_eq!(slice(1, 7, 24), [(1, 2)]);
        assert_eq!(slice(1, 7, 37 + limits::RUN_COST), [(1, 3), (4, 4)]);
        assert_eq!(slice(1, 7, 36 + limits::RUN_COST), [(1, 3)], "nothing is left of the budget");
        assert_eq!(slice(6, 7, 5), [(6, 6)], "at least one entry is returned");
        assert_eq!(slice(8, 9, 100), []);
    }

    #[test]
    fn truncating_and_compacting_keep_the_totals() {
        let mut log = log();
        log.truncate(LogIndex(6));
        assert_eq!((log.last().index.0, log.commands(), log.bytes()), (5, 4, 48));
        assert_eq!(log.compact(LogIndex(3)), Position { term: Term(1), index: LogIndex(3) });
        assert_eq!(log.term_at(LogIndex(3)), Some(Term(1)));
        assert_eq!(log.term_at(LogIndex(2)), None);
        assert_eq!((log.commands(), log.bytes()), (4, 12));
        log.truncate(LogIndex(4));
        assert_eq!((log.last(), log.commands(), log.bytes()), (log.base(), 3, 0));
    }

    /// Entries without content cost memory too.
    #[test]
    fn the_tail_is_measured_by_memory_use() {
        let log = log();
        let run = limits::RUN_COST as u64;
        assert_eq!(log.weight(), log.bytes() + 3 * run);
        let before = |bytes| log.before_tail(bytes).0;
        let newest = log.runs().last().unwrap().data.len() as u64 + run;
        assert_eq!((before(0), before(1), before(newest), before(newest + 1)), (7, 4, 4, 3));
        assert_eq!((before(newest + run), before(newest + run + 1)), (3, 0));
        assert_eq!(before(u64::MAX), 0);
    }

    #[test]
    fn conflicts_are_skipped_by_term() {
        let log = log();
        let within = |index, term| log.last_within(LogIndex(index), Term(term)).index.0;
        assert_eq!((within(7, 3), within(7, 2), within(2, 9), within(9, 0)), (7, 3, 2, 0));
    }

    proptest! {
        /// Whatever the budgets, walking a log gives each entry once.
        #[test]
        fn slices_add_up(
            batches in proptest::collection::vec(proptest::collection::vec(0usize..40, 1..5), 1..8),
            budget in 1usize..120,
        ) {
            let mut log = Log::default();
            for lengths in &batches {
                log.append(run(1, log.last().index.0 + 1, lengths));
            }
            let (mut next, mut bytes) = (LogIndex(1), 0);
            while next <= log.last().index {
                let slice = log.slice(next, log.last().index, budget);
                prop_assert!(!slice.is_empty() && slice.iter().all(Run::is_valid));
                for run in slice {
                    prop_assert_eq!(run.first, next);
                    next = run.end().index.next();
                    bytes += run.data.len() as u64;
                }
            }
            prop_assert_eq!(bytes, log.bytes());
        }
    }
}
