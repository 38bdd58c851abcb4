//! The stored commit point (STORE-21).
//!
//! The file has two slots. One holds the last synced point while the other is overwritten, so a power failure
//! can only lose recent progress.

use std::io;

use mosaik_proto::{groups::CommitPoint, limits, raft::StorageId};

use super::{disk::Disk, hint_file};

pub(super) const NAME: &str = "commit";
/// The offset of the second slot, in another disk sector.
const SECOND_SLOT: u64 = 4_096;

/// Writes commit points, and syncs them lazily.
#[derive(Debug, Default)]
pub(super) struct CommitFile {
    /// The offset of the slot to overwrite; `None` before the first write.
    slot: Option<u64>,
    unsynced: u32,
    /// True once the file's directory entry is durable.
    linked: bool,
}

impl CommitFile {
    /// Reads the latest commit point that has a valid checksum.
    pub(super) fn read(disk: &dyn Disk, storage_id: StorageId) -> Option<CommitPoint> {
        latest(disk, storage_id).map(|(_, point)| point)
    }

    pub(super) fn write(
        &mut self,
        disk: &dyn Disk,
        storage_id: StorageId,
        point: CommitPoint,
    ) -> io::Result<()> {
        let file = match disk.open(NAME) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                self.linked = false;
                disk.create(NAME)?
            }
            opened => opened?,
        };
        let slot = *self.slot.get_or_insert_with(|| {
            latest(disk, storage_id).map_or(0, |(slot, _)| SECOND_SLOT - slot)
        });
        hint_file::write(&*file, slot, storage_id, &(point.lineage, point.position))?;
        self.unsynced += 1;
        if self.unsynced < limits::UNSYNCED_COMMIT_POINTS { Ok(()) } else { self.sync(disk) }
    }

    pub(super) fn sync(&mut self, disk: &dyn Disk) -> io::Result<()> {
        if std::mem::take(&mut self.unsynced) == 0 {
            return Ok(());
        }
        disk.open(NAME)?.sync()?;
        self.slot = self.slot.map(|slot| SECOND_SLOT - slot);
        if !self.linked {
            disk.sync_names()?;
            self.linked = true;
        }
        Ok(())
    }
}

fn latest(disk: &dyn Disk, storage_id: StorageId) -> Option<(u64, CommitPoint)> {
    let file = disk.open(NAME).ok()?;
    let read = |slot| {
        let (lineage, position) = hint_file::read(&*file, slot, storage_id)?;
        Some((slot, CommitPoint { lineage, position }))
    };
    [0, SECOND_SLOT].into_iter().filter_map(read).max_by_key(|(_, point)| point.position.index)
}
