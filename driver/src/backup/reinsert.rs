//! Turns the backup of an eventual collection into a snapshot of new writes (EVT-43).

use mosaik_proto::{
    Digest,
    eventual::{DeltaError, Loader, ReplicaId},
    raft::{LogIndex, Position, Run, Snapshot},
    time::UnixMillis,
};

use super::item::Item;
use crate::{
    data_dir::eventual_log,
    storage::{Damage, StoreError},
};

/// Loads one collection into memory from its backup items.
#[derive(Default)]
pub(super) struct Reinsert(Loader);

impl Reinsert {
    /// Returns the metadata of the snapshot that replaces `base` and the log after it.
    pub(super) fn base(base: &Snapshot) -> Snapshot {
        let last = Position { term: eventual_log::TERM, index: LogIndex(1) };
        Snapshot { last, commands: 1, ..base.clone() }
    }

    pub(super) fn add(&mut self, item: &Item) -> Result<(), StoreError> {
        match item {
            Item::Chunk(data) | Item::Run(Run { data, .. }) => self.0.feed(data).map_err(corrupt),
            Item::Group(_) | Item::Types(_) => Ok(()),
        }
    }

    /// Returns the chunks of the new snapshot.
    pub(super) fn finish(self, now: UnixMillis) -> Result<impl Iterator<Item = Item>, StoreError> {
        // An id that derived from the backup would repeat its dots in a second restore, and the
        // removals since the first would apply to them.
        let random = Digest::random();
        let id = std::array::from_fn(|at| random.as_bytes()[at]);
        let state = self.0.finish().map_err(corrupt)?;
        Ok(state.reinserted(ReplicaId::from_bytes(id), now).snapshot().map(Item::Chunk))
    }
}

fn corrupt(_: DeltaError) -> StoreError {
    StoreError::Damaged { file: "the backup".into(), at: 0, damage: Damage::Sequence }
}
