//! Tasks and reports of a simulated store.

use bytes::Bytes;
use mosaik_proto::raft::{Position, ReplicaId, Snapshot, StorageId, Stored, Ticket, Write};

/// A request to a store. Requests are carried out in their order.
#[derive(Clone, Debug)]
pub enum Task {
    /// Make this write durable.
    Write(Ticket, Write),
    /// Record the highest boot number seen for a replica. It becomes durable with the next write.
    RememberBoot(ReplicaId, u64),
    /// Start writing a new snapshot, keeping the current one.
    BeginSnapshot(Snapshot),
    /// Append these bytes to the snapshot that was begun.
    SnapshotChunk(Bytes),
    /// End the snapshot: keep it until a reset or [`Compact`](Self::Compact) makes it the base of
    /// the log.
    FinishSnapshot,
    /// Make the snapshot up to this position the base, and drop the entries that it covers.
    Compact(Position),
    /// Read the snapshot that the log starts from.
    ReadSnapshot,
    /// Erase the store and start with a new replica id.
    Wipe,
}

/// A report of a store.
#[derive(Clone, Debug)]
pub enum Report {
    /// The store was opened, or wiped. Its boot number is raised.
    Loaded(Result<Box<Loaded>, DiskError>),
    /// The write is durable. All before it are as well, though perhaps not reported yet.
    Persisted(Ticket),
    /// The write failed, and all writes will until the store is wiped: the store is corrupt or the
    /// write was invalid.
    PersistFailed(Ticket, DiskError),
    /// The store failed temporarily. Pending tasks are reported once it recovers.
    Failed(DiskError),
    /// The snapshot of a [`Task::FinishSnapshot`] is staged, or could not be written.
    Staged(Result<(), DiskError>),
    /// The result of a [`Task::Compact`].
    Compacted(Result<Position, DiskError>),
    /// The snapshot that [`Task::ReadSnapshot`] asked for.
    Snapshot(Result<Option<Bytes>, DiskError>),
}

/// Contents of a store when it was opened.
#[derive(Clone, Debug)]
pub struct Loaded {
    /// The id of the replica that owns the store.
    pub storage_id: StorageId,
    /// The number of this start, from 1.
    pub boot: u64,
    /// The highest boot number seen for each other replica, most recently updated last.
    pub boots: Vec<(ReplicaId, u64)>,
    /// The state that the Raft core starts with.
    pub stored: Stored,
    /// The snapshot that the log begins with.
    pub snapshot: Option<Bytes>,
    /// True if no start has used this store before.
    pub fresh: bool,
}

/// Why a store refused a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DiskError {
    /// Durable data is corrupt. The store must be wiped.
    #[error("the store is corrupt")]
    Damaged,
    /// The disk has no space left.
    #[error("no space left on the disk")]
    Full,
    /// The device reports an error.
    #[error("disk I/O error")]
    Io,
    /// No snapshot up to this position is staged, or none was begun.
    #[error("no such snapshot is staged")]
    NoSnapshot,
}

/// The error for a full task queue. It contains the rejected task.
#[derive(Debug, thiserror::Error)]
#[error("the store's task queue is full")]
pub struct Busy(pub Box<Task>);
