//! The [`Content`] trait, which each kind of collection implements for its replicated state.

pub(crate) mod cell;
pub(crate) mod counter;
mod leases;
pub(crate) mod local_workers;
pub(crate) mod lock;
pub(crate) mod log;
pub(crate) mod map;
pub(crate) mod priority_queue;
pub(crate) mod queue;
pub(crate) mod vector;

use std::{any::Any, sync::Arc};

use mosaik_driver::{
    Datum,
    groups::{Command, Here, Index, Upkeep},
    internal::{Gate, LockLease},
};
use mosaik_proto::{
    PeerId,
    collections::{
        Change, Encoder, Expiry, Growth, NetChange, State, Table, queue::Refusal, store::Kind,
        table::Condition,
    },
    inspect::JobQueue,
    internal::invariants::Check,
};
use serde::Serialize;

use self::local_workers::LocalWorkers;
use crate::{
    KeySelection, Undecodable,
    key::Difference,
    refusal::{self, Prepared},
    types::Types,
};

/// The replicated state of one kind of collection, with its key and value types.
pub(crate) trait Content: Send + Sync + Sized + 'static {
    /// A write, as it is stored in the log.
    type Command: Command + Serialize;
    /// The response to a command.
    type Answer: Datum;
    /// The encoded key or index of an entry. `Key` is its decoded form.
    type At: Clone + Send + Sync;
    type Key: Send;
    /// The encoded value of an entry. `Value` is its decoded form.
    type Raw: Clone + Send + Sync;
    type Value: Send;
    /// The content without its types, which is the same for all collections of a kind.
    type State: State<Command = Self::Command>;

    /// The kind of collection, which is all that a member needs to replicate it without its types.
    const KIND: Kind;

    /// Makes the command that creates the collection in a store, if its kind needs one, from its name.
    /// The command must be idempotent, and leave the digest permanently nonzero.
    const OPEN: Option<fn(&str) -> Self::Command> = None;

    /// Describes the kind of collection and its type parameters.
    fn types() -> Types;

    /// The type as users write it, for reports.
    fn type_name() -> String;

    /// Creates an empty collection for the member with this session.
    fn empty(session: SessionNumber) -> Self;

    /// Checks the commands of one write, of which none is applied if this fails.
    fn admits(&self, _: &[Self::Command]) -> Result<(), Refusal> {
        Ok(())
    }

    /// Returns the response to a command that was not [admitted](Self::admits).
    fn refuse(&mut self, _: Refusal) -> Option<Self::Answer> {
        None
    }

    /// Returns true if the response to this command can be a [refusal](Self::is_refusal).
    fn may_refuse(_: &Self::Command) -> bool {
        false
    }

    /// Returns true if a response becomes an error of the write.
    fn is_refusal(_: &Self::Answer) -> bool {
        false
    }

    /// Returns true for a command of a worker or a lock. See
    /// [`WriteOptions::of_session`](mosaik_driver::internal::WriteOptions::of_session).
    fn is_of_session(_: &Self::Command) -> bool {
        false
    }

    /// Applies the command at log index `at`, and calls `on_change` for each changed entry. Returns
    /// the response, if this kind of command has one.
    fn apply(
        &mut self,
        command: Self::Command,
        at: Index,
        on_change: impl FnMut(RawChange<Self>),
    ) -> Option<Self::Answer>;

    /// Applies a command that removes all entries, without visiting them, and returns the former
    /// content. Returns `None` and changes nothing for any other command.
    fn take_if_cleared(&mut self, _: &Self::Command, _: Index) -> Option<Self> {
        None
    }

    /// Returns the content without its types.
    fn state(&self) -> &Self::State;

    /// Creates a collection with this content, keeping local state such as the session.
    fn with_state(&self, state: Self::State) -> Self;

    /// Captures the current state, to be serialized later.
    fn freeze(&self) -> Encoder {
        self.state().encoder()
    }

    /// Returns true if the [`digest`](State::digest) is 0, in constant time.
    fn is_empty(&self) -> bool {
        self.state().digest() == 0
    }

    /// Panics if the content is inconsistent. A single value cannot be.
    fn check_invariants(&self, _: &Check) {}

    /// Returns the number of entries that have a key, and a place in a hash index.
    fn keyed_count(&self) -> usize {
        0
    }

    /// Returns the number of entries, each of which takes memory besides its bytes.
    fn entry_count(&self) -> usize {
        1
    }

    /// Returns the most entries that the command can add.
    fn entries_in(_: &Self::Command) -> usize {
        1
    }

    /// Predicts the change of [`bytes`](State::bytes) if the commands were applied now.
    fn growth(&self, commands: Vec<Self::Command>) -> NetChange {
        self.state().growth(commands)
    }

    /// A snapshot of all entries, in order.
    fn entries(&self) -> impl Iterator<Item = (Self::At, Self::Raw)> + Send + use<Self>;

    /// A snapshot of the selected entries, in order. Only a map is watched by key.
    fn selected(&self, _: &KeySelection) -> RawEntries<Self> {
        Box::new(self.entries())
    }

    /// Decodes one entry.
    fn decode(at: &Self::At, raw: &Self::Raw) -> Result<(Self::Key, Self::Value), Undecodable>;

    /// Returns true if all commands and conditions must be [prepared](Self::prepare).
    fn prepares() -> bool {
        false
    }

    /// Returns true if the command is conditional on a stored value, and so must be prepared.
    fn compares(_: &Self::Command) -> bool {
        false
    }

    /// Returns true if no command has to be prepared for the present content after all.
    fn is_settled(&self) -> bool {
        false
    }

    /// Gives the keys of a command their stored spellings, checks its priorities, and chooses its gated
    /// form. Returns the expected values that differ from the stored bytes. It can be repeated.
    fn prepare<'a>(&self, _: &'a mut Self::Command, _: Basis) -> Prepared<Vec<Difference<'a>>> {
        Ok(Vec::new())
    }

    /// Like [`prepare`](Self::prepare), for a condition of a transaction.
    fn prepare_condition<'a>(
        &self,
        _: &'a mut Condition,
        _: Basis,
    ) -> Prepared<Option<Difference<'a>>> {
        Ok(None)
    }

    /// Returns the memory that an encoded value uses, in bytes.
    fn size(raw: &Self::Raw) -> usize;

    /// Returns the ordered encoding of a key, which is empty for a kind without keys.
    fn key_bytes(_: &Self::At) -> &[u8] {
        &[]
    }

    /// Returns the background commands that are due, such as the removal of expired entries.
    fn upkeep(&mut self, _: &Here<'_>) -> Upkeep<Self::Command> {
        Upkeep::default()
    }

    /// Returns the table of a map or a lock.
    fn table(&self) -> Option<&Table> {
        <dyn Any>::downcast_ref(self.state())
    }

    /// Returns the lease of the holder of a standalone lock.
    fn lock_lease(&self) -> Option<LockLease> {
        None
    }

    /// Returns the nodes that have claims on a lock, or ephemeral entries.
    fn holders(&self) -> Vec<PeerId> {
        self.table().into_iter().flat_map(Table::sessions).map(|session| session.peer).collect()
    }

    /// Returns the highest offset, job id or token that was assigned, if these can exceed the command index.
    fn highest_id(&self) -> u64 {
        0
    }

    /// Makes the next command assign none of those below `floor`.
    fn set_id_floor(&mut self, _floor: u64) {}

    /// This member's workers, if this is a job queue. They are not part of a snapshot.
    fn workers(&mut self) -> Option<&mut Arc<LocalWorkers>> {
        None
    }

    /// Returns the status for inspection reports, if this is a job queue.
    fn job_queue(&self) -> Option<JobQueue> {
        None
    }

    /// This member's timers for TTL and ephemeral entries, which are not part of a snapshot.
    fn expiry(&mut self) -> Option<&mut Expiry> {
        None
    }
}

/// What a writer knows besides the content when it prepares a command.
#[derive(Clone, Copy)]
pub(crate) struct Basis {
    /// The index of the last command that the replica has applied.
    pub(crate) at: Index,
    pub(crate) gate: Gate,
}

impl Basis {
    /// QUE-21: returns true if the command may have a gated form. Unless the content `has_passed` the gate
    /// before, the write has to wait until the members were checked.
    fn allows_gated(self, has_passed: bool) -> Prepared<bool> {
        match self.gate {
            Gate::Unchecked if !has_passed => Err(refusal::Refusal::Unchecked),
            gate => Ok(has_passed || gate == Gate::Open),
        }
    }
}

/// A random number that distinguishes the runs of a member. See
/// [`Session`](mosaik_proto::collections::Session).
pub(crate) type SessionNumber = [u8; 8];

/// A change to one entry, with the key and the values still encoded.
pub(crate) type RawChange<C> = Change<<C as Content>::At, <C as Content>::Raw>;

/// The entries of a snapshot, still encoded.
pub(crate) type RawEntries<C> =
    Box<dyn Iterator<Item = (<C as Content>::At, <C as Content>::Raw)> + Send>;
