//! Limits of collections.

use core::time::Duration;

/// The changes that a collection buffers for its watchers. A watcher that lags further gets the
/// whole collection.
pub const JOURNAL_CHANGES: usize = 16_384;
/// The maximum memory in bytes for the changes buffered for watchers.
pub const JOURNAL_BYTES: usize = 4 * 1024 * 1024;
/// The size in bytes at which a piece of a collection's snapshot ends, after its last element.
pub const SNAPSHOT_PIECE: usize = 32 * 1024;
/// Time after which the removal of an expired entry, or any other background command, is retried.
pub const LEASE_AGAIN: Duration = Duration::from_secs(1);
/// Time without data from a member after which the leader removes its ephemeral entries.
pub const MEMBER_AWAY: Duration = Duration::from_secs(3);
/// The longest timeout that a worker or a lock can set in place of [`MEMBER_AWAY`].
pub const SESSION_TIMEOUT_MAX: Duration = Duration::from_secs(3_600);
/// Time without a confirmation by a quorum after which the holder of a lock regards it as lost. It is
/// shorter than the time after which the leader passes the lock on.
pub const LOCK_UNCONFIRMED: Duration = MEMBER_AWAY.saturating_sub(MEMBER_PROBE);
/// Time between the leader's probes of a member that has ephemeral entries.
pub const MEMBER_PROBE: Duration = Duration::from_millis(250);
/// Time from a job's deadline on its worker to the one in the log. It covers the usual age of the
/// worker's last read, and the time to wake the job.
pub(crate) const DEADLINE_GRACE: Duration = MEMBER_PROBE.saturating_mul(3);
/// A longer time between two probes means that the leader stalled, and the silence is reset.
pub const MEMBER_PROBE_GAP: Duration = Duration::from_millis(1_500);
/// The maximum keys that one expiry step examines or removes, in addition to the number of keys
/// just written.
pub(crate) const EXPIRY_KEYS: usize = 1_024;
/// Bytes of the keys in one expiry command. A larger key is removed by a command of its own.
pub const EXPIRY_BYTES: usize = 256 * 1024;
/// The maximum expiry commands in flight per collection. A large one counts once per
/// [`EXPIRY_BYTES`].
pub const EXPIRY_WINDOW: usize = 16;
/// The shortest time between two periodic TTL checkpoints.
pub(crate) const TTL_CHECKPOINT_MIN: Duration = Duration::from_millis(500);
/// The longest time between two TTL checkpoints.
pub(crate) const TTL_CHECKPOINT_MAX: Duration = Duration::from_secs(60);
/// The maximum samples of entry ages that a member keeps, and that a TTL checkpoint holds.
pub(crate) const TTL_SAMPLES: usize = 1_024;
/// How long a restarted voter waits for the first or the next part of the exact ages of its leases.
pub(crate) const TTL_ANSWER_WAIT: Duration = Duration::from_secs(30);
/// The time between two parts of an answer with exact ages.
pub(crate) const TTL_ANSWER_PACE: Duration = Duration::from_millis(20);
/// The number of members whose answers are compared for one lease.
pub(crate) const TTL_ANSWERS: usize = 8;
/// The maximum background commands, such as TTL removals, that one state machine has in flight.
pub const UPKEEP_COMMANDS: usize = 16 * 1024;
/// The default for the size beyond which a job queue refuses pushes.
pub const QUEUE_BYTES: u64 = 256 * 1024 * 1024;
/// The default for how long a job queue remembers a deduplication key.
pub const QUEUE_DEDUP_WINDOW: Duration = Duration::from_secs(600);
/// The most dead letters, lost workers and suspects that one batch of a queue's commands logs.
pub const QUEUE_INCIDENTS: usize = 4_096;
/// The default for the number of workers that a job may lose before it is a dead letter.
pub const QUEUE_CRASHES: u8 = 5;
/// The most jobs in one page of a listing, or in one command of a purge.
pub const QUEUE_PAGE: usize = 10_000;
/// The longest reason that a rejected job keeps.
pub const QUEUE_REASON_BYTES: usize = 1_024;
/// Time after which `open` fails, unless the replica is reading its storage or catching up.
pub const OPEN: Duration = Duration::from_secs(30);
/// The least time for which a store remembers an idempotency key after its request's deadline.
pub const IDEMPOTENCY_KEY: Duration = Duration::from_mins(10);
