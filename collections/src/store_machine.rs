//! The state machine of a store, which keeps several collections in one log.
//!
//! A member does not have to know every collection of the store. It keeps unopened collections as
//! raw bytes, and converts one to its types when the application opens it.

mod admission;
pub(crate) mod backlog;
pub(crate) mod conversion;
mod deletion;
mod growth;
mod id_floor;
mod inspect;
pub(crate) mod locks;
mod parts;
mod reports;
mod responses;
mod snapshot;
#[cfg(test)]
mod tests;

use std::{
    any::Any,
    sync::{Arc, Mutex, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard},
    vec::Vec,
};

use bytes::Bytes;
use mosaik_driver::{
    Datum,
    groups::{
        Answering, ApplyContext, Here, Index, LeadershipPreference, SnapshotSync, StateMachine,
        Upkeep,
    },
    internal::{Versioned, journal::HistoryBudget, lock, outlined},
};
use mosaik_proto::{
    Digest, PeerId,
    collections::{
        Decoder, Encoder, Exchanged, Expiry, Growth, NetChange, RestoreError, State, Table,
        queue::{self, Refusal},
        store::{Kind, Part},
        table::Condition,
    },
    ids::UniqueId,
    inspect::JobQueue,
    internal::{
        admission::ContentSize,
        encoded_len,
        invariants::{Check, Invariants},
        sorted::SortedSet,
    },
    wire,
};

pub(crate) use mosaik_proto::collections::store::Command;

use self::{
    deletion::Stale,
    id_floor::{IdFloor, Ids},
    parts::Parts,
    responses::Responses,
};
use crate::{
    catalog::{Declaration, Lookup},
    content::{
        Content, SessionNumber, cell::CellContent, counter::CounterContent,
        local_workers::LocalWorkers, lock::holder::Holder, log::LogContent, map::Entries,
        priority_queue::QueueContent, queue::Jobs, vector::VecContent,
    },
    key::Raw,
    replica::{Recent, Replica},
    request_ids::table as request_table,
    store_handles::StoreHandles,
    store_waiters::Subject,
    types::Types,
};

/// Creates an empty replica of a kind that keeps keys and values as raw bytes.
fn untyped(kind: Kind, generation: u64, session: SessionNumber) -> Box<dyn AnyReplica> {
    fn of<C: Content>(generation: u64, session: SessionNumber) -> Box<dyn AnyReplica> {
        Box::new(Replica::<C>::new(true, generation, session))
    }
    let create = match kind {
        Kind::Entries => of::<Entries<Raw, Raw>>,
        Kind::Row => of::<VecContent<Raw>>,
        Kind::Cell => of::<CellContent<Raw, false>>,
        Kind::Once => of::<CellContent<Raw, true>>,
        Kind::Sum => of::<CounterContent>,
        Kind::Ranks => of::<QueueContent<Raw, Raw, Raw, { u64::MAX }>>,
        Kind::Queue => of::<Jobs<Raw>>,
        Kind::Log => of::<LogContent<Raw>>,
    };
    create(generation, session)
}

/// The first byte of the response to [`Command::answering`], and of a refusal. Neither is an [`Exchanged`].
pub(crate) const DECLARED: u8 = 0xfe;
const REFUSED: u8 = 0xff;

/// How a command reaches a collection.
#[derive(Clone, Copy)]
enum Form {
    /// A write by itself, which the collection may refuse.
    Single,
    /// A step of a transaction, which was admitted as a whole.
    Step,
}

/// A type-erased [`Replica`] of one collection in a store.
trait AnyReplica: Any + Send + Sync {
    /// Applies an encoded command and returns the encoded response.
    fn apply(&mut self, command: &[u8], form: Form, context: &dyn ApplyContext) -> Option<Bytes>;
    fn admits(&self, commands: &[&[u8]]) -> Result<(), Refusal>;
    fn job_queue(&self) -> Option<JobQueue>;
    fn holders(&self) -> Vec<PeerId>;
    fn table(&self) -> Option<&Table>;
    fn highest_id(&self) -> u64;
    fn set_id_floor(&mut self, floor: u64);
    fn holds(&self, condition: &Condition) -> bool {
        self.table().is_some_and(|table| table.holds(condition))
    }
    fn digest(&self) -> u64;
    fn is_empty(&self) -> bool;
    fn check_invariants(&self, check: &Check);
    fn bytes(&self) -> u64;
    fn entry_count(&self) -> usize;
    fn keyed_count(&self) -> usize;
    fn entries_in(&self, command: &[u8]) -> usize;
    fn adds_data(&self, command: &[u8]) -> bool;
    fn growth(&self, commands: &[&[u8]]) -> NetChange;
    fn workers(&mut self) -> Option<&mut Arc<LocalWorkers>>;
    fn written(&self) -> Index;
    fn applied(&self) -> u64;
    fn start_journal(&self, from: Index, budget: &HistoryBudget);
    fn take_recent(&mut self) -> Recent;
    /// Returns the [`Content::State`].
    fn state(&self) -> &dyn Any;
    fn freeze(&self) -> Encoder;
    fn restore(&self, from: &mut Decoder<'_>) -> Result<Box<dyn AnyReplica>, RestoreError>;
    /// Returns an empty replica of the same type, for use after the store's state was discarded.
    fn fresh(&self) -> Box<dyn AnyReplica>;
    fn upkeep(&mut self, here: &Here<'_>) -> Upkeep<Bytes>;
    fn expiry(&mut self) -> Option<&mut Expiry>;
}

impl<C: Content> AnyReplica for Replica<C> {
    fn apply(&mut self, command: &[u8], form: Form, context: &dyn ApplyContext) -> Option<Bytes> {
        match outlined::decode::<C::Command>(command) {
            Ok(command) => encoded(&match form {
                Form::Single => self.apply_command(command, context)?,
                Form::Step => self.apply_admitted(command, context)?,
            }),
            // Skipping is deterministic, because every member decodes the same bytes.
            Err(error) => {
                tracing::error!(%error, "skipping a store command that cannot be decoded");
                None
            }
        }
    }

    fn admits(&self, commands: &[&[u8]]) -> Result<(), Refusal> {
        let commands =
            commands.iter().filter_map(|command| outlined::decode::<C::Command>(command).ok());
        self.content().admits(&commands.collect::<Vec<_>>())
    }

    fn job_queue(&self) -> Option<JobQueue> {
        self.content().job_queue()
    }

    fn holders(&self) -> Vec<PeerId> {
        self.content().holders()
    }

    fn table(&self) -> Option<&Table> {
        self.content().table()
    }

    fn highest_id(&self) -> u64 {
        self.content().highest_id()
    }

    fn set_id_floor(&mut self, floor: u64) {
        self.content_mut().set_id_floor(floor);
    }

    fn digest(&self) -> u64 {
        self.content().state().digest()
    }

    fn is_empty(&self) -> bool {
        self.content().is_empty()
    }

    fn check_invariants(&self, check: &Check) {
        self.content().check_invariants(check);
    }

    fn bytes(&self) -> u64 {
        self.content().state().bytes()
    }

    fn keyed_count(&self) -> usize {
        self.content().keyed_count()
    }

    fn entry_count(&self) -> usize {
        self.content().entry_count()
    }

    fn entries_in(&self, command: &[u8]) -> usize {
        outlined::decode::<C::Command>(command).map_or(0, |command| C::entries_in(&command))
    }

    fn adds_data(&self, command: &[u8]) -> bool {
        outlined::decode::<C::Command>(command).is_ok_and(|command| C::State::adds_data(&command))
    }

    fn growth(&self, commands: &[&[u8]]) -> NetChange {
        let commands =
            commands.iter().filter_map(|command| outlined::decode::<C::Command>(command).ok());
        self.content().growth(commands.collect())
    }

    fn written(&self) -> Index {
        Self::written(self)
    }

    fn applied(&self) -> u64 {
        self.applied
    }

    fn start_journal(&self, from: Index, budget: &HistoryBudget) {
        Self::start_journal(self, from, budget);
    }

    fn take_recent(&mut self) -> Recent {
        Self::take_recent(self)
    }

    fn state(&self) -> &dyn Any {
        self.content().state()
    }

    fn freeze(&self) -> Encoder {
        self.content().freeze()
    }

    fn restore(&self, from: &mut Decoder<'_>) -> Result<Box<dyn AnyReplica>, RestoreError> {
        Ok(Box::new(self.restored(from)?))
    }

    fn fresh(&self) -> Box<dyn AnyReplica> {
        Box::new(self.next_generation())
    }

    fn upkeep(&mut self, here: &Here<'_>) -> Upkeep<Bytes> {
        let Upkeep { commands, again } = self.content_mut().upkeep(here);
        Upkeep { commands: commands.iter().filter_map(encoded).collect(), again }
    }

    fn expiry(&mut self) -> Option<&mut Expiry> {
        self.content_mut().expiry()
    }

    fn workers(&mut self) -> Option<&mut Arc<LocalWorkers>> {
        self.content_mut().workers()
    }
}

fn encoded(message: &impl Datum) -> Option<Bytes> {
    let log = |error: &_| tracing::error!(%error, "cannot encode a command or response of a store");
    outlined::encode(message).inspect_err(log).ok()
}

fn bytes_of(replica: &dyn AnyReplica) -> Vec<u8> {
    let mut bytes = Vec::new();
    replica.freeze().write(&mut bytes);
    bytes
}

/// The state machine of a store on one member.
#[derive(Default)]
pub(crate) struct StoreMachine {
    /// The collections. They need a lock because opening one changes the map through `&self`.
    parts: RwLock<Parts>,
    writes: bool,
    session: SessionNumber,
    /// How often this member has discarded its replica.
    generation: u64,
    handles: Arc<StoreHandles>,
    /// How many snapshots were installed, and how many of them the handles were told of.
    restores: u64,
    restores_finished: u64,
    /// The index of the last deletion.
    last_deletion: Index,
    id_floor: IdFloor,
    /// The index at which the change journals of all collections begin. `None` from a snapshot to the next command.
    unchanged_since: Option<Index>,
    histories: HistoryBudget,
    /// The kinds of which all collections with data are in the catalog.
    claimed_kinds: Mutex<SortedSet<Kind>>,
    pub(crate) responses: Responses,
}

impl StoreMachine {
    pub(crate) fn new(writes: bool, session: SessionNumber) -> Self {
        Self { writes, session, unchanged_since: Some(Index::ZERO), ..Self::default() }
    }

    fn with_parts(&self, parts: Parts) -> Self {
        Self {
            parts: RwLock::new(parts),
            handles: Arc::clone(&self.handles),
            histories: self.histories.clone(),
            claimed_kinds: Mutex::default(),
            responses: Responses::default(),
            ..*self
        }
    }

    pub(crate) const fn generation(&self) -> u64 {
        self.generation
    }

    pub(crate) const fn session(&self) -> SessionNumber {
        self.session
    }

    pub(crate) const fn handles(&self) -> &Arc<StoreHandles> {
        &self.handles
    }

    /// Returns a value that changes whenever a collection is written or replaced.
    pub(crate) fn revision(&self, part: &Part) -> (u64, u64, Index) {
        let written = self.read_parts().get(part).map_or(Index::ZERO, |replica| replica.written());
        (self.generation, self.restores, written)
    }

    pub(crate) fn has_data(&self, part: &Part) -> bool {
        self.read_parts().get(part).is_some_and(|replica| !replica.is_empty())
    }

    /// True if a collection of this kind has data, is not in the catalog and is not open on this node.
    pub(crate) fn has_unclaimed_data(&self, kind: Kind) -> bool {
        // The search reads the whole catalog, and a lock per entity opens a name for each call.
        // Such data comes only from logs that predate the catalog, so a negative result is kept.
        let mut claimed = lock(&self.claimed_kinds);
        if !claimed.contains(&kind) && !self.find_unclaimed_data(kind) {
            claimed.insert(kind);
        }
        !claimed.contains(&kind)
    }

    fn find_unclaimed_data(&self, kind: Kind) -> bool {
        let raw = untyped(kind, 0, self.session);
        let is_untyped = |replica: &dyn AnyReplica| {
            (replica as &dyn Any).type_id() == (&*raw as &dyn Any).type_id()
        };
        let unopened: Vec<_> = self
            .read_parts()
            .iter()
            .filter(|(part, it)| !part.is_reserved() && is_untyped(&***it) && !it.is_empty())
            .filter(|(_, it)| it.table().and_then(Holder::revoked).is_none())
            .map(|(part, _)| *part)
            .collect();
        !unopened.is_empty() && {
            let declared = self.catalog(Declaration::parts);
            unopened.iter().any(|part| !declared.contains(part))
        }
    }

    pub(crate) fn first_with_data(&self, parts: &[Part]) -> Option<Part> {
        parts.iter().copied().find(|part| self.has_data(part))
    }

    pub(crate) fn catalog<R>(&self, f: impl FnOnce(&Table) -> R) -> R {
        self.table(&Part::CATALOG, f)
    }

    /// Calls `f` with one of the store's own maps.
    pub(crate) fn table<R>(&self, part: &Part, f: impl FnOnce(&Table) -> R) -> R {
        self.read::<Entries<Raw, Raw>, R>(part, |it| f(&it.content().table))
    }

    /// Makes the next upkeep visit a collection, because its state on this node has changed.
    pub(crate) fn make_due(&self, part: Part) {
        self.write_parts().make_due(part);
    }

    fn size(&self) -> ContentSize {
        self.read_parts().size()
    }

    fn read_parts(&self) -> RwLockReadGuard<'_, Parts> {
        self.parts.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write_parts(&self) -> RwLockWriteGuard<'_, Parts> {
        self.parts.write().unwrap_or_else(PoisonError::into_inner)
    }

    fn parts(&mut self) -> &mut Parts {
        self.parts.get_mut().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&mut self, part: Part, command: &[u8], context: &dyn ApplyContext) -> Option<Bytes> {
        self.write_as(Form::Single, part, command, context)
    }

    fn write_as(
        &mut self,
        form: Form,
        part: Part,
        command: &[u8],
        context: &dyn ApplyContext,
    ) -> Option<Bytes> {
        let (generation, session, from) = (self.generation, self.session, self.journal_start());
        let parts = self.parts.get_mut().unwrap_or_else(PoisonError::into_inner);
        if !parts.contains_key(&part) {
            let replica = untyped(part.kind, generation, session);
            from.inspect(|from| replica.start_journal(*from, &self.histories));
            parts.insert(part, replica);
        }
        parts.backlog(&part).inspect(|backlog| backlog.push(context.index(), command));
        let (response, is_empty) = parts.change(part, |replica| {
            if let Some(floor) = self.id_floor.value {
                replica.set_id_floor(floor);
            }
            let response = replica.apply(command, form, context);
            if part.is_reserved() {
                // Nobody watches the store's own maps.
                replica.take_recent();
                // A record of a request has a lease only for the sake of its index.
                if let Some(expiry) = replica.expiry().filter(|_| part == Part::REQUESTS) {
                    *expiry = expiry.restored();
                }
            }
            (response, replica.is_empty())
        });
        self.handles.waiters.wake(Subject::Content(part));
        if is_empty {
            self.drop_if_unused(part);
        }
        response
    }

    /// Applies a command whose sender had applied the deletions up to `since`, and returns the response.
    fn execute(
        &mut self,
        since: Index,
        ids: Ids,
        command: Command,
        at: &dyn ApplyContext,
    ) -> Option<Bytes> {
        match (self.check_stale(since, &command), command) {
            (Err(Stale::Unknown), Command::Transact { .. }) => {
                let why = "too many collections were deleted while the write was in flight; retry";
                Some([&[REFUSED], why.as_bytes()].concat().into())
            }
            // The sender knows from its own replica that the collection is gone.
            (Err(_), _) => None,
            (_, Command::Since(since, command)) => self.execute(since, ids, *command, at),
            (_, Command::KeepIds(command)) => self.execute(since, ids, *command, at),
            (_, Command::Write(part, command)) => self.write(part, &command, at),
            (_, Command::Transact { when, then, or_else }) => {
                self.transact(&when, &then, &or_else, at)
            }
            (_, Command::Delete { prefix, part }) => {
                self.delete(&prefix, part, ids, at);
                None
            }
            (_, Command::EnableSessions) => {
                self.write(Part::SESSIONS, &encoded(&queue::Command::EnableSessions)?, at)
            }
        }
    }

    fn transact(
        &mut self,
        when: &[(Part, Condition)],
        then: &[(Part, Bytes)],
        or_else: &[(Part, Bytes)],
        context: &dyn ApplyContext,
    ) -> Option<Bytes> {
        let mut moved = Vec::new();
        for (_, declaration) in then.iter().take_while(|(part, _)| *part == Part::CATALOG) {
            match self.declare(declaration, context) {
                Ok(parts) => moved.push(parts),
                Err(why) => return Some([&[REFUSED], why.as_bytes()].concat().into()),
            }
        }
        let actual = |part: &Part| moved.iter().find(|it| it.0 == *part).map_or(*part, |it| it.1);
        let decided =
            self.confirm_absent(when.iter().map(|(part, it)| (actual(part), it)), context);
        let (session, parts) = (self.session, self.parts());
        let holds = when.iter().all(|(part, condition)| match parts.get(&actual(part)) {
            Some(replica) => replica.holds(condition),
            // Every write of a client asks this, so it must not build a replica.
            None if *part == Part::REQUESTS && matches!(condition, Condition::Is(_, None)) => true,
            None => untyped(part.kind, 0, session).holds(condition),
        });
        let steps = if holds { then } else { or_else };
        let addressed = steps.iter().map(|(part, it)| (actual(part), &it[..]));
        let decided = if holds { decided } else { Ok(()) };
        if let Err(refusal) = decided.and_then(|()| self.admit(addressed, context)) {
            return Some(refusal);
        }
        let mut last = None;
        for (part, command) in steps.iter().filter(|(part, _)| *part != Part::CATALOG) {
            last = self.write_as(Form::Step, actual(part), command, context);
        }
        if matches!(or_else, [(Part::CATALOG, step)] if step.is_empty()) {
            if let ([(Part::REQUESTS, _)], Some(response)) = (when, &last)
                && then.iter().any(|(part, _)| *part == Part::REQUESTS)
            {
                self.responses.push(context.index(), response);
            }
            return Some([&[DECLARED], &last.unwrap_or_default()[..]].concat().into());
        }
        encoded(&if holds { Exchanged::Yes } else { Exchanged::No })
    }

    /// GRP-84: enters a declaration into the catalog. Returns the id that its sender expected, and
    /// the one that holds the collection.
    fn declare(
        &mut self,
        command: &[u8],
        context: &dyn ApplyContext,
    ) -> Result<(Part, Part), String> {
        let (declaration, candidates) = Declaration::decode(command)
            .ok_or("cannot decode the type declaration of the collection")?;
        let expected = declaration.part();
        let part = match self.catalog(|catalog| declaration.look_up(catalog)) {
            Lookup::Declared(part) => return Ok((expected, part)),
            Lookup::Incompatible(why) => return Err(why),
            Lookup::Compatible(part) => part,
            Lookup::Unknown if self.has_data(&expected) => expected,
            Lookup::Unknown => self.first_with_data(&candidates).unwrap_or(expected),
        };
        let command = declaration.encode(part, &[]).map_err(|error| error.to_string())?;
        self.write(Part::CATALOG, &command, context);
        self.handles.waiters.wake_name(&declaration.family());
        Ok((expected, part))
    }
}

fn store_types() -> Types {
    Types::new("Store", "mosaik.collections.store", [])
}

impl StateMachine for StoreMachine {
    type Command = Command;
    type Query = ();
    type QueryResult = ();
    type StateSync = SnapshotSync<Self>;

    const GROWTH: Option<fn(&Self, &Command) -> NetChange> = Some(Self::growth);

    fn signature(&self) -> UniqueId {
        store_types().signature()
    }

    fn versioned(&self) -> Option<Arc<dyn Versioned>> {
        Some(Arc::new(store_types()))
    }

    fn apply(&mut self, command: Command, context: &dyn ApplyContext) {
        if self.unchanged_since.is_none() {
            let from = *self.unchanged_since.insert(context.committed().index());
            let histories = self.histories.clone();
            self.parts().values().for_each(|replica| replica.start_journal(from, &histories));
        }
        self.finish_restore();
        let (command, ids) = self.id_floor.begin(command, context.index());
        let kept = self.holder_to_keep(&command);
        if let Some(answer) = self.execute(Index::ZERO, ids, command, context) {
            context.answer::<Self>(&answer);
        }
        if let Some((part, holder)) = kept {
            self.keep_lease(part, holder, context);
        }
    }

    fn query(&self, (): ()) {}

    fn upkeep(&mut self, here: &Here<'_>) -> Upkeep<Command> {
        self.finish_restore();
        let since = self.last_deletion;
        if !since.is_zero() {
            here.erase_through(since);
        }
        self.parts().upkeep(here, |part, replica| {
            if part == Part::SESSIONS {
                return Upkeep::default();
            }
            if let Some(requests) = replica.table().filter(|_| part == Part::REQUESTS) {
                return request_table::upkeep(requests, here, since);
            }
            let write = |command| Command::Write(part, command).since(since);
            let envelope = |command| encoded(&write(command));
            let Upkeep { commands, again } = replica.upkeep(&here.for_part(&envelope));
            Upkeep { commands: commands.into_iter().map(write).collect(), again }
        })
    }

    fn state_sync(&self) -> SnapshotSync<Self> {
        SnapshotSync::default()
    }

    /// Hashes the digests of the collections in order. Empty ones are skipped, because members
    /// differ in which they have opened.
    fn digest(&self) -> Option<Digest> {
        let parts = self.read_parts();
        let numbers = parts.iter().map(|(part, replica)| (part, replica.digest()));
        let mut filled: Vec<_> = numbers.filter(|(_, number)| *number != 0).collect();
        filled.extend(self.id_floor.value.map(|floor| (&Part::ID_FLOOR, floor)));
        Some(Digest::hash(&wire::encode(&filled)))
    }

    fn live_bytes(&self) -> Option<u64> {
        Some(self.size().bytes)
    }

    fn live_entries(&self) -> u64 {
        self.size().entries
    }

    fn keyed_entries(&self) -> u64 {
        self.size().keyed
    }

    fn bytes_in(command: &Command) -> u64 {
        encoded_len(command) as u64
    }

    fn entries_in(command: &Command) -> u64 {
        growth::entries_in(command) as u64
    }

    fn without_content(&self) -> Option<Self> {
        self.restored(&mut Decoder::of(&[])).ok()
    }

    fn adds_data(command: &Command) -> bool {
        let adds = |part: &Part, command: &[u8]| {
            ![Part::CATALOG, Part::REQUESTS].contains(part)
                && untyped(part.kind, 0, SessionNumber::default()).adds_data(command)
        };
        match command {
            Command::Write(part, command) => adds(part, command),
            Command::Transact { then, or_else, .. } => {
                then.iter().chain(or_else).any(|(part, command)| adds(part, command))
            }
            Command::Since(_, command) | Command::KeepIds(command) => Self::adds_data(command),
            Command::Delete { .. } | Command::EnableSessions => false,
        }
    }

    fn fresh(&self) -> Option<Self> {
        let mut parts = Parts::default();
        for (part, replica) in self.read_parts().iter() {
            parts.insert(*part, replica.fresh());
        }
        parts.values().for_each(|replica| replica.start_journal(Index::ZERO, &self.histories));
        // The driver calls `fresh` on each state machine when it starts to use it.
        self.handles.reset(self.generation);
        let (generation, unchanged_since) = (self.generation + 1, Some(Index::ZERO));
        let machine = self.with_parts(parts);
        Some(Self {
            generation,
            unchanged_since,
            last_deletion: Index::ZERO,
            id_floor: IdFloor::default(),
            ..machine
        })
    }

    fn collection_type() -> Option<String> {
        Some("Store".into())
    }

    fn fill_topic(&self, topic: &mut mosaik_proto::inspect::Topic) {
        inspect::fill_topic(self, topic);
    }

    fn assert_invariants(&self, check: &Check) {
        self.read_parts().check_invariants(check);
    }

    fn leadership_preference(&self) -> LeadershipPreference {
        if self.writes { LeadershipPreference::Normal } else { LeadershipPreference::Observer }
    }
}

impl Answering for StoreMachine {
    type Answer = Bytes;
}
