//! The events and actions of the groups core, and the inputs and outputs of a single group.

mod admin;
mod commands;
mod deletion;
mod limits;
mod machine;
mod node;
mod storage;

use alloc::{boxed::Box, collections::BTreeSet, string::String, vec::Vec};

use bytes::Bytes;

pub use self::{
    admin::{AdminInput, AdminOutput},
    commands::CommandInput,
    deletion::{DeletionInput, DeletionOutput},
    limits::{LimitsInput, LimitsOutput},
    machine::{MachineInput, MachineOutput, SessionState},
    node::{NodeInput, NodeOutput, SearchInput},
    storage::{CommitPoint, SetAside, StorageInput, StorageOutput},
};
use super::{
    Cursor, GroupConfig, Index, Loaded, MemberOptions, Notice, Rejection, Status, StoreFault,
};
pub use crate::streams::Env;
use crate::{
    Digest,
    ids::{ChannelId, GroupId, LinkId, PeerId, RequestId},
    links::DownReason,
    raft::{Lineage, LogIndex, Position, ReplicaId, Snapshot, Term, Ticket, Write},
    support::channels::ChannelEvent,
    wire::{CloseCode, Head},
};

/// An input event for [`GroupsCore`](super::GroupsCore).
#[derive(Clone, Debug)]
#[non_exhaustive]
#[allow(missing_docs, reason = "each variant describes its fields")]
pub enum CoreInput {
    /// A deadline may have passed.
    Timeout,
    /// A connection to a peer was established and admitted. `binding` is the TLS channel binding
    /// (RFC 9266), known only to the two ends. Proofs are bound to it.
    Connected { peer: PeerId, link: LinkId, binding: [u8; 32] },
    /// An admitted connection closed, together with all its channels.
    Disconnected { peer: PeerId },
    /// A peer's record was added, changed or removed.
    PeerChanged(PeerId),
    /// A peer opened a channel for a group.
    Accepted { peer: PeerId, channel: ChannelId },
    /// Bytes arrived on a channel.
    Data { channel: ChannelId, chunk: Bytes },
    /// The transport accepted bytes from a channel's send queue.
    Drained { channel: ChannelId, bytes: u32 },
    /// A channel closed.
    ChannelDown { channel: ChannelId, reason: DownReason },
    /// The driver has an input for one group.
    Input { group: GroupId, input: Input },
    /// The node is shutting down, and leaves all groups.
    Shutdown,
    /// The driver has an input for all groups.
    Node(NodeInput),
    /// The search for peers has made progress.
    Search(SearchInput),
}

impl CoreInput {
    /// Converts a channel event into an event of this core.
    pub(crate) fn of_channel(channel: ChannelId, event: ChannelEvent) -> Self {
        match event {
            ChannelEvent::Accepted(peer) => Self::Accepted { peer, channel },
            ChannelEvent::Data(chunk) => Self::Data { channel, chunk },
            ChannelEvent::Drained(bytes) => Self::Drained { channel, bytes },
            ChannelEvent::Down(reason) => Self::ChannelDown { channel, reason },
        }
    }
}

/// An action that [`GroupsCore`](super::GroupsCore) asks the links core, the driver or the node to perform.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "each variant describes its fields")]
pub enum CoreOutput {
    /// Asks the links core to keep a connection to this peer.
    Want(PeerId),
    /// Tells the links core that groups no longer need a connection to this peer.
    Unwant(PeerId),
    /// Asks the links core to open a channel.
    Open { link: LinkId, channel: ChannelId },
    /// Asks the links core to write to a channel.
    Write { channel: ChannelId, head: Head, body: Bytes },
    /// Asks the links core to close a channel.
    Close { channel: ChannelId, code: CloseCode },
    /// Passes one group's output to the driver.
    Output { group: GroupId, output: Output },
    /// Asks the driver to update a metric.
    Count(Counter),
    /// Tells the node, after [`CoreInput::Shutdown`], that all groups have been left.
    Left,
    /// Passes an output of all groups to the driver. It goes ahead of its step, like the
    /// [outputs of features](Output#order).
    Node(NodeOutput),
}

/// An input from the driver to one group.
///
/// Inputs are application requests, or results from storage and the state machine. The start
/// sequence and the answer to each [`Output`] are in `docs/internals/hosting-groups.md`.
#[derive(Clone, Debug)]
pub enum Input {
    // --- life ---
    /// Joins the group. This must be the first input: earlier ones are dropped.
    ///
    /// First list the group in the node's record ([`Draft::add_group`](crate::discovery::Draft::add_group))
    /// or in one of its zones. Otherwise the members do not find each other, and each bootstraps a
    /// cluster of its own ([`Notice::Unlisted`]).
    Join(Box<GroupConfig>),
    /// Sets whether this member may vote: true while a writer handle exists, false for readers.
    CanVote(bool),
    /// Replaces [`GroupConfig::options`].
    Options(MemberOptions),
    /// Leaves the group gracefully. Completes with [`Output::Closed`].
    Leave,

    // --- calls ---
    /// Submits commands, which must fit the current [`Output::Window`]. Completes with one or more
    /// [`Output::Outcome`]s, which cover every command once.
    Execute {
        /// The sequence number of the first command. A node numbers its commands in a group
        /// consecutively from 0.
        first: u64,
        /// The number of commands.
        count: u32,
        /// The length-prefixed commands ([`item`](crate::streams::item)).
        data: Bytes,
    },
    /// A linearizable read; ends with [`Output::ReadReady`] or [`Output::ReadFailed`].
    Read(u64),
    /// Transfers leadership to another voter.
    Transfer {
        /// The id of the request, which ends with [`Output::Reply`].
        request: RequestId,
        /// The member to lead, or `None` for the best one.
        to: Option<PeerId>,
    },
    /// Forces a recovery: continues in a new lineage without voters that are permanently lost.
    Recover {
        /// The id of the request, which ends with [`Output::Reply`].
        request: RequestId,
        /// The voters that are permanently lost.
        gone: BTreeSet<PeerId>,
    },
    /// Resolves a split brain by discarding this lineage in favour of another.
    Yield {
        /// The id of the request, which ends with [`Output::Reply`].
        request: RequestId,
        /// The lineage that survives.
        to: Lineage,
    },

    // --- storage ---
    /// Storage was opened, at startup or after [`Output::Wipe`], and its boot number incremented.
    ///
    /// **First restore the state machine** from the snapshot at the base of the log, or make it
    /// empty if there is none. No [`Output::Install`] asks for that: the core applies the entries
    /// after the snapshot, and cannot tell that a restore is missing.
    Loaded(Box<Loaded>),
    /// Storage is unusable. [`Damaged`](StoreFault::Damaged) storage counts as empty, and
    /// [`Output::Wipe`] follows. [`Failed`](StoreFault::Failed) storage keeps its data: the driver
    /// reopens it until that succeeds, repeats the unsynced writes, and reports them as usual.
    StoreFailed(StoreFault),
    /// A write is durable. Every write is reported, in any order, except that writes from before an
    /// [`Output::Wipe`] must not be reported after its [`Loaded`](Self::Loaded).
    Persisted(Ticket),

    // --- the state machine ---
    /// The state machine has applied all entries up to this log index.
    Applied(LogIndex),
    /// The state machine has reached the [`Output::Barrier`] with this id.
    BarrierReached(u64),
    /// The state machine failed and applies no further commands.
    MachineFailed {
        /// The log index at which it failed.
        at: LogIndex,
        /// The state machine's error message.
        what: String,
    },
    /// The digest of the state machine's state, in response to [`Output::TakeDigest`].
    StateDigest {
        /// The log index of the last applied entry.
        at: LogIndex,
        /// The digest of the state at that index.
        digest: Digest,
    },

    // --- snapshots ---
    /// The snapshot requested by [`Output::TakeSnapshot`] is complete, and durable if there is storage.
    /// It stays readable until another replaces it.
    SnapshotTaken {
        /// The part of the log that the snapshot covers.
        snapshot: Box<Snapshot>,
        /// The size of the snapshot in bytes.
        bytes: u64,
        /// The digest of the snapshot's bytes ([`SnapshotDigest`](super::SnapshotDigest)).
        digest: Digest,
    },
    /// The snapshot requested by [`Output::TakeSnapshot`] could not be taken. Nothing changed.
    SnapshotFailed(LogIndex),
    /// A chunk that [`Output::ReadChunk`] asked for; `None` if it cannot be read.
    Chunk {
        /// The id of the read request.
        read: u64,
        /// The contents of the chunk.
        data: Option<Bytes>,
    },
    /// One [`Output::FetchChunk`] was stored, so there is room for another.
    ChunkKept,
    /// Storage or the state machine refused the snapshot that is being fetched.
    FetchFailed(String),
    /// [`Output::Install`] succeeded: the state machine was restored. The snapshot is staged if
    /// there is storage, and can be read like one taken locally.
    Installed(LogIndex),
    /// [`Output::Install`] failed. The state machine is unchanged.
    InstallFailed {
        /// The last entry of the snapshot.
        last: LogIndex,
        /// The reason for the failure.
        why: InstallFault,
    },

    // --- features ---
    /// An input about local commands.
    Commands(CommandInput),
    /// An input for a feature of storage.
    Storage(StorageInput),
    /// A request of the state machine.
    Machine(MachineInput),
    /// An input about disk space or memory.
    Limits(LimitsInput),
    /// An input about deletion. Needs [`Abilities::DELETION`](crate::discovery::Abilities::DELETION).
    Deletion(DeletionInput),
    /// A request of an operator or a handle.
    Admin(AdminInput),
}

/// Why a snapshot was not installed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InstallFault {
    /// The received bytes do not match the snapshot's digest.
    #[error("the received snapshot does not match its checksum")]
    Digest,
    /// The state machine or storage refused the snapshot.
    #[error("the snapshot was refused: {0}")]
    Refused(String),
}

/// An output from one group to the driver.
///
/// `Apply`, `Outcome`, `ReadReady`, `TakeDigest`, `TakeSnapshot`, `Install`, `Barrier` and `Reset`
/// concern the state machine. The driver must execute them sequentially, in the order in which they
/// are emitted, except that a barrier follows the other outputs of its step.
///
/// This enum and the nested ones are exhaustive, so that a driver that forgets an output fails to
/// compile. Each nested enum says which drivers may ignore it.
///
/// # Order
/// The nested outputs and `Barrier` precede the other outputs of their step. So a driver has the
/// tracing spans before their commands, and a tombstone before its `Wipe`.
#[derive(Clone, Debug)]
pub enum Output {
    // --- storage ---
    /// Persist a write and report [`Input::Persisted`]. An empty write syncs the earlier outputs,
    /// or tests whether storage has recovered.
    Persist {
        /// The id of the write.
        ticket: Ticket,
        /// The changes to write.
        write: Box<Write>,
    },
    /// Store a replica's boot number, unless a higher one is stored. It must be durable together
    /// with the next write. The core also keeps marks of its own under reserved replica ids.
    RememberBoot {
        /// The replica id.
        replica: ReplicaId,
        /// The replica's latest boot number.
        boot: u64,
    },
    /// Erase storage and recreate it with a new replica id, then report [`Input::Loaded`]. If a
    /// notice in the same step reported corruption or a rollback, quarantine the files instead.
    Wipe,

    // --- the state machine, in order ---
    /// Apply these commands, then report [`Input::Applied`] with [`Applying::through`]. The core
    /// waits once [`APPLY_BYTES`](crate::limits::APPLY_BYTES) are unreported.
    Apply(Applying),
    /// The outcome of local commands. Committed commands are reported after their `Apply`.
    Outcome {
        /// The sequence number of the first command.
        first: u64,
        /// The number of commands.
        count: u32,
        /// The outcome shared by these commands.
        outcome: Outcome,
    },
    /// The linearizable read with this id may be served: all earlier commands were dispatched.
    ReadReady(u64),
    /// The linearizable read with this id failed.
    ReadFailed(u64),
    /// Take a snapshot of the current state: `head`, followed by the state machine's own data.
    /// Stage it in storage, and report [`Input::SnapshotTaken`] or [`Input::SnapshotFailed`].
    TakeSnapshot {
        /// The part of the log that the snapshot covers. No entry after `last` has been applied.
        snapshot: Box<Snapshot>,
        /// The snapshot header, which holds this core's own state.
        head: Bytes,
    },
    /// Compute a digest of the state after all commands dispatched so far, and report
    /// [`Input::StateDigest`]. Only emitted if [`GroupConfig::digests`] is set.
    TakeDigest(LogIndex),
    /// Restore the state machine from the fetched snapshot, and stage the snapshot in storage.
    /// [`Input::Installed`] is followed by a [`Persist`](Self::Persist) with a reset or by a
    /// [`Compact`](Self::Compact), which makes the snapshot the base of the log.
    Install {
        /// The part of the log that the snapshot covers.
        snapshot: Box<Snapshot>,
        /// The length of the snapshot header in bytes.
        head: u32,
        /// The size of the whole snapshot.
        bytes: u64,
        /// The expected digest ([`SnapshotDigest`](super::SnapshotDigest)). The driver verifies it
        /// before changing anything.
        digest: Digest,
    },
    /// Report [`Input::BarrierReached`] with this id once the state machine has processed all outputs
    /// so far, **including the later ones of this step**.
    /// The member is online only while its state machine keeps up with them (GRP-71).
    Barrier(u64),
    /// Reset the state machine, because its log was discarded. If it cannot be reset
    /// ([`GroupConfig::restartable`]), it serves no reads until the group is rejoined.
    Reset,

    // --- snapshots ---
    /// Make the staged snapshot, which ends at this position, the base of the stored log
    /// ([`Stored::compact`](crate::raft::Stored::compact)).
    Compact(Position),
    /// Read a chunk of the snapshot that ends at `last`, and report [`Input::Chunk`].
    ReadChunk {
        /// The id of the read request.
        read: u64,
        /// The last entry of the snapshot.
        last: LogIndex,
        /// The number of the chunk, of [`SNAPSHOT_CHUNK`](crate::limits::SNAPSHOT_CHUNK) bytes.
        chunk: u64,
    },
    /// Start storing a snapshot that is being fetched, and discard any partial earlier one.
    FetchBegin {
        /// The part of the log that the snapshot covers.
        snapshot: Box<Snapshot>,
        /// The size of the whole snapshot.
        bytes: u64,
    },
    /// Store the next chunk of the snapshot being fetched, and report [`Input::ChunkKept`]. Chunks
    /// arrive in order, and at most [`FETCH_WINDOW`](crate::limits::FETCH_WINDOW) bytes are
    /// unacknowledged.
    FetchChunk(Bytes),
    /// Discard the partially fetched snapshot, which is no longer needed.
    FetchCancel,

    // --- calls ---
    /// The leader appended local commands. They are not committed yet, and may still be lost. An
    /// outcome follows.
    Taken {
        /// The sequence number of the first command.
        first: u64,
        /// The number of commands.
        count: u32,
        /// The index that the first command will have if it is committed there.
        index: Index,
    },
    /// Flow control: the cumulative limits on what the driver may submit.
    Window {
        /// The total number of commands since joining.
        commands: u64,
        /// The total bytes of commands, including their length prefixes.
        bytes: u64,
    },
    /// An operator request completed.
    Reply {
        /// The request's id.
        request: RequestId,
        /// The result of the request.
        result: Result<(), OperatorError>,
    },

    // --- what handles see ---
    /// The status changed.
    Status(Box<Status>),
    /// The position of the last command in the log changed.
    LogPosition(Cursor),
    /// An event that the operator should know about.
    Notice(Notice),
    /// This member has left the group. No further outputs follow.
    Closed,

    // --- features ---
    /// An output for a feature of storage.
    Storage(StorageOutput),
    /// An output for a feature of the state machine.
    Machine(MachineOutput),
    /// An output about disk space or memory.
    Limits(LimitsOutput),
    /// An output about the deletion of the group.
    Deletion(DeletionOutput),
    /// An output for monitoring, or for a released member.
    Admin(AdminOutput),
}

macro_rules! nest {
    ($outer:ident: $($variant:ident($inner:ident)),*) => {$(
        impl From<$inner> for $outer {
            fn from(inner: $inner) -> Self {
                Self::$variant(inner)
            }
        }
    )*};
}

nest!(Input: Commands(CommandInput), Storage(StorageInput), Machine(MachineInput));
nest!(Input: Limits(LimitsInput), Deletion(DeletionInput), Admin(AdminInput));
nest!(Output: Storage(StorageOutput), Machine(MachineOutput), Limits(LimitsOutput));
nest!(Output: Deletion(DeletionOutput), Admin(AdminOutput));
nest!(CoreInput: Node(NodeInput), Search(SearchInput));
nest!(CoreOutput: Node(NodeOutput));

/// A batch of committed commands for the state machine to apply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applying {
    /// The term in which the commands were appended.
    pub term: Term,
    /// The log index of the first command.
    pub entry: LogIndex,
    /// The command index of the first command.
    pub first: Index,
    /// The number of commands.
    pub count: u32,
    /// The length-prefixed commands, or nothing if `void` is set.
    pub data: Bytes,
    /// True if the commands consume indexes but are not applied, because their client id had
    /// expired or they were abandoned.
    pub void: bool,
}

impl Applying {
    /// Returns the log index of the last command.
    #[must_use]
    pub const fn through(&self) -> LogIndex {
        LogIndex(self.entry.0 + self.count as u64 - 1)
    }

    /// Returns how much this batch counts towards [`APPLY_BYTES`](crate::limits::APPLY_BYTES),
    /// unless it is void.
    #[doc(hidden)]
    #[must_use]
    pub const fn cost(&self) -> usize {
        cost(self.data.len())
    }
}

/// Returns how much a batch of `bytes` counts towards [`APPLY_BYTES`](crate::limits::APPLY_BYTES),
/// including a fixed overhead.
pub(super) const fn cost(bytes: usize) -> usize {
    bytes + 64
}

/// The outcome of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The command is committed and has been applied on this member.
    Committed {
        /// The index of the command, or of the first command of a batch.
        index: Index,
    },
    /// The command was not applied and never will be.
    Rejected(Rejection),
    /// The command may have been, or may still be, applied.
    Unknown,
}

/// Why an operator's request was refused. Nothing changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum OperatorError {
    /// Only the leader can carry out the request.
    #[error("this member is not the leader; retry on the leader")]
    NotLeader,
    /// The given peer is not a connected voter that could become leader.
    #[error("{0} is not a connected voter that could take over leadership")]
    NotAVoter(PeerId),
    /// A voter that was listed as lost is still connected.
    #[error("{0} is still connected; nothing changed: retire it, or stop it and retry")]
    NotGone(PeerId),
    /// A voter is unreachable but was not listed as lost.
    #[error(
        "voter {0} is unreachable but not listed as lost; nothing changed: start it or list it"
    )]
    NotLinked(PeerId),
    /// The given member has a more up-to-date log. Recover on that member.
    #[error("member {0} has a more up-to-date log; recover on that member")]
    BehindAnother(PeerId),
    /// There is nothing to recover: this member has no log, or the group has a leader.
    #[error("there is nothing to recover: this member has no log, or the group has a leader")]
    NothingToRecover,
    /// This member knows of no split brain with the given lineage.
    #[error("this member knows of no split brain with the given cluster (lineage)")]
    NoConflict,
    /// The request timed out, but may still take effect.
    #[error("the request timed out, and may still take effect")]
    TimedOut,
    /// This member has left the group.
    #[error("this member has left the group")]
    Closed,
    /// The request needs a quorum.
    #[error(
        "the group has no quorum: restart the missing voters, or run `mosaik recover` if they are permanently lost"
    )]
    NoQuorum,
    /// The snapshot that a recovery starts from could not be written.
    #[error(
        "the snapshot for the recovery could not be written; nothing changed: check the disk and retry"
    )]
    SnapshotFailed,
    /// A member lacks an ability that the request needs, because of its version or its driver.
    #[error("member {0} runs an older version of mosaik; nothing changed: upgrade it and retry")]
    Outdated(PeerId),
    /// A voter is unreachable, and may run a version that does not support the feature.
    #[error(
        "voter {0} is unreachable, so its version is unknown; nothing changed: start or remove it and retry"
    )]
    VersionUnknown(PeerId),
    /// The request needs a member that may write.
    #[error("this member is read-only; nothing changed: retry on a writer")]
    ReadOnly,
    /// The group has a second cluster, which the request would not reach.
    #[error("the group is in a split brain; nothing changed: resolve it with `mosaik yield` first")]
    SplitBrain,
    /// The group might not survive the loss of a voter, or this member is not online.
    #[error("{}", super::health::not_redundant(*voters, missing))]
    NotRedundant {
        /// The number of voters.
        voters: usize,
        /// The voters that did not show in time that they store entries.
        missing: Vec<PeerId>,
    },
    /// The state machine has no snapshots, so its log cannot be compacted.
    #[error("this state machine has no snapshots; nothing changed: implement `SnapshotMachine`")]
    NoSnapshots,
    /// The snapshot of a compaction could not be taken or written.
    #[error(
        "cannot write a snapshot; nothing changed: it needs as much free disk space as the content, \
         so free some or remove entries, and see the log for other causes"
    )]
    CompactionFailed,
    /// A deletion would not reach the group's data, because other nodes have the group closed.
    #[error("{}", super::health::not_open(group, peers))]
    #[non_exhaustive]
    NotOpen {
        /// The name or the short id of the group.
        group: String,
        /// The nodes that have to open it.
        peers: Vec<PeerId>,
    },
}

/// A metric update from a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Counter {
    /// The number of connected members of this group changed to the given value.
    Bonds(GroupId, usize),
    /// This node refused a member's handshake with the given code.
    BondRefused(GroupId, CloseCode),
    /// A peer violated the group protocol.
    Violation(GroupId),
    /// This member started an election.
    Election(GroupId),
    /// The known leader changed.
    LeaderChanged(GroupId),
    /// A frame of this many bytes was sent.
    Sent(GroupId, u32),
    /// A frame of this many bytes was received.
    Received(GroupId, u32),
    /// A snapshot was fetched.
    SnapshotFetched(GroupId),
}
