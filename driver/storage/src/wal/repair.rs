//! Replaces the corrupt or missing files of an open write-ahead log (STORE-81, STORE-82).
//!
//! A failure leaves the store open if at all possible, so that it keeps taking writes.

use std::{io, path::PathBuf};

use mosaik_proto::raft::{Lineage, LogIndex, Run};

use super::Wal;
use crate::{
    Damage, StoreError,
    active_segment::{Active, Open, create_temporary, publish, temporary_name},
    directory::LOCK,
    disk::{Disk, DiskFile, remove},
    full_io::write_full,
    kept_files,
    log_index::RecordIndex,
    pinned_file::PinnedFile,
    record::Record,
    recovery::{copy, segment_numbers},
    scan::clip,
    segment::{self, Header},
    state::State,
};

/// The files that the owner of a store writes when it locks the directory.
const OWNER_FILES: [&str; 2] = ["about", "schema"];
/// The label, which the owner also updates whenever the store is opened.
const LABEL: &str = "group";
/// The bytes of entries that are read from the old segments at once.
const READ_BYTES: u64 = 1024 * 1024;

/// A segment that holds the whole log, and has only its temporary name.
struct Replacement {
    active: Active,
    state: State,
    index: RecordIndex,
}

impl Wal {
    /// Remembers the small files of a store that has just been opened.
    pub(super) fn keep_files(&mut self) {
        let Some(dir) = self.path.as_ref().filter(|_| self.owned) else { return };
        if self.pinned_lock.is_none() {
            self.pinned_lock = PinnedFile::new(&dir.join(LOCK)).ok();
            for name in OWNER_FILES {
                self.kept.keep(dir.join(name));
            }
        }
        self.kept.keep(dir.join(LABEL));
    }

    /// Replaces one of the small files, so that a repair does not bring back its old contents.
    pub(super) fn replace_kept_file(&mut self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let (Some(dir), Some(lock)) = (&self.path, &mut self.pinned_lock) else { return Ok(()) };
        // STORE-35: the directory may be gone, or be another one.
        lock.check().map_err(io::Error::other)?;
        kept_files::replace(&dir.join(name), bytes)?;
        self.kept.keep(dir.join(name));
        Ok(())
    }

    /// Rewrites the small files and a deleted active segment, and returns the paths of those that it wrote.
    pub(super) fn restore_files(&mut self) -> Vec<PathBuf> {
        // STORE-35: the directory may be gone, or be another one.
        if self.pinned_lock.as_mut().is_none_or(|lock| lock.check().is_err()) {
            return Vec::new();
        }
        let mut repaired = self.kept.repair();
        match self.restore_active() {
            Ok(path) => repaired.extend(path),
            Err(error) => {
                tracing::warn!(path = ?self.path, %error, "cannot restore a deleted log segment")
            }
        }
        repaired
    }

    /// Copies the active segment, which is still open, back to its name if it has lost that.
    fn restore_active(&mut self) -> Result<Option<PathBuf>, StoreError> {
        let file = self.open.as_mut().map(|open| &mut open.active.file).or(self.failed.as_mut());
        let (Some(file), Some(pinned)) = (file, &mut self.pinned) else { return Ok(None) };
        let path = pinned.path().to_owned();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let Some(number) = segment::number_of(&name, ".wal") else { return Ok(None) };
        if !self.disk.open(&name).is_err_and(|error| error.kind() == io::ErrorKind::NotFound) {
            return Ok(None);
        }
        let disk = &*self.disk;
        let copy = duplicate(disk, &**file, number).inspect_err(|_| discard(disk, number))?;
        // Until the copy is pinned, the store fails as in STORE-35.
        publish(disk, number)?;
        *pinned = PinnedFile::synced(&path).map_err(StoreError::io(REPAIRING))?;
        *file = copy;
        Ok(Some(path))
    }

    /// Replaces all segments with one. Renaming it is the only step that a restart can observe.
    pub(super) fn replace_segments(
        &mut self,
        lineage: Lineage,
        runs: &[Run],
    ) -> Result<(), StoreError> {
        self.sync_log()?;
        let open = self.open.as_ref().ok_or(StoreError::Poisoned)?;
        // Entries with the same index and term are the same only within one lineage.
        let runs = if lineage == open.state.base.lineage { runs } else { &[] };
        let number = open.active.header.number + 1;
        let replacement = Replacement::write(&*self.disk, open, number, runs);
        let Replacement { active, state, index } =
            replacement.inspect_err(|_| discard(&*self.disk, number))?;
        self.run(|open, disk| {
            publish(disk, number)?;
            if let Some(reader) = &open.reader {
                reader.on_recovered(index, state.base.last.index, Vec::new());
            }
            open.active = active;
            open.state = state;
            open.sealed.clear();
            Ok(())
        })?;
        self.pin()?;
        // The listing has no segment that is missing, but those that precede it.
        for old in segment_numbers(&self.disk.list().unwrap_or_default()) {
            if old < number {
                remove(&*self.disk, &segment::name(old));
            }
        }
        self.measure(false);
        Ok(())
    }
}

impl Replacement {
    /// Writes the entries after the snapshot, from `runs` or else from the old segments.
    fn write(disk: &dyn Disk, open: &Open, number: u64, runs: &[Run]) -> Result<Self, StoreError> {
        let mut state = open.state.clone();
        state.empty();
        let active = create_temporary(disk, Header::first(number, state.storage_id), &state)?;
        let mut this = Self { active, state, index: RecordIndex::default() };
        let last = open.state.last().index;
        while this.state.last().index < last {
            for run in entries(open, runs, this.state.last().index.next())? {
                this.index.push(&run, this.active.place());
                let record = Record::Run(run);
                record.apply_to(&mut this.state).map_err(StoreError::Misfit)?;
                this.active.push(&record, true)?;
            }
        }
        this.active.sync(true)?;
        this.active.sync_mark()?;
        Ok(this)
    }
}

/// Returns at least one entry of the store's log, from `from` on.
fn entries(open: &Open, runs: &[Run], from: LogIndex) -> Result<Vec<Run>, StoreError> {
    let last = open.state.last().index;
    let later = &runs[runs.partition_point(|run| run.end().index < from)..];
    let found = later.first().filter(|run| run.first <= from);
    let found = found.and_then(|run| clip(run.clone(), from, last));
    if let Some(run) = found.filter(|run| open.state.term_at(run.end().index) == Some(run.term)) {
        return Ok(vec![run]);
    }
    let in_memory = later.iter().map(|run| run.first).find(|first| *first > from);
    let to = in_memory.map_or(last, |first| first.prev().min(last));
    match &open.reader {
        Some(reader) => reader.read(from, to, READ_BYTES),
        None => Err(StoreError::damaged("the log", 0, Damage::Entries)),
    }
}

/// Copies a file to the temporary name of a segment, durably.
fn duplicate(
    disk: &dyn Disk,
    file: &dyn DiskFile,
    number: u64,
) -> Result<Box<dyn DiskFile>, StoreError> {
    let failed = || StoreError::io(REPAIRING);
    let new = disk.create(&temporary_name(number)).map_err(failed())?;
    let length = file.length().map_err(failed())?;
    copy(file, 0, length, |at, bytes| write_full(&*new, bytes, at).map_err(failed()))?;
    new.sync().map_err(failed())?;
    Ok(new)
}

/// Removes an unfinished segment. The next start does so if this fails.
fn discard(disk: &dyn Disk, number: u64) {
    let _ = disk.remove(&temporary_name(number));
}

const REPAIRING: &str = "repairing the log";
