//! State machines: what a group replicates.

use std::{fmt, sync::Arc};

use bytes::Bytes;
use mosaik_proto::{
    Digest, NetworkId,
    groups::{Cursor, Index},
    ids::{GroupId, UniqueId},
    limits,
    raft::Term,
};

use super::{
    upkeep::{Here, Upkeep},
    versions::Versioned,
};
use crate::datum::Datum;

/// A type of commands: every type that travels ([`Datum`]), can be shared and cloned.
pub trait Command: Datum + Sync + Clone {}

impl<T: Datum + Sync + Clone> Command for T {}

/// A replicated state machine. Every member of the group has one, and applies the same commands in
/// the same order.
///
/// [`apply`](Self::apply) must be a function of the state and the command alone: no clock, no
/// randomness, no iteration over hash maps. A member whose machine panics, or meets a command that it
/// cannot decode, stops applying and serves no more reads (it is *fenced*); the others go on.
///
/// # Another version
/// The log holds commands as they were encoded, and while a group is upgraded its members are of two
/// versions. So every member must be able to decode a new command, and apply old ones as before, before
/// the first member sends one: two steps. With serde's encoding (see [`Datum`]) that means new variants
/// behind those that an enum has; a field cannot be added to what exists, but a variant that has it can.
/// What cannot be done so is another machine: give it another [`signature`](Self::signature), which
/// makes it another group, and hand the state over yourself.
///
/// ```
/// use mosaik_driver::groups::{ApplyContext, LogReplaySync, StateMachine};
/// use mosaik_proto::UniqueId;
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
pub trait StateMachine: Sized + Send + Sync + 'static {
    /// The type of commands, which change the state.
    type Command: Command;
    /// The type of queries about the state. A query is answered where it is asked: it never
    /// travels.
    type Query: Send + Sync + 'static;
    /// The type of answers to queries.
    type QueryResult: Send + 'static;
    /// How a member gets a state that the log does not hold any more.
    type StateSync: StateSync<Machine = Self>;

    /// Names the machine together with everything in its configuration that must be the same on all
    /// members: part of the group's id.
    fn signature(&self) -> UniqueId;

    /// Applies one command.
    fn apply(&mut self, command: Self::Command, context: &dyn ApplyContext);

    /// Applies commands that follow each other. A long run comes in several parts. Commands that
    /// this call leaves untaken come again; a machine that takes none has failed.
    fn apply_batch(
        &mut self,
        commands: impl IntoIterator<Item = Self::Command>,
        context: &dyn ApplyContext,
    ) {
        commands.into_iter().for_each(|command| self.apply(command, context));
    }

    /// Answers a query, on the caller's thread, while nothing is applied.
    fn query(&self, query: Self::Query) -> Self::QueryResult;

    /// How a member gets a state that the log does not hold any more. Part of the group's id.
    fn state_sync(&self) -> Self::StateSync;

    /// A machine that applied nothing, with the same configuration: asked when the group is joined,
    /// used if the history that this member had is left for another. Without one such a member must
    /// join again before it serves reads.
    fn fresh(&self) -> Option<Self> {
        None
    }

    /// A digest of the state, the same on all members that applied the same commands; members
    /// compare their digests from time to time. With `None` nothing is compared.
    fn digest(&self) -> Option<Digest> {
        None
    }

    /// What this member wants done though nobody called: things that are due by the clock, or because another
    /// member is gone. Asked whenever commands were applied, and at the moment that the last answer named. Most
    /// machines want nothing.
    ///
    /// The answer are commands, which go through the log as all do, so that every member does the same. What
    /// a machine notes here is its own: neither [`apply`](Self::apply) nor a snapshot may depend on it.
    fn upkeep(&mut self, here: &Here<'_>) -> Upkeep<Self::Command> {
        let _ = here;
        Upkeep::default()
    }

    /// The member's wish to lead.
    fn leadership_preference(&self) -> LeadershipPreference {
        LeadershipPreference::Normal
    }

    /// The types of a collection, which may change between deployments.
    #[doc(hidden)]
    fn versioned(&self) -> Option<Arc<dyn Versioned>> {
        None
    }

    /// The type that users know this machine by, if it is that of a collection. For reports.
    #[doc(hidden)]
    fn collection_type() -> Option<String>
    where
        Self: Sized,
    {
        None
    }
}

/// A machine that says what comes of its commands: who made one with [`Group::call`](super::Group::call) gets
/// the answer.
///
/// The machine answers while it applies, with [`answer`](trait.ApplyContext.html#method.answer), and like all that it does
/// the answer must be a function of state and command.
///
/// ```
/// use mosaik_driver::groups::{Answering, ApplyContext, LogReplaySync, StateMachine};
/// use mosaik_proto::UniqueId;
///
/// /// Seats that can be taken, each once.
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
///     /// The first of the seats, if there were enough.
///     type Answer = Option<u32>;
/// }
/// ```
pub trait Answering: StateMachine {
    /// The answer to a command. It travels in snapshots.
    type Answer: Datum;
}

/// How a member gets a state that the log does not hold any more.
pub trait StateSync: Send + Sync + 'static {
    /// The machine whose state this is about.
    type Machine: StateMachine;

    /// Names this way together with its configuration: part of the group's id.
    fn signature(&self) -> UniqueId;

    /// True if [`freeze`](Self::freeze) and [`restore`](Self::restore) work. Else the whole log is
    /// kept, up to [`limits::LOG_BYTES`](mosaik_proto::limits::LOG_BYTES).
    fn has_snapshots(&self) -> bool {
        false
    }

    /// An image of the machine's state. Nothing is applied while it is taken, so it should be quick.
    ///
    /// # Errors
    /// The reason in words; the log stays as long as it is.
    fn freeze(&self, machine: &Self::Machine) -> Result<Image, String> {
        let _ = machine;
        Err("this machine has no snapshots".into())
    }

    /// A machine with the state of these bytes and the configuration of `like`.
    ///
    /// # Errors
    /// The reason why the bytes are no state, in words.
    fn restore(&self, like: &Self::Machine, bytes: &[u8]) -> Result<Self::Machine, String> {
        let _ = (like, bytes);
        Err("this machine has no snapshots".into())
    }
}

/// A machine's state at one moment.
pub struct Image(Writer);

type Writer = Box<dyn FnOnce(&mut Vec<u8>) + Send>;

impl Image {
    /// The state as bytes.
    #[must_use]
    pub fn new(bytes: Vec<u8>) -> Self {
        Self::later(move |into| into.extend_from_slice(&bytes))
    }

    /// An image that `write` makes, on another thread: it appends the state's bytes to those that
    /// are there.
    #[must_use]
    pub fn later(write: impl FnOnce(&mut Vec<u8>) + Send + 'static) -> Self {
        Self(Box::new(write))
    }

    /// Appends the bytes.
    pub(crate) fn write(self, into: &mut Vec<u8>) {
        (self.0)(into);
    }
}

impl fmt::Debug for Image {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Image")
    }
}

/// Facts that a machine may use while it applies. They are the same on all members.
pub trait ApplyContext {
    /// The place of the command that is applied. In [`StateMachine::apply_batch`]: of the one that was
    /// taken last.
    fn index(&self) -> Index;

    /// The place before this command: the end of what was applied so far.
    fn committed(&self) -> Cursor;

    /// The place of the command with its term. This is not the end of this member's log, which
    /// differs on every member.
    fn log_position(&self) -> Cursor;

    /// The term in which the command was appended.
    fn current_term(&self) -> Term;

    /// The id of the group.
    fn group_id(&self) -> &GroupId;

    /// The id of the network.
    fn network_id(&self) -> &NetworkId;

    /// Takes the encoded answer to the command that is applied, or `None` if it cannot be told.
    #[doc(hidden)]
    fn say(&self, answer: Option<Bytes>) {
        let _ = answer;
    }
}

impl dyn ApplyContext + '_ {
    /// Answers the command that is applied; of several answers the last one counts. One that has no encoding
    /// or more than [`limits::ANSWER_BYTES`] is not told: the caller learns that the command is in force, and
    /// no more.
    pub fn answer<M: Answering>(&self, answer: &M::Answer) {
        let why = match answer.encode() {
            Ok(bytes) if bytes.len() <= limits::ANSWER_BYTES => return self.say(Some(bytes)),
            Ok(bytes) => format!("it has {} bytes", bytes.len()),
            Err(error) => error.to_string(),
        };
        let (group, command) = (self.group_id(), self.index());
        tracing::warn!(%group, %command, %why, "a state machine's answer cannot be told");
        self.say(None);
    }
}

/// The wish of a member to lead.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum LeadershipPreference {
    /// The member leads as readily as others.
    #[default]
    Normal,
    /// The member waits longer before it asks for votes.
    Reluctant {
        /// The number of times by which it waits longer.
        factor: u32,
    },
    /// The member neither leads nor votes nor writes: it only copies.
    Observer,
}

impl LeadershipPreference {
    /// A member that is three times as patient as others.
    #[must_use]
    pub const fn reluctant() -> Self {
        Self::Reluctant { factor: 3 }
    }
}
