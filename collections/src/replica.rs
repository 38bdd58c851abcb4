//! The machine of a collection on one member.

#[cfg(test)]
mod tests;

use std::{any::Any, error::Error as StdError, sync::Arc};

use mosaik_driver::groups::{
    Answering, ApplyContext, Here, Image, Index, LeadershipPreference, SnapshotMachine,
    SnapshotSync, StateMachine, Upkeep, Versioned,
};
use mosaik_proto::{
    Digest,
    collections::{Journal, RestoreError},
    ids::UniqueId,
};

use crate::{
    content::{Content, Held, SessionNumber},
    types::Types,
};

/// The machine of a collection on one member.
pub(crate) struct Replica<C: Content> {
    content: C,
    writes: bool,
    /// The last changes. `None` until there is one behind the snapshot that this came from.
    journal: Option<Journal<Held<C>>>,
    /// How often this member began anew.
    copy: u64,
    session: SessionNumber,
    /// The last command since the snapshot that this came from.
    written: Index,
    /// `None` in a store.
    types: Option<Arc<Types>>,
}

/// A replica's journal and last command, independent of its types.
pub(crate) type Recent = (Box<dyn Any>, Index);

impl<C: Content> Replica<C> {
    pub(crate) fn new(writes: bool, copy: u64, session: SessionNumber) -> Self {
        let content = C::empty(session);
        Self { content, writes, journal: None, copy, session, written: Index::ZERO, types: None }
    }

    /// Makes this the machine of a standalone collection.
    pub(crate) fn with_types(self, types: Types) -> Self {
        Self { types: Some(Arc::new(types)), ..self }
    }

    /// Starts the journal: the content has not changed since `from`.
    pub(crate) fn start_journal(&mut self, from: Index) {
        self.journal.get_or_insert_with(|| Journal::new(from));
    }

    pub(crate) fn take_recent(&mut self) -> Recent {
        (Box::new(self.journal.take()), self.written)
    }

    /// Continues the journal of a replica of the same kind.
    pub(crate) fn set_recent(&mut self, (journal, written): Recent) {
        self.journal = journal.downcast().map_or(None, |journal| *journal);
        self.written = written;
    }

    pub(crate) const fn written(&self) -> Index {
        self.written
    }

    /// One that begins with this snapshot, and knows what this member alone knows.
    ///
    /// # Errors
    /// If it is none of this kind.
    pub(crate) fn of_snapshot(&self, bytes: &[u8]) -> Result<Self, RestoreError> {
        let content = self.content.restore(bytes)?;
        Ok(Self {
            content,
            journal: None,
            written: Index::ZERO,
            types: self.types.clone(),
            ..*self
        })
    }

    /// Carries out a command, and notes its changes.
    pub(crate) fn carry_out(
        &mut self,
        command: C::Command,
        context: &dyn ApplyContext,
    ) -> Option<C::Answer> {
        let at = context.index();
        self.written = at;
        let journal = self.journal.get_or_insert_with(|| Journal::new(context.committed().index()));
        let told = |change: Held<C>| {
            let bytes = [&change.before, &change.after].into_iter().flatten().map(C::size).sum();
            journal.push(at, bytes, change);
        };
        self.content.apply(command, at, told)
    }

    /// One with nothing in it, for another history.
    pub(crate) fn anew(&self) -> Self {
        Self { types: self.types.clone(), ..Self::new(self.writes, self.copy + 1, self.session) }
    }

    pub(crate) const fn content_mut(&mut self) -> &mut C {
        &mut self.content
    }

    pub(crate) const fn content(&self) -> &C {
        &self.content
    }

    /// Changes when this member leaves a history for another.
    pub(crate) const fn copy(&self) -> u64 {
        self.copy
    }

    /// The changes behind a place until the present one. `None` if they are not known here any more.
    pub(crate) fn since(&self, seen: Index, present: Index) -> Option<Vec<(Index, Held<C>)>> {
        match &self.journal {
            Some(journal) => {
                Some(journal.since(seen)?.map(|(at, change)| (at, change.clone())).collect())
            }
            None => (seen == present).then(Vec::new),
        }
    }
}

impl<C: Content> StateMachine for Replica<C> {
    type Command = C::Command;
    type Query = ();
    type QueryResult = ();
    type StateSync = SnapshotSync<Self>;

    fn signature(&self) -> UniqueId {
        self.types.as_ref().map_or_else(|| C::types().signature(), |types| types.signature())
    }

    fn versioned(&self) -> Option<Arc<dyn Versioned>> {
        Some(self.types.clone()?)
    }

    fn apply(&mut self, command: C::Command, context: &dyn ApplyContext) {
        if let Some(answer) = self.carry_out(command, context) {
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
        Some(Digest::from_u64(self.content.digest()))
    }

    fn fresh(&self) -> Option<Self> {
        Some(self.anew())
    }

    fn collection_type() -> Option<String> {
        Some(C::type_name())
    }

    fn leadership_preference(&self) -> LeadershipPreference {
        if self.writes { LeadershipPreference::Normal } else { LeadershipPreference::Observer }
    }
}

impl<C: Content> Answering for Replica<C> {
    type Answer = C::Answer;
}

impl<C: Content> SnapshotMachine for Replica<C> {
    fn freeze(&self) -> Image {
        Image::later(self.content.freeze())
    }

    fn restore(&self, bytes: &[u8]) -> Result<Self, Box<dyn StdError + Send + Sync>> {
        Ok(self.of_snapshot(bytes)?)
    }
}
