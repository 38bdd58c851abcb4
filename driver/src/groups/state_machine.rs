//! The traits that an application implements to replicate its state in a group.

use std::{io::BufRead, iter, sync::Arc};

use bytes::Bytes;
use mosaik_proto::{
    Digest, NetworkId,
    collections::NetChange,
    groups::{Cursor, Index},
    ids::{GroupId, UniqueId},
    internal::invariants::Check,
    limits,
    raft::Term,
};
use mosaik_storage::internal::Memory;

use super::maintenance::{Here, Upkeep};
use crate::{data_dir::schema::Versioned, datum::Datum};

/// A command of a state machine. Implemented for every [`Datum`] that is `Sync` and `Clone`.
pub trait Command: Datum + Sync + Clone {}

impl<T: Datum + Sync + Clone> Command for T {}

/// A replicated state machine. Every member of the group has a copy, and applies the same commands
/// in the same order.
///
/// [`apply`](Self::apply) must be deterministic: no clock, no randomness, no iteration over hash
/// maps. If it panics or a command cannot be decoded, that member is *fenced*: it stops applying
/// commands and serving reads. The other members continue.
///
/// The methods never run in the node's event loop. They run on a blocking thread, so they may take
/// as long as they need. After a thousand consecutive fast calls they move to an async task, which
/// saves two wake-ups per command. The next slow call then blocks that task's thread once, and they
/// move back. That has no effect on tokio's `multi_thread` runtime. It stalls a single-threaded
/// runtime for the length of the call, and the other tasks of smol's shared pool for up to 0.4 s.
///
/// # Example
/// ```
/// use mosaik::groups::{ApplyContext, LogReplaySync, StateMachine};
/// use mosaik::UniqueId;
///
/// #[derive(Default)]
/// struct Counter(i64);
///
/// impl StateMachine for Counter {
///     type Command = i64;
///     type Query = ();
///     type QueryResult = i64;
///     type StateSync = LogReplaySync<Self>;
///
///     fn signature(&self) -> UniqueId {
///         UniqueId::from("counter")
///     }
///     fn apply(&mut self, by: i64, _: &dyn ApplyContext) {
///         self.0 = self.0.wrapping_add(by);
///     }
///     fn query(&self, (): ()) -> i64 {
///         self.0
///     }
///     fn state_sync(&self) -> Self::StateSync {
///         LogReplaySync::default()
///     }
/// }
/// ```
///
/// # Rolling upgrades
/// The log holds commands as they were encoded, and during an upgrade members run two versions. So
/// upgrade in two steps: first deploy a version that decodes the new command and applies old ones
/// as before, then start sending it.
///
/// With the default encoding (see [`Datum`]), add new enum variants at the end. A field cannot be
/// added to an existing variant, so add a variant that has it. For any other change, use a new
/// [`signature`](Self::signature), which creates a new group, and migrate the state yourself.
pub trait StateMachine: Sized + Send + Sync + 'static {
    /// The type of commands, which change the state.
    ///
    /// The default encoding identifies variants and fields by position, so they can be renamed, and
    /// variants appended. If one has moved, or a number has another encoding, a member neither opens a
    /// log of the earlier type nor connects to members that have it, and its errors show the
    /// difference. See [`replacing_command_layout`](super::GroupBuilder::replacing_command_layout).
    ///
    /// A handwritten [`Datum`] is not checked, nor is the log in a custom [`LogStore`](super::LogStore).
    type Command: Command;
    /// The type of queries. A query runs on the local member, so it need not be serializable.
    type Query: Send + Sync + 'static;
    /// The type of query results.
    type QueryResult: Send + 'static;
    /// How a new or lagging member catches up: [`SnapshotSync`](super::SnapshotSync), or
    /// [`LogReplaySync`](super::LogReplaySync), which never compacts the log.
    type StateSync: StateSync<Machine = Self>;

    /// Identifies the state machine and any configuration that must be equal on all members. It is
    /// part of the group's id, so nodes with different signatures form different groups.
    fn signature(&self) -> UniqueId;

    /// Applies one committed command. Must be deterministic.
    fn apply(&mut self, command: Self::Command, context: &dyn ApplyContext);

    /// Applies consecutive committed commands. A long batch is split over several calls.
    ///
    /// Commands that are left in the iterator are passed again in the next call. Taking none at all
    /// counts as a failure of the state machine.
    fn apply_batch(
        &mut self,
        commands: impl IntoIterator<Item = Self::Command>,
        context: &dyn ApplyContext,
    ) {
        commands.into_iter().for_each(|command| self.apply(command, context));
    }

    /// Answers a query from the current state. Queries may run concurrently with each other, but
    /// not with [`apply`](Self::apply). A panic fails only that query.
    fn query(&self, query: Self::Query) -> Self::QueryResult;

    /// Returns the strategy by which a new or lagging member catches up.
    fn state_sync(&self) -> Self::StateSync;

    /// Returns an empty state machine with the same configuration.
    ///
    /// It is first called when the group is joined. The result replaces the state if this member
    /// has to discard its log, after a split brain or a start from an old copy of its storage. With
    /// `None`, the default, a state machine with snapshots is restored from one that was taken when
    /// the group was joined. Any other serves no reads until it joins again.
    fn fresh(&self) -> Option<Self> {
        None
    }

    /// Returns a hash of the state, which must be equal on members that applied the same commands.
    /// Members compare it periodically to detect divergence. The default, `None`, disables the
    /// check.
    fn digest(&self) -> Option<Digest> {
        None
    }

    /// Returns about the size in bytes that a snapshot would have now. It is called after each
    /// batch of commands, so keep a running total.
    ///
    /// With a size, the log is also compacted when the state shrinks or the disk is nearly full. With
    /// `None`, the default, only the length of the log counts.
    fn live_bytes(&self) -> Option<u64> {
        None
    }

    /// Returns true if the command stores data. A node whose disk or memory is nearly full refuses such
    /// commands with [`Rejection::DiskFull`](super::Rejection::DiskFull) or
    /// [`MemoryFull`](super::Rejection::MemoryFull), and keeps the remaining room for the others and
    /// for compaction. That needs [`live_bytes`](Self::live_bytes). By default none is refused.
    fn adds_data(command: &Self::Command) -> bool {
        let _ = command;
        false
    }

    /// Predicts how a command changes [`live_bytes`](Self::live_bytes), so that a nearly full disk takes
    /// it if the state does not grow. The writer locks the state machine for this, which a program that
    /// writes from `apply` or `read` must not do: that is why it is an option and not a method.
    #[doc(hidden)]
    const GROWTH: Option<fn(&Self, &Self::Command) -> NetChange> = None;

    /// True if mosaik defines the type of the commands, whose code applications then do not compile.
    #[doc(hidden)]
    const HAS_BUILTIN_COMMANDS: bool = false;

    /// Returns the number of entries, each of which takes memory besides its bytes.
    #[doc(hidden)]
    fn live_entries(&self) -> u64 {
        0
    }

    /// Returns how many of those entries have a key, and a place in a hash index.
    #[doc(hidden)]
    fn keyed_entries(&self) -> u64 {
        0
    }

    /// Returns the encoded size of a command, or zero if only encoding it can tell.
    #[doc(hidden)]
    fn bytes_in(_command: &Self::Command) -> u64 {
        0
    }

    /// Returns the most entries that a command can add.
    #[doc(hidden)]
    fn entries_in(_command: &Self::Command) -> u64 {
        1
    }

    /// Returns a state machine without content, from which a snapshot is restored as from this one. It
    /// takes the place of this one if the memory cannot hold both states (MEM-06).
    #[doc(hidden)]
    fn without_content(&self) -> Option<Self>
    where
        Self: Sized,
    {
        None
    }

    /// Returns background commands to submit, for example to expire entries or clean up after a
    /// dead member. The default does nothing.
    ///
    /// It is called after commands were applied, and at the time that the previous result asked
    /// for. The commands are replicated like any other. Changes that this method makes to `self`
    /// are local to the member: neither [`apply`](Self::apply) nor a snapshot may depend on them.
    fn upkeep(&mut self, here: &Here<'_>) -> Upkeep<Self::Command> {
        let _ = here;
        Upkeep::default()
    }

    /// Returns how readily this member becomes the leader. Read once, when the group is joined.
    fn leadership_preference(&self) -> LeadershipPreference {
        LeadershipPreference::Normal
    }

    /// The types of a collection, which may change between deployments.
    #[doc(hidden)]
    fn versioned(&self) -> Option<Arc<dyn Versioned>> {
        None
    }

    /// The type name to show in monitoring reports, if this is the state machine of a collection.
    #[doc(hidden)]
    fn collection_type() -> Option<String>
    where
        Self: Sized,
    {
        None
    }

    /// Adds the collections and job queues of a collection's state machine to a monitoring report.
    #[doc(hidden)]
    fn fill_topic(&self, _topic: &mut mosaik_proto::inspect::Topic) {}

    /// Panics if the state is inconsistent. Only simulated nodes call it.
    #[doc(hidden)]
    fn assert_invariants(&self, _check: &Check) {}
}

/// A state machine that returns a response to each command, which
/// [`Group::call`](super::Group::call) passes to the caller.
///
/// Call [`answer`](trait.ApplyContext.html#method.answer) on the context in `apply`. The response
/// must be deterministic too.
///
/// ```
/// use mosaik::groups::{Answering, ApplyContext, LogReplaySync, StateMachine};
/// use mosaik::UniqueId;
///
/// /// Reserves seats, each at most once.
/// #[derive(Default)]
/// struct Seats(u32);
///
/// impl StateMachine for Seats {
///     type Command = u32;
///     type Query = ();
///     type QueryResult = u32;
///     type StateSync = LogReplaySync<Self>;
///
///     fn signature(&self) -> UniqueId {
///         UniqueId::from("seats")
///     }
///     fn apply(&mut self, wanted: u32, context: &dyn ApplyContext) {
///         let first = (self.0 + wanted <= 100).then_some(self.0);
///         self.0 += first.map_or(0, |_| wanted);
///         context.answer::<Self>(&first);
///     }
///     fn query(&self, (): ()) -> u32 {
///         self.0
///     }
///     fn state_sync(&self) -> Self::StateSync {
///         LogReplaySync::default()
///     }
/// }
///
/// impl Answering for Seats {
///     /// The first reserved seat, if enough were free.
///     type Answer = Option<u32>;
/// }
/// ```
#[doc(alias = "response")]
pub trait Answering: StateMachine {
    /// The response to a command. Recent responses are stored in snapshots.
    type Answer: Datum;
}

/// The strategy by which a new or lagging member catches up: log replay or snapshots.
pub trait StateSync: Send + Sync + 'static {
    /// The state machine that this strategy is for.
    type Machine: StateMachine;

    /// Identifies this strategy and its configuration. It is part only of a group's legacy id,
    /// by which an unlabelled store is found.
    fn signature(&self) -> UniqueId;

    /// Returns true if [`freeze`](Self::freeze) and [`restore`](Self::restore) are implemented.
    /// Otherwise the whole log is kept, up to
    /// [`limits::LOG_BYTES`](mosaik_proto::limits::LOG_BYTES).
    fn has_snapshots(&self) -> bool {
        false
    }

    /// Takes a snapshot of the state machine. No command is applied meanwhile, so it should be
    /// fast.
    ///
    /// # Errors
    /// A description of the failure. The log is then not compacted.
    fn freeze(&self, machine: &Self::Machine) -> Result<Image, String> {
        let _ = machine;
        Err("this state machine does not support snapshots".into())
    }

    /// Creates a state machine from snapshot bytes, with the configuration of `like`.
    ///
    /// # Errors
    /// A description of why the bytes are not a valid snapshot.
    fn restore(&self, like: &Self::Machine, bytes: &[u8]) -> Result<Self::Machine, String> {
        let _ = (like, bytes);
        Err("this state machine does not support snapshots".into())
    }

    /// Like [`restore`](Self::restore), from a reader that ends with the snapshot. The default reads
    /// all bytes into memory and calls `restore`.
    ///
    /// # Errors
    /// A description of why the bytes are not a valid snapshot, or cannot be read.
    fn restore_from(
        &self,
        like: &Self::Machine,
        reader: &mut dyn BufRead,
    ) -> Result<Self::Machine, String> {
        let mut bytes = Vec::new();
        reader.read_to_end(&mut bytes).map_err(|error| error.to_string())?;
        self.restore(like, &bytes)
    }
}

/// A snapshot of a state machine: its bytes, or code that serializes them later.
#[doc(alias = "snapshot")]
#[derive(derive_more::Debug)]
#[debug("Image")]
pub struct Image(Pieces);

/// The bytes of a snapshot, in order.
type Pieces = Box<dyn Iterator<Item = Vec<u8>> + Send>;

impl Image {
    /// Creates a snapshot from the serialized state.
    #[must_use]
    pub fn new(bytes: Vec<u8>) -> Self {
        Self::from_pieces(iter::once(bytes))
    }

    /// Creates a snapshot that is serialized later, on a blocking thread. `write` must append to
    /// the vector and keep its existing contents.
    #[must_use]
    pub fn later(write: impl FnOnce(&mut Vec<u8>) + Send + 'static) -> Self {
        Self::from_pieces(iter::once_with(move || {
            let mut bytes = Vec::new();
            write(&mut bytes);
            bytes
        }))
    }

    /// Creates a snapshot whose bytes are the concatenation of `pieces`, which may have any sizes.
    ///
    /// The iterator runs on a blocking thread. On a durable member it advances only as fast as the
    /// disk writes, so the snapshot is never in memory as a whole. It is dropped early if the
    /// snapshot fails or is abandoned. See [large states](super::SnapshotMachine#large-states).
    #[must_use]
    #[doc(alias = "stream")]
    pub fn from_pieces(pieces: impl Iterator<Item = Vec<u8>> + Send + 'static) -> Self {
        Self(Box::new(pieces))
    }

    pub(crate) fn into_pieces(self) -> impl Iterator<Item = Vec<u8>> + Send {
        self.0
    }
}

/// Information about the command that is being applied. It is the same on all members.
pub trait ApplyContext {
    /// Returns the command's log index. In [`StateMachine::apply_batch`], this is the command most
    /// recently taken from the iterator.
    fn index(&self) -> Index;

    /// Returns the term and log index of the previously applied command.
    fn committed(&self) -> Cursor;

    /// Returns the term and log index of the command. This is not the end of the local log, which
    /// differs between members.
    fn log_position(&self) -> Cursor;

    /// The term in which the command was appended.
    fn current_term(&self) -> Term;

    /// The id of the group.
    fn group_id(&self) -> &GroupId;

    /// The id of the network.
    fn network_id(&self) -> &NetworkId;

    /// Records the encoded response to the current command; `None` if it cannot be delivered.
    #[doc(hidden)]
    fn say(&self, answer: Option<Bytes>) {
        let _ = answer;
    }

    /// Frees a large value on another thread, because readers wait while a command is applied.
    #[doc(hidden)]
    fn discard(&self, value: Box<dyn Send>) {
        drop(value);
    }

    /// Returns the account of this node's memory, to which change histories are charged.
    #[doc(hidden)]
    fn memory_account(&self) -> Option<&Arc<Memory>> {
        None
    }
}

impl dyn ApplyContext + '_ {
    /// Sets the response to the current command, replacing any earlier one.
    ///
    /// If the response cannot be encoded or exceeds [`limits::ANSWER_BYTES`], a warning is logged
    /// and the caller gets [`CallError::Unheard`](super::CallError::Unheard).
    pub fn answer<M: Answering>(&self, answer: &M::Answer) {
        let why = match answer.encode() {
            Ok(bytes) if bytes.len() <= limits::ANSWER_BYTES => return self.say(Some(bytes)),
            Ok(bytes) => {
                format!("{} bytes exceed the limit of {}", bytes.len(), limits::ANSWER_BYTES)
            }
            Err(error) => error.to_string(),
        };
        let group = crate::telemetry::id_names::title(self.group_id());
        let command = self.index();
        tracing::warn!(%group, %command, %why, "dropped the state machine's response to a committed command");
        self.say(None);
    }
}

/// How readily a member becomes the leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum LeadershipPreference {
    /// The member uses the configured election timeout.
    #[default]
    Normal,
    /// The member uses a longer election timeout, so other members usually win elections. If it
    /// leads, it hands over to one of them once the voters have been healthy for 10 s.
    Reluctant {
        /// The factor by which the election timeout is multiplied.
        factor: u32,
    },
    /// The member is a read-only replica: it never leads, votes or writes.
    Observer,
}

impl LeadershipPreference {
    /// Returns [`Reluctant`](Self::Reluctant) with three times the election timeout.
    #[must_use]
    pub const fn reluctant() -> Self {
        Self::Reluctant { factor: 3 }
    }
}
