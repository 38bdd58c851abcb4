//! The events, actions and settings of the eventual collections core.

use alloc::{boxed::Box, string::String, sync::Arc, vec::Vec};
use core::{fmt, time::Duration};

use bytes::Bytes;

use super::{
    effects::Change,
    state::{State, Write, WriteError, Written},
    vector::Vector,
};
pub use crate::streams::Env;
use crate::{
    admission::MemberRoom,
    groups::{GroupKey, Schema},
    ids::{ChannelId, Digest, GroupId, LinkId, PeerId, UniqueId},
    limits,
    streams::Predicate,
    support::{channels::ChannelEvent, paths::DownReason},
    tickets::TicketValidator,
    time::Instant,
    wire::{CloseCode, Head},
};

/// Returns the id of the collection with this key and these types. It differs from every group's id.
#[must_use]
pub fn collection_id(key: &GroupKey, types: &UniqueId) -> GroupId {
    let mut hasher = blake3::Hasher::new_derive_key("mosaik 2026-12-26 eventual collection id v1");
    hasher.update(key.secret().as_bytes());
    hasher.update(types.as_bytes());
    Digest::from_hasher(&hasher)
}

/// The configuration of this node's replica of a collection.
#[derive(Clone)]
#[non_exhaustive]
pub struct Config {
    /// The shared secret that members prove knowledge of. It is never transmitted.
    pub key: GroupKey,
    /// True if the replica has storage. It then waits for [`Input::Loaded`] before it starts.
    pub durable: bool,
    /// The [size of the content](super::Content::bytes) above which local inserts are refused.
    pub max_bytes: u64,
    /// The size of the log in bytes from which a snapshot is taken, if the content is smaller.
    pub snapshot_after: u64,
    /// The predicate that peers must satisfy to be accepted as members.
    pub require: Predicate,
    /// The validators for the tickets that peers must present to be accepted as members.
    pub validators: Vec<Arc<dyn TicketValidator>>,
    /// The structure of the stored types. Members whose schema this one cannot read are refused.
    pub schema: Option<Arc<Schema>>,
}

impl Config {
    /// Creates the default configuration: in memory, and open to every peer with the key.
    #[must_use]
    pub fn new(key: GroupKey) -> Self {
        Self {
            key,
            durable: false,
            max_bytes: limits::EVENTUAL_BYTES,
            snapshot_after: limits::EVENTUAL_SNAPSHOT_AFTER,
            require: Predicate::everybody(),
            validators: Vec::new(),
            schema: None,
        }
    }
}

impl fmt::Debug for Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Config")
            .field("durable", &self.durable)
            .field("max_bytes", &self.max_bytes)
            .field("validators", &self.validators.len())
            .finish_non_exhaustive()
    }
}

/// A request of the application, or a result from storage, for one collection.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Input {
    /// Opens the replica. Ignored if it is open or still closing. The host also lists the id among
    /// the groups of the local peer record, until [`Report::Closed`].
    Open(Box<Config>),
    /// The storage of a durable replica has been read, with a [`Loader`](super::Loader).
    Loaded {
        /// The stored state.
        state: State,
        /// The bytes of the records that followed the snapshot, and those by which the snapshot
        /// exceeds the [content](super::Content::encoded_bytes).
        log_bytes: u64,
    },
    /// Writes to apply in order, answered by one [`Report::Written`].
    Write(Vec<Write>),
    /// Turns [`Report::Changes`] and [`Report::Reset`] on or off. They are off at first.
    Watch(bool),
    /// All records and snapshots up to this ticket are synced.
    Persisted(u64),
    /// The storage failed, and the host has dropped its pending work.
    StoreFailed,
    /// The storage works again, whatever it holds. A snapshot follows.
    StoreReady,
    /// Closes the replica once members that stay have all its writes or none can be expected to take
    /// them, and at the latest after [`limits::EVENTUAL_LINGER`].
    Close,
    /// Like [`Close`](Self::Close), with this time limit. It can shorten that of a closing replica.
    CloseWithin(Duration),
    /// From now on, keeps this many members with storage as neighbours if they can be found, and
    /// reports what neighbours have [synced to disk](Neighbour::persisted).
    #[doc(hidden)]
    TrackPersisted(usize),
    /// Asks a loaded, durable replica for a [`Report::Snapshot`], as soon as one fits on the disk.
    Compact,
    /// The bytes of disk space that the storage can still use.
    #[doc(hidden)]
    Room(u64),
    /// Whether the application only reads; false at first. The memory of a reader without storage
    /// limits no other member's writes.
    #[doc(hidden)]
    ReadOnly(bool),
    /// The memory that this node has left, or `None` without a limit.
    #[doc(hidden)]
    Memory(Option<MemberRoom>),
    /// MEM-28: frees all but so many of the bytes of the tail that can be evicted.
    #[doc(hidden)]
    EvictTail(u64),
    /// A clone of the state that the host has replaced. The next writes reuse its memory.
    #[doc(hidden)]
    Recycle(State),
    /// The last handle of a replica in memory was dropped. It runs on, and may report
    /// [`Report::Dispensable`] (EVT-46).
    #[doc(hidden)]
    Released,
    /// A released replica has a handle again.
    #[doc(hidden)]
    Reopened,
}

/// An output for one collection's handles or storage. The host processes them in order.
#[derive(Clone, Debug)]
pub enum Report {
    /// The answer to [`Input::Write`].
    Written {
        /// The result of each write.
        results: Vec<Result<Written, WriteError>>,
        /// The writes are durable once this ticket or a later one is synced. Zero without storage.
        ticket: u64,
    },
    /// The changes of whole deltas in local order, and within a delta in key order.
    Changes(Vec<Change>),
    /// A delta changed too many keys to list. Watchers have to read the content again.
    Reset,
    /// The content or the status may have changed. A clone of the content makes the next write copy
    /// some tree nodes, so a busy host takes one after several steps.
    Updated,
    /// Append a record to the log, and answer with [`Input::Persisted`].
    Persist {
        /// The number of this task. Tickets ascend, but not every number is used.
        ticket: u64,
        /// The bytes to append.
        record: Bytes,
    },
    /// Replace everything stored so far with [`State::snapshot`], and answer with
    /// [`Input::Persisted`]. Later records may be loadable only after this snapshot.
    Snapshot {
        /// The number of this task.
        ticket: u64,
        /// The state to store.
        state: State,
    },
    /// The replica is about to close with writes that no other member is known to keep.
    NotHandedOver {
        /// The number of these writes. A batch counts one for each entry.
        writes: u64,
    },
    /// The replica has closed. This is its last report.
    Closed,
    /// A released replica has nothing to keep, and closes at [`Input::Close`].
    Dispensable,
}

/// The state of a replica's replication and storage.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Status {
    /// True once the storage has been read, or if there is none.
    pub loaded: bool,
    /// True if there is a neighbour, and the replica has all that the reachable members had when it
    /// last stopped being alone.
    pub joined: bool,
    /// True if the replica has joined, and has all that its neighbours have announced.
    pub synced: bool,
    /// The catch-up that has not been received whole.
    pub catch_up: Option<CatchUp>,
    /// The members that this replica exchanges deltas with.
    pub neighbours: Vec<Neighbour>,
    /// The number of other members that discovery knows.
    pub members: usize,
    /// The bytes of local writes that are not on disk yet.
    pub unsynced_bytes: u64,
    /// Why this replica has withdrawn: it has no data, and cannot read that of a member (EVT-32).
    pub fenced: Option<String>,
    /// The fence, or the latest unresolved problem with a member.
    pub problem: Option<String>,
    /// The members, this one included, whose memory now makes this node refuse writes that add data:
    /// they have less than 1 MiB left, and have used half of their capacity.
    pub full_members: Vec<PeerId>,
    /// The neighbours, and this member, that lack writes which did not fit in their memory.
    pub behind_for_memory: Vec<PeerId>,
    /// Totals since the replica was opened.
    pub counters: Counters,
}

/// A member that a replica exchanges deltas with.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Neighbour {
    /// The member's node.
    pub peer: PeerId,
    /// The writes that it is known to have merged.
    pub has: Vector,
    /// True if it has storage.
    pub durable: bool,
    /// The writes that it is known to have synced to disk. They are tracked only on request.
    pub persisted: Vector,
}

/// The progress of a catch-up. None of its writes is shown until all have arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CatchUp {
    /// The writes that have arrived. Overwritten ones count, although they take no time.
    pub received: u64,
    /// The writes that the catch-up is known to have.
    pub total: u64,
    /// The member that is sending it, or `None` while it is interrupted.
    pub source: Option<PeerId>,
}

/// The totals of a replica, for metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Counters {
    /// The local writes that were applied.
    pub writes: u64,
    /// The deltas that were received whole.
    pub merges: u64,
    /// The bytes of frames that were sent.
    pub bytes_sent: u64,
    /// The bytes of frames that were received.
    pub bytes_received: u64,
    /// The catch-ups that were started for neighbours.
    pub catch_ups: u64,
    /// The channels that this replica refused or closed for a fault of the peer.
    pub refusals: u64,
}

/// An input event for [`Replicas`](super::Replicas).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Event {
    /// The deadline may have passed.
    Timeout,
    /// An input for one collection.
    Input(GroupId, Input),
    /// The peer's record in the catalog appeared, changed or disappeared.
    PeerChanged(PeerId),
    /// A connection to a peer was admitted.
    Connected {
        /// The peer at the other end.
        peer: PeerId,
        /// The connection.
        link: LinkId,
        /// Keying material that only the two ends know. Proofs are bound to it.
        binding: [u8; 32],
    },
    /// The connection to a peer ended. Each of its channels ends with an event of its own.
    Disconnected(PeerId),
    /// A peer opened a channel.
    Accepted(PeerId, ChannelId),
    /// Bytes arrived on a channel.
    Data(ChannelId, Bytes),
    /// The transport took this many bytes that were written to a channel.
    Drained(ChannelId, u32),
    /// A channel ended.
    ChannelDown(ChannelId, DownReason),
    /// The node's search for peers has changed. Without this event it counts as finished.
    #[doc(hidden)]
    Search {
        /// True while address sources are read, or peers from them are dialled.
        looking: bool,
        /// Until when the missing records of seeds and of peers with skewed clocks are awaited.
        seeds_until: Option<Instant>,
    },
    /// Closes all replicas. Ends with [`Action::Left`].
    Shutdown,
}

impl Event {
    /// Converts a channel event into an event of this core.
    pub(crate) fn of_channel(channel: ChannelId, event: ChannelEvent) -> Self {
        match event {
            ChannelEvent::Accepted(peer) => Self::Accepted(peer, channel),
            ChannelEvent::Data(chunk) => Self::Data(channel, chunk),
            ChannelEvent::Drained(bytes) => Self::Drained(channel, bytes),
            ChannelEvent::Down(reason) => Self::ChannelDown(channel, reason),
        }
    }
}

/// An action of [`Replicas`](super::Replicas).
#[derive(Clone, Debug)]
pub enum Action {
    /// Keep a connection to this peer.
    Want(PeerId),
    /// The connection to this peer is no longer needed.
    Unwant(PeerId),
    /// Open a channel on a connection.
    Open(LinkId, ChannelId),
    /// Append a header and a payload to a channel; answered by [`Event::Drained`].
    Write(ChannelId, Head, Bytes),
    /// Close a channel.
    Close(ChannelId, CloseCode),
    /// An output for one collection.
    Report(GroupId, Report),
    /// All replicas have closed after [`Event::Shutdown`].
    Left,
}
