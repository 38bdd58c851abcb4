//! The write-ahead log: the durable implementation of [`LogStore`].
//!
//! `docs/spec/store.md` has the format and rules. Crash recovery is in `recovery.rs`.

mod invariants;
mod repair;
mod resume;

use std::{
    mem::take,
    path::{Path, PathBuf},
    sync::Arc,
};

use mosaik_os::internal::fs;
use mosaik_proto::{
    groups::CommitPoint,
    internal::{
        admission::Account,
        invariants::{Check, Invariants},
        is_snapshot_marker,
    },
    limits,
    raft::{Lineage, Position, ReplicaId, Run, Snapshot, Write},
};

pub use self::resume::Reopened;
use self::resume::Synced;
use super::{
    Freed, Loaded, LogReader, LogStore, SnapshotReader, StoreError,
    active_segment::{Open, initialize},
    commit_file::CommitFile,
    copy_detection::{self, Copied, LogState},
    directory::{Directory, Owner},
    disk::{Disk, DiskFile, remove},
    kept_files::KeptFiles,
    loaded::last_command,
    memory::storage_id_of,
    pinned_file::PinnedFile,
    quarantine,
    record::Record,
    recovery,
    reserve::Reserve,
    salvage,
    scan::{ReadOnly, Scan},
    segment::{self, is_ours},
    snapshot_file::{Origin, Reader, Staged, Writer},
    space::Space,
    state::State,
};

/// The bytes of a deleted file that are freed between two syncs of the log.
const FREE_STEP_BYTES: u64 = 4 * 1024 * 1024;

/// A write-ahead log in its own directory. It survives crashes and detects corruption.
///
/// Nothing is read or created before [`load`](LogStore::load). Only one store can use a directory
/// at a time. Use `mosaik::backup` instead of copying it.
#[derive(Debug)]
pub struct Wal {
    disk: Arc<dyn Disk>,
    reader: Option<LogReader>,
    /// The directory of the log; `None` for a custom [`Disk`].
    path: Option<PathBuf>,
    segment_bytes: u64,
    open: Option<Open>,
    /// Where the log continues if it fails and its files are corrupt.
    synced: Option<Synced>,
    /// The active segment in `path`. It stays pinned after a failure, so that only the same files are
    /// reopened, and `failed` keeps it open meanwhile.
    pinned: Option<PinnedFile>,
    failed: Option<Box<dyn DiskFile>>,
    /// The lock file, which shows that `path` is still this store's directory when other files are gone.
    pinned_lock: Option<PinnedFile>,
    kept: KeptFiles,
    /// A durable snapshot that the log does not use yet. It is kept when the log is reopened.
    staged: Option<Staged>,
    /// True if a record that may not be durable yet refers to the staged snapshot.
    spent: bool,
    commit: CommitFile,
    /// True for the store of a group, which records its identity to detect copies.
    owned: bool,
    copied: Option<Copied>,
    reserve: Reserve,
}

impl Wal {
    /// Creates a store for this directory. [`load`](LogStore::load) creates the directory if
    /// necessary.
    #[must_use]
    pub fn new(path: impl AsRef<Path>) -> Self {
        let path = path.as_ref();
        let mut wal = Self::on(Box::new(Directory::new(path)));
        wal.path = Some(path.to_owned());
        wal
    }

    /// Creates a store on a custom [`Disk`], such as a simulated one.
    #[must_use]
    #[doc(hidden)]
    pub fn on(disk: Box<dyn Disk>) -> Self {
        let segment_bytes = limits::SEGMENT_BYTES;
        Self {
            disk: disk.into(),
            reader: None,
            path: None,
            segment_bytes,
            open: None,
            synced: None,
            pinned: None,
            failed: None,
            pinned_lock: None,
            kept: KeptFiles::default(),
            staged: None,
            spent: false,
            commit: CommitFile::default(),
            owned: false,
            copied: None,
            reserve: Reserve::default(),
        }
    }

    /// Sets the size at which a new segment is started. Default: [`limits::SEGMENT_BYTES`].
    #[must_use]
    pub fn with_segment_bytes(mut self, bytes: u64) -> Self {
        self.segment_bytes = bytes;
        self
    }

    /// STORE-07: runs an operation. A failure poisons the store until it is reopened.
    fn run<T>(
        &mut self,
        act: impl FnOnce(&mut Open, &dyn Disk) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        let mut open = self.open.take().ok_or(StoreError::Poisoned)?;
        let result = act(&mut open, &*self.disk);
        if result.is_ok() {
            self.open = Some(open);
        } else if self.pinned.is_some() {
            self.failed = Some(open.active.file);
        }
        result.inspect_err(|error| self.on_error(error))
    }

    fn on_error(&mut self, error: &StoreError) {
        if matches!(error, StoreError::Full { .. }) && self.is_in_place() {
            self.reserve.on_full(&*self.disk);
        }
    }

    fn is_in_place(&mut self) -> bool {
        self.pinned.as_mut().is_none_or(|pinned| pinned.check().is_ok())
    }

    /// Updates the reserve and the account of the disk's space. The active segment must be in place.
    fn measure(&mut self, idle: bool) {
        let Some(open) = &self.open else { return };
        if open.writing.is_none() && self.staged.is_none() {
            self.reserve.space.with_volume(Account::end_snapshot);
        }
        self.reserve.update(&*self.disk, open, idle);
    }

    fn detect_copy(&self, loaded: &Loaded) -> Option<Copied> {
        let dir = self.path.as_ref().filter(|_| self.owned)?;
        copy_detection::detect(dir, LogState::new(loaded, last_command(loaded)), fs::now())
    }

    /// STORE-35: pins the active segment, which has just been opened or created.
    fn pin(&mut self) -> Result<(), StoreError> {
        self.note_synced();
        let (Some(dir), Some(open)) = (&self.path, &self.open) else { return Ok(()) };
        match PinnedFile::synced(&dir.join(segment::name(open.active.header.number))) {
            Ok(pinned) => (self.pinned, self.failed) = (Some(pinned), None),
            Err(error) => self.run(|_, _| Err(StoreError::io("opening the log")(error)))?,
        }
        Ok(())
    }

    /// STORE-35: poisons the store if its active segment has lost its name. This precedes every
    /// acknowledgement, and every change by path, which would hit whatever has replaced the directory.
    fn check_pinned(&mut self) -> Result<(), StoreError> {
        match self.pinned.as_mut().map_or(Ok(()), PinnedFile::check) {
            Err(error) if self.open.is_some() => self.run(|_, _| Err(error)),
            checked => checked,
        }
    }

    /// Makes all records durable, then deletes obsolete files.
    fn sync_log(&mut self) -> Result<(), StoreError> {
        let dirty = self.open.as_ref().ok_or(StoreError::Poisoned)?.active.dirty;
        if dirty {
            let frugal = self.reserve.space.read(|it| it.is_spent() || it.is_short());
            self.run(|open, _| open.active.sync(frugal))?;
            // Each of a node's stores would keep the buffer of its largest write, also while it is idle.
            let room = || Some(self.reserve.space.read(Account::own_memory)?.room.growth);
            if let Some(open) = &mut self.open
                && open.active.has_large_buffer(room)
            {
                open.active.buffer = Vec::new();
            }
            self.note_synced();
        }
        // Write step 8 ends here. A sync also succeeds on a file that was deleted, which no restart
        // would find, so this check follows it. Obsolete files go last: until the records that replace
        // them are durable, a restart needs them. Next: `Report::Persisted` in the driver's
        // `groups/persist/store_reports.rs`.
        self.check_pinned()?;
        if dirty {
            self.sweep();
        }
        Ok(())
    }

    fn sweep(&mut self) {
        let step = self.step_bytes();
        if let Some(open) = &mut self.open {
            open.sweep(&*self.disk, step);
        }
    }

    /// STORE-89: returns the bytes of deleted files to free at a time, or `None` for all at once.
    /// Only the stores of a node have a worker that takes such steps.
    fn step_bytes(&self) -> Option<u64> {
        let space = &self.reserve.space;
        let bytes = FREE_STEP_BYTES.min(self.segment_bytes / 4).max(1);
        (space.is_subscribed() && space.ask(Account::can_free_later)).then_some(bytes)
    }

    fn put(&mut self, records: impl Iterator<Item = Record>) -> Result<(), StoreError> {
        let active = &self.open.as_ref().ok_or(StoreError::Poisoned)?.active;
        if !active.dirty && active.buffer_at >= self.segment_bytes {
            self.roll()?;
        }
        self.run(|open, _| open.put(records))
    }

    /// STORE-50: returns true if the next snapshot should replace the active segment too.
    fn is_worth_sealing(&self, at_marker: bool) -> bool {
        let Some(Open { active, .. }) = &self.open else { return false };
        // A segment that was started for a reset has nothing to erase.
        let has_entries = at_marker || active.highest.0 > 0;
        let erases = has_entries && self.reader.as_ref().is_some_and(LogReader::erases);
        active.end() >= limits::SEGMENT_LEAST_BYTES || erases
    }

    /// STORE-50: starts the segment for a reset while there is room. After a snapshot that only just
    /// fits, the reset would fail for ever, because it alone frees the old files.
    fn prepare_reset(&mut self) -> Result<(), StoreError> {
        let space = &self.reserve.space;
        let is_tight = space.is_subscribed() && !space.ask(Account::has_slack);
        if is_tight && space.free() >= limits::SEGMENT_STEP / 2 && self.is_worth_sealing(false) {
            self.roll()?;
        }
        Ok(())
    }

    fn roll(&mut self) -> Result<(), StoreError> {
        self.sync_log()?;
        self.run(Open::roll)?;
        self.pin()
    }

    fn lock(&mut self) -> Result<(), StoreError> {
        // The disk is shared with the reader only after it was locked.
        let Some(disk) = Arc::get_mut(&mut self.disk) else { return Ok(()) };
        disk.lock().map_err(|error| match error.kind() {
            std::io::ErrorKind::WouldBlock => StoreError::Locked,
            _ => match error.downcast::<StoreError>() {
                Ok(misplaced) => misplaced,
                Err(error) => StoreError::io("locking the directory")(error),
            },
        })?;
        if let Some(reader) = &self.reader {
            reader.attach(&self.disk);
        }
        Ok(())
    }

    /// Replaces the store with an empty one. If `lost` is true, the old files are kept for
    /// inspection.
    fn reinitialize(&mut self, lost: bool) -> Result<(), StoreError> {
        self.check_pinned()?;
        (self.open, self.staged, self.spent) = (None, None, false);
        (self.pinned, self.failed, self.synced) = (None, None, None);
        self.lock()?;
        if let Some(reader) = &self.reader {
            reader.on_wiped();
        }
        let names = self.disk.list().map_err(StoreError::io("listing the directory"))?;
        let numbers = names.iter().filter_map(|name| segment::number_of(name, ".wal"));
        // If the log is missing, a number must not repeat that of a store which was set aside.
        let numbers = numbers.chain(quarantine::numbers(&names));
        let number = numbers.max().map_or(1, |highest| highest.saturating_add(1));
        initialize(&*self.disk, number, &State::begun(storage_id_of(self.disk.entropy()), lost))?;
        let kept = segment::name(number);
        let old = names.iter().filter(|name| is_ours(name) && **name != kept);
        if lost {
            quarantine::set_aside(&*self.disk, old, number);
            quarantine::bound(&*self.disk, salvage::most_complete);
        } else {
            old.for_each(|name| remove(&*self.disk, name));
        }
        Ok(())
    }

    /// STORE-46: removes the unfinished snapshot, and the staged one unless a record refers to it.
    fn remove_unused_snapshots(&mut self) {
        // After a failure, the write that is repeated may need the staged snapshot.
        let Some(open) = &mut self.open else { return };
        if let Some(writer) = open.writing.take() {
            writer.abandon(&*self.disk);
        }
        if let Some(staged) = self.staged.take_if(|_| !self.spent) {
            remove(&*self.disk, &staged.file.name());
        }
    }

    fn close(&mut self) {
        // Errors can be ignored, because everything acknowledged is already durable.
        if self.sync_log().is_ok() {
            self.measure(true);
        }
        if let Some(mut open) = self.open.take() {
            if let Some(writer) = open.writing.take() {
                writer.abandon(&*self.disk);
            }
            let _ = open.active.finish();
        }
        self.sync_commit();
    }

    /// Syncs the saved commit point. It is only a hint, so a failure does not stop the store.
    fn sync_commit(&mut self) {
        if let Err(error) = self.commit.sync(&*self.disk) {
            tracing::debug!(%error, "cannot sync the commit index to disk");
        }
    }

    /// Sets the owner of the store's directory. Has no effect on a custom [`Disk`] or an open
    /// store.
    #[doc(hidden)]
    pub fn owned_by(mut self, owner: Box<dyn Owner>) -> Self {
        if let Some(path) = self.path.as_ref().filter(|_| self.open.is_none()) {
            self.disk = Arc::new(Directory::of(path, owner));
            self.owned = true;
        }
        self
    }
}

impl LogStore for Wal {
    fn log_reader(&mut self, tail: u64) -> Option<LogReader> {
        Some(self.reader.insert(LogReader::new(tail)).clone())
    }

    fn load(&mut self) -> Result<Loaded, StoreError> {
        self.check_pinned()?;
        self.close();
        self.lock()?;
        let staged = self.staged.as_ref().map(|staged| staged.file.name());
        self.reserve.on_load(&*self.disk);
        let recovered = recovery::recover(&*self.disk, staged.as_deref(), self.reader.as_ref());
        let (mut open, loaded) = recovered.inspect_err(|error| self.on_error(error))?;
        self.staged.take_if(|staged| open.state.file.as_ref() == Some(&staged.file));
        self.spent = false;
        open.sweep(&*self.disk, None);
        self.disk.note_begun();
        self.keep_files();
        self.copied = self.detect_copy(&loaded);
        self.open = Some(open);
        self.pin()?;
        Ok(loaded)
    }

    fn raise_boot(&mut self) -> Result<u64, StoreError> {
        let boot = self.open.as_ref().ok_or(StoreError::Poisoned)?.state.boot + 1;
        self.put([Record::Boot(boot)].into_iter())?;
        self.sync()?;
        Ok(boot)
    }

    fn remember_boot(&mut self, replica: ReplicaId, boot: u64) -> Result<(), StoreError> {
        self.put([Record::Seen(replica, boot)].into_iter())
    }

    fn write(&mut self, write: &Write) -> Result<(), StoreError> {
        // A write that changes nothing is a redundancy check's test of the storage (GRP-73).
        let hard = self.open.as_ref().map(|open| open.state.hard);
        // It must not hold up the removals for which the reserve was released.
        let spent = self.reserve.space.read(Account::is_spent);
        if hard.is_some() && *write == (Write { hard, ..Write::default() }) && !spent {
            self.run(Open::check_space)?;
        }
        // STORE-50: the snapshot then covers all earlier segments, however busy the log is.
        let has_marker = write.runs.iter().any(is_snapshot_marker);
        if (write.reset.is_some() || has_marker) && self.is_worth_sealing(has_marker) {
            self.roll()?;
        }
        let mut file = None;
        if let Some(reset) = &write.reset {
            let staged = self.staged.as_ref().filter(|it| it.snapshot == *reset && !self.spent);
            file = staged.map(|staged| staged.file.clone());
            self.run(|open, _| open.reset(reset, file.is_some()))?;
            self.spent |= file.is_some();
        }
        self.put(Record::of(write, file))
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        self.sync_log()?;
        self.staged.take_if(|_| take(&mut self.spent));
        self.measure(false);
        Ok(())
    }

    fn begin_snapshot(&mut self, snapshot: &Snapshot) -> Result<(), StoreError> {
        if self.spent {
            self.sync()?;
        }
        self.check_pinned()?;
        self.remove_unused_snapshots();
        let state = &self.open.as_ref().ok_or(StoreError::Poisoned)?.state;
        let is_in_log = state.term_at(snapshot.last.index) == Some(snapshot.last.term);
        let origin = if is_in_log { Origin::Local } else { Origin::Fetched };
        self.reserve.before_snapshot(&*self.disk);
        if origin == Origin::Fetched {
            self.prepare_reset()?;
        }
        let open = self.open.as_mut().ok_or(StoreError::Poisoned)?;
        let number = open.next_snapshot;
        open.next_snapshot += 1;
        let begun = Writer::begin(&*self.disk, open.state.storage_id, number, snapshot, origin);
        open.writing = Some(begun.inspect_err(|_| Writer::discard(&*self.disk, number))?);
        Ok(())
    }

    fn snapshot_chunk(&mut self, chunk: &[u8]) -> Result<(), StoreError> {
        let open = self.open.as_mut().ok_or(StoreError::Poisoned)?;
        let mut writer = open.writing.take().ok_or_else(none_begun)?;
        let number = writer.number();
        let unsynced = limits::SNAPSHOT_SYNC_BYTES.min(self.segment_bytes);
        let written = writer.append(chunk).and_then(|()| writer.sync_after(unsynced));
        written.inspect_err(|_| Writer::discard(&*self.disk, number))?;
        self.reserve.space.on_staged(chunk.len() as u64);
        open.writing = Some(writer);
        Ok(())
    }

    fn finish_snapshot(&mut self) -> Result<(), StoreError> {
        self.check_pinned()?;
        let open = self.open.as_mut().ok_or(StoreError::Poisoned)?;
        let writer = open.writing.take().ok_or_else(none_begun)?;
        let number = writer.number();
        let staged = writer.finish(&*self.disk);
        self.staged = Some(staged.inspect_err(|_| Writer::discard(&*self.disk, number))?);
        Ok(())
    }

    fn discard_snapshot(&mut self) {
        if self.check_pinned().is_ok() {
            self.remove_unused_snapshots();
        }
    }

    fn can_open_staged_snapshot(&self) -> bool {
        true
    }

    fn open_staged_snapshot(&mut self) -> Result<Option<Box<dyn SnapshotReader>>, StoreError> {
        self.check_pinned()?;
        let storage_id = self.open.as_ref().ok_or(StoreError::Poisoned)?.state.storage_id;
        let Some(Staged { snapshot, file }) = &self.staged else { return Ok(None) };
        let (reader, _) = Reader::open(&*self.disk, storage_id, snapshot, file)?;
        Ok(Some(Box::new(reader)))
    }

    fn compact(&mut self, last: Position) -> Result<(), StoreError> {
        let open = self.open.as_mut().ok_or(StoreError::Poisoned)?;
        let staged = self.staged.as_ref().filter(|it| it.snapshot.last == last && !self.spent);
        let Staged { snapshot, file } = staged.cloned().ok_or(StoreError::NoSnapshot(last))?;
        open.outdate_snapshot();
        self.spent = true;
        self.put([Record::Base(Box::new(snapshot), Some(file))].into_iter())?;
        self.sync_log()?;
        (self.staged, self.spent) = (None, false);
        // The staged bytes still count as room: the old snapshot is open until the new one is.
        if let Some(open) = &self.open {
            self.reserve.update(&*self.disk, open, false);
        }
        Ok(())
    }

    fn open_snapshot(&mut self) -> Result<Option<Box<dyn SnapshotReader>>, StoreError> {
        self.check_pinned()?;
        let State { storage_id, base, file, .. } =
            &self.open.as_ref().ok_or(StoreError::Poisoned)?.state;
        let Some(file) = file else { return Ok(None) };
        let (reader, _) = Reader::open(&*self.disk, *storage_id, base, file)?;
        Ok(Some(Box::new(reader)))
    }

    fn save_commit(&mut self, point: CommitPoint) {
        let in_place = self.is_in_place();
        let Some(open) = self.open.as_ref().filter(|_| in_place) else { return };
        if let Err(error) = self.commit.write(&*self.disk, open.state.storage_id, point) {
            tracing::debug!(%error, "cannot store the commit index");
        }
    }

    fn saved_commit(&self) -> Option<CommitPoint> {
        CommitFile::read(&*self.disk, self.open.as_ref()?.state.storage_id)
    }

    fn copied(&self) -> Option<Copied> {
        self.copied
    }

    fn free_step(&mut self) -> Freed {
        let step = self.step_bytes();
        let Some(open) = &mut self.open else { return Freed::Nothing };
        if let Some(step) = step {
            return open.removed.free(&*self.disk, step);
        }
        if open.removed.close() {
            self.reserve.space.measure_again();
        }
        Freed::Nothing
    }

    fn settle(&mut self) -> Result<(), StoreError> {
        self.sync_commit();
        self.sync_log()?;
        // The reader may have released entries since the last write.
        self.sweep();
        self.run(|open, _| open.active.sync_mark())?;
        self.measure(true);
        Ok(())
    }

    fn space(&self) -> Option<Arc<Space>> {
        Some(Arc::clone(&self.reserve.space))
    }

    fn load_read_only(&mut self) -> Option<ReadOnly> {
        self.check_pinned().and_then(|()| self.lock()).ok()?;
        let mut found = Scan::open(&*self.disk).ok()??.load(&*self.disk).ok()?;
        found.copied = self.copied.or_else(|| self.detect_copy(&found.loaded));
        Some(found)
    }

    fn directory(&self) -> Option<&Path> {
        self.path.as_deref()
    }

    fn repair_files(&mut self) -> Vec<PathBuf> {
        self.restore_files()
    }

    fn replace_file(&mut self, name: &str, bytes: &[u8]) -> std::io::Result<()> {
        self.replace_kept_file(name, bytes)
    }

    fn rewrite_log(&mut self, lineage: Lineage, runs: &[Run]) -> Result<(), StoreError> {
        self.replace_segments(lineage, runs)
    }

    fn resume(&mut self) -> Result<Option<Reopened>, StoreError> {
        let Some(synced) = self.synced.clone() else { return Ok(None) };
        self.resume_at(synced).map(Some).inspect_err(|error| self.on_error(error))
    }

    fn wipe(&mut self) -> Result<(), StoreError> {
        self.reinitialize(false)
    }

    fn set_aside(&mut self) -> Result<(), StoreError> {
        self.reinitialize(true)
    }

    fn holder(&self) -> Option<String> {
        self.disk.holder()
    }

    fn assert_invariants(&self, check: &Check) {
        self.check_invariants(check);
    }
}

impl Drop for Wal {
    fn drop(&mut self) {
        self.close();
    }
}

fn none_begun() -> StoreError {
    StoreError::NoSnapshot(Position::default())
}
