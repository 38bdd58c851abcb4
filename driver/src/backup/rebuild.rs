//! Writes the store of a new cluster from the snapshot and log of an old one. The store of an
//! eventual collection is copied unchanged, because it names no member.

use bytes::BytesMut;
use mosaik_proto::{
    PeerId,
    groups::{CommitPoint, Restore, head_length},
    limits,
    raft::{Lineage, ReplicaId, Run, Snapshot, Term, Write},
    time::UnixMillis,
};

use super::item::Item;
use crate::{
    data_dir::eventual_log,
    storage::{LogStore, StoreError},
};

const BAD_HEAD: StoreError = StoreError::Misfit("the head of the snapshot is malformed");

/// Converts one group's backup items into a new store.
pub(super) struct Rebuild {
    /// `None` for an eventual collection.
    restore: Option<Restore>,
    base: Snapshot,
    term: Term,
    now: UnixMillis,
    stage: Stage,
    unsynced: u64,
    /// The whole log so far, if it is to be stored with one atomic write.
    held: Option<Write>,
}

enum Stage {
    /// Collecting the head of the snapshot, which may span several chunks.
    Head(BytesMut),
    Snapshot,
    Entries,
}

impl Rebuild {
    /// Opens the empty store `to`, whose owner `peer` becomes the only voter.
    pub(super) fn begin(
        to: &mut dyn LogStore,
        base: &Snapshot,
        term: Term,
        peer: PeerId,
        now: UnixMillis,
    ) -> Result<Self, StoreError> {
        let id = to.load()?.storage_id;
        // The id of a new store is random.
        let restore = (base.lineage != eventual_log::LINEAGE)
            .then(|| Restore::new(base, ReplicaId { peer, id }, Lineage::new(id.0, now)));
        let base = restore.as_ref().map_or(base, Restore::base).clone();
        Ok(Self {
            restore,
            base,
            term,
            now,
            stage: Stage::Head(BytesMut::new()),
            unsynced: 0,
            held: None,
        })
    }

    /// Marks the new cluster as the successor of the old one. See [`Restore::into_successor`].
    pub(super) fn into_successor(self) -> Self {
        let restore = self.restore.map(Restore::into_successor);
        let base = restore.as_ref().map_or(&self.base, Restore::base).clone();
        Self { restore, base, ..self }
    }

    /// Keeps the log in memory until it is complete, for a store that a crash must not leave with a part.
    pub(super) fn into_atomic(self) -> Self {
        Self { held: Some(Write::default()), ..self }
    }

    pub(super) fn add(&mut self, to: &mut dyn LogStore, item: Item) -> Result<(), StoreError> {
        match item {
            Item::Group(_) | Item::Types(_) => Ok(()),
            Item::Chunk(chunk) => self.add_chunk(to, &chunk),
            Item::Run(run) => {
                self.begin_entries(to)?;
                // Segments roll over only after a sync.
                if self.unsynced >= limits::SEGMENT_BYTES {
                    self.unsynced = 0;
                    to.sync()?;
                }
                self.unsynced += run.data.len() as u64;
                let run = match &mut self.restore {
                    Some(restore) => restore.entry(run),
                    None => run,
                };
                self.write(to, Write { runs: vec![run], ..Write::default() })
            }
        }
    }

    pub(super) fn finish(mut self, to: &mut dyn LogStore) -> Result<(), StoreError> {
        self.begin_entries(to)?;
        let Some(restore) = &mut self.restore else { return to.sync() };
        let write = restore.finish(self.term, self.now);
        let last = write.runs.last().map(Run::end);
        self.write(to, write)?;
        if let Some(held) = &self.held {
            to.write(held)?;
        }
        to.sync()?;
        if let Some(position) = last {
            to.save_commit(CommitPoint { lineage: self.base.lineage, position });
        }
        Ok(())
    }

    fn add_chunk(&mut self, to: &mut dyn LogStore, chunk: &[u8]) -> Result<(), StoreError> {
        let Stage::Head(bytes) = &mut self.stage else { return to.snapshot_chunk(chunk) };
        let Some(restore) = &mut self.restore else {
            self.stage = Stage::Snapshot;
            return to.begin_snapshot(&self.base).and_then(|()| to.snapshot_chunk(chunk));
        };
        bytes.extend_from_slice(chunk);
        let length = head_length(bytes).ok_or(BAD_HEAD)?;
        if length <= bytes.len() {
            let head = restore.head(&bytes.split_to(length).freeze()).ok_or(BAD_HEAD)?;
            to.begin_snapshot(&self.base)?;
            to.snapshot_chunk(&head)?;
            to.snapshot_chunk(bytes)?;
            self.stage = Stage::Snapshot;
        }
        Ok(())
    }

    fn begin_entries(&mut self, to: &mut dyn LogStore) -> Result<(), StoreError> {
        match std::mem::replace(&mut self.stage, Stage::Entries) {
            Stage::Entries => return Ok(()),
            Stage::Snapshot => to.finish_snapshot()?,
            // The store refuses the reset if the base needs a snapshot.
            Stage::Head(_) => {}
        }
        self.write(to, Write { reset: Some(self.base.clone()), ..Write::default() })
    }

    fn write(&mut self, to: &mut dyn LogStore, write: Write) -> Result<(), StoreError> {
        let Some(held) = &mut self.held else { return to.write(&write) };
        held.reset = held.reset.take().or(write.reset);
        held.runs.extend(write.runs);
        held.hard = write.hard;
        Ok(())
    }
}
