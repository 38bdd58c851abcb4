//! Keeps entries in memory that the disk has no room for (RAFT-37).
//!
//! To the other members this looks like a slow disk: the stored log stays a prefix of the one in
//! memory, and a postponed entry is never acknowledged as durable.

use super::{Log, LogIndex, RaftCore, Snapshot, store::weight};
use crate::limits;

impl RaftCore {
    /// Returns the first entry that is kept from storage. All later ones are too.
    pub(crate) const fn first_postponed(&self) -> Option<LogIndex> {
        self.store.postponed
    }

    /// Returns the bytes of the entries that are kept from storage.
    pub(crate) fn postponed_bytes(&self) -> u64 {
        self.store.postponed.map_or(0, |first| self.log.weight_after(first.prev()))
    }

    /// Returns the limit that the host has set with [`Input::WriteBudget`](super::Input::WriteBudget).
    pub(crate) const fn write_budget(&self) -> Option<u64> {
        self.store.budget
    }

    /// Returns true if storage lacks an entry that this committed snapshot covers, so that it cannot
    /// compact its log. The host then sends [`Input::Rebase`](super::Input::Rebase) instead.
    pub(crate) fn needs_rebase(&self, snapshot: &Snapshot) -> bool {
        let last = snapshot.last;
        self.store.postponed.is_some_and(|first| first <= last.index)
            && last.index <= self.commit
            && self.log.term_at(last.index) == Some(last.term)
    }

    /// RAFT-20: returns true if too many entries are not durable yet to accept more.
    pub(crate) fn is_store_behind(&self) -> bool {
        self.unwritten_bytes() + self.postponed_bytes() > limits::STORE_BACKLOG_BYTES as u64
    }

    /// Removes the entries from this step's write if they exceed the budget, or follow postponed ones.
    pub(super) fn postpone_entries(&mut self) {
        let (unwritten, store) = (self.unwritten_bytes(), &mut self.store);
        let Some(first) = store.write.runs.first().map(|run| run.first) else { return };
        let exceeds = |budget| unwritten + weight(&store.write.runs) as u64 > budget;
        if store.postponed.is_some() || store.budget.is_some_and(exceeds) {
            store.postponed.get_or_insert(first);
            store.write.runs.clear();
        }
    }

    /// Stores the postponed entries, and lifts the budget that they would exceed again.
    pub(super) fn on_store_postponed(&mut self) {
        if let Some(first) = self.store.postponed.take() {
            self.store.write.runs = self.log.slice(first, self.log.last().index, usize::MAX);
            self.store.budget = None;
        }
    }

    /// Replaces the stored log with a snapshot. The entries after it stay postponed.
    pub(super) fn on_rebase(&mut self, snapshot: Snapshot) {
        if !self.needs_rebase(&snapshot) {
            return;
        }
        // Storage drops the entries before the snapshot, so none of them may be unloaded later.
        let next = snapshot.last.index.next();
        let later = self.log.slice(next, self.log.last().index, usize::MAX);
        self.log = Log::behind(snapshot.last, snapshot.commands);
        later.into_iter().for_each(|run| self.log.append(run));
        self.reset_store(snapshot);
        self.store.postponed = Some(next);
    }
}
