//! Durable storage for a Raft member: its log, hard state (term and vote), snapshot and replica id.
//!
//! Programs reach this crate as `mosaik::driver::storage`.
//!
//! # Theory of operation
//!
//! A [`LogStore`] is blocking and single-threaded. A [`StoreThread`] owns it, so that an fsync
//! never stalls an event loop. Writes arrive in the order of their tickets (sequence numbers). All
//! writes that are queued when the disk becomes free share one sync (group commit), so a slow disk
//! costs latency but not throughput.
//!
//! ```text
//!  event loop                 StoreThread                                  directory
//!  ──────────                 ───────────                                  ─────────
//!  Persist{7} ─┐                                                           0…01.wal  sealed
//!  Persist{8} ─┼─► queue ───► write 7, 8, 9 ──► one append, one fdatasync ─► 0…02.wal  active
//!  Persist{9} ─┘   (bounded)  Done 7, 8, 9  ◄── sync mark                    0…01.snap
//! ```
//!
//! [`InMemoryLogStore`] loses its data when the process exits. [`Wal`] is a write-ahead log in
//! which each record's checksum covers all earlier records. `docs/spec/store.md` specifies its
//! format (rules STORE-nn). In short:
//!
//! - An entry is durable once a sync after its write has succeeded. A *sync mark* at the start of
//!   the segment then records the synced offset. An invalid record before the mark is
//!   **corruption** ([`StoreError::Damaged`]): the caller sets the files aside and rejoins as an
//!   empty member with a new replica id. An invalid record after the mark is the **torn tail** of a
//!   crash. It was never acknowledged and is truncated.
//! - After a failed write or sync the store is **poisoned**, because the operating system may drop
//!   the unwritten pages and report success next time. The store thread reopens the store, as a
//!   restart would, until the disk works again, and then rewrites everything that was not synced.
//! - One function derives the state (`state.rs`) from records, both when writing and when reading.
//!   Each segment starts with a checkpoint of that state, which recovery verifies.
//!
//! # Reading order
//!
//! 1. This file has the trait; `memory.rs` and `contents.rs` are its simplest implementation.
//! 2. `record.rs` and `state.rs`: the records and the state derived from them.
//! 3. `hash_chain.rs`, `segment.rs`, `snapshot_file.rs`: checksums and file formats.
//! 4. `wal.rs` and `active_segment.rs` write, `recovery.rs` reads, and [`disk`] abstracts the
//!    files. `page_cache.rs` keeps them out of memory.
//! 5. `thread.rs`, `queue.rs` and `worker.rs`: group commit and retries after failures.
//!    `background_work.rs`, `pacer.rs` and `removed_files.rs`: what a store does between two syncs.
//! 6. `commit_file.rs`, `copy_detection.rs` and `scan.rs`: the commit point, copies and backups.
//! 7. `log_index.rs` and `log_reader.rs`: reading the entries that a member does not keep in memory.
//! 8. `space.rs` and `reserve.rs`: full disks.
//! 9. `verifier.rs`, `wal/repair.rs` and `kept_files.rs`: finding and repairing damage.
//! 10. `quarantine.rs` and `salvage.rs`: what is left of a corrupt store.
//! 11. `memory_limit.rs`: the memory of a node, which limits writes as its disks do.
//! 12. `blocking.rs`: the threads on which stores work.
#![deny(unsafe_code)]
#![cfg_attr(not(test), warn(clippy::disallowed_methods, clippy::disallowed_types))]

mod active_segment;
mod advisory_lock;
mod background_work;
mod blocking;
mod commit_file;
mod contents;
mod copy_detection;
mod directory;
pub mod disk;
mod disk_file;
mod error;
mod file_lock;
mod file_sharing;
mod full_io;
mod hash_chain;
mod hint_file;
#[doc(hidden)]
pub mod internal;
mod kept_files;
mod loaded;
mod lock_holder;
mod log_index;
mod log_reader;
mod memory;
mod memory_limit;
mod pacer;
mod page_cache;
mod permissions;
mod pinned_file;
mod quarantine;
mod queue;
mod record;
mod recovery;
mod removed_files;
mod reserve;
mod salvage;
mod scan;
mod segment;
mod snapshot_file;
mod space;
mod state;
mod thread;
mod verifier;
mod volume;
mod wal;
mod worker;

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use bytes::Bytes;
use mosaik_proto::{
    groups::CommitPoint,
    internal::invariants::Check,
    raft::{Lineage, Position, ReplicaId, Run, Snapshot, Write},
};

pub use self::{
    copy_detection::Copied,
    error::{Damage, StoreError},
    loaded::Loaded,
    log_reader::LogReader,
    memory::InMemoryLogStore,
    queue::{Busy, Report, Task},
    thread::StoreThread,
    wal::Wal,
};
use self::{removed_files::Freed, scan::ReadOnly, space::Space, wal::Reopened};

/// Storage for one Raft member's log, hard state and snapshot. All methods block.
///
/// Call [`load`](Self::load) first. An error from any method except those for snapshots poisons the
/// store: every later call returns [`StoreError::Poisoned`] until [`load`](Self::load) reopens it
/// or [`wipe`](Self::wipe) empties it.
pub trait LogStore: Send + 'static {
    /// Returns false if the store loses its data when the process exits. Groups then do not use it
    /// at all.
    fn is_durable(&self) -> bool {
        true
    }

    /// Returns a reader of the log, so that the member need keep only `tail` bytes of it in memory.
    /// Called before the first [`load`](Self::load); must not block.
    ///
    /// From then on, `load` returns older commands [without their payload](Run::is_unloaded), and
    /// compaction deletes only what the reader has [released](LogReader::release). A store that wraps a
    /// [`Wal`] can forward this call. With the default, `None`, the member keeps its log in memory.
    fn log_reader(&mut self, tail: u64) -> Option<LogReader> {
        let _ = tail;
        None
    }

    /// Opens or creates the store.
    ///
    /// If called again after an error, it reopens the store as a restart would, and finds
    /// everything that was synced and a prefix of later writes. A staged snapshot stays staged.
    ///
    /// # Errors
    /// [`StoreError::Damaged`] if durable data is corrupt or missing; the store must then not be
    /// used. After any other error the caller retries.
    fn load(&mut self) -> Result<Loaded, StoreError>;

    /// Increments the boot number (the count of starts) durably, and returns the new value.
    ///
    /// # Errors
    /// Any error poisons the store.
    fn raise_boot(&mut self) -> Result<u64, StoreError>;

    /// Records the highest boot number seen from another replica. Durable after the next
    /// [`sync`](Self::sync).
    ///
    /// # Errors
    /// Any error poisons the store.
    fn remember_boot(&mut self, replica: ReplicaId, boot: u64) -> Result<(), StoreError>;

    /// Appends a write, which is durable after the next [`sync`](Self::sync). After a crash, a
    /// write is either complete or absent, and is present only if all earlier writes are.
    ///
    /// A write that resets the log needs its snapshot to be staged, unless that ends at index 0.
    ///
    /// # Errors
    /// Any error poisons the store.
    fn write(&mut self, write: &Write) -> Result<(), StoreError>;

    /// Makes all earlier writes durable.
    ///
    /// # Errors
    /// Any error poisons the store. Writes since the last successful sync must not be acknowledged.
    fn sync(&mut self) -> Result<(), StoreError>;

    /// Starts writing a new snapshot beside the current one. Discards any unfinished or staged
    /// snapshot.
    ///
    /// # Errors
    /// The snapshot is not started; the log is not affected.
    fn begin_snapshot(&mut self, snapshot: &Snapshot) -> Result<(), StoreError>;

    /// Appends bytes to the snapshot that is being written.
    ///
    /// # Errors
    /// The snapshot is discarded; the log is not affected.
    fn snapshot_chunk(&mut self, chunk: &[u8]) -> Result<(), StoreError>;

    /// Finishes the snapshot that is being written, which is then durable and *staged*. A reset or
    /// [`compact`](Self::compact) makes it the base of the log; a crash before that discards it.
    ///
    /// # Errors
    /// The snapshot is discarded; the log is not affected.
    fn finish_snapshot(&mut self) -> Result<(), StoreError>;

    /// Removes the snapshot that is being written, or a staged one that no write has used. Best
    /// effort: the next [`begin_snapshot`](Self::begin_snapshot) or start removes what remains.
    fn discard_snapshot(&mut self) {}

    /// Returns true if [`open_staged_snapshot`](Self::open_staged_snapshot) is implemented.
    /// Otherwise a member also keeps a snapshot in memory while it fetches and installs it.
    fn can_open_staged_snapshot(&self) -> bool {
        false
    }

    /// Opens the staged snapshot, if there is one.
    ///
    /// # Errors
    /// The snapshot cannot be opened.
    fn open_staged_snapshot(&mut self) -> Result<Option<Box<dyn SnapshotReader>>, StoreError> {
        Ok(None)
    }

    /// Makes the staged snapshot, whose last entry is `last`, the base of the log, and removes the
    /// entries that it covers. Later entries are kept if the log contains `last`. This and all
    /// earlier writes are durable when it returns.
    ///
    /// # Errors
    /// [`StoreError::NoSnapshot`] if no snapshot is staged for `last`; nothing is changed. Any
    /// other error poisons the store.
    fn compact(&mut self, last: Position) -> Result<(), StoreError>;

    /// Opens the snapshot at the base of the log. The reader stays valid after a newer snapshot
    /// replaces it.
    ///
    /// # Errors
    /// The snapshot cannot be opened.
    fn open_snapshot(&mut self) -> Result<Option<Box<dyn SnapshotReader>>, StoreError>;

    /// Stores the commit point, so that the member can serve local reads after a restart without a
    /// quorum. Best effort: it needs no sync, and losing it only makes those reads older.
    fn save_commit(&mut self, point: CommitPoint) {
        let _ = point;
    }

    /// The last point passed to [`save_commit`](Self::save_commit), or an earlier one. Called after
    /// [`load`](Self::load).
    fn saved_commit(&self) -> Option<CommitPoint> {
        None
    }

    /// Returns details if [`load`](Self::load) detected that the store is a copy of another
    /// directory.
    fn copied(&self) -> Option<Copied> {
        None
    }

    /// Returns the store's account of its disk space, if it keeps one.
    #[doc(hidden)]
    fn space(&self) -> Option<Arc<Space>> {
        None
    }

    /// Reads the store without a write, after a full disk has failed its start (STORE-53).
    #[doc(hidden)]
    fn load_read_only(&mut self) -> Option<ReadOnly> {
        None
    }

    /// Returns the directory of a store whose files the node can check (STORE-83).
    #[doc(hidden)]
    fn directory(&self) -> Option<&Path> {
        None
    }

    /// Rewrites the files that the store can repair by itself, and returns their paths (STORE-82).
    #[doc(hidden)]
    fn repair_files(&mut self) -> Vec<PathBuf> {
        Vec::new()
    }

    /// Durably replaces a small file of the store's owner, if it has one.
    #[doc(hidden)]
    fn replace_file(&mut self, _name: &str, _bytes: &[u8]) -> std::io::Result<()> {
        Ok(())
    }

    /// Writes the log to new files, with the entries in `runs` instead of the stored ones (STORE-81).
    #[doc(hidden)]
    fn rewrite_log(&mut self, _lineage: Lineage, _runs: &[Run]) -> Result<(), StoreError> {
        Ok(())
    }

    /// Continues at the last successful sync, after [`load`](Self::load) has found a store corrupt that
    /// was open before (STORE-87). Returns `None` if the store cannot do that.
    #[doc(hidden)]
    fn resume(&mut self) -> Result<Option<Reopened>, StoreError> {
        Ok(None)
    }

    /// Frees a part of the space that deleted files still take (STORE-89).
    #[doc(hidden)]
    fn free_step(&mut self) -> Freed {
        Freed::Nothing
    }

    /// Performs deferred work, such as lazy syncs. Called when the store has been idle for a while.
    ///
    /// # Errors
    /// Any error poisons the store.
    fn settle(&mut self) -> Result<(), StoreError> {
        Ok(())
    }

    /// Discards all data, even if the store is poisoned or corrupt. The next [`load`](Self::load)
    /// returns a new replica id. A crash leaves either the complete old store or the new one.
    ///
    /// # Errors
    /// The old store still exists.
    fn wipe(&mut self) -> Result<(), StoreError>;

    /// Like [`wipe`](Self::wipe), but keeps the files of a corrupt or rolled-back store for
    /// inspection. The new store records that it replaces a lost one
    /// ([`LOST_STORE`](mosaik_proto::internal::LOST_STORE)).
    ///
    /// # Errors
    /// The old store still exists.
    fn set_aside(&mut self) -> Result<(), StoreError> {
        self.wipe()
    }

    /// Describes the process that holds the lock, after [`load`](Self::load) returned
    /// [`StoreError::Locked`].
    fn holder(&self) -> Option<String> {
        None
    }

    /// Panics if the store's state in memory is inconsistent. Only simulated nodes call it.
    #[doc(hidden)]
    fn assert_invariants(&self, _check: &Check) {}
}

/// Reads a snapshot in chunks of [`limits::SNAPSHOT_CHUNK`](mosaik_proto::limits::SNAPSHOT_CHUNK)
/// bytes; the last may be shorter. Each chunk is verified when it is read.
pub trait SnapshotReader: Send + Sync {
    /// Returns the snapshot's metadata: the log position and membership that it covers.
    fn snapshot(&self) -> &Snapshot;

    /// The length of the content in bytes.
    fn bytes(&self) -> u64;

    /// Reads the chunk with this zero-based number. Returns `None` past the last chunk.
    ///
    /// # Errors
    /// The chunk cannot be read or is corrupt.
    fn chunk(&self, number: u64) -> Result<Option<Bytes>, StoreError>;
}
