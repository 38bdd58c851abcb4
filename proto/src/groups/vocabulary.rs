//! Events and actions of groups, and what a group and its host tell each other.

use alloc::{boxed::Box, collections::BTreeSet, string::String};

use bytes::Bytes;

use super::{Cursor, GroupConfig, Index, Loaded, Notice, Status, StoreFault};
use crate::{
    Digest,
    channels::News,
    discovery::Catalog,
    ids::{ChannelId, GroupId, LinkId, PeerId, RequestId},
    links::{DownReason, Paths},
    raft::{Lineage, LogIndex, Position, Seat, Snapshot, Term, Ticket, Write},
    time::Now,
    wire::{CloseCode, Head},
};

/// Facts that a step of groups may look at.
#[derive(Clone, Copy, Debug)]
pub struct Env<'a> {
    /// The monotonic and the wall clock.
    pub now: Now,
    /// The known peers and the groups that they list.
    pub catalog: &'a Catalog,
    /// The admitted links.
    pub paths: &'a Paths,
}

/// An event for groups.
#[derive(Clone, Debug)]
pub enum Event {
    /// A deadline may have passed.
    Timeout,
    /// A link was admitted.
    Connected {
        /// The peer.
        peer: PeerId,
        /// The link.
        link: LinkId,
        /// A value that the two ends of this link know, and nobody else: proofs are bound to it
        /// (RFC 9266).
        binding: [u8; 32],
    },
    /// An admitted link ended, and all its channels with it.
    Disconnected {
        /// The peer.
        peer: PeerId,
    },
    /// The visible entry of a peer changed, appeared or went.
    PeerChanged(PeerId),
    /// A peer opened a channel for a group.
    Accepted {
        /// The peer.
        peer: PeerId,
        /// The channel.
        channel: ChannelId,
    },
    /// Bytes arrived.
    Data {
        /// The channel.
        channel: ChannelId,
        /// The bytes.
        chunk: Bytes,
    },
    /// The transport took bytes of ours.
    Drained {
        /// The channel.
        channel: ChannelId,
        /// The number of bytes.
        bytes: u32,
    },
    /// A channel ended.
    ChannelDown {
        /// The channel.
        channel: ChannelId,
        /// The reason for the end.
        reason: DownReason,
    },
    /// The host has something for one group.
    Input {
        /// The group.
        group: GroupId,
        /// The input.
        input: Input,
    },
    /// The node ends: every group is left.
    Shutdown,
}

impl Event {
    /// Turns news of a channel into an event.
    pub(crate) fn of_channel(channel: ChannelId, news: News) -> Self {
        match news {
            News::Accepted(peer) => Self::Accepted { peer, channel },
            News::Data(chunk) => Self::Data { channel, chunk },
            News::Drained(bytes) => Self::Drained { channel, bytes },
            News::Down(reason) => Self::ChannelDown { channel, reason },
        }
    }
}

/// A request of groups to links, the host or the node.
#[derive(Clone, Debug)]
pub enum Action {
    /// To links: a link to this peer is needed.
    Want(PeerId),
    /// To links: a link to this peer is not needed any more.
    Unwant(PeerId),
    /// To links: open a channel.
    Open {
        /// The link.
        link: LinkId,
        /// The channel's id.
        channel: ChannelId,
    },
    /// To links: append to a channel.
    Write {
        /// The channel.
        channel: ChannelId,
        /// Header bytes.
        head: Head,
        /// Shared body.
        body: Bytes,
    },
    /// To links: end a channel.
    Close {
        /// The channel.
        channel: ChannelId,
        /// The code that the peer gets.
        code: CloseCode,
    },
    /// To the host: something about one group.
    Output {
        /// The group.
        group: GroupId,
        /// The output.
        output: Output,
    },
    /// To the host: a number to count.
    Count(Counter),
    /// To the node, after [`Event::Shutdown`]: every group has been left.
    Left,
}

/// An input of the host for a group.
///
/// Calls of the application and reports of services: the store, the machine.
#[derive(Clone, Debug)]
pub enum Input {
    // --- life ---
    /// Take part. The first input of a group.
    Join(Box<GroupConfig>),
    /// The strongest live handle changed: a writer may vote, a reader may not.
    CanVote(bool),
    /// Leave in good order; ends with [`Output::Closed`].
    Leave,

    // --- calls ---
    /// Commands of this node, within the [`Output::Window`] that was opened. Ended by one or more
    /// [`Output::Outcome`]s, which cover every command once.
    Execute {
        /// The number of the first: numbers count all commands of this node in this group from 0,
        /// without holes.
        first: u64,
        /// The count of commands.
        count: u32,
        /// The commands, each with its length in front ([`item`](crate::streams::item)).
        data: Bytes,
    },
    /// A linearizable read; ends with [`Output::ReadReady`] or [`Output::ReadFailed`].
    Read(u64),
    /// Let another member lead.
    Transfer {
        /// The id of the request, which ends with [`Output::Reply`].
        request: RequestId,
        /// The member to lead, or `None` for the best one.
        to: Option<PeerId>,
    },
    /// The operator says that these voters are lost for good: go on without them, in a new lineage.
    Recover {
        /// The id of the request, which ends with [`Output::Reply`].
        request: RequestId,
        /// The peers that are gone.
        gone: BTreeSet<PeerId>,
    },
    /// The operator ends a conflict: this lineage yields to the one named.
    Yield {
        /// The id of the request, which ends with [`Output::Reply`].
        request: RequestId,
        /// The lineage that stays.
        to: Lineage,
    },

    // --- the store ---
    /// The store was opened, at the start or after [`Output::Wipe`]; its boot number is raised.
    Loaded(Box<Loaded>),
    /// The store cannot be used. One that is [`Damaged`](StoreFault::Damaged) counts as empty, and
    /// [`Output::Wipe`] follows. One that [`Failed`](StoreFault::Failed) has what it had: the host
    /// opens it again until it works, as another start would, writes again what no sync covered,
    /// and reports that as usual.
    StoreFailed(StoreFault),
    /// A write is durable. Every write is reported, in any order; none from before [`Output::Wipe`]
    /// behind the [`Loaded`](Self::Loaded) that answers it.
    Persisted(Ticket),

    // --- the machine ---
    /// Everything handed over up to here is applied.
    Applied(LogIndex),
    /// The machine failed: it applies nothing more.
    MachineFailed {
        /// The entry at which it failed.
        at: LogIndex,
        /// The machine's own words.
        what: String,
    },
    /// The machine's state behind this entry has this digest; answers [`Output::TakeDigest`].
    StateDigest {
        /// The entry.
        at: LogIndex,
        /// The digest.
        digest: Digest,
    },

    // --- snapshots ---
    /// [`Output::Freeze`] was carried out: the snapshot can be read from now on, until another
    /// replaces it. With a store it is durable.
    Frozen {
        /// The part of the log that the snapshot covers.
        snapshot: Box<Snapshot>,
        /// The size of the snapshot.
        bytes: u64,
        /// The digest of the snapshot's bytes ([`SnapshotDigest`](super::SnapshotDigest)).
        digest: Digest,
    },
    /// [`Output::Freeze`] failed; nothing changed.
    FreezeFailed(LogIndex),
    /// A chunk that [`Output::ReadChunk`] asked for; `None` if it cannot be read.
    Chunk {
        /// The number of the question.
        read: u64,
        /// The bytes.
        data: Option<Bytes>,
    },
    /// One more [`Output::FetchChunk`] was taken over: there is room for another.
    ChunkKept,
    /// The snapshot that is being fetched cannot be kept: the store or the machine refused it.
    FetchFailed(String),
    /// [`Output::Install`] was carried out: the machine was restored from the snapshot, which is
    /// staged if there is a store, and can be read like one that was frozen here.
    Installed(LogIndex),
    /// [`Output::Install`] failed. The machine is as it was.
    InstallFailed {
        /// The last entry of the snapshot.
        last: LogIndex,
        /// The reason for the failure.
        why: InstallFault,
    },
}

/// Why a snapshot was not installed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InstallFault {
    /// The snapshot's bytes are not those of the digest: a member sent others.
    #[error("the snapshot that arrived is not the one that was asked for")]
    Digest,
    /// The machine or the store refused the snapshot.
    #[error("the snapshot was refused: {0}")]
    Refused(String),
}

/// An output of a group for its host.
///
/// `Apply`, `Outcome`, `ReadReady`, `TakeDigest`, `Freeze`, `Install` and `Reset` concern the machine: they are
/// carried out one after the other, in this order.
#[derive(Clone, Debug)]
pub enum Output {
    // --- the store ---
    /// Make a write durable and report it. There may be nothing to write: then the report says that
    /// the store works again.
    Persist {
        /// The number of the write.
        ticket: Ticket,
        /// The changes to write.
        write: Box<Write>,
    },
    /// Remember the boot number of a seat, durable with the next write.
    RememberBoot {
        /// The seat.
        seat: Seat,
        /// The boot number.
        boot: u64,
    },
    /// Forget everything and begin anew under a new seat; answered by [`Input::Loaded`]. If a notice said in the
    /// same step that the store is damaged or rolled back, its files are better kept somewhere.
    Wipe,

    // --- the machine, in order ---
    /// Apply these commands.
    Apply(Applying),
    /// How commands of this node ended. Committed ones are told behind their `Apply`.
    Outcome {
        /// The number of the first command.
        first: u64,
        /// The count of commands.
        count: u32,
        /// The outcome of all of them.
        outcome: Outcome,
    },
    /// The read may be served now: everything before it was handed over.
    ReadReady(u64),
    /// The read may not be served.
    ReadFailed(u64),
    /// Freeze the machine as it is now: `head`, then what the machine writes of itself.
    Freeze {
        /// The part of the log that the snapshot covers; `last` is the mark, behind which nothing
        /// is applied yet.
        snapshot: Box<Snapshot>,
        /// This core's part of the snapshot.
        head: Bytes,
    },
    /// Take a digest of the machine's state, as it is behind everything handed over so far; answered
    /// by [`Input::StateDigest`]. Asked only of machines that can tell one
    /// ([`GroupConfig::digests`]).
    TakeDigest(LogIndex),
    /// Replace the machine by the fetched snapshot, and stage it in the store. After
    /// [`Input::Installed`] comes a [`Persist`](Self::Persist) with a reset or a
    /// [`Compact`](Self::Compact), which makes it what the log begins with.
    Install {
        /// The part of the log that the snapshot covers.
        snapshot: Box<Snapshot>,
        /// The length of this core's part.
        head: u32,
        /// The size of the whole snapshot.
        bytes: u64,
        /// The digest of its bytes ([`SnapshotDigest`](super::SnapshotDigest)): compared by the
        /// host before anything changes.
        digest: Digest,
    },
    /// The history of the machine is lost: it begins as new. Where it cannot
    /// ([`GroupConfig::restartable`]), it serves no reads until joined again.
    Reset,

    // --- snapshots ---
    /// Drop the stored log up to here: the frozen or installed snapshot covers it.
    Compact(Position),
    /// Read a chunk of the frozen snapshot that ends at `last`; answered by [`Input::Chunk`].
    ReadChunk {
        /// The number of the question.
        read: u64,
        /// The last entry of the snapshot.
        last: LogIndex,
        /// The number of the chunk, of [`SNAPSHOT_CHUNK`](crate::limits::SNAPSHOT_CHUNK) bytes.
        chunk: u64,
    },
    /// Begin to keep a snapshot that is being fetched; what was kept of another is dropped.
    FetchBegin {
        /// The part of the log that the snapshot covers.
        snapshot: Box<Snapshot>,
        /// The size of the whole snapshot.
        bytes: u64,
    },
    /// Keep the next chunk of that snapshot. Chunks come in order; each is answered by
    /// [`Input::ChunkKept`], and no more than [`FETCH_WINDOW`](crate::limits::FETCH_WINDOW) bytes
    /// wait for that.
    FetchChunk(Bytes),
    /// The snapshot that was being fetched is not needed: what was kept of it is dropped.
    FetchCancel,

    // --- calls ---
    /// The leader has this node's commands in its log: a first word, not the last.
    Taken {
        /// The number of the first command.
        first: u64,
        /// The count of commands.
        count: u32,
        /// The place of the first, if it stays there.
        index: Index,
    },
    /// The commands and bytes that may be executed in all.
    Window {
        /// Commands since the start.
        commands: u64,
        /// Bytes of these commands, lengths included.
        bytes: u64,
    },
    /// A request ended.
    Reply {
        /// The request's id.
        request: RequestId,
        /// The result of the request.
        result: Result<(), OperatorError>,
    },

    // --- what handles see ---
    /// The status changed.
    Status(Box<Status>),
    /// The end of the log moved.
    LogPosition(Cursor),
    /// Something that the operator should know happened.
    Notice(Notice),
    /// The group was left; nothing more is said about it.
    Closed,
}

/// Committed commands for the machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applying {
    /// The term in which the commands were appended.
    pub term: Term,
    /// The entry of the first command.
    pub entry: LogIndex,
    /// The place of the first among all commands.
    pub first: Index,
    /// The count of commands.
    pub count: u32,
    /// The commands, each with its length in front; empty if they are void.
    pub data: Bytes,
    /// True if the commands are counted but not applied: their session had ended, or they were
    /// given up.
    pub void: bool,
}

impl Applying {
    /// The entry of the last command.
    #[must_use]
    pub const fn through(&self) -> LogIndex {
        LogIndex(self.entry.0 + self.count as u64 - 1)
    }

    /// Bytes for [`APPLY_BYTES`](crate::limits::APPLY_BYTES), unless the commands are void.
    #[must_use]
    pub const fn cost(&self) -> usize {
        cost(self.data.len())
    }
}

/// The bytes that a run counts for in [`limits::APPLY_BYTES`](crate::limits::APPLY_BYTES), with its
/// cost for the host besides its data.
pub(super) const fn cost(bytes: usize) -> usize {
    bytes + 64
}

/// The outcome of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The command is in force on every member for ever, and applied here.
    Committed {
        /// The command's place; that of the first where several are meant.
        index: Index,
    },
    /// The command never was applied and never will be.
    Rejected(Rejection),
    /// The command may have been, or may still be, applied.
    Unknown,
}

/// Why a command was not taken. Nothing changed, and it will not be applied later.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum Rejection {
    /// No leader was found in time.
    #[error("no leader was found in time")]
    Offline,
    /// The group was left, or its node ended.
    #[error("the group was left")]
    Closed,
    /// This member's store cannot be opened: execute at another member, or mend what is wrong
    /// ([`Blocked::StoreFailed`](super::Blocked::StoreFailed) says what).
    #[error("this member's store cannot be used, and it takes no part until it can")]
    StoreFailed,
    /// This member may not write.
    #[error("this member may only read")]
    ReadOnly,
    /// The log holds as much as it may, and the machine cannot be frozen.
    #[error("the log is full")]
    LogFull,
    /// The founders are not all there.
    #[error("not all founders are there")]
    Founders,
    /// The lineage in which the command was executed was left for another.
    #[error("the history was superseded")]
    Superseded,
    /// This member was joined with a timing that cannot work; its status says which
    /// ([`Blocked::Timing`](super::Blocked::Timing)).
    #[error("this member takes no part, because its timing cannot work: its status says more")]
    Timing,
    /// Another established history of this group goes on, and this one stopped
    /// ([`Blocked::Stopped`](super::Blocked::Stopped) names it).
    #[error(
        "another history of this group goes on in place of this one: an operator gives this one up with \
         yield_to, or has it go on instead with recover"
    )]
    Conflict,
    /// [`limits::COMMANDS_QUEUED_BYTES`](crate::limits::COMMANDS_QUEUED_BYTES) of writes are queued on this
    /// node. Later writes are refused too, until a caller has received this error.
    #[error(
        "the write queue is full ({} MiB), and writes since the overflow were refused too; await writes before issuing more",
        crate::limits::COMMANDS_QUEUED_BYTES >> 20
    )]
    QueueFull,
    /// An earlier write of this node failed, and its future was dropped without being polled. The
    /// failure is reported once, so a retry can succeed.
    #[error(
        "an earlier write of this node that was not awaited failed; check for missing writes, then retry"
    )]
    EarlierWriteFailed,
    /// This node could not open the group: see [`Blocked::TooManyGroups`](super::Blocked::TooManyGroups).
    #[error(
        "this node has no room for another group or collection; close some, or combine collections in a Store"
    )]
    TooManyGroups,
}

/// Why an operator's request was refused. Nothing changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum OperatorError {
    /// Only the leader can carry out the request.
    #[error("this member does not lead")]
    NotLeader,
    /// The named peer is no voter that could take over.
    #[error("{0} is no voter that could take over")]
    NotAVoter(PeerId),
    /// A voter that is said to be gone is linked.
    #[error("{0} is still connected; nothing changed: retire it, or stop it and retry")]
    NotGone(PeerId),
    /// A voter that is not said to be gone is not linked.
    #[error(
        "voter {0} is unreachable but not listed as lost; nothing changed: start it or list it"
    )]
    NotLinked(PeerId),
    /// Another survivor knows more: the call is to be made there.
    #[error("{0} has more of the log: recover there")]
    BehindAnother(PeerId),
    /// There is nothing to recover from: this member copies no lineage, or its group works.
    #[error("there is nothing to recover: this member has no history of its group, or that works")]
    NothingToRecover,
    /// No conflict with that lineage is known here.
    #[error("no conflict with that lineage is known here")]
    NoConflict,
    /// The request took too long; it may still be carried out.
    #[error("it took too long, and may still happen")]
    TimedOut,
    /// The group was left.
    #[error("the group was left")]
    Closed,
    /// The request needs a quorum.
    #[error(
        "the group has no quorum: restart the missing voters, or call `recover` if they are permanently lost"
    )]
    NoQuorum,
    /// The leader runs a version that does not support the request.
    #[error(
        "leader {0} does not support this request; nothing changed: upgrade it or transfer leadership"
    )]
    LeaderTooOld(PeerId),
    /// The snapshot that a recovery starts from could not be written.
    #[error(
        "the snapshot for the recovery could not be written; nothing changed: check the disk and retry"
    )]
    SnapshotFailed,
    /// A member runs a version that does not support the feature.
    #[error("member {0} runs an older version of mosaik; nothing changed: upgrade it and retry")]
    Outdated(PeerId),
    /// A voter is unreachable, and may run a version that does not support the feature.
    #[error(
        "voter {0} is unreachable, so its version is unknown; nothing changed: start or remove it and retry"
    )]
    VersionUnknown(PeerId),
}

/// A number that groups count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Counter {
    /// A bond was made or ended; so many are up in this group.
    Bonds(GroupId, usize),
    /// A bond was refused by this end, with this code.
    BondRefused(GroupId, CloseCode),
    /// A peer broke the protocol of groups.
    Violation(GroupId),
    /// An election was begun here.
    Election(GroupId),
    /// The known leader changed.
    LeaderChanged(GroupId),
    /// A frame was sent.
    Sent(GroupId, u32),
    /// A frame arrived.
    Received(GroupId, u32),
    /// A snapshot was fetched.
    SnapshotFetched(GroupId),
}
