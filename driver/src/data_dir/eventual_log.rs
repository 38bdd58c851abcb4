//! The form in which an eventual collection uses a log: one entry for each record, at a constant term.

use mosaik_proto::{
    eventual::{self, Loader},
    raft::{Lineage, Run, Term},
};

use crate::storage::{Damage, SnapshotReader, StoreError};

/// The cluster id that marks the store of an eventual collection. Part of the stored format.
pub(crate) const LINEAGE: Lineage = Lineage(*b"mosaik: eventual");
/// The term of all log entries.
pub(crate) const TERM: Term = Term(1);

/// Merges a snapshot and the records after it.
pub(crate) fn read(
    snapshot: Option<&dyn SnapshotReader>,
    runs: &[Run],
) -> Result<eventual::State, StoreError> {
    let corrupt =
        |_| StoreError::Damaged { file: "the log".into(), at: 0, damage: Damage::Sequence };
    let mut loader = Loader::default();
    for chunk in (0..).map_while(|number| snapshot?.chunk(number).transpose()) {
        loader.feed(&chunk?).map_err(corrupt)?;
    }
    runs.iter().try_for_each(|run| loader.feed(&run.data)).map_err(corrupt)?;
    loader.finish().map_err(corrupt)
}
