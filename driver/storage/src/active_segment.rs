//! Appends records to the active segment of the write-ahead log, and rolls over to new segments.

use std::collections::VecDeque;

use mosaik_proto::{
    limits,
    raft::{LogIndex, Snapshot},
};

use super::{
    LogReader, StoreError,
    disk::{self, Disk, DiskFile},
    full_io::write_full,
    hash_chain::Chain,
    log_index::Place,
    page_cache::evict_behind,
    record::Record,
    removed_files::RemovedFiles,
    segment::{self, Header, RECORDS_AT, SyncMark},
    snapshot_file::Writer,
    state::State,
};

/// The in-memory state of an open write-ahead log.
#[derive(Debug)]
pub(super) struct Open {
    /// The reader of the log, if its member keeps only a tail in memory.
    pub(super) reader: Option<LogReader>,
    pub(super) state: State,
    pub(super) active: Active,
    /// The numbers of the sealed segments, each with the highest log index written to it.
    pub(super) sealed: VecDeque<(u64, LogIndex)>,
    pub(super) next_snapshot: u64,
    pub(super) writing: Option<Writer>,
    /// Files to delete after the next sync, when nothing durable refers to them.
    pub(super) stale: Vec<String>,
    pub(super) removed: RemovedFiles,
}

impl Open {
    pub(super) fn put(&mut self, records: impl Iterator<Item = Record>) -> Result<(), StoreError> {
        let mut records = records.peekable();
        while let Some(record) = records.next() {
            record.apply_to(&mut self.state).map_err(StoreError::Misfit)?;
            if let (Record::Run(run), Some(reader)) = (&record, &self.reader) {
                reader.on_appended(run, self.active.place());
            }
            self.active.push(&record, records.peek().is_none())?;
        }
        Ok(())
    }

    /// Marks all existing entries and the current snapshot as obsolete, for a write that resets the
    /// log.
    pub(super) fn reset(&mut self, snapshot: &Snapshot, is_staged: bool) -> Result<(), StoreError> {
        if !is_staged && snapshot.last.index.0 > 0 {
            return Err(StoreError::NoSnapshot(snapshot.last));
        }
        self.outdate_snapshot();
        self.sealed.iter_mut().for_each(|(_, highest)| *highest = LogIndex(0));
        self.active.highest = LogIndex(0);
        Ok(())
    }

    pub(super) fn outdate_snapshot(&mut self) {
        self.stale.extend(self.state.file.as_ref().map(|file| file.name()));
    }

    /// STORE-11: deletes files that nothing durable refers to any more, oldest segments first.
    /// With a `step`, the space of larger files is freed later.
    pub(super) fn sweep(&mut self, disk: &dyn Disk, step: Option<u64>) {
        debug_assert!(!self.active.dirty, "the records that make files obsolete are not durable");
        let base = self.state.base.last.index;
        // STORE-43: a member that catches up may still be sent entries that the snapshot covers.
        let base = self.reader.as_ref().map_or(base, |reader| base.min(reader.released()));
        while let Some((number, _)) = self.sealed.pop_front_if(|(_, highest)| *highest <= base) {
            self.stale.push(segment::name(number));
        }
        for name in self.stale.drain(..) {
            match step {
                Some(step) => self.removed.remove(disk, &name, step),
                None => disk::remove(disk, &name),
            }
        }
    }

    /// STORE-40: fails unless the disk has room for the log to grow. The log's own writes succeed
    /// on a full disk until they have used the preallocated zeros.
    pub(super) fn check_space(&mut self, disk: &dyn Disk) -> Result<(), StoreError> {
        // More than any preallocation, which reopening the store may give back.
        let bytes = (self.active.length / 8).min(AHEAD) + 2 * limits::SEGMENT_STEP;
        let name = temporary_name(self.active.header.number + 1);
        let checking = || StoreError::io("checking for free space");
        let file = disk.create(&name).map_err(checking())?;
        let written = write_full(&*file, &vec![0; bytes as usize], 0);
        drop(file);
        disk::remove(disk, &name);
        written.map_err(checking())
    }

    /// Seals the active segment and creates the next.
    pub(super) fn roll(&mut self, disk: &dyn Disk) -> Result<(), StoreError> {
        debug_assert!(!self.active.dirty, "a segment is sealed with records that are not durable");
        self.active.finish()?;
        let Header { number, storage_id, .. } = self.active.header;
        let header =
            Header { founding: false, number: number + 1, storage_id, chain: self.active.chain };
        let next = create(disk, header, &self.state)?;
        self.sealed.push_back((number, self.active.highest));
        self.active = next;
        Ok(())
    }
}

/// The segment that records are appended to.
#[derive(Debug)]
pub(super) struct Active {
    pub(super) header: Header,
    pub(super) file: Box<dyn DiskFile>,
    /// Framed records that are not yet written, and the file offset at which they belong.
    pub(super) buffer: Vec<u8>,
    pub(super) buffer_at: u64,
    pub(super) length: u64,
    /// The hash chain after the last framed record.
    pub(super) chain: Chain,
    pub(super) highest: LogIndex,
    /// True while there are records that have not been synced.
    pub(super) dirty: bool,
    /// True if the last record is a boot number. It is not followed by zeros: a store that is only
    /// read stays small, and on a full disk the record usually fits into the file's last block.
    pub(super) boots: bool,
    /// The last sync mark, the slot for the next one, and whether the last one is itself durable.
    pub(super) mark: SyncMark,
    pub(super) slot: usize,
    pub(super) mark_synced: bool,
}

impl Active {
    /// Continues a file that ends at a durable `mark`.
    pub(super) fn synced(header: Header, file: Box<dyn DiskFile>, mark: SyncMark) -> Self {
        Self {
            header,
            file,
            buffer: Vec::new(),
            buffer_at: mark.at,
            length: mark.at,
            chain: Chain(mark.chain),
            highest: LogIndex(0),
            dirty: false,
            boots: false,
            mark,
            slot: 0,
            mark_synced: true,
        }
    }

    /// Returns the offset of the next record.
    pub(super) const fn end(&self) -> u64 {
        self.buffer_at + self.buffer.len() as u64
    }

    /// Returns true if the buffer is too large to keep on a node with this room for growth.
    pub(super) fn has_large_buffer(&self, room: impl FnOnce() -> Option<u64>) -> bool {
        let bytes = self.buffer.capacity();
        bytes > KEPT_BUFFER_BYTES
            && room().is_some_and(|room| bytes as u64 > room / KEPT_BUFFER_SHARE)
    }

    /// Returns the place of the next record.
    pub(super) const fn place(&self) -> Place {
        Place { segment: self.header.number, at: self.end(), chain: self.chain }
    }

    pub(super) fn push(&mut self, record: &Record, end: bool) -> Result<(), StoreError> {
        (self.dirty, self.boots) = (true, matches!(record, Record::Boot(_)));
        let rest = record.frame(end, &mut self.chain, &mut self.buffer)?;
        if let Record::Run(run) = record {
            self.highest = self.highest.max(run.end().index);
        }
        if !rest.is_empty() || self.buffer.len() >= SPILL {
            self.flush()?;
            write_full(&*self.file, rest, self.buffer_at).map_err(StoreError::io(WRITING))?;
            self.buffer_at += rest.len() as u64;
            self.length = self.length.max(self.buffer_at);
        }
        Ok(())
    }

    /// Writes the buffered records to the file, without syncing.
    fn flush(&mut self) -> Result<(), StoreError> {
        write_full(&*self.file, &self.buffer, self.buffer_at).map_err(StoreError::io(WRITING))?;
        self.buffer_at += self.buffer.len() as u64;
        self.length = self.length.max(self.buffer_at);
        self.buffer.clear();
        Ok(())
    }

    /// Preallocates the file with zeros, so that most syncs need not change its length. The step
    /// grows with the file, so a busy log has room for large batches and an idle one stays small.
    fn pad(&mut self) {
        let end = self.end();
        if end > self.length && !self.buffer.is_empty() {
            let grown = (end + (end / 8).min(AHEAD)).next_multiple_of(limits::SEGMENT_STEP);
            self.buffer.resize(self.buffer.len() + (grown - end) as usize, 0);
        }
    }

    /// Makes all records durable with one append and one sync. `frugal` preallocates nothing.
    pub(super) fn sync(&mut self, frugal: bool) -> Result<(), StoreError> {
        let end = self.end();
        if !frugal && !self.boots {
            self.pad();
        }
        self.flush()?;
        self.buffer_at = end;
        self.file.sync().map_err(StoreError::io("syncing the log"))?;
        self.dirty = false;
        evict_behind(&*self.file, self.mark.at..end);
        // STORE-04: the sync mark becomes durable with the next sync.
        let count = self.mark.count + 1;
        self.mark = SyncMark { count, at: self.buffer_at, chain: self.chain.0 };
        self.header.write_mark(&*self.file, self.slot, self.mark)?;
        self.slot = 1 - self.slot;
        self.mark_synced = false;
        Ok(())
    }

    pub(super) fn sync_mark(&mut self) -> Result<(), StoreError> {
        if !self.mark_synced {
            self.file.sync().map_err(StoreError::io("syncing the segment header"))?;
            self.mark_synced = true;
        }
        Ok(())
    }

    /// Truncates the preallocated zeros, and makes the last sync mark durable.
    pub(super) fn finish(&mut self) -> Result<(), StoreError> {
        debug_assert!(self.mark.at <= self.buffer_at, "synced records would be truncated");
        if self.length > self.buffer_at {
            self.file.set_length(self.buffer_at).map_err(StoreError::io("truncating the log"))?;
            self.length = self.buffer_at;
            self.mark_synced = false;
        }
        self.sync_mark()
    }
}

/// Creates the first segment of a new store.
pub(super) fn initialize(
    disk: &dyn Disk,
    number: u64,
    state: &State,
) -> Result<Active, StoreError> {
    create(disk, Header::first(number, state.storage_id), state)
}

/// STORE-10: creates a segment under a temporary name, and renames it once it is durable.
fn create(disk: &dyn Disk, header: Header, state: &State) -> Result<Active, StoreError> {
    let number = header.number;
    let active = create_temporary(disk, header, state)?;
    publish(disk, number)?;
    Ok(active)
}

/// Returns the name that a segment has until it is [published](publish).
pub(super) fn temporary_name(number: u64) -> String {
    format!("{}.tmp", segment::name(number))
}

/// Gives a durable segment its final name.
pub(super) fn publish(disk: &dyn Disk, number: u64) -> Result<(), StoreError> {
    let renamed = disk.rename(&temporary_name(number), &segment::name(number));
    renamed.and_then(|()| disk.sync_names()).map_err(StoreError::io(CREATING))
}

/// Creates a durable segment with only a checkpoint, under its temporary name.
pub(super) fn create_temporary(
    disk: &dyn Disk,
    header: Header,
    state: &State,
) -> Result<Active, StoreError> {
    let making = || StoreError::io(CREATING);
    let mut records = Vec::new();
    let mut chain = header.chain;
    let checkpoint = Record::Checkpoint(Box::new(state.clone()));
    checkpoint.frame(true, &mut chain, &mut records)?;
    let length = RECORDS_AT + records.len() as u64;
    let mark = SyncMark { count: 1, at: length, chain: chain.0 };
    let mut bytes = header.pages(mark);
    bytes.append(&mut records);
    let file = disk.create(&temporary_name(header.number)).map_err(making())?;
    write_full(&*file, &bytes, 0).map_err(making())?;
    file.sync().map_err(making())?;
    Ok(Active::synced(header, file, mark))
}

/// The largest buffer that is kept after a sync: this size, or this fraction of the room in memory.
const KEPT_BUFFER_BYTES: usize = 16 * 1024;
const KEPT_BUFFER_SHARE: u64 = 512;

/// The buffer size at which framed records are written to the file before a sync.
const SPILL: usize = 1024 * 1024;

/// The maximum number of bytes that are preallocated beyond one `SEGMENT_STEP`.
const AHEAD: u64 = 1024 * 1024;

const WRITING: &str = "writing the log";
const CREATING: &str = "creating a log segment";
