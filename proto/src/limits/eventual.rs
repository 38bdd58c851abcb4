//! Limits of eventual collections.

use core::time::Duration;

/// The default size in bytes of a collection's content above which local inserts are refused.
/// Removals and merges continue, because replicas would otherwise diverge.
pub(crate) const EVENTUAL_BYTES: u64 = 1 << 30;
/// The bytes that an entry counts for in addition to its key and value: about its size in memory.
pub const EVENTUAL_ENTRY_COST: u64 = 128;
/// The size in bytes at which a part of a delta ends, and the maximum payload of a `DELTA` frame.
pub const EVENTUAL_PART: usize = 64 * 1024;
/// The maximum size in bytes of one part of a delta, whose last entry may be as large as a write.
pub(crate) const EVENTUAL_PART_MAX: usize = EVENTUAL_PART + super::COMMAND_BYTES + 128;
/// The maximum entries that are examined to make one part of a catch-up.
pub(crate) const EVENTUAL_PART_ENTRIES: usize = 8 * 1024;
/// The maximum `DELTA` frames that one step writes to one channel.
pub(crate) const EVENTUAL_STEP_FRAMES: usize = 4;
/// The bytes of unfinished deltas that a collection always accepts besides its largest one. Its limit
/// is twice that of its content, if that is more.
pub const EVENTUAL_UNFINISHED_MIN: u64 = 2 * super::COMMAND_BYTES as u64;
/// The maximum bytes of the effects of one delta. A larger one empties the tail, and is stored as a
/// snapshot.
pub(crate) const EVENTUAL_EFFECTS_BYTES: usize = 12 * 1024 * 1024;
/// The time from the start of a catch-up to its first checkpoint. Later ones take a quarter of it.
pub(crate) const EVENTUAL_CHECKPOINT: Duration = Duration::from_secs(1);
/// The bytes of unsynced records from which a checkpoint waits for the disk. A closing replica
/// allows four times as many.
pub(crate) const EVENTUAL_CHECKPOINT_QUEUE: usize = 4 * 1024 * 1024;
/// The maximum bytes of recent deltas that a replica keeps. A peer that needs older ones gets a
/// catch-up.
pub(crate) const EVENTUAL_TAIL_BYTES: usize = 8 * 1024 * 1024;
/// The rows of a version vector from which new replicas cannot write. A peer that announces twice
/// as many is disconnected.
pub const EVENTUAL_REPLICAS: usize = 1 << 20;
/// The rows of a version vector from which a warning is logged.
pub(crate) const EVENTUAL_REPLICAS_WARN: usize = 1 << 16;
/// The maximum rows of a version vector in one `HAVE` frame.
pub const EVENTUAL_HAVE_ROWS: usize = 2_048;
/// The shortest time between two announcements on a channel.
pub const EVENTUAL_ANNOUNCE: Duration = Duration::from_millis(5);
/// The time without data after which a replica also pulls from another neighbour, besides two
/// round trips. It is five times as long in the middle of a long delta.
pub const EVENTUAL_PULL_STALL: Duration = Duration::from_millis(200);
/// The maximum members that form a full mesh, and the maximum lost members that are redialled.
pub(crate) const EVENTUAL_MESH: usize = 8;
/// The random members that a replica of a larger collection connects to, besides its two
/// neighbours on the ring of peer ids.
pub(crate) const EVENTUAL_SHORTCUTS: usize = 3;
/// How long a larger collection batches changes of membership before it chooses neighbours.
pub(crate) const EVENTUAL_REVIEW: Duration = Duration::from_millis(20);
/// The time after which a member that has not connected gets a substitute.
pub(crate) const EVENTUAL_SUBSTITUTE: Duration = Duration::from_secs(2);
/// How long a neighbour is kept after others were chosen. If those are dead, their connections time
/// out before.
pub(crate) const EVENTUAL_KEEP: Duration = Duration::from_secs(6);
/// The maximum members that a replica asks at once, when it joins or looks for members with storage.
pub(crate) const EVENTUAL_JOIN_MEMBERS: usize = 32;
/// How long a joining replica waits for a member that it cannot reach.
pub(crate) const EVENTUAL_ABSENT: Duration = Duration::from_secs(5);
/// The same for a member that has announced writes which the replica lacks.
pub(crate) const EVENTUAL_ABSENT_WITH_DATA: Duration = Duration::from_secs(60);
/// The same for any member and for the search, once the replica has the content of a joined member.
pub(crate) const EVENTUAL_ABSENT_CONFIRMED: Duration = Duration::from_secs(1);
/// How long a joining replica waits for a record that was dated in the future. Clocks may be compared
/// only after 5 s (DISC-45), and a sync follows.
pub(crate) const EVENTUAL_SKEW: Duration = Duration::from_secs(7);
/// The timeout of a channel's handshake.
pub(crate) const EVENTUAL_HANDSHAKE: Duration = Duration::from_secs(10);
/// How long a neighbour that discovery has lost is still dialled, so that a partition heals quickly.
pub const EVENTUAL_REDIAL: Duration = Duration::from_secs(600);
/// How long a closing replica waits for other members to take its content, unless the host allows more.
pub const EVENTUAL_LINGER: Duration = Duration::from_secs(2);
/// The default size in bytes of a replica's log from which a snapshot is taken, provided that the
/// log is also larger than the content.
pub(crate) const EVENTUAL_SNAPSHOT_AFTER: u64 = 1024 * 1024;
/// The maximum size in bytes of the position of a list element.
pub const EVENTUAL_POSITION: usize = 8 * 1024;
/// The memory that an unfinished delta may always take, because the margin has it (MEM-14).
pub(crate) const EVENTUAL_RECEIVE_LEAST: u64 = 1024 * 1024;
/// The least time between two `BACKLOG` frames for a neighbour that is behind, and before its retry.
pub(crate) const EVENTUAL_BACKLOG: Duration = Duration::from_millis(100);
/// The entries that are examined for one `BACKLOG` frame.
pub(crate) const EVENTUAL_SIZE_SAMPLES: usize = 512;
