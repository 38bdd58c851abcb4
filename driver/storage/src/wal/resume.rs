//! Continues a failed log whose files are corrupt, from what the store remembers (STORE-87).
//!
//! The member's state is intact in memory, and may be the only copy. Its next snapshot replaces the
//! corrupt files, but on a full disk that needs removals first, which need a log that takes writes.

use std::collections::VecDeque;

use mosaik_proto::raft::{LogIndex, Snapshot};

use super::Wal;
use crate::{
    StoreError,
    active_segment::{Active, Open},
    disk::{Disk, remove},
    recovery::{next_snapshot, unused_files},
    removed_files::RemovedFiles,
    segment::{self, Header, SyncMark},
    state::State,
};

/// The extent of a log that was reopened. Not a stable API.
#[derive(Debug)]
pub struct Reopened {
    pub(crate) boot: u64,
    pub(crate) base: Snapshot,
    pub(crate) last: LogIndex,
}

/// An open log as of its last successful sync.
#[derive(Clone, Debug)]
pub(super) struct Synced {
    state: State,
    sealed: VecDeque<(u64, LogIndex)>,
    header: Header,
    mark: SyncMark,
    highest: LogIndex,
}

impl Wal {
    /// Remembers the log, all of whose records are durable. Only the stores of a node are repaired.
    pub(super) fn note_synced(&mut self) {
        let Some(Open { state, sealed, active, .. }) = self.open.as_ref().filter(|_| self.owned)
        else {
            return;
        };
        self.synced = Some(Synced {
            state: state.clone(),
            sealed: sealed.clone(),
            header: active.header.clone(),
            mark: active.mark,
            highest: active.highest,
        });
    }

    /// Opens the log at its last successful sync, without reading it.
    pub(super) fn resume_at(&mut self, synced: Synced) -> Result<Reopened, StoreError> {
        self.check_pinned()?;
        let disk = &*self.disk;
        let names = disk.list().map_err(StoreError::io(RESUMING))?;
        let number = synced.header.number;
        // A failed roll may have left the next segment, which would hide later writes to this one.
        let next = segment::name(number + 1);
        if names.contains(&next) {
            disk.remove(&next).map_err(StoreError::io(RESUMING))?;
        }
        disk.sync_names().map_err(StoreError::io(RESUMING))?;
        let active = synced.truncate(disk)?;
        let Synced { state, mut sealed, .. } = synced;
        while sealed.pop_front_if(|(old, _)| !names.contains(&segment::name(*old))).is_some() {}
        let first = sealed.front().map_or(number, |(first, _)| *first);
        self.staged.take_if(|staged| state.file.as_ref() == Some(&staged.file));
        self.spent = false;
        let staged = self.staged.as_ref().map(|staged| staged.file.name());
        for name in unused_files(&names, first..=number, &state, staged.as_deref()) {
            if *name != next {
                remove(disk, name);
            }
        }
        let last = state.last().index;
        if let Some(reader) = &self.reader {
            reader.on_resumed(active.place(), last);
        }
        // The snapshot's file may be missing from the listing.
        let after_base = state.file.as_ref().map_or(1, |file| file.number + 1);
        let reopened = Reopened { boot: state.boot, base: state.base.clone(), last };
        self.open = Some(Open {
            reader: self.reader.clone(),
            state,
            active,
            sealed,
            next_snapshot: next_snapshot(&names).max(after_base),
            writing: None,
            stale: Vec::new(),
            removed: RemovedFiles::default(),
        });
        self.pin()?;
        Ok(reopened)
    }
}

impl Synced {
    /// Removes all later records from the active segment. None of them was acknowledged.
    fn truncate(&self, disk: &dyn Disk) -> Result<Active, StoreError> {
        let failed = || StoreError::io(RESUMING);
        let file = disk.open(&segment::name(self.header.number)).map_err(failed())?;
        // A failed recovery may have advanced the marks. They go back first, and one at a time (STORE-04).
        let mut mark = self.mark;
        for slot in 0..2 {
            mark.count += 1;
            self.header.write_mark(&*file, slot, mark)?;
            file.sync().map_err(failed())?;
        }
        // STORE-08: the length may exist only in the page cache, and setting the same one is a no-op.
        file.set_length(mark.at + 1).and_then(|()| file.set_length(mark.at)).map_err(failed())?;
        file.sync().map_err(failed())?;
        Ok(Active { highest: self.highest, ..Active::synced(self.header.clone(), file, mark) })
    }
}

const RESUMING: &str = "reopening a corrupt log";
