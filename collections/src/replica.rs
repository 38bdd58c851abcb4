//! The state machine of one collection.

#[cfg(test)]
mod tests;

use std::{any::Any, error::Error as StdError, io::BufRead, sync::Arc};

use mosaik_driver::{
    groups::{
        Answering, ApplyContext, Here, Image, Index, LeadershipPreference, SnapshotMachine,
        SnapshotSync, StateMachine, Upkeep,
    },
    internal::{
        CollectionMachine, LockLease, Versioned,
        journal::{HistoryBudget, SharedJournal},
        memory::{Replaced, StateMark},
    },
};
use mosaik_proto::{
    Digest, PeerId,
    collections::{Change, Decoder, Growth, NetChange, RestoreError, State, journal::Journal},
    ids::UniqueId,
    inspect::Topic,
    internal::{encoded_len, invariants::Check, journal::ChangeSize},
    limits::{JOURNAL_BYTES, JOURNAL_CHANGES, SNAPSHOT_CHUNK},
};

use crate::{
    content::{Content, RawChange, SessionNumber},
    subscriptions::{Subscriptions, Table},
    types::Types,
};

/// The number of entries above which a collection that is cleared or deleted is freed in the
/// background. Every request would wait while that is done under the lock.
pub(crate) const LARGE_ENTRIES: usize = JOURNAL_CHANGES;

/// The state machine of one collection: its content, and a journal of recent changes for watchers.
pub(crate) struct Replica<C: Content> {
    content: C,
    writes: bool,
    /// The recent changes. It starts with the first command after a restore.
    journal: SharedJournal<RawChange<C>>,
    subscriptions: Subscriptions<RawChange<C>>,
    replaced: Replaced,
    /// How often this member has discarded its replica and started empty.
    generation: u64,
    session: SessionNumber,
    /// The index of the last command applied since the latest restore.
    written: Index,
    /// The number of commands applied, from which monitoring clients derive a rate.
    pub(crate) applied: u64,
    /// The types of a standalone collection. `None` for a collection in a store.
    types: Option<Arc<Types>>,
}

/// A replica's journal and last command, independent of its types.
pub(crate) type Recent = (Box<dyn Any>, Index);

impl<C: Content> Replica<C> {
    pub(crate) fn new(writes: bool, generation: u64, session: SessionNumber) -> Self {
        let content = C::empty(session);
        Self {
            content,
            writes,
            journal: SharedJournal::new(JOURNAL_BYTES),
            subscriptions: Subscriptions::default(),
            replaced: Replaced::default(),
            generation,
            session,
            written: Index::ZERO,
            applied: 0,
            types: None,
        }
    }

    /// Makes this the state machine of a standalone collection.
    pub(crate) fn with_types(self, types: Types) -> Self {
        Self { types: Some(Arc::new(types)), ..self }
    }

    /// Starts an empty change journal at index `from`, since which the content has not changed.
    pub(crate) fn start_journal(&self, from: Index, budget: &HistoryBudget) {
        self.journal.start(from, budget);
    }

    /// Takes the journal, and wakes the subscribers, which then look for their replica again.
    pub(crate) fn take_recent(&mut self) -> Recent {
        self.subscriptions = Subscriptions::default();
        let journal = std::mem::replace(&mut self.journal, SharedJournal::new(JOURNAL_BYTES));
        (Box::new(journal), self.written)
    }

    /// Takes over the change journal from another replica of the same kind of collection.
    pub(crate) fn set_recent(&mut self, (journal, written): Recent) {
        if let Ok(journal) = journal.downcast() {
            self.journal = *journal;
        }
        self.written = written;
    }

    pub(crate) const fn session(&self) -> SessionNumber {
        self.session
    }

    pub(crate) const fn written(&self) -> Index {
        self.written
    }

    /// Creates a replica from a snapshot, keeping this member's local state.
    ///
    /// # Errors
    /// Fails if the bytes are not a snapshot of this kind of collection.
    pub(crate) fn restored(&self, from: &mut Decoder<'_>) -> Result<Self, RestoreError> {
        Ok(self.with_content(self.content.with_state(C::State::decode(from)?)))
    }

    /// Creates a replica with this content and no journal, keeping this member's local state.
    pub(crate) fn with_content(&self, content: C) -> Self {
        Self {
            content,
            journal: SharedJournal::new(JOURNAL_BYTES),
            subscriptions: Subscriptions::default(),
            replaced: Replaced::default(),
            written: Index::ZERO,
            types: self.types.clone(),
            ..*self
        }
    }

    /// Applies a command, unless the content refuses it.
    pub(crate) fn apply_command(
        &mut self,
        command: C::Command,
        context: &dyn ApplyContext,
    ) -> Option<C::Answer> {
        match self.content.admits(std::slice::from_ref(&command)) {
            Ok(()) => self.apply_admitted(command, context),
            Err(why) => self.content.refuse(why),
        }
    }

    /// Applies a command and records its changes in the journal.
    pub(crate) fn apply_admitted(
        &mut self,
        command: C::Command,
        context: &dyn ApplyContext,
    ) -> Option<C::Answer> {
        let at = context.index();
        self.written = at;
        self.applied += 1;
        let from = context.committed().index();
        let mut marked_bytes = self.replaced.is_marked().then(|| self.content.state().bytes());
        let is_large = self.content.entry_count() > LARGE_ENTRIES;
        let former = if is_large { self.content.take_if_cleared(&command, at) } else { None };
        if former.is_some() {
            self.replaced = Replaced::default();
        }
        let replaced = marked_bytes.as_mut().map(|bytes| (&self.replaced, bytes));
        let answer = self.subscriptions.record(|subscribers| {
            self.journal.record(
                from,
                || context.memory_account(),
                |journal| {
                    let mut recorder = Recorder::<C> { journal, subscribers, replaced, at };
                    let Some(former) = former else {
                        return self.content.apply(command, at, |change| recorder.push(change));
                    };
                    recorder.push_removals(&former);
                    context.discard(Box::new(former));
                    None
                },
            )
        });
        // A queue reports only its dead letters, so any further loss of size counts too.
        if let Some(bytes) = marked_bytes.filter(|bytes| *bytes > self.content.state().bytes()) {
            self.replaced.add(&[], bytes - self.content.state().bytes());
        }
        answer
    }

    /// MEM-33: marks the present content.
    pub(crate) fn mark_state(&self) -> StateMark {
        self.replaced.mark(self.content.state().bytes(), self.content.entry_count() as u64)
    }

    /// Returns an empty replica of the next generation.
    pub(crate) fn next_generation(&self) -> Self {
        Self {
            types: self.types.clone(),
            ..Self::new(self.writes, self.generation + 1, self.session)
        }
    }

    pub(crate) const fn content_mut(&mut self) -> &mut C {
        &mut self.content
    }

    pub(crate) const fn content(&self) -> &C {
        &self.content
    }

    /// Returns a number that increases whenever this member discards its replica.
    pub(crate) const fn generation(&self) -> u64 {
        self.generation
    }

    pub(crate) const fn journal(&self) -> &SharedJournal<RawChange<C>> {
        &self.journal
    }

    pub(crate) const fn subscriptions(&self) -> &Subscriptions<RawChange<C>> {
        &self.subscriptions
    }
}

impl<C: Content> StateMachine for Replica<C> {
    type Command = C::Command;
    type Query = ();
    type QueryResult = ();
    type StateSync = SnapshotSync<Self>;

    const GROWTH: Option<fn(&Self, &C::Command) -> NetChange> =
        Some(|replica, command| replica.content.growth(copied(command)));
    const HAS_BUILTIN_COMMANDS: bool = true;

    fn signature(&self) -> UniqueId {
        self.types.as_ref().map_or_else(|| C::types().signature(), |types| types.signature())
    }

    fn versioned(&self) -> Option<Arc<dyn Versioned>> {
        self.types.as_ref().map(Types::erased)
    }

    fn apply(&mut self, command: C::Command, context: &dyn ApplyContext) {
        if let Some(answer) = self.apply_command(command, context) {
            context.answer::<Self>(&answer);
        }
    }

    fn upkeep(&mut self, here: &Here<'_>) -> Upkeep<C::Command> {
        self.content.upkeep(here)
    }

    fn query(&self, (): ()) {}

    fn state_sync(&self) -> Self::StateSync {
        SnapshotSync::default()
    }

    fn digest(&self) -> Option<Digest> {
        Some(Digest::from_u64(self.content.state().digest()))
    }

    fn live_bytes(&self) -> Option<u64> {
        Some(self.content.state().bytes())
    }

    fn live_entries(&self) -> u64 {
        self.content.entry_count() as u64
    }

    fn keyed_entries(&self) -> u64 {
        self.content.keyed_count() as u64
    }

    fn bytes_in(command: &C::Command) -> u64 {
        encoded_bytes(command)
    }

    fn entries_in(command: &C::Command) -> u64 {
        C::entries_in(command) as u64
    }

    fn without_content(&self) -> Option<Self> {
        let mut empty = Vec::new();
        C::empty(self.session).freeze().write(&mut empty);
        self.restored(&mut Decoder::of(&empty)).ok()
    }

    fn adds_data(command: &C::Command) -> bool {
        C::State::adds_data(command)
    }

    fn fresh(&self) -> Option<Self> {
        Some(self.next_generation())
    }

    fn collection_type() -> Option<String> {
        Some(C::type_name())
    }

    fn fill_topic(&self, topic: &mut Topic) {
        topic.queues.extend(self.content.job_queue());
    }

    fn assert_invariants(&self, check: &Check) {
        self.content.check_invariants(check);
    }

    fn leadership_preference(&self) -> LeadershipPreference {
        if self.writes { LeadershipPreference::Normal } else { LeadershipPreference::Observer }
    }
}

impl<C: Content> CollectionMachine for Replica<C> {
    fn holders(&self) -> Vec<PeerId> {
        self.content.holders()
    }

    fn lock_leases(&self) -> Vec<LockLease> {
        self.content.lock_lease().into_iter().collect()
    }
}

impl<C: Content> Answering for Replica<C> {
    type Answer = C::Answer;
}

impl<C: Content> SnapshotMachine for Replica<C> {
    fn freeze(&self) -> Image {
        Image::from_pieces(self.content.freeze())
    }

    fn restore(&self, mut bytes: &[u8]) -> Result<Self, BoxError> {
        self.restore_from(&mut bytes)
    }

    fn restore_from(&self, reader: &mut dyn BufRead) -> Result<Self, BoxError> {
        decode_from(reader, |from| self.restored(from))
    }
}

// These two are not inlined, so that no application compiles them (see `outlined`).
#[inline(never)]
fn copied<T: Clone>(command: &T) -> Vec<T> {
    vec![command.clone()]
}

#[inline(never)]
fn encoded_bytes(command: &impl serde::Serialize) -> u64 {
    encoded_len(command) as u64
}

/// Tells the watchers of a replica about the changes of the command at index `at`.
struct Recorder<'a, C: Content> {
    journal: &'a mut Journal<RawChange<C>>,
    subscribers: Option<&'a mut Table<RawChange<C>>>,
    /// `None` unless a reader has an earlier state. The number is the size that no change has replaced.
    replaced: Option<(&'a Replaced, &'a mut u64)>,
    at: Index,
}

impl<C: Content> Recorder<'_, C> {
    fn push(&mut self, change: RawChange<C>) {
        let key = C::key_bytes(&change.at);
        let before = change.before.as_ref().map(C::size);
        if let Some((replaced, unchanged)) = &mut self.replaced {
            let bytes = before.map_or(0, |value| key.len() + value) as u64;
            **unchanged = unchanged.saturating_sub(bytes);
            replaced.add(key, bytes);
        }
        let size = ChangeSize::new(key.len(), before, change.after.as_ref().map(C::size));
        if let Some(subscribers) = &mut self.subscribers {
            subscribers.push(key, self.at, size.bytes(), &change);
        }
        self.journal.push_sized(self.at, size, change);
    }

    /// Records the removal of each entry, until they exceed the backlog of every watcher.
    fn push_removals(&mut self, former: &C) {
        let previous = Index(self.at.0 - 1);
        for (at, value) in former.entries() {
            if self.journal.since(previous).is_none() {
                if let Some(subscribers) = &mut self.subscribers {
                    subscribers.restart(self.at);
                }
                return;
            }
            self.push(Change { at, before: Some(value), after: None, ended: false });
        }
    }
}

/// The error of a restore.
pub(crate) type BoxError = Box<dyn StdError + Send + Sync>;

/// Calls `decode` with a decoder of the reader's bytes.
pub(crate) fn decode_from<T>(
    reader: &mut dyn BufRead,
    decode: impl FnOnce(&mut Decoder<'_>) -> Result<T, RestoreError>,
) -> Result<T, BoxError> {
    let mut failure = None;
    let decoded = decode(&mut Decoder::new(|into| {
        let bytes = reader.fill_buf().map_err(|error| failure = Some(error)).unwrap_or_default();
        let count = bytes.len().min(SNAPSHOT_CHUNK);
        into.extend_from_slice(&bytes[..count]);
        reader.consume(count);
        count > 0
    }));
    // To the decoder, a failure looks like the end of the snapshot.
    failure.map_or(Ok(()), Err)?;
    Ok(decoded?)
}
