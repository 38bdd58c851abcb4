//! Events and actions of a Raft member, and the messages between members.

use alloc::{boxed::Box, vec::Vec};
use core::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Lineage, Membership, ReplicaId, Voters};
use crate::{ids::PeerId, streams::item};

/// A Raft term. Each term has at most one leader.
#[derive(
    Clone,
    Copy,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    derive_more::Debug,
)]
#[debug("t{_0}")]
pub struct Term(pub u64);

impl Term {
    /// Returns the next term, saturating at the maximum.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}

/// The index of a log entry. The first entry has index 1, and 0 precedes it.
#[derive(
    Clone,
    Copy,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    derive_more::Debug,
)]
#[debug("#{_0}")]
pub struct LogIndex(pub u64);

impl LogIndex {
    /// Returns the next index. It saturates, because indexes from peers are incremented before they
    /// are validated.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    /// Returns the previous index, saturating at 0.
    #[must_use]
    pub const fn prev(self) -> Self {
        Self(self.0.saturating_sub(1))
    }
}

/// The term and index of an entry. Logs are compared by term first, then by index (§5.4.1).
#[derive(
    Clone,
    Copy,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    derive_more::Debug,
)]
#[debug("{term:?}{index:?}")]
pub struct Position {
    /// The entry's term.
    pub term: Term,
    /// The entry's index.
    pub index: LogIndex,
}

/// The kind of content that an entry has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Kind {
    /// An empty entry, the first of a leader's term.
    Noop,
    /// A membership change, which holds an encoded [`Membership`].
    Membership,
    /// Application commands, each with a length prefix (see [`item`](crate::streams::item)).
    Commands,
    /// An opaque control entry of the host. It is alone in its run and is not a command.
    Control,
}

/// The client id and sequence number of a run's first command, which the host uses for
/// deduplication. Raft only carries it, and adjusts it when it splits a run.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Origin {
    /// The client id, which is the index of the entry that registered it; 0 means none.
    pub session: u64,
    /// The number of the run's first command among those of its client.
    pub number: u64,
}

/// Contiguous log entries with the same term and kind.
#[derive(Clone, PartialEq, Eq, derive_more::Debug)]
#[debug("{kind:?}({term:?}{first:?}+{count}, {} B)", data.len())]
pub struct Run {
    /// The term of the entries.
    pub term: Term,
    /// The index of the first entry.
    pub first: LogIndex,
    /// The number of entries; more than one only for commands.
    pub count: u32,
    /// The kind of the entries.
    pub kind: Kind,
    /// The client id and sequence number of the first command.
    pub origin: Origin,
    /// The content of the entries.
    pub data: Bytes,
}

/// State that must survive a crash besides the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HardState {
    /// The highest term seen.
    pub term: Term,
    /// The candidate that got our vote in this term.
    pub vote: Option<ReplicaId>,
}

/// A Raft message between members. Its envelope carries the cluster id. [`encode`](Self::encode)
/// turns it into bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// Asks whether the receiver would vote for the sender, without changing its state
    /// (dissertation §9.6).
    PreVote {
        /// The term after the sender's.
        term: Term,
        /// The end of the sender's log.
        last: Position,
    },
    /// The answer to a [`PreVote`](Self::PreVote).
    PreVoteReply {
        /// The requested term if the pre-vote is granted, and otherwise the voter's own term.
        term: Term,
        /// True if the voter would vote for the requester.
        granted: bool,
    },
    /// Asks for a vote.
    Vote {
        /// The candidate's term.
        term: Term,
        /// The end of the candidate's log.
        last: Position,
        /// True if the leader asked for this election: stickiness does not apply (§3.10).
        transfer: bool,
    },
    /// The answer to a [`Vote`](Self::Vote).
    VoteReply {
        /// The voter's term.
        term: Term,
        /// True if the candidate got the vote.
        granted: bool,
    },
    /// Replicates entries (AppendEntries). Without entries it is a heartbeat.
    Append(Append),
    /// The answer to [`Append`](Self::Append).
    Ack(Ack),
    /// Tells an idle member of the commit index. Not answered.
    Commit {
        /// The leader's term.
        term: Term,
        /// The leader's commit index.
        commit: LogIndex,
    },
    /// Tells a member that its next entries are only in a snapshot, which it has to fetch. Repeated
    /// instead of heartbeats; answered by an [`Ack`], which agrees once the snapshot is installed.
    Behind {
        /// The leader's term.
        term: Term,
        /// The leader's heartbeat round.
        round: u64,
        /// The last entry that the leader has compacted into a snapshot.
        base: Position,
    },
    /// Asks the receiver to begin an election at once (§3.10).
    Campaign {
        /// The leader's term.
        term: Term,
    },
    /// Asks the leader for a read index, up to which the sender must apply before a linearizable
    /// read (§6.4).
    Read {
        /// The requester's term.
        term: Term,
        /// The id of the request.
        id: u64,
    },
    /// The answer to a [`Read`](Self::Read).
    ReadReply {
        /// The leader's term.
        term: Term,
        /// The id of the request that this answers.
        id: u64,
        /// The read index: the requester must apply the log up to this entry.
        index: LogIndex,
    },
}

/// An AppendEntries request from the leader to a follower.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Append {
    /// The leader's term.
    pub term: Term,
    /// The entry before the first of `runs`.
    pub prev: Position,
    /// The entries; none in a heartbeat.
    pub runs: Vec<Run>,
    /// The leader's commit index.
    pub commit: LogIndex,
    /// The leader's heartbeat round, which the acknowledgement echoes. A quorum for a round
    /// confirms leadership as of its start.
    pub round: u64,
}

/// A follower's response to an append.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ack {
    /// The follower's term.
    pub term: Term,
    /// The round of the [`Append`].
    pub round: u64,
    /// Whether the follower's log matched.
    pub outcome: Outcome,
}

/// Whether a follower's log matched an [`Append`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The follower's log matches the leader's.
    Matched {
        /// The last entry up to which the logs agree.
        received: LogIndex,
        /// The last matching entry that the follower has stored durably.
        durable: LogIndex,
    },
    /// The follower lacks the entry before the first of the message.
    Conflict {
        /// The index of the missing entry.
        at: LogIndex,
        /// The follower's last entry up to `at` whose term may match the leader's log.
        hint: Position,
    },
}

/// The sequence number of a write to storage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

/// Changes to storage, applied atomically in the order of the fields. [`encode`](Self::encode)
/// turns them into bytes, and [`Stored::apply`](super::Stored::apply) applies them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Write {
    /// Replace the whole log with one that starts after this snapshot.
    pub reset: Option<Snapshot>,
    /// Truncate the log from this index onwards.
    pub truncate: Option<LogIndex>,
    /// Append these entries.
    pub runs: Vec<Run>,
    /// Replace the hard state.
    pub hard: Option<HardState>,
}

impl Message {
    /// Returns the sender's term or, for a [`PreVote`](Self::PreVote) and its reply, the term of
    /// the proposed election.
    #[must_use]
    pub const fn term(&self) -> Term {
        match self {
            Self::PreVote { term, .. }
            | Self::PreVoteReply { term, .. }
            | Self::Vote { term, .. }
            | Self::VoteReply { term, .. }
            | Self::Append(Append { term, .. })
            | Self::Ack(Ack { term, .. })
            | Self::Commit { term, .. }
            | Self::Behind { term, .. }
            | Self::Campaign { term }
            | Self::Read { term, .. }
            | Self::ReadReply { term, .. } => *term,
        }
    }
}

impl Write {
    pub(super) const fn is_empty(&self) -> bool {
        self.reset.is_none()
            && self.truncate.is_none()
            && self.runs.is_empty()
            && self.hard.is_none()
    }
}

/// The metadata of the snapshot that precedes a log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snapshot {
    /// The id of the cluster that the log belongs to.
    pub lineage: Lineage,
    /// The last entry that the snapshot covers.
    pub last: Position,
    /// The membership in effect at `last`.
    pub membership: Membership,
    /// The number of commands up to `last`.
    pub commands: u64,
}

/// An event for a Raft member. The hidden variants are those that only groups use.
#[derive(Clone, Debug)]
#[non_exhaustive]
#[allow(missing_docs, reason = "each variant describes its fields")]
pub enum Input {
    /// A deadline may have passed.
    Timeout,
    /// A member of this cluster is connected, and messages to it arrive in order. Repeated when its
    /// `can_vote` changes. `can_vote` is true if the member may vote and lead. A voter that may not
    /// any more wants to leave.
    Linked { replica: ReplicaId, can_vote: bool },
    /// A member has disconnected. Messages in flight to it may be lost.
    Unlinked(ReplicaId),
    /// The replica ids of all connected peers in any cluster, replacing the previous list. A voter
    /// whose peer has a different id is superseded (RAFT-09). Members reported as `Linked` may be
    /// omitted.
    Met(Vec<ReplicaId>),
    /// A message from a connected member arrived.
    Message { from: ReplicaId, message: Message },
    /// Part of a large message from a connected member arrived, which shows that the member is
    /// alive. The host repeats this periodically until the message is complete.
    Receiving(ReplicaId),
    /// A write is durable. It takes effect once all earlier writes are reported too.
    Persisted(Ticket),
    /// Proposes entries for the log. Only a leader accepts them. `kind` is [`Kind::Commands`] or
    /// [`Kind::Control`]. `count` is the number of entries; one unless they are commands. `asker`
    /// is the proposing member, which is notified as soon as the entries commit (RAFT-08).
    ///
    /// Each command in `data` needs a length prefix, which [`Input::command`] and
    /// [`Input::commands`] add. A leader answers a malformed proposal with [`Action::Faulty`].
    Propose { kind: Kind, count: u32, origin: Origin, data: Bytes, asker: Option<ReplicaId> },
    /// Requests a read index, up to which the host must apply the log before a linearizable read.
    /// `id` is the read's id, which is not used again.
    Read { id: u64 },
    /// Compact the log: the host has a snapshot up to this applied entry.
    Compact(LogIndex),
    /// The host replaced its state by a snapshot. `term` is the term of the member that the
    /// snapshot comes from, when it was taken.
    Install { term: Term, snapshot: Snapshot },
    /// Sets whether this member may vote and lead. If not, it is removed from the voters, provided
    /// that another one remains.
    CanVote(bool),
    /// Transfer leadership to this member, or else to the one with the most up-to-date log.
    Transfer(Option<ReplicaId>),
    /// The leader stopped responding: forget it, so that this member may vote for another (GRP-61).
    #[doc(hidden)]
    SuspectLeader,
    /// A quorum has no leader: start a pre-vote without waiting for the election timeout (GRP-61).
    #[doc(hidden)]
    Campaign,
    /// Whether to keep this member, the only voter of a log without commands, from leading (GRP-10).
    #[doc(hidden)]
    BlockLeadership(bool),
    /// Remove this voter if it is unreachable (GRP-63).
    #[doc(hidden)]
    Evict(PeerId),
    /// This entry was committed before the restart (GRP-64).
    Committed(Position),
    /// Write the term and vote again, to test the storage (GRP-73).
    #[doc(hidden)]
    RewriteState,
    /// Vote only for a log that reaches this position, be it this member's own (GRP-93).
    #[doc(hidden)]
    VoteFloor(Position),
    /// The heartbeat interval that a connected member uses when it leads (RAFT-21).
    #[doc(hidden)]
    Heartbeat(ReplicaId, Duration),
    /// The log size in bytes at which a leader refuses proposals (GRP-40).
    LogLimit(u64),
    /// The channel to a peer has drained (WIN-11, WIN-12). `rtt` is the minimum round-trip time, on
    /// a high-latency path.
    #[doc(hidden)]
    Channel { peer: PeerId, room: usize, rtt: Option<Duration> },
    /// Whether to keep the leader's window closed, because the disk has no room for entries (GRP-111).
    /// Entries beyond 64 KiB are then discarded, and requested again afterwards (RAFT-20).
    #[doc(hidden)]
    Throttle(bool),
    /// The bytes of entries that may wait for the disk. Once more would, these and all later entries
    /// are postponed: they stay in memory, and are not durable (RAFT-37).
    #[doc(hidden)]
    WriteBudget(Option<u64>),
    /// Write the postponed entries, and lift the budget.
    #[doc(hidden)]
    StorePostponed,
    /// The host has stored this snapshot, which covers postponed entries. Reset the log to it.
    #[doc(hidden)]
    Rebase(Snapshot),
    /// Drop the payloads of old, durable commands from memory (RAFT-32).
    #[doc(hidden)]
    Unload { tail: u64, applied: LogIndex },
    /// The [weights](super::Log::unloaded_weights) of the stored runs that were unloaded.
    #[doc(hidden)]
    UnloadedWeights(Vec<u64>),
    /// These unloaded entries were read from disk (RAFT-33). Ignored unless they match the log.
    #[doc(hidden)]
    Page(Vec<Run>),
    /// The host has a snapshot up to this entry, so those that are in memory stay there until they are compacted.
    #[doc(hidden)]
    Release(LogIndex),
    /// Replaces the host's inputs to the choice of voters (RAFT-40).
    #[doc(hidden)]
    Placement(super::Placement),
}

impl Input {
    /// Proposes one command. It is answered by [`Action::Accepted`] or [`Action::Refused`].
    ///
    /// # Panics
    /// If the command has 2 GiB or more.
    #[must_use]
    pub fn command(command: impl AsRef<[u8]>) -> Self {
        Self::commands([command]).expect("a command is smaller than 2 GiB")
    }

    /// Proposes a batch of commands, which are appended together. Returns `None` if there are none,
    /// or if they have 2 GiB or more.
    pub fn commands(commands: impl IntoIterator<Item: AsRef<[u8]>>) -> Option<Self> {
        let mut data = Vec::new();
        let mut count = 0;
        for command in commands {
            let command = command.as_ref();
            // A length prefix has 31 bits.
            i32::try_from(data.len().checked_add(command.len())?).ok()?;
            item::append(&mut data, command);
            count += 1;
        }
        (count > 0).then(|| Self::Propose {
            kind: Kind::Commands,
            count,
            origin: Origin::default(),
            data: data.into(),
            asker: None,
        })
    }
}

/// An action that a Raft member asks its host to perform.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Send a message to a connected member.
    Send {
        /// The member to send the message to.
        to: ReplicaId,
        /// The message to send.
        message: Message,
    },
    /// Write to the store, and report with [`Input::Persisted`].
    Persist {
        /// The number of the write.
        ticket: Ticket,
        /// The changes to write. Boxed, so that other actions stay small.
        write: Box<Write>,
    },
    /// Entries were appended for the last [`Input::Propose`].
    Accepted {
        /// The first of these entries.
        first: Position,
        /// The number of entries.
        count: u32,
    },
    /// The last [`Input::Propose`] or [`Input::Read`] was refused, and changed nothing.
    Refused(Refused),
    /// Apply these entries, which are committed and follow those applied so far.
    /// [`Run::payloads`] returns the commands among them.
    Apply(Run),
    /// A read may be served once everything up to `index` is applied.
    ReadReady {
        /// The read's id.
        id: u64,
        /// The last entry that must be applied first.
        index: LogIndex,
    },
    /// The uncommitted entries from this index onwards were removed from the log.
    Truncated(LogIndex),
    /// Fetch a snapshot that holds this entry, and report with [`Input::Install`].
    Fetch {
        /// The leader, which has the snapshot. Any other member that has it may serve it too.
        from: ReplicaId,
        /// The last entry that the snapshot must hold at least.
        base: Position,
    },
    /// The role, the term or the leader changed.
    Role {
        /// The member's role.
        role: Role,
        /// The member's term.
        term: Term,
        /// The leader that the member follows; the member itself if it leads.
        leader: Option<ReplicaId>,
    },
    /// A member violated the protocol or lost acknowledged entries, and must be disconnected.
    ///
    /// If `replica` is this member's own, the last [`Input::Propose`] was malformed and changed nothing.
    Faulty {
        /// The faulty member.
        replica: ReplicaId,
        /// The kind of fault.
        fault: Fault,
    },
}

/// Why a proposal or read was refused. Nothing changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    /// This member does not lead.
    #[error("this member is not the leader")]
    NotLeader,
    /// A leadership transfer is in progress.
    #[error("a leadership transfer is in progress")]
    Transferring,
    /// Not all initial members (founders) have joined yet.
    #[error("the group is waiting for its initial members (founders) to join")]
    Founders,
    /// The log has reached its size limit, until a snapshot compacts it.
    #[error("the log is full")]
    LogFull,
    /// Too many linearizable reads are pending.
    #[error("too many linearizable reads are pending")]
    TooManyReads,
}

/// A fault of another member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The member's entries contradict what is committed here.
    ContradictsCommit,
    /// The member acknowledged fewer entries than before, so its storage has lost data.
    LostStore,
    /// The member sent an invalid message, or its host made a malformed proposal.
    Nonsense,
}

/// The role of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Role {
    /// Follows a leader, or waits for one.
    Follower,
    /// Asks whether an election would succeed.
    PreCandidate,
    /// Asks for votes.
    Candidate,
    /// Leads the others in this term.
    Leader,
}

/// Progress of one member, as its leader sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lag {
    /// The member's replica id.
    pub replica: ReplicaId,
    /// True if the member is listed as a voter.
    pub voter: bool,
    /// True if the member can be reached.
    pub linked: bool,
    /// The last entry that the member acknowledged.
    pub received: LogIndex,
    /// The last entry that the member has stored durably.
    pub durable: LogIndex,
}

/// Encodes a membership as the payload of a log entry.
pub(super) fn encode(membership: &Membership) -> Bytes {
    crate::wire::encode(membership)
}

pub(super) fn decode(data: &[u8]) -> Option<Membership> {
    crate::wire::decode::<Membership>(data).ok().filter(Membership::is_valid)
}

/// The membership of a group with one voter.
#[must_use]
pub fn sole(replica: ReplicaId) -> Membership {
    Membership::single(Voters::new([replica]))
}
