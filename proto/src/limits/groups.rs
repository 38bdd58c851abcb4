//! Limits of Raft, snapshots, state machines and groups.

use core::time::Duration;

use super::SNAPSHOT_CHUNK;

// --- raft -------------------------------------------------------------------------------------

/// The maximum size of a voter set that is accepted from a peer.
pub const VOTERS: usize = 15;
/// The default number of voters that a leader aims for.
pub const MAX_VOTERS: usize = 5;
/// The minimum number of heartbeats that a follower must miss before it starts an election.
pub(crate) const BEATS: u32 = 3;
/// The longest heartbeat interval that followers honour. A leader's longer interval is capped at
/// this.
pub(crate) const HEARTBEAT: Duration = Duration::from_secs(60);
/// The maximum bytes of entries in one append message. A larger entry is sent alone.
pub const APPEND_BYTES: usize = 256 * 1024;
/// The default bytes of entries in flight to one follower.
pub const APPEND_WINDOW: usize = 4 * 1024 * 1024;
/// The default append messages in flight to one follower. Later entries are batched into the next
/// one.
pub(crate) const APPENDS_IN_FLIGHT: usize = 64;
/// The bytes of entries that a follower still stores once it is throttled for lack of room. Small
/// writes are thus applied without delay, and not sent twice.
pub(crate) const THROTTLED_BYTES: usize = 64 * 1024;

/// The bytes of unapplied entries after which a member whose state machine has failed takes no more.
pub(crate) const FAILED_BACKLOG_BYTES: u64 = 4 * 1024 * 1024;

/// The most memory that a byte of a command is expected to take once it is applied.
pub(crate) const MEMORY_EXPANSION: u64 = 32;

/// The room for growth below which a member may count as full (MEM-24).
pub(crate) const FULL_ROOM_BYTES: u64 = 1024 * 1024;
/// How long a leader waits to piggyback the commit index on an append before it sends it
/// separately.
pub const COMMIT_WORD: Duration = Duration::from_millis(1);
/// The interval between batched appends to a voter outside the fastest quorum, while commits are
/// less than [`COMMIT_WORD`] apart.
pub const SPARE_HOLD: Duration = Duration::from_millis(4);
/// How many times longer that interval is for a durable leader, and the pause between the commits of
/// its busy log may be. Each commit then takes a sync, and each batch costs one.
pub(crate) const SPARE_DURABLE_FACTOR: u32 = 3;
/// The consecutive fast commits after which appends to such voters are batched. A short burst
/// reaches all voters immediately.
pub const SPARE_AFTER: u32 = 16;
/// Bytes of entries that a leader keeps before it refuses more, on top of three times its snapshot.
pub const LOG_BYTES: u64 = 256 * 1024 * 1024;
/// The maximum linearizable reads that may be pending in one Raft member.
pub const READS: usize = 16 * 1024;

// --- snapshots --------------------------------------------------------------------------------

/// Snapshot size from which the log has to outgrow the snapshot before the next one is taken. As the
/// default of `snapshot_after`, it selects that rule; any other value is a fixed upper bound.
pub const SNAPSHOT_AFTER_BYTES: u64 = 32 * 1024 * 1024;
/// The minimum log size in bytes that triggers a snapshot of a small state. A joining member
/// replays it: a few hundred thousand commands.
pub const SNAPSHOT_AFTER_LEAST_BYTES: u64 = 4 * 1024 * 1024;
/// How long after a snapshot the length of the log does not trigger the next, if the disk has plenty
/// of room. Each costs several syncs, however small the state is.
pub(crate) const SNAPSHOT_INTERVAL: Duration = Duration::from_millis(250);
/// The bytes of log that end [`SNAPSHOT_INTERVAL`] early.
pub(crate) const SNAPSHOT_INTERVAL_BYTES: u64 = 4 * SNAPSHOT_AFTER_LEAST_BYTES;
/// The multiple of `snapshot_after` to which the log of a small state may grow while a member
/// catches up. A new snapshot would restart its fetch.
pub(crate) const SNAPSHOT_PATIENCE: u64 = 4;
/// How long a leader keeps the log for a member that catches up but makes no progress.
pub(crate) const CATCH_UP_SILENCE: Duration = Duration::from_secs(60);
/// The default bytes of log entries that are retained after a snapshot, so that slightly lagging
/// members need not fetch it.
pub const LOG_TAIL_BYTES: u64 = 4 * 1024 * 1024;
/// The bytes of log entries that a durable member keeps in memory, give or take an eighth. It reads
/// older ones from disk.
pub const LOG_MEMORY_BYTES: u64 = 4 * LOG_TAIL_BYTES;
/// The bytes of entries on disk for which one run of about 80 bytes stands in memory.
pub(crate) const UNLOADED_RUN_BYTES: u64 = 256 * 1024;
/// The bytes of entries that are read from disk at once. A larger run is read whole.
pub(crate) const LOG_PAGE_BYTES: u64 = 1024 * 1024;
/// The maximum reads from disk whose entries stay in memory until they are sent or applied.
pub(crate) const LOG_PAGES: usize = 4;
/// The pause after a failed read of the log.
pub(crate) const LOG_READ_RETRY: Duration = Duration::from_secs(1);
/// The maximum size in bytes of a snapshot's header, which holds the deduplication table.
pub(crate) const SNAPSHOT_HEAD_BYTES: usize = 64 * 1024 * 1024;
/// The default bytes of a snapshot that may be requested but not yet stored. This fills a path of 1
/// Gbit/s and 30 ms.
pub const FETCH_WINDOW: usize = 4 * 1024 * 1024;
/// The maximum members that a snapshot is fetched from concurrently.
pub(crate) const FETCH_SOURCES: usize = 8;
/// The time without receiving any byte after which a snapshot source is dropped. It does not depend
/// on the transfer size.
pub(crate) const FETCH_SILENCE: Duration = Duration::from_secs(5);
/// The default number of chunks that one member may request at once: its whole window.
pub const FETCH_ASKS: usize = FETCH_WINDOW / SNAPSHOT_CHUNK;
/// The maximum concurrent snapshot chunk reads per group, which bounds memory use with a slow disk.
pub(crate) const CHUNK_READS: usize = 4;
/// The number of commands between two comparisons of the members' state digests.
pub const DIGEST_EVERY: u64 = 4_096;
/// The maximum state digests kept per member for comparison.
pub const DIGESTS: usize = 16;

// --- applying --------------------------------------------------------------------------------

/// The maximum bytes of commands dispatched to the state machine but not yet applied.
pub const APPLY_BYTES: usize = 4 * 1024 * 1024;
/// How long a state machine applies commands before it yields to queries and to other tasks. A
/// single command may take longer.
pub const APPLY_SLICE: Duration = Duration::from_millis(1);
/// The maximum state machines and queries of one process that run on threads at once. Others wait.
pub const MACHINE_THREADS: usize = 256;

// --- threads ----------------------------------------------------------------------------------

/// The maximum threads of a process's blocking pool while its jobs make progress. State machines
/// may use half; the rest is left for storage.
pub const BLOCKING_THREADS: usize = 2 * MACHINE_THREADS;
/// The maximum threads of the blocking pool when jobs are stuck, since each store on a hung disk
/// holds one.
pub const BLOCKING_THREADS_MOST: usize = GROUPS + BLOCKING_THREADS;
/// The interval at which the blocking pool checks whether queued jobs are starved.
pub const BLOCKING_PATIENCE: Duration = Duration::from_millis(100);

// --- groups -----------------------------------------------------------------------------------

/// The maximum size in bytes of a group's encoded schema. The parts of a type beyond it are not
/// compared.
pub const SCHEMA_BYTES: usize = 32 * 1024;
/// The maximum size in bytes of an encoded layout, with its lengths.
pub(crate) const LAYOUT_BYTES: usize = SCHEMA_BYTES + 16;
/// Earlier versions of a collection's types that are tried to recognize data without a schema.
pub const SCHEMA_PREDECESSORS: usize = 128;
/// The layouts of commands that a member remembers, including that of its own program.
pub(crate) const COMMAND_LAYOUTS: usize = 8;

/// The maximum groups that one node may join.
pub const GROUPS: usize = 4_096;
/// The maximum stored groups that a peer record names. They take 2 KiB.
pub const STORED_GROUPS: usize = 256;
/// The maximum names of collections that a peer record lists (COL-53). They take 1 KiB.
pub(crate) const USED_NAMES: usize = 96;
/// The distinct stores of the peers in its catalog that a node keeps track of.
pub(crate) const KNOWN_STORES: usize = 4_096;
/// The stores of departed peers that a node remembers.
pub(crate) const DEPARTED_STORES: usize = 1_024;
/// Those that a record passes on: the whole list of one peer. They take 8 KiB.
pub(crate) const LISTED_DEPARTED_STORES: usize = STORED_GROUPS + 1;
/// How long after its holder's departure a store that names no group still delays new groups.
pub(crate) const UNNAMED_STORE_LIFE: Duration = Duration::from_secs(24 * 3600);
/// The nodes of a network that list such stores in their records.
pub(crate) const STORE_WITNESSES: usize = 32;
/// The time in which changes of the known stores are collected for one write to the disk.
pub(crate) const KNOWN_STORES_SAVE: Duration = Duration::from_millis(200);
/// How long a bootstrap still waits for a peer that stopped advertising its store: time for the
/// advertisement within a zone to arrive.
pub(crate) const STORED_GRACE: Duration = Duration::from_secs(2);
/// The longest wait for a connected peer that has data and lacks its ticket, in dead-voter timeouts.
pub(crate) const TICKET_WAITS: u32 = 10;
/// The tombstones of deleted groups that a node keeps, and of deleted collections that a store keeps.
pub const TOMBSTONES: usize = 1_024;
/// Wait before tombstones are sent again to a peer that did not acknowledge them, and before the
/// sender of a claim is checked again.
pub(crate) const TOMBSTONE_RETRY: Duration = Duration::from_secs(2);
/// How long a deletion waits for running nodes to open the group, before it is refused.
pub(crate) const DELETION_GRACE: Duration = Duration::from_secs(5);
/// How long a deletion waits for an unresponsive member that has a lock or an ephemeral entry. A
/// session can last an hour, and this has to fit into the default timeout of the CLI.
pub const HOLDER_WAIT: Duration = Duration::from_secs(10);
/// The leases on locks of deleted groups that a node keeps one by one. Further ones delay all locks of
/// their group.
pub(crate) const DELETED_LEASES: usize = 4_096;
/// The number of such leases at which a node refuses those of its peers, which then retry.
pub(crate) const DELETED_LEASES_OF_PEERS: usize = 32 * DELETED_LEASES;
/// The longest time for which such a lease is kept. It exceeds the longest TTL of a client's lock.
pub(crate) const DELETED_LEASE_MAX: Duration = Duration::from_secs(25 * 3_600);
/// How long the validators of a deleted group are kept for leases that the driver has yet to report.
pub(crate) const DELETED_LEASE_SEARCH: Duration = Duration::from_secs(60);
/// The maximum claims of deletions that wait to be checked against a node's closed stores.
pub const DELETION_CLAIMS: usize = 8 * TOMBSTONES;
/// The maximum members of one group that a node connects to.
pub const BONDS: usize = 1_024;
/// Time for the handshake of a bond, and for the first frame of a channel.
pub(crate) const BOND_TIMEOUT: Duration = Duration::from_secs(2);
/// The time for the handshake of a bond after several have timed out.
pub(crate) const BOND_TIMEOUT_MAX: Duration = Duration::from_secs(16);
/// Wait between the end of the node's search and the bootstrap of a lone member, with the default bootstrap delay:
/// time for a concurrent advertisement to arrive. Also the interval at which a delayed bootstrap is reconsidered.
pub const MEETING: Duration = Duration::from_millis(400);
/// The time before each of the two checks that the node's record lists a group that was joined.
pub(crate) const LISTING_CHECK: Duration = Duration::from_millis(500);
/// Silence of a leader after which a follower probes it, and the time between probes, on a link without latency.
pub(crate) const LEADER_PROBE: Duration = Duration::from_millis(115);
/// Unanswered probes after which a follower suspects its leader.
pub(crate) const LEADER_PROBES: u32 = 3;
/// The maximum time that a slow response adds to the interval between leader probes.
pub(crate) const LEADER_PROBE_SLACK: Duration = Duration::from_millis(125);
/// How long a slow response keeps the interval between leader probes lengthened.
pub(crate) const LEADER_PROBE_MEMORY: Duration = Duration::from_secs(30);
/// How long a member may be silent after a roll call, on a link without latency: as long as a leader
/// may be before its followers suspect it.
pub(crate) const ROLL_CALL: Duration = LEADER_PROBE.saturating_mul(LEADER_PROBES + 1);
/// How long a member has to be healthy before it takes the vote or the leadership of a healthy one.
pub(crate) const STABLE_AFTER: Duration = Duration::from_secs(10);
/// How long a learner has to be healthy before it takes a vote only to spread the votes.
pub(crate) const SPREAD_AFTER: Duration = Duration::from_secs(30);
/// The least time between two such changes of one group.
pub(crate) const SPREAD_SPACING: Duration = Duration::from_secs(2);
/// A leader hands over to a voter if it is at least this many times as reluctant to lead.
pub(crate) const RELUCTANCE_FACTOR: u32 = 2;
/// The average time between two transfers with which a node balances its leaders.
pub(crate) const TRANSFER_SPACING: Duration = Duration::from_millis(20);
/// The proofs of death that a member keeps: more than the voters of a joint configuration.
pub(crate) const DEATHS: usize = 2 * VOTERS + 2;
/// The first and the longest wait before a member asks for proofs of death.
pub(crate) const INQUIRY_MIN: Duration = Duration::from_millis(250);
pub(crate) const INQUIRY_MAX: Duration = Duration::from_secs(8);
/// The most election timeouts that a candidate waits for one sync. With default timing, that is
/// longer than [`STORE_STALL`].
pub(crate) const CANDIDACY_TIMEOUTS: u32 = 4;
/// The longest time for which the steps of a healthy group skip its idle parts. It bounds the delay
/// if one of them depends on something that does not wake it.
pub(crate) const STEADY_FOR: Duration = Duration::from_secs(1);
/// How long after new entries a member confirms that it keeps up with the leader.
pub(crate) const LAG_PROBE: Duration = Duration::from_secs(1);
/// How long a member may lack a committed write and stay online, or three election timeouts if longer.
pub(crate) const LAG: Duration = Duration::from_secs(6);
/// How long a write to a member's log may be pending before the member goes offline.
pub(crate) const STORE_STALL: Duration = Duration::from_secs(5);
/// How long a redundancy check waits for the voters, or one election timeout if longer.
pub(crate) const REDUNDANCY_CHECK: Duration = Duration::from_secs(2);
/// Shortest time between two reports of a group's commit point.
pub(crate) const COMMIT_REPORT: Duration = Duration::from_millis(50);
/// Wait before a bond that ended, or was refused a few times, is tried again; doubles up to [`BOND_RETRY_MAX`].
pub const BOND_RETRY_MIN: Duration = Duration::from_millis(50);
/// The longest backoff before a bond is retried. A bond that lasted this long resets the backoff.
pub const BOND_RETRY_MAX: Duration = Duration::from_secs(1);
/// The maximum unsent bytes in a bond's channel: a window of entries, the largest command, and room
/// for heartbeats and votes. Beyond it the bond is closed.
pub const BOND_DEBT: u64 = APPEND_WINDOW as u64 + 2 * COMMAND_BYTES as u64;
/// The maximum runs of entries in one append message. Each counts as [`RUN_COST`] bytes in addition
/// to its payload.
pub(crate) const APPEND_RUNS: usize = APPEND_BYTES / RUN_COST + 1;
/// The overhead in bytes that is counted for each run of entries, in messages and in memory.
pub const RUN_COST: usize = 64;
/// The maximum size in bytes of an encoded command. Larger ones are refused at the caller.
pub const COMMAND_BYTES: usize = 8 * 1024 * 1024;
/// The maximum size in bytes of a command's result. A larger one is dropped, but the command stays
/// committed.
pub const ANSWER_BYTES: usize = COMMAND_BYTES;
/// The bytes of command results that a group keeps, also in snapshots, for callers whose member
/// skips their commands by installing a snapshot. The latest result is always kept.
pub const ANSWERS_BYTES: usize = 256 * 1024;
/// The maximum commands in flight per node and group.
pub const COMMANDS_IN_FLIGHT: u64 = 16 * 1024;
/// The maximum bytes of commands in flight, including length prefixes. One larger command may be
/// sent alone.
pub const COMMANDS_BYTES: u64 = 16 * 1024 * 1024;
/// Memory for further commands of one node in one group, which wait for room in that window. Each counts
/// with its encoding and 160 bytes. Writes beyond it fail.
pub const COMMANDS_QUEUED_BYTES: u64 = 512 * 1024 * 1024;
/// How long commands may be batched before sending, while they are fewer than those in flight.
pub const COMMANDS_HOLD: Duration = Duration::from_millis(1);
/// The commands per client id whose log indexes are remembered. It also bounds the span from the
/// oldest unresolved command to the last one sent.
pub const SESSION_WINDOW: u64 = COMMANDS_IN_FLIGHT;
/// The ranges of log indexes remembered per client id. A member that skips older commands by a
/// snapshot cannot report their outcome.
pub const SESSION_RANGES: usize = 1_024;
/// The number of log entries after which an unused client id expires.
pub(crate) const SESSION_IDLE: u64 = 4_000_000;
/// The maximum client ids per cluster. The least recently used one is evicted.
pub const SESSIONS: usize = 4_096;
/// The maximum client ids per peer, which registers a new one after each restart.
pub(crate) const SESSIONS_PER_PEER: usize = 16;
/// How long a member waits before it asks a leader again that refused its commands.
pub const COMMAND_RETRY: Duration = Duration::from_millis(50);
/// The maximum pending linearizable reads per node and group.
pub const GROUP_READS: usize = 64 * 1024;
/// The maximum bytes of entries that may be waiting to be written. Beyond it, a member accepts no
/// entries until its storage has caught up.
pub const STORE_BACKLOG_BYTES: usize = 64 * 1024 * 1024;
