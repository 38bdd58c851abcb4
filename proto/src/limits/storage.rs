//! Limits of on-disk storage.

use core::time::Duration;

/// A log segment on disk ends with the batch that reaches this many bytes.
pub const SEGMENT_BYTES: u64 = 64 * 1024 * 1024;
/// A segment of this many bytes ends where a snapshot is taken, so that the snapshot replaces it.
pub const SEGMENT_LEAST_BYTES: u64 = 48 * 1024;
/// The increment in which a segment file is preallocated, so that most syncs do not change its
/// length.
pub const SEGMENT_STEP: u64 = 64 * 1024;
/// The maximum bytes written per fsync. A larger write is synced alone.
pub const STORE_BATCH_BYTES: usize = 4 * 1024 * 1024;
/// The maximum tasks queued for a group's storage.
pub const STORE_TASKS: usize = 16 * 1024;
/// The maximum bytes of entries queued for storage. A single larger write is allowed.
pub const STORE_QUEUE_BYTES: usize = 64 * 1024 * 1024;
/// The size in bytes of the chunks in which a snapshot is read, checked and sent.
pub const SNAPSHOT_CHUNK: usize = 256 * 1024;
/// The bytes of a snapshot after which its file is synced, so that the log never waits for more.
pub const SNAPSHOT_SYNC_BYTES: u64 = 1024 * 1024;
/// The maximum replicas whose boot number is remembered. The least recently updated one is evicted.
pub const REMEMBERED_BOOTS: usize = 1_024;
/// How long an idle store waits before it syncs its last marker to disk.
pub const STORE_SETTLE: Duration = Duration::from_millis(200);
/// A sync of the log that takes this long counts as slow. A healthy hard disk needs a tenth of it.
pub const STORE_SLOW_SYNC: Duration = Duration::from_millis(250);
/// How long a store waits for a locked directory before it logs that. It keeps waiting afterwards.
pub const STORE_LOCK: Duration = Duration::from_secs(5);
/// The interval at which a store retries the lock on its directory.
pub const STORE_LOCK_RETRY: Duration = Duration::from_millis(50);
/// The initial backoff before failed storage is reopened. It doubles up to [`STORE_RETRY_MAX`].
pub const STORE_RETRY_MIN: Duration = Duration::from_millis(50);
/// Longest wait before a store that failed is opened again.
pub const STORE_RETRY_MAX: Duration = Duration::from_secs(5);
/// The number of corrupt or rolled-back stores whose files are kept. Older ones are deleted.
pub const STORES_SET_ASIDE: usize = 2;
/// How long closing a store waits for an unresponsive disk.
pub const STORE_CLOSE: Duration = Duration::from_secs(5);
/// How long after a store was found to be a copy its versions count as ambiguous; checked at each start.
pub const COPY_AMBIGUITY: Duration = Duration::from_secs(7 * 24 * 3_600);
/// Bytes of one frame of a backup file, which bounds the memory needed to read it.
pub const BACKUP_FRAME: usize = 64 * 1024 * 1024;
/// Attempts to read a store whose files are changing before it counts as damaged.
pub const BACKUP_ATTEMPTS: usize = 8;
/// How long a backup waits for a quorum and the local disk to confirm that a group is up to date.
pub const BACKUP_BARRIER: Duration = Duration::from_secs(10);
/// Command indexes that a restore skips if the clock is implausible.
pub const RESTORE_GAP: u64 = 1 << 40;
/// How far a command index, read as a time, may be ahead of the clock without a warning.
pub(crate) const INDEX_LEAD_MS: u64 = 3_600_000;
/// The fewest command indexes that a recovery or a yield skips: room for the writes that the other
/// history accepts in the meantime.
pub const GAP_MIN: u64 = 1 << 20;
/// The highest command index that a restore derives from the clock. Leaves room below 2^53, up to which
/// JSON numbers are exact.
pub(crate) const RESTORE_INDEX: u64 = 1 << 52;
/// How long a restored member waits for other restores of the same backup before it leads.
pub(crate) const RESTORE_DELAY: Duration = Duration::from_secs(1);
/// Commit points that a busy store writes before it syncs one. A power failure can lose this many.
pub const UNSYNCED_COMMIT_POINTS: u32 = 10;
/// Obsolete bytes that are never worth a snapshot.
pub(crate) const GARBAGE_LEAST_BYTES: u64 = 64 * 1024;
/// How long a small amount of obsolete data is kept, which bounds the rate of snapshots that it causes.
pub const GARBAGE_DELAY: Duration = Duration::from_secs(10);
/// How long deletions in a store are collected for one snapshot, which removes their data from the disk.
pub(crate) const ERASURE_DELAY: Duration = Duration::from_secs(15);
/// Each so many bytes of a store add a second to [`ERASURE_DELAY`], which bounds the rate of its writes.
pub(crate) const ERASURE_BYTES_PER_SECOND: u64 = 2 * 1024 * 1024;
/// The size of a store from which it keeps a reserve for a full disk.
pub(crate) const RESERVE_FROM_BYTES: u64 = 128 * 1024;
/// The size of the smallest reserve: room for a removal, a new segment and a small snapshot.
pub(crate) const RESERVE_LEAST_BYTES: u64 = 256 * 1024;
/// The size of the largest reserve.
pub(crate) const RESERVE_BYTES: u64 = 4 * 1024 * 1024;
/// The memory that an entry of a collection is taken to need besides its encoding.
pub(crate) const ENTRY_MEMORY_BYTES: u64 = 128;
