//! The form in which an eventual collection uses a log: one entry for each record, at a constant term.

use mosaik_proto::{
    eventual::{Loader, State},
    raft::{Lineage, Run, Term},
};

use crate::storage::{Damage, LogReader, SnapshotReader, StoreError};

/// The cluster id that marks the store of an eventual collection. Part of the stored format.
pub(crate) const LINEAGE: Lineage = Lineage(*b"mosaik: eventual");
/// The term of all log entries.
pub(crate) const TERM: Term = Term(1);
/// The bytes of records that are in memory at once.
pub(crate) const WINDOW_BYTES: u64 = 1024 * 1024;

/// Merges a snapshot and the records after it, without holding the log in memory (MEM-07).
#[derive(Debug)]
pub(crate) struct Replay {
    loader: Loader,
    /// The bytes of the records so far.
    logged: u64,
}

impl Replay {
    pub(crate) fn new(snapshot: Option<&dyn SnapshotReader>) -> Result<Self, StoreError> {
        let mut loader = Loader::default();
        for chunk in (0..).map_while(|number| snapshot?.chunk(number).transpose()) {
            loader.feed(&chunk?).map_err(|_| corrupt())?;
        }
        Ok(Self { loader, logged: 0 })
    }

    /// Merges the next run. If it was loaded without its records, `reader` reads them.
    pub(crate) fn merge(
        &mut self,
        run: &Run,
        reader: Option<&LogReader>,
    ) -> Result<(), StoreError> {
        let Some(reader) = reader.filter(|_| run.is_unloaded()) else {
            self.logged += run.data.len() as u64;
            return self.loader.feed(&run.data).map_err(|_| corrupt());
        };
        let mut next = run.first;
        while next <= run.end().index {
            for read in reader.read(next, run.end().index, WINDOW_BYTES)? {
                self.merge(&read, None)?;
                next = read.end().index.next();
            }
        }
        Ok(())
    }

    /// Returns the state, and the bytes of the records.
    pub(crate) fn finish(self) -> Result<(State, u64), StoreError> {
        Ok((self.loader.finish().map_err(|_| corrupt())?, self.logged))
    }
}

fn corrupt() -> StoreError {
    StoreError::Damaged { file: "the log".into(), at: 0, damage: Damage::Sequence }
}
