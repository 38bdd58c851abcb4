//! Gives up the restore of a fetched snapshot before the memory runs out (MEM-21).

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use bytes::Bytes;
use mosaik_os::internal::allocator;
use mosaik_proto::{groups::LimitsInput, internal::admission::NodeRoom, raft::Snapshot};
use mosaik_storage::internal::Space;

use super::{environment::Environment, panics::guarded, snapshot_stream::Undecoded};
use crate::storage::{SnapshotReader, StoreError};

/// A snapshot whose chunks end early if there is no room for more.
struct Watched<'a> {
    reader: &'a dyn SnapshotReader,
    space: &'a Space,
    before: NodeRoom,
    is_aborted: AtomicBool,
}

/// Calls `restore`, which fails if the memory runs out. The core is then told why.
pub(super) fn watch<R>(
    reader: &dyn SnapshotReader,
    env: &Environment,
    restore: &dyn Fn(&dyn SnapshotReader) -> Result<R, Undecoded>,
) -> Result<R, Undecoded> {
    let space = &env.snapshots.store.space;
    let Some(before) = space.fresh_room() else { return restore(reader) };
    let watched = Watched { reader, space, before, is_aborted: AtomicBool::new(false) };
    let result = restore(&watched);
    // A hash index is built after the last chunk.
    let is_too_large = || space.fresh_room().is_some_and(|now| now.rejects_restored(before));
    if !watched.is_aborted.into_inner() && !is_too_large() {
        return result;
    }
    // The application's `drop` may panic.
    let _ = guarded(|| drop(result));
    allocator::trim_now();
    env.out.report(LimitsInput::RestoreAborted { room: before.room.rewrites });
    Err(Undecoded::Refused("it does not fit in this member's memory".into()))
}

impl SnapshotReader for Watched<'_> {
    fn snapshot(&self) -> &Snapshot {
        self.reader.snapshot()
    }

    fn bytes(&self) -> u64 {
        self.reader.bytes()
    }

    fn chunk(&self, number: u64) -> Result<Option<Bytes>, StoreError> {
        if self.space.fresh_room().is_some_and(|now| now.ends_restore(self.before)) {
            self.is_aborted.store(true, Relaxed);
            return Ok(None);
        }
        self.reader.chunk(number)
    }
}
