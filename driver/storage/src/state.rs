//! The metadata that is derived from a store's records: everything except the entries' data.

use mosaik_proto::{
    internal::LOST_STORE,
    internal::invariants::{Check, Invariants},
    limits,
    raft::{HardState, LogIndex, Position, ReplicaId, Snapshot, StorageId, Term},
};
use serde::{Deserialize, Serialize};

use super::snapshot_file::SnapshotFile;

/// The metadata of a store. Each segment begins with a checkpoint of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct State {
    pub(super) storage_id: StorageId,
    pub(super) boot: u64,
    pub(super) boots: Vec<(ReplicaId, u64)>,
    pub(super) hard: HardState,
    pub(super) base: Snapshot,
    /// The file of the snapshot at the base of the log; `None` if the base is index 0.
    pub(super) file: Option<SnapshotFile>,
    /// Each term in the log after the snapshot, with the index of its first entry.
    terms: Vec<(LogIndex, Term)>,
    last: LogIndex,
}

/// The reason why a record is inconsistent with the log.
pub(super) type Misfit = &'static str;

impl State {
    pub(super) fn new(storage_id: StorageId) -> Self {
        Self {
            storage_id,
            boot: 0,
            boots: Vec::new(),
            hard: HardState::default(),
            base: Snapshot::default(),
            file: None,
            terms: Vec::new(),
            last: LogIndex(0),
        }
    }

    /// Creates the state of a new store. `lost` is true if it replaces a corrupt or rolled-back
    /// one.
    pub(super) fn begun(storage_id: StorageId, lost: bool) -> Self {
        let boots = if lost { vec![(LOST_STORE, 1)] } else { Vec::new() };
        Self { boots, ..Self::new(storage_id) }
    }

    /// Returns true if the store replaced a corrupt or rolled-back one.
    pub(super) fn is_replacement(&self) -> bool {
        self.boots.iter().any(|(id, _)| *id == LOST_STORE)
    }

    /// The last entry of the log.
    pub(super) fn last(&self) -> Position {
        let term = self.terms.last().map_or(self.base.last.term, |(_, term)| *term);
        Position { term, index: self.last }
    }

    pub(super) fn rebase(&mut self, base: &Snapshot, file: Option<&SnapshotFile>) {
        self.base = base.clone();
        self.file = file.cloned();
    }

    /// Removes all entries after the snapshot.
    pub(super) fn empty(&mut self) {
        self.terms.clear();
        self.last = self.base.last.index;
    }

    pub(super) fn compact(
        &mut self,
        base: &Snapshot,
        file: Option<&SnapshotFile>,
    ) -> Result<(), Misfit> {
        let index = base.last.index;
        (index >= self.base.last.index).ok_or("the snapshot is older than the current one")?;
        let agrees = self.term_at(index) == Some(base.last.term);
        self.rebase(base, file);
        if !agrees {
            // The log conflicts with the snapshot, so the later entries are invalid too.
            self.empty();
            return Ok(());
        }
        let gone = self.terms.partition_point(|(first, _)| *first <= index);
        if let Some(at) = gone.checked_sub(1) {
            self.terms.drain(..at);
            self.terms[0].0 = index.next();
        }
        if self.last == index {
            self.terms.clear();
        }
        Ok(())
    }

    pub(super) fn truncate(&mut self, from: LogIndex) -> Result<(), Misfit> {
        (from > self.base.last.index)
            .ok_or("entries covered by the snapshot cannot be truncated")?;
        if from <= self.last {
            self.last = from.prev();
            let kept = self.terms.partition_point(|(first, _)| *first < from);
            self.terms.truncate(kept);
        }
        Ok(())
    }

    pub(super) fn append(&mut self, term: Term, first: LogIndex, count: u32) -> Result<(), Misfit> {
        let last = self.last();
        if first != last.index.next() || count == 0 {
            return Err("appended entries must directly follow the last one");
        }
        (term >= last.term).ok_or("the term is lower than that of the last entry")?;
        self.last =
            LogIndex(first.0.checked_add(u64::from(count) - 1).ok_or("the log index overflows")?);
        if self.terms.last().is_none_or(|(_, newest)| *newest != term) {
            self.terms.push((first, term));
        }
        Ok(())
    }

    /// Returns the term of an entry in the log, or of the snapshot's last entry.
    pub(super) fn term_at(&self, index: LogIndex) -> Option<Term> {
        if index == self.base.last.index {
            return Some(self.base.last.term);
        }
        if index > self.last {
            return None;
        }
        let at = self.terms.partition_point(|(first, _)| *first <= index).checked_sub(1)?;
        Some(self.terms[at].1)
    }

    pub(super) fn remember(&mut self, replica: ReplicaId, boot: u64) {
        let at = self.boots.iter().position(|(known, _)| *known == replica);
        let before = at.map(|at| self.boots.remove(at).1);
        if self.boots.len() == limits::REMEMBERED_BOOTS {
            self.boots.remove(0);
        }
        self.boots.push((replica, before.map_or(boot, |before| before.max(boot))));
    }
}

impl Invariants for State {
    fn check_invariants(&self, check: &Check) {
        let base = self.base.last;
        let last = self.last;
        assert!(base.index <= last, "the log ends at {last:?}, before its snapshot at {base:?}");
        assert!(self.file.is_some() || base.index == LogIndex(0), "{base:?} has no snapshot file");

        let first = self.terms.first().map(|(first, _)| *first);
        assert_eq!(first, (base.index < last).then(|| base.index.next()), "the first entry");
        // A snapshot that ends with a term leaves that term in the list, without entries.
        let rises = check.each(&self.terms).is_sorted_by(|a, b| a.0 <= b.0 && a.1 < b.1);
        let fits = self.terms.iter().all(|(first, term)| *first <= last && *term >= base.term);
        assert!(rises && fits, "the terms from {base:?} to {last:?} are {:?}", self.terms);
    }
}
