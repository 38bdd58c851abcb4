//! Reads entries from a write-ahead log while its owner appends and compacts (STORE-41 to STORE-43).

use std::{
    mem::take,
    sync::{Arc, Mutex, Weak},
};

use mosaik_os::internal::watch::lock;
use mosaik_proto::{
    internal::invariants::{Check, Invariants},
    limits,
    raft::{LogIndex, Run},
};

use super::{
    Damage, StoreError,
    disk::Disk,
    log_index::{Place, RecordIndex},
    record::Record,
    scan::clip,
    segment::{self, Segment},
};

/// Reads the entries that a member does not keep in memory; see
/// [`LogStore::log_reader`](super::LogStore::log_reader).
///
/// It works on any thread, so a read does not wait for the store's writes and syncs.
#[derive(Clone, Debug)]
pub struct LogReader {
    tail: u64,
    shared: Arc<Mutex<Shared>>,
}

#[derive(Debug, Default)]
struct Shared {
    /// A weak reference, so that the directory is unlocked as soon as the store is dropped.
    disk: Option<Weak<dyn Disk>>,
    index: RecordIndex,
    /// The index up to which entries may be deleted; `None` until the store is opened.
    released: Option<LogIndex>,
    weights: Vec<u64>,
    /// True if the segments had entries before the snapshot's last when the store was opened.
    had_covered_entries: bool,
    /// True if the log has held deleted data, so that even a small segment ends at a snapshot.
    erases: bool,
}

impl LogReader {
    pub(super) fn new(tail: u64) -> Self {
        Self { tail, shared: Arc::default() }
    }

    /// Returns the bytes of entries that are kept in memory.
    #[must_use]
    pub const fn tail(&self) -> u64 {
        self.tail
    }

    /// Takes the weights of the unloaded runs that the last [`load`](super::LogStore::load) returned,
    /// for [`StorageInput::LogOnDisk`](mosaik_proto::groups::StorageInput::LogOnDisk).
    #[must_use]
    pub fn take_weights(&self) -> Vec<u64> {
        take(&mut lock(&self.shared).weights)
    }

    /// Reads the entries from `from` on, up to `to` or the end of the run that reaches `bytes`. They
    /// must be durable and not [released](Self::release). Blocks on the disk.
    ///
    /// # Errors
    /// [`StoreError::Damaged`] if a record is missing or fails its checksum, or an I/O error. The
    /// store is not affected. A read of entries that are being truncated may fail too.
    pub fn read(&self, from: LogIndex, to: LogIndex, bytes: u64) -> Result<Vec<Run>, StoreError> {
        if lock(&self.shared).released.is_none() {
            return Err(StoreError::Poisoned);
        }
        let (mut runs, mut next, mut size) = (Vec::new(), from, 0);
        let mut open: Option<Segment> = None;
        while next <= to && size < bytes {
            let found = lock(&self.shared).index.find(next);
            let (place, end) =
                found.ok_or_else(|| StoreError::damaged("the log", 0, Damage::Entries))?;
            let segment = match open.take().filter(|it| it.header.number == place.segment) {
                Some(segment) => open.insert(segment),
                None => open.insert(self.open(place.segment)?),
            };
            segment.seek(place.at, place.chain);
            while next <= end.min(to) && size < bytes {
                let (record, _) = segment.next()?.ok_or_else(|| segment.damaged(Damage::Record))?;
                let Record::Run(run) = record else { continue };
                (run.first <= next).ok_or_else(|| segment.damaged(Damage::Sequence))?;
                if let Some(run) = clip(run, next, end.min(to)) {
                    next = run.end().index.next();
                    size += (run.data.len() + limits::RUN_COST) as u64;
                    runs.push(run);
                }
            }
        }
        Ok(runs)
    }

    /// Lets the store delete the entries up to `through` once a snapshot covers them. Returns true if
    /// that may free a file, which the store does at its next sync or [`settle`](super::LogStore::settle).
    pub fn release(&self, through: LogIndex) -> bool {
        let shared = &mut *lock(&self.shared);
        shared.released = shared.released.and(Some(through));
        shared.index.release(through)
    }

    fn open(&self, number: u64) -> Result<Segment, StoreError> {
        let disk = lock(&self.shared).disk.as_ref().and_then(Weak::upgrade);
        let name = segment::name(number);
        let file = disk.ok_or(StoreError::Poisoned)?.open(&name);
        Segment::open(name, file.map_err(StoreError::io("opening a segment"))?)
    }

    // --- used by the store -----------------------------------------------------------------

    /// Adopts what recovery found. What was not released before the store was reopened stays.
    pub(super) fn on_recovered(&self, mut index: RecordIndex, base: LogIndex, weights: Vec<u64>) {
        let shared = &mut *lock(&self.shared);
        shared.had_covered_entries = index.first().is_some_and(|first| first < base);
        index.release(*shared.released.get_or_insert(base));
        (shared.index, shared.weights) = (index, weights);
    }

    /// Records that the log was cut back to `end`, where its last entry is `last`.
    pub(super) fn on_resumed(&self, end: Place, last: LogIndex) {
        lock(&self.shared).index.truncate(end, last);
    }

    pub(super) fn erases(&self) -> bool {
        lock(&self.shared).erases
    }

    pub(super) fn attach(&self, disk: &Arc<dyn Disk>) {
        lock(&self.shared).disk = Some(Arc::downgrade(disk));
    }

    pub(super) fn on_appended(&self, run: &Run, place: Place) {
        lock(&self.shared).index.push(run, place);
    }

    pub(super) fn on_wiped(&self) {
        *lock(&self.shared) = Shared::default();
    }

    pub(super) fn check_invariants(&self, check: &Check) {
        lock(&self.shared).index.check_invariants(check);
    }

    /// Returns the index up to which entries may be deleted.
    pub(super) fn released(&self) -> LogIndex {
        lock(&self.shared).released.unwrap_or_default()
    }

    /// Returns true if the store was opened with entries on disk that its snapshot has replaced.
    #[doc(hidden)]
    pub fn had_covered_entries(&self) -> bool {
        lock(&self.shared).had_covered_entries
    }

    /// STORE-50: makes every later snapshot replace all segments before its marker.
    #[doc(hidden)]
    pub fn begin_erasing(&self) {
        lock(&self.shared).erases = true;
    }
}
