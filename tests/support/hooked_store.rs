//! A log store, in memory by default, that calls a test hook before each operation, to inject faults.

use mosaik_driver::storage::{InMemoryLogStore, Loaded, LogStore, SnapshotReader, StoreError};
use mosaik_proto::raft::{Position, Seat, Snapshot, Write};

/// The operation that the store is about to perform.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Call {
    Load,
    Write,
    Sync,
    SnapshotChunk,
    Settle,
    Wipe,
}

/// A store that runs a hook before each [`Call`], and fails if the hook returns an error.
#[derive(Debug)]
pub(crate) struct HookedStore<A, S = InMemoryLogStore> {
    inner: S,
    ask: A,
}

impl<A: FnMut(Call) -> Result<(), StoreError> + Send + 'static> HookedStore<A> {
    pub(crate) fn new(ask: A) -> Self {
        Self::around(InMemoryLogStore::default(), ask)
    }
}

impl<A: FnMut(Call) -> Result<(), StoreError> + Send + 'static, S> HookedStore<A, S> {
    /// Puts the hook in front of another store.
    pub(crate) const fn around(inner: S, ask: A) -> Self {
        Self { inner, ask }
    }
}

impl<A: FnMut(Call) -> Result<(), StoreError> + Send + 'static, S: LogStore> LogStore
    for HookedStore<A, S>
{
    fn load(&mut self) -> Result<Loaded, StoreError> {
        (self.ask)(Call::Load)?;
        self.inner.load()
    }

    fn raise_boot(&mut self) -> Result<u64, StoreError> {
        self.inner.raise_boot()
    }

    fn remember_boot(&mut self, seat: Seat, boot: u64) -> Result<(), StoreError> {
        self.inner.remember_boot(seat, boot)
    }

    fn write(&mut self, write: &Write) -> Result<(), StoreError> {
        (self.ask)(Call::Write)?;
        self.inner.write(write)
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        (self.ask)(Call::Sync)?;
        self.inner.sync()
    }

    fn begin_snapshot(&mut self, snapshot: &Snapshot) -> Result<(), StoreError> {
        self.inner.begin_snapshot(snapshot)
    }

    fn snapshot_chunk(&mut self, chunk: &[u8]) -> Result<(), StoreError> {
        (self.ask)(Call::SnapshotChunk)?;
        self.inner.snapshot_chunk(chunk)
    }

    fn finish_snapshot(&mut self) -> Result<(), StoreError> {
        self.inner.finish_snapshot()
    }

    fn compact(&mut self, last: Position) -> Result<(), StoreError> {
        self.inner.compact(last)
    }

    fn open_snapshot(&mut self) -> Result<Option<Box<dyn SnapshotReader>>, StoreError> {
        self.inner.open_snapshot()
    }

    fn settle(&mut self) -> Result<(), StoreError> {
        (self.ask)(Call::Settle)?;
        self.inner.settle()
    }

    fn wipe(&mut self) -> Result<(), StoreError> {
        (self.ask)(Call::Wipe)?;
        self.inner.wipe()
    }
}
