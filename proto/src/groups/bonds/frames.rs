//! The frames of group channels.
//!
//! | class | kind | from | payload |
//! |---|---|---|---|
//! | any | 1 `OPEN` | opener, first | group, class, serial; on a bond also what `ANNOUNCE` has |
//! | bond | 2 `ANNOUNCE` | both | proof, announcement |
//! | bond | 3 `READY` | opener, once | nothing |
//! | bond | 4 `RAFT` | both | announcements heard, a message without entries |
//! | bond | 5 `APPEND` | both | length of the heads, announcements heard, the heads of message and runs, the runs |
//! | bond | 6 `DIGEST` | both | lineage, entry, digest |
//! | bond | 7 `TOLD` | both | one of [`Told`] |
//! | bond | 8 `HEARTBEAT` | both, once | nanoseconds; only to who can read it |
//! | bond | 9 `WORD` | both | a [`Negotiation`] |
//! | bond | 10 `SPANS` | leader | lineage, session, numbers of commands that follow, each with its span (TRC-04) |
//! | bond | 11 `SIGNAL` | both | a [`Signal`] |
//! | bond | 12 `DEATH` | both | a [`Death`] |
//! | bond | 14 `LAYOUTS` | both | the [`LayoutHistory`] of commands |
//! | bond | 15 `SCHEMA` | both, once | a [`Schema`](crate::groups::Schema), only to members that use the family id |
//! | commands | 16 `COMMANDS` | opener | lineage, session, number, count, attempt, then the commands |
//! | commands | 17 `OPEN_SESSION` | opener | lineage, nonce, attempt |
//! | commands | 18 `TAKEN` | acceptor | lineage, number, attempt, place |
//! | commands | 19 `REFUSED` | acceptor | lineage, number, attempt, reason |
//! | commands | 20 `OWN_SPANS` | opener | as `SPANS` |
//! | commands | 21 `TIMED_COMMANDS` | opener | as `COMMANDS`, with a [`LeaderTime`] before the commands; only to leaders that read it |
//! | commands | 22 `CLOCK` | acceptor | lineage, a [`LeaderTime`]; only after `TIMED_COMMANDS` |
//! | snapshot | 32 `FETCH_MANIFEST` | opener | nothing |
//! | snapshot | 33 `MANIFEST` | acceptor | what can be fetched, or nothing |
//! | snapshot | 34 `FETCH_CHUNK` | opener | last entry, digest, number |
//! | snapshot | 35 `CHUNK` | acceptor | number, then the bytes |
//! | snapshot | 36 `NO_CHUNK` | acceptor | number |
//! | none | 41 `TOMBSTONES` | opener, first and only | a list of [`FullClaim`]s; only to peers that read it |
//! | none | 42 `DELETED_LEASES` | opener, first and only | a list of [`DeletedLease`]s; only to peers that read it |

mod announcement;
mod append;

use alloc::{boxed::Box, vec::Vec};
use core::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

pub(in crate::groups) use self::announcement::{Announcement, BootId, CommandCount, Details};
use crate::{
    Digest,
    admission::{ContentSize, MemberRoom},
    groups::{
        DeletedLease, DeletionClaim, Index, SessionState,
        death::Death,
        split_brain::Negotiation,
        tombstone::{FullClaim, LogEnd},
    },
    ids::{GroupId, PeerId},
    limits,
    raft::{
        Lineage, LogIndex, Message, Refused, ReplicaId, Snapshot, StorageId, Term,
        codec::{self, is_in_range, valid_number},
    },
    schema::layout::history::LayoutHistory,
    streams::item,
    time::UnixMillis,
    trace::{self, Spans},
    wire::{self, DecodeError, HEADER_LEN, Head, header},
};

pub(in crate::groups) const OPEN: u8 = 1;
pub(in crate::groups) const ANNOUNCE: u8 = 2;
pub(in crate::groups) const READY: u8 = 3;
const RAFT: u8 = 4;
const APPEND: u8 = 5;
const DIGEST: u8 = 6;
const TOLD: u8 = 7;
pub(super) const HEARTBEAT: u8 = 8;
const WORD: u8 = 9;
const SPANS: u8 = 10;
const SIGNAL: u8 = 11;
const DEATH: u8 = 12;
pub(super) const LAYOUTS: u8 = 14;
pub(super) const SCHEMA: u8 = 15;
const COMMANDS: u8 = 16;
const OPEN_SESSION: u8 = 17;
const TAKEN: u8 = 18;
const REFUSED: u8 = 19;
const OWN_SPANS: u8 = 20;
const TIMED_COMMANDS: u8 = 21;
const CLOCK: u8 = 22;
const FETCH_MANIFEST: u8 = 32;
const MANIFEST: u8 = 33;
const FETCH_CHUNK: u8 = 34;
const CHUNK: u8 = 35;
const NO_CHUNK: u8 = 36;
pub(in crate::groups) const TOMBSTONES: u8 = 41;
pub(in crate::groups) const DELETED_LEASES: u8 = 42;

/// The size in bytes of a membership proof.
pub(super) const PROOF: usize = 32;
/// The maximum size of a list of voters.
const VOTER_LIST: usize = 1 + limits::VOTERS * 48;
/// The maximum size of an announcement with its details.
const ANNOUNCEMENT: usize = 160 + 96 + VOTER_LIST;
/// The maximum size of a run's header: term, count, kind, session, number and length.
const RUN_HEAD: usize = 10 + 5 + 1 + 10 + 10 + 5;
/// The maximum size of the headers that precede the runs of an `APPEND`.
const APPEND_HEADS: usize = 96 + limits::APPEND_RUNS * RUN_HEAD;
/// One entry of the largest command, with its length.
const LARGEST_ENTRY: usize = item::LONG + limits::COMMAND_BYTES;

/// The purpose of a group's channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(in crate::groups) enum Class {
    /// The channel carries announcements and Raft messages.
    Bond,
    /// The channel carries commands forwarded to the leader, and its responses.
    Commands,
    /// The channel carries snapshot requests and chunks.
    Snapshot,
}

/// The first frame of a channel. On a bond, an announcement and its proof follow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::groups) struct Open {
    pub(in crate::groups) group: GroupId,
    pub(in crate::groups) class: Class,
    /// Increases with every channel that the sender opens, to distinguish a late `OPEN` from a new
    /// one.
    pub(in crate::groups) serial: u64,
}

/// Why a leader refuses commands. None of them was appended, and no later command of the same
/// attempt will be.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::groups) enum RefusalReason {
    /// The member is not the leader, or is transferring leadership.
    NotLeader,
    /// Earlier commands of the same session are missing.
    Gap,
    /// The session is unknown: it was never opened in this cluster, or has expired.
    NoSession,
    /// Not all initial members (founders) have joined yet.
    Founders,
    /// The log is full.
    LogFull,
    /// The sender may not write.
    ReadOnly,
    /// The cluster is in a split brain and read-only. Sent only to members whose version supports
    /// this.
    Conflict,
    /// The commands have a deadline that has passed, or is of another term (GRP-160).
    Late,
    /// The commands add data for which a voter has no memory (MEM-22).
    MemoryFull,
}

/// A time on the monotonic clock of the leader of a term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::groups) struct LeaderTime {
    pub(in crate::groups) term: Term,
    pub(in crate::groups) nanos: u64,
}

impl From<Refused> for RefusalReason {
    fn from(refused: Refused) -> Self {
        match refused {
            Refused::NotLeader | Refused::Transferring | Refused::TooManyReads => Self::NotLeader,
            Refused::Founders => Self::Founders,
            Refused::LogFull => Self::LogFull,
        }
    }
}

/// A warning that one member sends to another about its state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::groups) enum Told {
    /// The receiver's storage was rolled back to an older copy, and must be reset.
    RolledBack,
    /// The receiver's state after this entry differs from that of the majority.
    Diverged { lineage: Lineage, at: LogIndex },
}

/// A short message between members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::groups) enum Signal {
    /// A liveness probe (GRP-61).
    Ping,
    /// The response to a probe.
    Pong,
    /// The sender may write on this bond even while it cannot vote (GRP-62).
    Writes,
    /// Asks the leader to remove an unreachable voter (GRP-63).
    Remove(PeerId),
    /// Asks the leader whether the sender can leave (GRP-24).
    Leaving,
    /// The response to `Leaving` if the receiver is not a voter, and so may leave.
    Released,
    /// Whether the sender is usable as a voter (GRP-72).
    Usable(bool),
    /// Asks the receiver to show that it stores entries (GRP-73).
    Check(u64),
    /// The response to the check with this id, and to all earlier ones.
    Checked(u64),
    /// Asks the leader to delete this lineage (GRP-114). Needs the ability `DELETION`, like the next.
    Delete(Lineage),
    /// This lineage was deleted at this time (GRP-115).
    Deleted(Lineage, UnixMillis),
    /// Asks the leader for a snapshot marker; true if an operator does (GRP-110).
    Compact(bool),
    /// The sender's room on its disk, or `None` if that limits no writer (GRP-113).
    Room(Option<u64>),
    /// Like `Deleted`, with the end of the log.
    DeletedAt(Lineage, UnixMillis, LogEnd),
    /// A deleted group of this key has used the indexes up to this one (GRP-131).
    Floor(u64),
    /// Which of the sender's sessions are alive (COL-18).
    Sessions(SessionState),
    /// Asks for a proof of this replica's death (GRP-140).
    Missing(ReplicaId),
    /// An operator is transferring leadership (GRP-141).
    Transferring,
    /// The memory that the sender has left, or `None` without a limit (MEM-04).
    Memory(Option<MemberRoom>),
    /// Why the sender applies no entries, if it has stopped (MEM-20).
    Halted(Option<Halt>),
    /// From the leader: what it takes to catch up (MEM-21).
    CatchUp(CatchUp),
    /// Whether the sender is a needed voter that can store only removals (MEM-20).
    Saturated(bool),
    /// From the leader: the client session that a halted member has asked for is committed (MEM-20).
    Opened { nonce: u64, id: u64 },
    /// The memory limit of a worker, or of a voter that knows one (MEM-36).
    Limit(Option<u64>),
    /// The memory that the sender has left, if it has a worker and a limit, and does not vote.
    Worker(Option<MemberRoom>),
}

/// The reason why a member applies no entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::groups) enum Halt {
    /// The next commands, or the leader's snapshot, do not fit in its memory.
    Memory,
    /// Its state machine has failed, and its backlog is full.
    Failure,
}

/// What a leader tells a member about catching up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::groups) struct CatchUp {
    /// The last entry of the leader's snapshot, and the size of its content.
    pub(in crate::groups) snapshot: Option<(LogIndex, ContentSize)>,
    /// The size of the leader's content. Sent only to a member that is behind for memory.
    pub(in crate::groups) content: Option<ContentSize>,
    /// True if the receiver is halted, and the usable voters are no quorum without it.
    pub(in crate::groups) is_needed: bool,
}

/// The description of a snapshot that can be fetched.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::groups) struct Manifest {
    /// The sender's term, in which it knows that what the snapshot covers is committed (GRP-47).
    pub(in crate::groups) term: Term,
    /// The last entry that the snapshot covers, with the membership and command count at that
    /// entry.
    pub(in crate::groups) snapshot: Snapshot,
    /// The length of the snapshot's header.
    pub(in crate::groups) head: u32,
    /// The size of the snapshot.
    pub(in crate::groups) bytes: u64,
    /// The digest of the snapshot's bytes.
    pub(in crate::groups) digest: Digest,
}

impl Manifest {
    /// Returns `true` if the manifest is well formed.
    fn is_valid(&self) -> bool {
        let Snapshot { last, membership, commands, .. } = &self.snapshot;
        valid_number(last.index.0.max(*commands)).is_ok()
            && membership.is_valid()
            && u64::from(self.head) <= self.bytes
    }
}

/// A frame from one bonded member to another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::groups) enum Frame {
    /// A Raft message.
    Raft {
        /// The cluster that the message belongs to, which both ends announced last.
        lineage: Lineage,
        /// The replica id of the other end: the receiver when sending, and the sender when
        /// receiving.
        storage_id: StorageId,
        message: Message,
    },
    /// The digest of the sender's state after applying an entry.
    Digest { lineage: Lineage, at: LogIndex, digest: Digest },
    /// A warning; see [`Told`].
    Told(Told),
    /// A message from the leader of a different cluster of the same group.
    Negotiation(Negotiation),
    /// A liveness or membership message; see [`Signal`].
    Signal(Signal),
    /// A proof that a diskless replica has ended.
    Death(Death),
    /// Spans of the commands that follow on a channel of this class, by their numbers in a session.
    Spans { class: Class, lineage: Lineage, session: u64, spans: Spans },

    /// To the leader: append these commands or, without data, a no-op that consumes their sequence
    /// numbers.
    Commands {
        lineage: Lineage,
        session: u64,
        number: u64,
        count: u32,
        attempt: u64,
        data: Bytes,
        deadline: Option<LeaderTime>,
    },
    /// From the leader: its time when it received commands with a deadline.
    Clock { lineage: Lineage, time: LeaderTime },
    /// To the leader: open a session for the sender.
    OpenSession { lineage: Lineage, nonce: u64, attempt: u64 },
    /// From the leader: the commands were appended, the first at `index` if that is known.
    Taken { lineage: Lineage, number: u64, attempt: u64, index: Option<Index> },
    /// From the leader: the commands are not in its log, or no session was opened.
    Refused { lineage: Lineage, number: u64, attempt: u64, why: RefusalReason },

    /// Asks which snapshot can be fetched.
    FetchManifest,
    /// The snapshot that can be fetched, if there is one.
    Manifest(Option<Box<Manifest>>),
    /// Asks for a chunk of the snapshot that ends at `last` and has this digest.
    FetchChunk { last: LogIndex, digest: Digest, chunk: u64 },
    /// A chunk of a snapshot.
    Chunk { chunk: u64, data: Bytes },
    /// The sender does not have the requested chunk.
    NoChunk { chunk: u64 },
}

impl Frame {
    /// The class of the channels on which the frame travels.
    pub(in crate::groups) const fn class(&self) -> Class {
        match self {
            Self::Raft { .. }
            | Self::Digest { .. }
            | Self::Told(_)
            | Self::Negotiation(_)
            | Self::Death(_)
            | Self::Signal(_) => Class::Bond,
            Self::Spans { class, .. } => *class,
            Self::Commands { .. }
            | Self::Clock { .. }
            | Self::OpenSession { .. }
            | Self::Taken { .. }
            | Self::Refused { .. } => Class::Commands,
            Self::FetchManifest
            | Self::Manifest(_)
            | Self::FetchChunk { .. }
            | Self::Chunk { .. }
            | Self::NoChunk { .. } => Class::Snapshot,
        }
    }

    /// Returns `true` if the frame is a response, which is sent on the request's channel.
    pub(in crate::groups) const fn is_answer(&self) -> bool {
        matches!(
            self,
            Self::Taken { .. }
                | Self::Clock { .. }
                | Self::Refused { .. }
                | Self::Manifest(_)
                | Self::Chunk { .. }
                | Self::NoChunk { .. }
        )
    }
}

/// The longest payload of a frame on a channel, by the channel's class, for the end that accepted
/// the channel or the one that opened it (WIRE-03).
pub(in crate::groups) fn limit(class: Class, accepted: bool, kind: u8) -> Option<u32> {
    let limit = match (class, accepted, kind) {
        (Class::Bond, _, ANNOUNCE) => PROOF + ANNOUNCEMENT,
        (Class::Bond, true, READY) | (Class::Snapshot, true, FETCH_MANIFEST) => 0,
        (Class::Bond, _, RAFT | DIGEST | TOLD | SIGNAL) => 96,
        (Class::Bond, _, HEARTBEAT) => 10,
        (Class::Bond, _, LAYOUTS) => LayoutHistory::BYTES,
        (Class::Bond, _, SCHEMA) => 16 + limits::SCHEMA_BYTES,
        (Class::Bond, _, DEATH) => 48 + VOTER_LIST,
        (Class::Bond, _, WORD) => 128,
        (Class::Bond, _, SPANS) | (Class::Commands, true, OWN_SPANS) => 48 + trace::LIST_BYTES,
        (Class::Bond, _, APPEND) => APPEND_HEADS + limits::APPEND_BYTES + LARGEST_ENTRY,
        (Class::Commands, true, COMMANDS) => 64 + limits::APPEND_BYTES + LARGEST_ENTRY,
        (Class::Commands, true, TIMED_COMMANDS) => 84 + limits::APPEND_BYTES + LARGEST_ENTRY,
        (Class::Commands, true, OPEN_SESSION) => 48,
        (Class::Commands, false, TAKEN | REFUSED | CLOCK) => 64,
        (Class::Snapshot, true, FETCH_CHUNK) => 64,
        (Class::Snapshot, false, MANIFEST) => 128 + 2 * limits::VOTERS * 48,
        (Class::Snapshot, false, CHUNK) => 16 + limits::SNAPSHOT_CHUNK,
        (Class::Snapshot, false, NO_CHUNK) => 16,
        _ => return None,
    };
    Some(limit as u32)
}

/// The longest payload of a frame that may come first on a channel.
pub(in crate::groups) fn opening_limit(kind: u8) -> Option<u32> {
    match kind {
        OPEN => Some((64 + PROOF + ANNOUNCEMENT) as u32),
        DELETED_LEASES => Some((8 + 60 * 2 * limits::DELETED_LEASES) as u32),
        // As many index floors as tombstones.
        TOMBSTONES => Some((8 + 56 * 2 * limits::TOMBSTONES) as u32),
        _ => None,
    }
}

// --- writing ---------------------------------------------------------------------------------

/// Receives the writes that make up an encoded frame, in order.
pub(in crate::groups) trait Sink: FnMut(Head, Bytes) {}

impl<F: FnMut(Head, Bytes)> Sink for F {}

/// Writes a frame whose payload is `heads`, then `body`.
///
/// Short heads travel inline, in front of the body or in a write of their own: what Raft sends most is
/// written without an allocation.
pub(in crate::groups) fn put(kind: u8, heads: &[u8], body: Bytes, sink: &mut impl Sink) {
    const INLINE: usize = Head::CAPACITY - HEADER_LEN;
    let head = Head::new().with(&header(kind, (heads.len() + body.len()) as u32));
    if heads.len() <= INLINE {
        sink(head.with(heads), body);
    } else if body.is_empty() {
        sink(head, Bytes::copy_from_slice(heads));
    } else if heads.len() <= INLINE + Head::CAPACITY {
        let (first, second) = heads.split_at(INLINE);
        sink(head.with(first), Bytes::new());
        sink(Head::new().with(second), body);
    } else {
        sink(head, Bytes::copy_from_slice(heads));
        sink(Head::new(), body);
    }
}

fn encode(scratch: &mut Vec<u8>, value: &impl Serialize) {
    scratch.clear();
    wire::encode_into(value, scratch);
}

/// Writes the first frame of a channel. On a bond, `sealed` is a proof and an announcement.
pub(in crate::groups) fn put_open(
    open: &Open,
    sealed: &[u8],
    scratch: &mut Vec<u8>,
    sink: &mut impl Sink,
) {
    encode(scratch, open);
    scratch.extend_from_slice(sealed);
    put(OPEN, scratch, Bytes::new(), sink);
}

/// Writes the only frame of a channel that delivers tombstones.
pub(in crate::groups) fn put_tombstones(claims: &[DeletionClaim], sink: &mut impl Sink) {
    let claims: Vec<FullClaim> = claims.iter().map(|claim| (*claim, claim.end)).collect();
    put(TOMBSTONES, &[], wire::encode(&claims), sink);
}

/// Writes the only frame of a channel that delivers the leases on deleted locks.
pub(in crate::groups) fn put_leases(leases: &[DeletedLease], sink: &mut impl Sink) {
    put(DELETED_LEASES, &[], wire::encode(&leases), sink);
}

/// Encodes the heartbeat interval of the sender when it leads.
pub(super) fn encode_heartbeat(heartbeat: Duration) -> Bytes {
    wire::encode(&u64::try_from(heartbeat.as_nanos()).unwrap_or(u64::MAX))
}

/// Reads a heartbeat interval.
pub(super) fn read_heartbeat(payload: &[u8]) -> Result<Duration, DecodeError> {
    wire::decode(payload).map(Duration::from_nanos)
}

/// Writes a frame. `heard` is the number of the other end's last announcement.
pub(in crate::groups) fn put_frame(
    frame: &Frame,
    heard: u32,
    scratch: &mut Vec<u8>,
    sink: &mut impl Sink,
) {
    let (kind, body) = match frame {
        Frame::Raft { message: Message::Append(append), .. } => {
            return append::put_append(append, heard, scratch, sink);
        }
        Frame::Raft { message, .. } => {
            encode(scratch, &heard);
            codec::put(message, scratch);
            (RAFT, Bytes::new())
        }
        Frame::Digest { lineage, at, digest } => put_value(DIGEST, &(lineage, at, digest), scratch),
        Frame::Told(told) => put_value(TOLD, told, scratch),
        Frame::Spans { class, lineage, session, spans } => {
            encode(scratch, &(lineage, session, spans));
            (if *class == Class::Bond { SPANS } else { OWN_SPANS }, Bytes::new())
        }
        Frame::Signal(signal) => put_value(SIGNAL, signal, scratch),
        Frame::Death(death) => put_value(DEATH, death, scratch),
        Frame::Negotiation(word) => put_value(WORD, word, scratch),
        Frame::Commands { lineage, session, number, count, attempt, data, deadline } => {
            encode(scratch, &(lineage, session, number, count, attempt));
            if let Some(deadline) = deadline {
                wire::encode_into(deadline, scratch);
            }
            (if deadline.is_some() { TIMED_COMMANDS } else { COMMANDS }, data.clone())
        }
        Frame::Clock { lineage, time } => put_value(CLOCK, &(lineage, time), scratch),
        Frame::OpenSession { lineage, nonce, attempt } => {
            put_value(OPEN_SESSION, &(lineage, nonce, attempt), scratch)
        }
        Frame::Taken { lineage, number, attempt, index } => {
            put_value(TAKEN, &(lineage, number, attempt, index), scratch)
        }
        Frame::Refused { lineage, number, attempt, why } => {
            put_value(REFUSED, &(lineage, number, attempt, why), scratch)
        }
        Frame::FetchManifest => {
            scratch.clear();
            (FETCH_MANIFEST, Bytes::new())
        }
        Frame::Manifest(manifest) => put_value(MANIFEST, manifest, scratch),
        Frame::FetchChunk { last, digest, chunk } => {
            put_value(FETCH_CHUNK, &(last, digest, chunk), scratch)
        }
        Frame::Chunk { chunk, data } => {
            encode(scratch, chunk);
            (CHUNK, data.clone())
        }
        Frame::NoChunk { chunk } => put_value(NO_CHUNK, chunk, scratch),
    };
    put(kind, scratch, body, sink);
}

/// Encodes a frame whose whole payload is `value`.
fn put_value(kind: u8, value: &impl Serialize, scratch: &mut Vec<u8>) -> (u8, Bytes) {
    encode(scratch, value);
    (kind, Bytes::new())
}

// --- reading ---------------------------------------------------------------------------------

/// A decoded frame, before the bond has added its cluster and replica ids.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::groups) enum Decoded {
    /// A Raft message, with the number of our latest announcement that its sender had received.
    Raft { heard: u32, message: Message },
    /// A frame of any other kind.
    Frame(Frame),
}

/// Decodes an `OPEN` frame into its header and the remaining bytes, which on a bond are the proof
/// and the announcement.
pub(in crate::groups) fn read_open(payload: &Bytes) -> Result<(Open, Bytes), DecodeError> {
    first(payload)
}

/// Decodes the frame of a channel that delivers tombstones.
pub(in crate::groups) fn read_tombstones(
    payload: &[u8],
) -> Result<Vec<DeletionClaim>, DecodeError> {
    let claims: Vec<FullClaim> = wire::decode(payload)?;
    Ok(claims.into_iter().map(|(claim, end)| DeletionClaim { end, ..claim }).collect())
}

/// Decodes a frame of any kind except `OPEN`, `ANNOUNCE` and `READY`, which the bond handles
/// itself.
pub(in crate::groups) fn read(kind: u8, payload: &Bytes) -> Result<Decoded, DecodeError> {
    Ok(Decoded::Frame(match kind {
        RAFT => {
            let (heard, rest) = wire::decode_first::<u32>(payload)?;
            return Ok(Decoded::Raft { heard, message: codec::read(rest)? });
        }
        APPEND => {
            let (heard, append) = codec::read_append(payload)?;
            return Ok(Decoded::Raft { heard, message: Message::Append(append) });
        }
        DIGEST => {
            let (lineage, at, digest) = wire::decode(payload)?;
            Frame::Digest { lineage, at: is_in_range(at)?, digest }
        }
        TOLD => Frame::Told(wire::decode(payload)?),
        SPANS | OWN_SPANS => {
            let (lineage, session, spans) = wire::decode(payload)?;
            let class = if kind == SPANS { Class::Bond } else { Class::Commands };
            Frame::Spans { class, lineage, session, spans }
        }
        SIGNAL => Frame::Signal(wire::decode(payload)?),
        DEATH => Frame::Death(wire::decode(payload)?),
        WORD => Frame::Negotiation(wire::decode(payload)?),
        COMMANDS | TIMED_COMMANDS => read_commands(kind, payload)?,
        CLOCK => {
            let (lineage, time) = wire::decode(payload)?;
            Frame::Clock { lineage, time }
        }
        OPEN_SESSION => {
            let (lineage, nonce, attempt) = wire::decode(payload)?;
            Frame::OpenSession { lineage, nonce, attempt }
        }
        TAKEN => {
            let (lineage, number, attempt, index) =
                wire::decode::<(_, _, _, Option<Index>)>(payload)?;
            index.map_or(Ok(0), |index| valid_number(index.0))?;
            Frame::Taken { lineage, number: valid_number(number)?, attempt, index }
        }
        REFUSED => {
            let (lineage, number, attempt, why) = wire::decode(payload)?;
            Frame::Refused { lineage, number: valid_number(number)?, attempt, why }
        }
        FETCH_MANIFEST => Frame::FetchManifest,
        MANIFEST => {
            let manifest: Option<Box<Manifest>> = wire::decode(payload)?;
            if !manifest.iter().all(|manifest| manifest.is_valid()) {
                return Err(DecodeError);
            }
            Frame::Manifest(manifest)
        }
        FETCH_CHUNK => {
            let (last, digest, chunk) = wire::decode(payload)?;
            Frame::FetchChunk { last, digest, chunk: valid_number(chunk)? }
        }
        CHUNK => {
            let (chunk, data) = first(payload)?;
            Frame::Chunk { chunk, data }
        }
        NO_CHUNK => Frame::NoChunk { chunk: wire::decode(payload)? },
        _ => return Err(DecodeError),
    }))
}

#[inline]
fn read_commands(kind: u8, payload: &Bytes) -> Result<Frame, DecodeError> {
    let ((lineage, session, number, count, attempt), rest) = first(payload)?;
    let (session, number) = (valid_number(session)?, valid_number(number)?);
    let (deadline, data) = match kind {
        TIMED_COMMANDS => first(&rest).map(|(deadline, data)| (Some(deadline), data))?,
        _ => (None, rest),
    };
    // MEM-30: the log counts only the commands. Longer ones were joined in a buffer of their own.
    let data = if data.len() <= limits::BULK_RECORD { Bytes::copy_from_slice(&data) } else { data };
    Ok(Frame::Commands { lineage, session, number, count, attempt, data, deadline })
}

/// Decodes a leading value, and returns it with the remaining bytes without copying.
fn first<T: DeserializeOwned>(payload: &Bytes) -> Result<(T, Bytes), DecodeError> {
    let (value, rest) = wire::decode_first(payload)?;
    Ok((value, payload.slice(payload.len() - rest.len()..)))
}

#[cfg(test)]
mod tests;
