//! Limits of Raft, snapshots, state machines and groups.

use core::time::Duration;

use super::SNAPSHOT_CHUNK;

// --- raft -------------------------------------------------------------------------------------

/// Voters in one set: what a peer may name.
pub const VOTERS: usize = 15;
/// Voters that a leader fills seats for, unless the group says otherwise.
pub const MAX_VOTERS: usize = 5;
/// Heartbeats of its leader that a follower misses, at least, before it asks for votes.
pub const BEATS: u32 = 3;
/// The longest heartbeat interval of a peer that others wait for: a longer one counts as this.
pub const HEARTBEAT: Duration = Duration::from_secs(60);
/// Bytes of entries in one message to a follower; one larger entry goes alone.
pub const APPEND_BYTES: usize = 256 * 1024;
/// Bytes of entries under way to one follower.
pub const APPEND_WINDOW: usize = 4 * 1024 * 1024;
/// Messages with entries under way to one follower: what comes meanwhile shares the next.
pub const APPENDS_IN_FLIGHT: usize = 64;
/// How long a leader waits for an entry that tells a member of a commit, before it does so by itself.
pub const COMMIT_WORD: Duration = Duration::from_millis(1);
/// Time between two messages to a voter that commits do not need, while they are less than [`COMMIT_WORD`] apart.
pub const SPARE_HOLD: Duration = Duration::from_millis(4);
/// Quick commits in a row from which entries wait like that; a short burst reaches all voters at once.
pub const SPARE_AFTER: u32 = 16;
/// Bytes of entries that a leader keeps before it refuses more, on top of three times its snapshot.
pub const LOG_BYTES: u64 = 256 * 1024 * 1024;
/// Linearizable reads that wait at one member.
pub const READS: usize = 16 * 1024;

// --- snapshots --------------------------------------------------------------------------------

/// Snapshot size from which the log has to outgrow the snapshot before the next one is taken. As the
/// default of `snapshot_after`, it selects that rule; any other value is a fixed upper bound.
pub const SNAPSHOT_AFTER_BYTES: u64 = 32 * 1024 * 1024;
/// Bytes of entries for which a small state is not written again. A member that joins applies them all:
/// some hundred thousand commands.
pub const SNAPSHOT_AFTER_LEAST_BYTES: u64 = 4 * 1024 * 1024;
/// How many times as long the log may grow while a member fetches the present snapshot, which a new
/// one would make it begin anew. The bytes of the snapshot come on top.
pub const SNAPSHOT_PATIENCE: u64 = 4;
/// Bytes of entries that a snapshot covers and that are kept nevertheless, for members that are only
/// a little behind, unless the group says otherwise.
pub const LOG_TAIL_BYTES: u64 = 4 * 1024 * 1024;
/// Bytes of this core's part of a snapshot: the sessions.
pub const SNAPSHOT_HEAD_BYTES: usize = 64 * 1024 * 1024;
/// Bytes of a snapshot that are asked for and not yet kept by the host. Fills a path of 1 Gbit/s and
/// 30 ms.
pub const FETCH_WINDOW: usize = 4 * 1024 * 1024;
/// Members from whom a snapshot is fetched at once.
pub const FETCH_SOURCES: usize = 8;
/// Silence after which a member is not asked for chunks any more. Any byte of it counts: no timeout
/// depends on the size of what is sent.
pub const FETCH_SILENCE: Duration = Duration::from_secs(5);
/// Chunks that one member may ask for before the first is on its way: its whole window.
pub const FETCH_ASKS: usize = FETCH_WINDOW / SNAPSHOT_CHUNK;
/// Chunks that are being read for others, of one group. Bounds what a slow disk makes us hold.
pub const CHUNK_READS: usize = 4;
/// Commands after which members compare what their machines hold.
pub const DIGEST_EVERY: u64 = 4_096;
/// Digests of one member's machine that wait for those of the others.
pub const DIGESTS: usize = 16;

// --- applying --------------------------------------------------------------------------------

/// Bytes of commands handed to the machine and not yet applied.
pub const APPLY_BYTES: usize = 4 * 1024 * 1024;
/// How long a machine applies commands before queries, and the other tasks of its thread, have their
/// turn. One command may take longer.
pub const APPLY_SLICE: Duration = Duration::from_millis(1);
/// State machines and queries of one process that work on threads at the same time; others wait.
pub const MACHINE_THREADS: usize = 256;

// --- threads ----------------------------------------------------------------------------------

/// Threads of one process on which what blocks is done at the same time, as long as it gets on. State machines
/// leave half of them to stores.
pub const BLOCKING_THREADS: usize = 2 * MACHINE_THREADS;
/// The most of them when it does not: a store on a disk that does not answer holds one.
pub const BLOCKING_THREADS_MOST: usize = GROUPS + BLOCKING_THREADS;
/// How often it is looked whether what waits for a thread gets one.
pub const BLOCKING_PATIENCE: Duration = Duration::from_millis(100);

// --- groups -----------------------------------------------------------------------------------

/// The encoded schema of a group's types. The parts of a type beyond it are not compared.
pub const SCHEMA_BYTES: usize = 32 * 1024;
/// Earlier versions of a collection's types that are tried to recognize data without a schema.
pub const SCHEMA_PREDECESSORS: usize = 128;

/// Groups that one node takes part in.
pub const GROUPS: usize = 4_096;
/// Members of one group with whom a node is bonded, or tries to.
pub const BONDS: usize = 1_024;
/// Time for the handshake of a bond, and for the first frame of a channel.
pub const BOND_TIMEOUT: Duration = Duration::from_secs(2);
/// Wait between the end of the node's search and the bootstrap of a lone member, with the default bootstrap delay:
/// time for a concurrent advertisement to arrive. Also the interval at which a delayed bootstrap is reconsidered.
pub const MEETING: Duration = Duration::from_millis(400);
/// Silence of a leader after which a follower probes it, and the time between probes, on a link without latency.
pub const LEADER_PROBE: Duration = Duration::from_millis(115);
/// Unanswered probes after which a follower suspects its leader.
pub const LEADER_PROBES: u32 = 3;
/// The most by which a slow response lengthens the time between probes.
pub const LEADER_PROBE_SLACK: Duration = Duration::from_millis(125);
/// How long a slow response does so.
pub const LEADER_PROBE_MEMORY: Duration = Duration::from_secs(30);
/// Shortest time between two reports of a group's commit point.
pub const COMMIT_REPORT: Duration = Duration::from_millis(50);
/// Wait before a bond that ended, or was refused a few times, is tried again; doubles up to [`BOND_RETRY_MAX`].
pub const BOND_RETRY_MIN: Duration = Duration::from_millis(50);
/// Longest wait before a bond is tried again. One that lived as long begins with the first.
pub const BOND_RETRY_MAX: Duration = Duration::from_secs(1);
/// Bytes handed to the channel of a bond and not yet drained: a window of entries, the largest command,
/// and room for heartbeats and votes. A member that does not take them is not bonded with any more.
pub const BOND_DEBT: u64 = APPEND_WINDOW as u64 + 2 * COMMAND_BYTES as u64;
/// Runs in one message to a follower: each counts as [`RUN_COST`] bytes besides its own.
pub const APPEND_RUNS: usize = APPEND_BYTES / RUN_COST + 1;
/// The cost of a run besides its bytes, in messages and in memory.
pub const RUN_COST: usize = 64;
/// One encoded command. Larger ones are refused at the caller.
pub const COMMAND_BYTES: usize = 8 * 1024 * 1024;
/// The answer to one command. A larger one is not told; the command is in force all the same.
pub const ANSWER_BYTES: usize = COMMAND_BYTES;
/// Answers that a group keeps, and puts into its snapshots, for callers whose member gets past their commands by one. The
/// last is kept however large it is.
pub const ANSWERS_BYTES: usize = 256 * 1024;
/// Commands of one node in one group without an outcome.
pub const COMMANDS_IN_FLIGHT: u64 = 16 * 1024;
/// Bytes of such commands, lengths included; one larger command may go alone.
pub const COMMANDS_BYTES: u64 = 16 * 1024 * 1024;
/// Memory for further commands of one node in one group, which wait for room in that window. Each counts
/// with its encoding and 160 bytes. Writes beyond it fail.
pub const COMMANDS_QUEUED_BYTES: u64 = 512 * 1024 * 1024;
/// How long commands may gather before they are sent, while they are fewer than those under way.
pub const COMMANDS_HOLD: Duration = Duration::from_millis(1);
/// Commands of one session whose places are remembered. Also the most from the first without an
/// outcome to the last that was sent.
pub const SESSION_WINDOW: u64 = COMMANDS_IN_FLIGHT;
/// Stretches of commands whose places a session remembers: beyond it the oldest are forgotten, and
/// a member that gets over them by a snapshot cannot say how they ended.
pub const SESSION_RANGES: usize = 1_024;
/// Entries of the log after which a session that nobody uses is over.
pub const SESSION_IDLE: u64 = 4_000_000;
/// Sessions of one lineage; the one that was used longest ago goes.
pub const SESSIONS: usize = 4_096;
/// Sessions of one peer in a lineage: it needs one for each of its lives that may still matter.
pub const SESSIONS_PER_PEER: usize = 16;
/// How long a member waits before it asks a leader again that refused its commands.
pub const COMMAND_RETRY: Duration = Duration::from_millis(50);
/// Linearizable reads of one node in one group that wait.
pub const GROUP_READS: usize = 64 * 1024;
/// Bytes of entries that a member has and its store has not written: with more, the member takes no
/// entries until the store has caught up.
pub const STORE_BACKLOG_BYTES: usize = 64 * 1024 * 1024;
