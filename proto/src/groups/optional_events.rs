//! Optional inputs ([`Fact`]) and outputs ([`Report`]) exchanged between groups and the driver.
//!
//! A group replicates without them, but a feature that uses one is unsafe if the driver ignores it:
//! a deletion needs its tombstone stored, for example. `docs/internals/hosting-groups.md` says which
//! feature needs which. Unlike `Input` and `Output`, these enums can gain variants.

use alloc::{collections::BTreeSet, string::String, sync::Arc, vec::Vec};
use core::time::Duration;

use bytes::Bytes;

use super::{DeletedLease, DeletionClaim, Index, ProcessId, Schema, StoreFault, Tombstone};
pub use crate::discovery::MissingSeeds;
use crate::{
    admission::{ContentSize, EntryCounter, MemberRoom, NodeRoom},
    collections::Session,
    discovery::{
        Abilities, SearchObstacles,
        known_data::{KnownStore, StoreRole, StoreTag},
    },
    ids::{GroupId, PeerId, RequestId, UniqueId},
    raft::{Lineage, LogIndex, Position, Run},
    time::Instant,
    trace::Spans,
};

/// An input for an optional feature, passed as [`CoreInput::Fact`](super::CoreInput::Fact).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Fact {
    /// The node is searching its address sources (true), or has finished and has heard from the
    /// peers that it found (false). No group bootstraps during the search (GRP-56). If the driver
    /// never reports this, groups wait for the full bootstrap delay.
    Looking(bool),
    /// The node has not reached enough of its configured seeds, or has done so (`None`). No group
    /// bootstraps while seeds are missing (GRP-56).
    AwaitingSeeds(Option<MissingSeeds>),
    /// A peer has begun or ceased to refuse this node, which may change a status (GRP-99).
    Refusals,
    /// What may hide a cluster from the search. It delays a bootstrap (GRP-162).
    Obstacles(SearchObstacles),
    /// The processes of this host that run, and do not answer. A bootstrap awaits them (GRP-182).
    SilentProcesses(BTreeSet<PeerId>),
    /// The seeds have shown that the network was founded (DISC-82).
    Founded,
    /// Sets the options of this member. Takes effect any time after [`Input::Join`](super::Input::Join).
    Options {
        /// The id of the group.
        group: GroupId,
        /// The new options.
        options: MemberOptions,
    },
    /// The last [`Report::Committed`] that the driver stored, passed back after
    /// [`Input::Loaded`](super::Input::Loaded). Ignored unless the log contains that entry
    /// (GRP-64).
    Committed {
        /// The id of the group.
        group: GroupId,
        /// The stored commit point.
        point: CommitPoint,
    },
    /// The operator removes an unreachable voter. Works on any member, and needs a quorum (GRP-63).
    RemoveVoter {
        /// The id of the group.
        group: GroupId,
        /// The id of the request, which ends with [`Output::Reply`](super::Output::Reply).
        request: RequestId,
        /// The voter to remove.
        peer: PeerId,
    },
    /// The state machine asks whether a writer is alive, and gets a [`Report::Silence`] (COL-05).
    Probe {
        /// The id of the group.
        group: GroupId,
        /// The writer to probe.
        peer: PeerId,
    },
    /// The number of this process's [session](crate::collections::Session) in a group. The other
    /// members then end the sessions of its earlier processes (COL-18).
    Session {
        /// The id of the group.
        group: GroupId,
        /// The number of the session that owns this process's ephemeral entries.
        number: [u8; 8],
    },
    /// Asks whether the group can lose any one voter, counting only those that store something
    /// after this request (GRP-73). Before the first command, it asks for three such writers.
    CheckRedundancy {
        /// The id of the group.
        group: GroupId,
        /// The id of the request, which ends with [`Output::Reply`](super::Output::Reply).
        request: RequestId,
    },
    /// The response to a [`Report::Barrier`].
    BarrierReached {
        /// The id of the group.
        group: GroupId,
        /// The id of the barrier.
        barrier: u64,
    },
    /// Asks the leader to skip command indexes, so that later commands get higher ones than `index`
    /// (STORE-36). The reply comes when the entry is appended, not when it is committed.
    SkipPast {
        /// The id of the group.
        group: GroupId,
        /// The id of the request, which ends with [`Output::Reply`](super::Output::Reply).
        request: RequestId,
        /// The last index to skip.
        index: Index,
    },
    /// Asks whether all voters and connected members are known to have these abilities (QUE-21).
    CheckAbilities {
        /// The id of the group.
        group: GroupId,
        /// The id of the request, which ends with [`Output::Reply`](super::Output::Reply).
        request: RequestId,
        /// The abilities that a command will require.
        abilities: Abilities,
    },
    /// Sets the abilities that a member needs to read the log and the snapshots. The log is not
    /// replicated to members that lack one (COL-15, QUE-21).
    RequireAbilities {
        /// The id of the group.
        group: GroupId,
        /// All required abilities.
        abilities: Abilities,
    },
    /// An input about deleting a group or a part of its state. Needs
    /// [`Abilities::DELETION`].
    Deletion {
        /// The id of the group.
        group: GroupId,
        /// The input for that group.
        input: DeletionInput,
    },
    /// Tombstones that the driver has stored. Report them before joining any group, and again
    /// whenever the driver has deleted a store that was not open (GRP-116).
    Tombstones(Vec<Tombstone>),
    /// The [`Report::IndexFloors`] that the driver has stored. Report them before joining any group.
    #[doc(hidden)]
    IndexFloors(Vec<DeletionClaim>),
    /// This member's previous storage was quarantined because it was damaged or rolled back. Report
    /// this before each [`Input::Loaded`](super::Input::Loaded) while the files exist. The member
    /// then does not bootstrap a new cluster (GRP-10).
    SetAside {
        /// The group that the storage belonged to.
        group: GroupId,
        /// The location and last known index of the quarantined storage.
        store: SetAside,
    },
    /// This member's storage is a copy of a directory that may have received more writes. Report
    /// this before [`Input::Loaded`](super::Input::Loaded), at the copy's first start. The member
    /// then votes only once it has caught up or all voters are connected (GRP-93).
    Copied {
        /// The id of the group.
        group: GroupId,
    },
    /// The driver responds to [`Report::ReadLog`], and keeps every stored entry until
    /// [`Report::LogReleased`]. The member then keeps only a tail of its log in memory (GRP-102).
    /// Report this before each [`Input::Loaded`](super::Input::Loaded).
    LogOnDisk {
        /// The id of the group.
        group: GroupId,
        /// The bytes of entries to keep in memory, usually
        /// [`LOG_MEMORY_BYTES`](crate::limits::LOG_MEMORY_BYTES).
        tail: u64,
        /// The [weights](crate::raft::Log::unloaded_weights) of the runs that the driver has
        /// [unloaded](crate::raft::Log::unload) from the log that it reports next.
        weights: Vec<u64>,
    },
    /// The response to a [`Report::ReadLog`].
    LogRead {
        /// The id of the group.
        group: GroupId,
        /// The id of the read.
        read: u64,
        /// At least the first entry, verified against its checksum, or why it cannot be read.
        result: Result<Vec<Run>, StoreFault>,
    },
    /// Registers the legacy id ([`GroupKey::group_id`](super::GroupKey::group_id)) under which
    /// a store of the group may be listed, and which our peer record also lists (GRP-01). Report this
    /// before joining. It is forgotten when the group is left.
    FormerId {
        /// The current id of the group.
        group: GroupId,
        /// The legacy id.
        former: GroupId,
    },
    /// Registers the schema of a group whose types can change between deployments. Members with
    /// other versions of the types know the group as `family`, which our peer record also lists
    /// (GRP-81). Report this before joining.
    Schema {
        /// The id of the group.
        group: GroupId,
        /// The id that all versions of the types share.
        family: GroupId,
        /// The schema of this member's version of the types.
        schema: Arc<Schema>,
    },
    /// The layout of this member's commands, directly after joining, and then the layouts that its
    /// store has recorded, before that is reported as loaded (GRP-85).
    #[doc(hidden)]
    Layouts {
        /// The id of the group.
        group: GroupId,
        /// The layouts, beginning with that of this program.
        layouts: crate::internal::LayoutHistory,
    },
    /// The state machine has deleted data that must also leave the disk (GRP-134).
    #[doc(hidden)]
    DataDeleted {
        /// The id of the group.
        group: GroupId,
    },
    /// The approximate size that a snapshot of the state machine would have. Compaction follows it
    /// (GRP-109). Report it when it changes noticeably.
    LiveSize {
        /// The id of the group.
        group: GroupId,
        /// The size in bytes.
        bytes: u64,
        /// True if this is the state of a snapshot that was just begun or restored. Report each of
        /// those, before the input that completes it.
        at_snapshot: bool,
    },
    /// The disk space that this member's storage can still use, including what it has written of a
    /// snapshot (GRP-111).
    Room {
        /// The id of the group.
        group: GroupId,
        /// The space in bytes.
        bytes: u64,
    },
    /// MEM-28: the member has to free applied entries.
    #[doc(hidden)]
    EvictTail {
        /// The id of the group.
        group: GroupId,
        /// The bytes of [`Report::EvictableTail`] that it may keep.
        keep: u64,
    },
    /// The memory that this member has left. The driver gets [`Report::MembersMemory`] (MEM-04).
    #[doc(hidden)]
    Memory {
        /// The id of the group.
        group: GroupId,
        /// The room, or `None` without a limit.
        room: Option<NodeRoom>,
    },
    /// The member runs jobs of a queue from now on, so its memory may limit writes (MEM-36).
    #[doc(hidden)]
    Worker {
        /// The id of the group.
        group: GroupId,
    },
    /// The size of the state machine. Report it before each [`Fact::BarrierReached`], and for each
    /// snapshot like [`Fact::LiveSize`] (MEM-19).
    #[doc(hidden)]
    Content {
        /// The id of the group.
        group: GroupId,
        /// The live size and the number of entries.
        size: ContentSize,
        /// True if this is the state of a snapshot that was just begun or restored.
        at_snapshot: bool,
    },
    /// The memory ran out while a fetched snapshot was restored. Report this before the
    /// [`Input::InstallFailed`](super::Input::InstallFailed) (MEM-21).
    #[doc(hidden)]
    RestoreAborted {
        /// The id of the group.
        group: GroupId,
        /// The room for rewrites before the restore.
        room: u64,
    },
    /// Asks for a snapshot on all members. The reply comes when this member's is durable (GRP-110).
    Compact {
        /// The id of the group.
        group: GroupId,
        /// The id of the request, which ends with [`Output::Reply`](super::Output::Reply).
        request: RequestId,
    },
    /// A file of this member's storage is corrupt. The member takes a snapshot by itself if it can,
    /// and then emits [`Report::RewriteLog`] (STORE-80).
    Repair {
        /// The id of the group.
        group: GroupId,
    },
    /// Like [`Input::Recover`](super::Input::Recover) on a member that waits for lost data, but the
    /// driver has a part of that data. If the request succeeds, [`Report::Salvage`] follows (STORE-86).
    Salvage {
        /// The id of the group.
        group: GroupId,
        /// The id of the request, which ends with [`Output::Reply`](super::Output::Reply).
        request: RequestId,
    },
    /// The boot number of the next [`Input::Loaded`](super::Input::Loaded) is not durable, because
    /// the disk is full. Report that failure too. The member serves local reads, and connects to
    /// no other until a write is durable, which the boot number must precede (GRP-112).
    BootPending {
        /// The id of the group.
        group: GroupId,
    },
    /// Attaches tracing spans to local commands (TRC-04). Report this before their
    /// [`Input::Execute`](super::Input::Execute).
    Spans {
        /// The id of the group.
        group: GroupId,
        /// The spans, keyed by the driver's command sequence numbers.
        spans: Spans,
    },
    /// Gives local commands earlier deadlines than `command_timeout`, after which no leader appends
    /// them (GRP-159). Report this just before their [`Input::Execute`](super::Input::Execute).
    Deadlines {
        /// The id of the group.
        group: GroupId,
        /// The driver's sequence number of each command, and its deadline.
        deadlines: Vec<(u64, Instant)>,
    },
    /// The caller of a local command has left, so its deadline is now (GRP-159). Report this after
    /// its [`Input::Execute`](super::Input::Execute).
    Abandoned {
        /// The id of the group.
        group: GroupId,
        /// The driver's sequence number of the command.
        command: u64,
    },
    /// The caller of local commands has stopped waiting, so they wait for no leader and are not sent
    /// again (GRP-199). This may precede their [`Input::Execute`](super::Input::Execute).
    Dropped {
        /// The id of the group.
        group: GroupId,
        /// The driver's sequence numbers of the commands.
        commands: Vec<u64>,
    },
    /// Holds, revises or releases local commands (COL-55).
    #[doc(hidden)]
    Hold {
        /// The id of the group.
        group: GroupId,
        /// What to do.
        hold: super::commands::hold::Hold,
    },
    /// The id of this run of the node. The driver responds to [`Report::CheckProcess`]. Report this
    /// before joining any group (GRP-140).
    Process(ProcessId),
    /// The response to a [`Report::CheckProcess`], if that run has certainly ended.
    ProcessEnded {
        /// The key of the node.
        peer: PeerId,
        /// The run that has ended.
        process: ProcessId,
    },
    /// The driver responds to [`Report::RepeatSearch`], so automatic recoveries wait for that (GRP-172).
    RepeatsSearch,
    /// The number of [`Report::ConfirmSeeds`] that enough seeds have answered. Once this is
    /// reported, each bootstrap waits for a further one (GRP-174).
    SeedsConfirmed(u64),
    /// The time that the node's shutdown has left. A handover that makes progress may use it instead
    /// of the default `leave_timeout` (GRP-24).
    LeaveWithin(Duration),
    /// The process is about to end. Every group closes in this step, and says so to its members.
    LeaveNow,
    /// The last handle of a member in memory was dropped. The response is [`Report::Kept`] or
    /// [`Report::Dispensable`] (GRP-147).
    #[doc(hidden)]
    Released {
        /// The id of the group.
        group: GroupId,
    },
    /// A released member has a handle again.
    #[doc(hidden)]
    Reopened {
        /// The id of the group.
        group: GroupId,
    },
    /// The state machine removes entries of a session that has timed out. The command is dropped unless
    /// this member leads, and no leader can have confirmed the session within its timeout (COL-34).
    EndSession {
        /// The id of the group.
        group: GroupId,
        /// The session of another member.
        session: Session,
        /// The encoded command, without a length prefix.
        removal: Bytes,
    },
    /// The leases that the driver has found after a [`Report::ReplicaDeleted`], or has stored (GRP-149).
    DeletedLeases(Vec<DeletedLease>),
    /// The last [`Report::KnownStores`] that the driver has stored. Report it before joining any group.
    KnownStores(Vec<KnownStore>),
}

/// The content of a [`Fact::Deletion`]. Requests end with [`Output::Reply`](super::Output::Reply).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DeletionInput {
    /// Deletes the group on all its members. Works on any writer, and needs a quorum (GRP-114).
    Delete(RequestId),
    /// Asks whether this member may write, and no member is known to lack support for deletion.
    Check(RequestId),
    /// Fails with [`NotOpen`](super::OperatorError::NotOpen) if closed stores keep this member from
    /// the group's data (GRP-132).
    #[doc(hidden)]
    CheckOpen(RequestId),
    /// Pings a member, and fails with [`TimedOut`](super::OperatorError::TimedOut) unless it responds
    /// within a second (GRP-136).
    #[doc(hidden)]
    Ping(RequestId, PeerId),
    /// The log holds deletions of parts of the state. Until this member discards its replica, it does
    /// not replicate to members that do not support deletion (COL-15).
    Require,
    /// One of this peer's [`Report::DeletionClaims`], whose tag is that of the group (GRP-118).
    Claim(PeerId, DeletionClaim),
}

/// An output for an optional feature, emitted as [`CoreOutput::Report`](super::CoreOutput::Report).
///
/// Some arrive unrequested. A driver may ignore those of features that it does not use; they are
/// listed in `docs/internals/hosting-groups.md`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Report {
    /// The tracing spans of commands that are about to be applied (TRC-04).
    Spans {
        /// The id of the group.
        group: GroupId,
        /// The spans, keyed by command index.
        spans: Spans,
    },
    /// Asks for a [`Fact::LogRead`] with durable entries. Needs [`Fact::LogOnDisk`].
    ReadLog {
        /// The id of the group.
        group: GroupId,
        /// The id of the read.
        read: u64,
        /// The first entry to read.
        from: LogIndex,
        /// The last entry that may be read.
        to: LogIndex,
        /// The size in bytes at which to stop reading.
        bytes: u64,
    },
    /// The driver may delete these entries once a snapshot covers them. Needs [`Fact::LogOnDisk`].
    LogReleased {
        /// The id of the group.
        group: GroupId,
        /// The last entry that will not be read again.
        through: LogIndex,
    },
    /// MEM-28: the memory of the applied entries that a member with a memory limit could free.
    EvictableTail {
        /// The id of the group.
        group: GroupId,
        /// The memory in bytes.
        bytes: u64,
    },
    /// The response to a [`Fact::Repair`]. The driver replaces the files of the log after all earlier
    /// outputs. It need not keep the entries that the snapshot covers.
    RewriteLog {
        /// The id of the group.
        group: GroupId,
        /// The lineage of the log.
        lineage: Lineage,
        /// The entries that are in memory, in order. Any others have to be read from the old files.
        runs: Vec<Run>,
    },
    /// The response to a [`Fact::Salvage`]. Instead of the [`Output::Wipe`](super::Output::Wipe) of the
    /// same step, the driver stores a [successor](super::Restore::into_successor) of the lost log, and
    /// loads that.
    Salvage {
        /// The id of the group.
        group: GroupId,
    },
    /// Precedes a [`Report::Deleted`] if an [`Output::Reset`](super::Output::Reset) follows. The driver
    /// looks for the holders of locks before it resets the state machine.
    ReplicaDeleted {
        /// The id of the group.
        group: GroupId,
        /// True if the log has every command, and the deletion is recent. Otherwise only this
        /// node's own leases matter, which it releases.
        is_current: bool,
    },
    /// Leases that the driver should store beside those that it has found itself (GRP-151).
    DeletedLeases(Vec<DeletedLease>),
    /// The locks of a group that must not be granted until a later report omits them (GRP-151).
    WithheldLocks {
        /// The id of the group.
        group: GroupId,
        /// The leases from deleted generations of the group that can still run.
        leases: Vec<DeletedLease>,
    },
    /// Precedes a [`Report::Silence`] if the writer is connected and has announced its sessions.
    Sessions {
        /// The id of the group.
        group: GroupId,
        /// The writer that was probed.
        peer: PeerId,
        /// Its last announcement.
        state: SessionState,
    },
    /// The response to a [`Fact::Probe`]. A silence that would end a session is corrected to zero as
    /// soon as the writer is heard.
    Silence {
        /// The id of the group.
        group: GroupId,
        /// The writer that was probed.
        peer: PeerId,
        /// How long no data has arrived from the writer during an uninterrupted series of probes.
        silence: Duration,
    },
    /// The log may get commands with further layouts. Store them before any later write (GRP-85).
    #[doc(hidden)]
    Layouts {
        /// The id of the group.
        group: GroupId,
        /// All layouts that this member knows.
        layouts: crate::internal::LayoutHistory,
    },
    /// A member with an incompatible schema has the group's data or leads it (GRP-82).
    SchemaMismatch {
        /// The id of the group.
        group: GroupId,
        /// A description of the incompatibility, for an operator.
        why: String,
        /// True if this member has withdrawn, and the driver should stop advertising the group.
        /// False if it has its own data and continues separately.
        withdrawn: bool,
    },
    /// Asks for a [`Fact::BarrierReached`] once the state machine has processed all outputs so far,
    /// including those of this step. Needs [`MemberOptions::confirms_barriers`] (GRP-71).
    Barrier {
        /// The id of the group.
        group: GroupId,
        /// The id of the barrier.
        barrier: u64,
    },
    /// Figures for monitoring changed. Needs [`MemberOptions::reports_health`], and is rate-limited
    /// like the status (GRP-27).
    Health {
        /// The id of the group.
        group: GroupId,
        /// The voters that are connected and store entries, as far as this member knows (GRP-72).
        usable_voters: usize,
        /// The log entries that are known to be committed and have not reached the state machine.
        lag: u64,
    },
    /// This member has begun or ceased to lead a group without commands that lacks only its founders.
    /// Needs [`MemberOptions::reports_health`] (GRP-126).
    Founders {
        /// The id of the group.
        group: GroupId,
        /// True while the founders are all that the group waits for.
        are_awaited: bool,
        /// True if the founders are awaited, and an earlier group of this name was deleted.
        follows_deletion: bool,
    },
    /// A change of the voters has begun or ended in this member's log. Needs
    /// [`MemberOptions::reports_health`] (GRP-120).
    MembershipChange {
        /// The id of the group.
        group: GroupId,
        /// True while the latest configuration is joint, or not known to be committed.
        is_pending: bool,
    },
    /// This member has begun or ceased to hold commands that its zone's members cannot get, because it
    /// has no valid ticket. Meanwhile a driver advertises a store in a zone (GRP-91).
    OutsideZone {
        /// The id of the group.
        group: GroupId,
        /// True while the member has commands and is outside the zone.
        has_data: bool,
    },
    /// The disk space that a quorum of the voters has left. A driver should refuse commands that add
    /// data beyond it (GRP-113).
    QuorumRoom {
        /// The id of the group.
        group: GroupId,
        /// The space in bytes, or `None` if there is plenty or it is not known.
        bytes: Option<u64>,
    },
    /// The least memory that another voter has left. A driver should refuse commands that
    /// add data beyond it (MEM-04).
    #[doc(hidden)]
    MembersMemory {
        /// The id of the group.
        group: GroupId,
        /// The fullest member and the room, or `None` if no member is known to have a limit.
        room: Option<(PeerId, MemberRoom)>,
        /// True if that member limits writes as a worker (MEM-36).
        is_worker: bool,
    },
    /// The members that lack memory have changed (MEM-24).
    MemoryStatus {
        /// The id of the group.
        group: GroupId,
        /// The members whose memory makes this one refuse writes.
        full_members: Vec<PeerId>,
        /// The members that apply no entries for lack of memory.
        behind_for_memory: Vec<PeerId>,
    },
    /// This member has begun or ceased to apply entries that it has not passed to storage (GRP-135).
    /// Meanwhile its files are not up to date, and the driver reports [`Fact::Room`] when space is freed.
    Postponing {
        /// The id of the group.
        group: GroupId,
        /// False once those entries, or a snapshot that covers them, are durable.
        is_postponing: bool,
    },
    /// This member's lineage was deleted (GRP-115). The driver stores the tombstone before it executes
    /// the [`Output::Wipe`](super::Output::Wipe) of the same step.
    Deleted {
        /// The id of the group.
        group: GroupId,
        /// The tombstone to store.
        tombstone: Tombstone,
        /// True if the member closes. Otherwise it continues empty, in the next generation.
        closes: bool,
    },
    /// A peer says that these lineages were deleted. The driver passes each claim to the groups with
    /// its tag, and checks the stores that are not open (GRP-118).
    DeletionClaims {
        /// The peer that sent the claims.
        peer: PeerId,
        /// The claims for which this node has no tombstone.
        claims: Vec<DeletionClaim>,
    },
    /// Peers have told of higher indexes that deleted groups have used. The driver stores each claim in
    /// place of an earlier one with the same id (GRP-131).
    #[doc(hidden)]
    IndexFloors(Vec<DeletionClaim>),
    /// The commit index of a durable member advanced. A driver that stores it, which needs no
    /// fsync, can serve local reads after a restart without a quorum (GRP-64). Reports are
    /// rate-limited.
    Committed {
        /// The id of the group.
        group: GroupId,
        /// The commit point to store.
        point: CommitPoint,
    },
    /// Asks whether a run of another node has ended on this host. Needs [`Fact::Process`]. Each group
    /// asks by itself, and repeats that while it has no leader (GRP-140).
    CheckProcess {
        /// The key of the node.
        peer: PeerId,
        /// The run to check, or [`ProcessId::ALL`].
        process: ProcessId,
    },
    /// A member of this node has commands for the first time. Only a driver that advertises this in the
    /// node's record gets it (GRP-164).
    HasCommands,
    /// Whether peers should remember the store of a durable member. Only a driver that
    /// lists such stores in the node's record gets this and the next three reports (GRP-166).
    KeptStore {
        /// The id of the group.
        group: GroupId,
        /// What the store is to its group.
        role: StoreRole,
        /// The tag to list if the group is in a zone.
        zone: StoreTag,
    },
    /// The stores of departed peers that the node's record should list from now on (GRP-168).
    DepartedStores(Vec<KnownStore>),
    /// The node's record should say from now on that the network was founded (DISC-82).
    Founded,
    /// The stores of peers that the driver should save, in place of the earlier ones (GRP-169).
    KnownStores(Vec<KnownStore>),
    /// Asks the driver to read its address sources again, and then to report [`Fact::Looking`] with
    /// `false`. Needs [`Fact::RepeatsSearch`].
    RepeatSearch,
    /// Asks for a sync with the seeds, and then for [`Fact::SeedsConfirmed`]. A node
    /// handles this itself.
    ConfirmSeeds,
    /// A released member stays, because its replica may be the only one with the writes (GRP-147).
    Kept {
        /// The id of the group.
        group: GroupId,
    },
    /// A released member has nothing to keep, and closes at [`Input::Leave`](super::Input::Leave).
    Dispensable {
        /// The id of the group.
        group: GroupId,
    },
    /// This member closes, and no other is known to keep its writes. Needs
    /// [`MemberOptions::reports_health`] (GRP-148).
    NotHandedOver {
        /// The id of the group.
        group: GroupId,
    },
}

/// A log entry that is committed, and durable on this member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommitPoint {
    /// The lineage of the log.
    pub lineage: Lineage,
    /// The term and log index of the entry.
    pub position: Position,
}

/// Options of a member beyond its [`GroupConfig`](super::GroupConfig). Only `autopilot` is on by default.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemberOptions {
    /// The member may write even while it cannot vote (GRP-62).
    pub writes_without_vote: bool,
    /// A durable member gives up its vote whenever it leaves, as an in-memory member does (GRP-24).
    pub retires_on_leave: bool,
    /// The driver responds to [`Report::Barrier`]. Otherwise the member is online however long its
    /// state machine takes for the commands that it has been given (GRP-71).
    pub confirms_barriers: bool,
    /// The driver gets [`Report::Health`], [`Report::Founders`] and [`Report::MembershipChange`].
    pub reports_health: bool,
    /// A voter that is short of [room](Fact::Room) may keep entries from storage (GRP-135). The driver
    /// handles [`Report::Postponing`], and a write that resets the log to a snapshot that it has taken.
    pub postpones_entries: bool,
    /// Votes move automatically: to an odd set, and from leaving members to new ones (RAFT-43, RAFT-44).
    pub autopilot: bool,
    /// The indexes of a new cluster begin at the time in microseconds, and not at 1 (GRP-146).
    pub begins_with_gap: bool,
    /// The member does not bootstrap until this node or a peer has stored commands (GRP-165).
    pub existing_network: bool,
    /// The member does not bootstrap unless its group has founders (GRP-180).
    pub requires_founders: bool,
    /// The set of hosts that may fail together with this one. Voters are spread over such sets
    /// (RAFT-40).
    pub failure_domain: Option<UniqueId>,
    /// The member leaves the leadership to others, because its host may respond late (GRP-143).
    pub avoids_leadership: bool,
    /// The commands that do not keep a restore from replacing this member's cluster (STORE-96).
    #[doc(hidden)]
    pub housekeeping: Option<crate::collections::Housekeeping>,
    /// Lets the member admit the commands that it receives. The driver responds to [`Report::Barrier`]
    /// (MEM-19).
    #[doc(hidden)]
    pub entry_counter: Option<EntryCounter>,
}

impl Default for MemberOptions {
    fn default() -> Self {
        Self {
            writes_without_vote: false,
            retires_on_leave: false,
            confirms_barriers: false,
            reports_health: false,
            postpones_entries: false,
            autopilot: true,
            begins_with_gap: false,
            requires_founders: false,
            existing_network: false,
            failure_domain: None,
            avoids_leadership: false,
            housekeeping: None,
            entry_counter: None,
        }
    }
}

/// Storage that was quarantined: it is unusable, but its files were kept.
#[doc(alias = "quarantine")]
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SetAside {
    /// The location of the files, as text for an operator.
    pub files: String,
    /// The index of the last command known to be in the storage, or `None` if it is unreadable.
    pub reached: Option<Index>,
}

impl SetAside {
    /// Describes quarantined storage at `files` that held commands up to `reached`.
    #[must_use]
    pub const fn new(files: String, reached: Option<Index>) -> Self {
        Self { files, reached }
    }

    /// Returns true if commands may have been lost with the storage.
    pub(super) fn had_commands(&self) -> bool {
        self.reached != Some(Index(0))
    }
}

/// What a member announces about its sessions (COL-18).
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[non_exhaustive]
pub struct SessionState {
    /// The number from [`Fact::Session`].
    pub number: [u8; 8],
    /// True if the member has not been able to apply the log for [`MEMBER_AWAY`](crate::limits::MEMBER_AWAY).
    pub is_stalled: bool,
}
