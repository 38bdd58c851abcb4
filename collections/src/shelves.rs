//! The machine of a store on one member: several collections in one log.
//!
//! Members need not know all collections of a store, nor their types. What nobody opened here is kept as bytes, and becomes
//! a collection of its types when it is.

#[cfg(test)]
mod tests;

use std::{
    any::Any,
    collections::BTreeMap,
    error::Error as StdError,
    sync::{
        Arc, PoisonError, RwLock,
        atomic::{AtomicU64, Ordering},
    },
    vec::Vec,
};

use bytes::Bytes;
use mosaik_driver::{
    Datum,
    groups::{
        Answering, ApplyContext, Here, Image, Index, LeadershipPreference, SnapshotMachine,
        SnapshotSync, StateMachine, Upkeep, Versioned,
    },
};
use mosaik_proto::{
    Digest,
    collections::{Exchanged, Expiry, RestoreError, Table, table::v2::Condition},
    ids::UniqueId,
    wire,
};
use serde::{Deserialize, Serialize};

use crate::{
    catalog::{Declaration, Lookup},
    content::{
        Content, Kind, SessionNumber, entries::Entries, ranks::Ranks, row::Row, slot::Slot,
        sum::Sum,
    },
    key::Raw,
    part::Part,
    replica::{Recent, Replica},
    types::Types,
};

impl Kind {
    /// An empty collection without types.
    fn bare(self, history: u64, session: SessionNumber) -> Box<dyn Shelf> {
        match self {
            Self::Entries => Box::new(Replica::<Entries<Raw, Raw>>::new(true, history, session)),
            Self::Row => Box::new(Replica::<Row<Raw>>::new(true, history, session)),
            Self::Cell => Box::new(Replica::<Slot<Raw, false>>::new(true, history, session)),
            Self::Once => Box::new(Replica::<Slot<Raw, true>>::new(true, history, session)),
            Self::Sum => Box::new(Replica::<Sum>::new(true, history, session)),
            Self::Ranks => {
                Box::new(Replica::<Ranks<Raw, Raw, Raw, { u64::MAX }>>::new(true, history, session))
            }
        }
    }
}

/// The first byte of the response to [`Command::declaring`], and of a refusal. Neither is an [`Exchanged`].
pub(crate) const DECLARED: u8 = 0xfe;
const REFUSED: u8 = 0xff;

/// A command for a store.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Command {
    /// Changes one part.
    Write(Part, Bytes),
    /// Takes the first steps if all conditions hold, else the others.
    Transact { when: Vec<(Part, Condition)>, then: Vec<(Part, Bytes)>, or_else: Vec<(Part, Bytes)> },
}

/// Declarations are the first steps of a transaction, which released versions can apply.
impl Command {
    /// A declaration alone.
    pub(crate) fn declaration(declaration: Bytes) -> Self {
        let then = vec![(Part::CATALOG, declaration)];
        Self::Transact { when: Vec::new(), then, or_else: Vec::new() }
    }

    /// A declaration and a write. The empty step, which is never taken, asks for the write's response.
    pub(crate) fn declaring(declaration: Bytes, part: Part, command: Bytes) -> Self {
        let then = vec![(Part::CATALOG, declaration), (part, command)];
        Self::Transact { when: Vec::new(), then, or_else: vec![(Part::CATALOG, Bytes::new())] }
    }
}

/// Appends the content of a collection.
type Writer = Box<dyn FnOnce(&mut Vec<u8>) + Send>;

/// A collection whose types are not known to who holds it.
trait Shelf: Any + Send + Sync {
    /// Carries out an encoded command. The answer is encoded.
    fn apply(&mut self, command: &[u8], context: &dyn ApplyContext) -> Option<Bytes>;
    fn holds(&self, condition: &Condition) -> bool;
    fn digest(&self) -> u64;
    fn written(&self) -> Index;
    fn start_journal(&mut self, from: Index);
    fn take_recent(&mut self) -> Recent;
    fn freeze(&self) -> Writer;
    fn restore(&self, bytes: &[u8]) -> Result<Box<dyn Shelf>, RestoreError>;
    /// The same with nothing in it, for another history.
    fn fresh(&self) -> Box<dyn Shelf>;
    fn upkeep(&mut self, here: &Here<'_>) -> Upkeep<Bytes>;
    fn expiry(&mut self) -> Option<&mut Expiry>;
}

impl<C: Content> Shelf for Replica<C> {
    fn apply(&mut self, command: &[u8], context: &dyn ApplyContext) -> Option<Bytes> {
        match C::Command::decode(command) {
            Ok(command) => encoded(&self.carry_out(command, context)?),
            // All members read the same bytes in the same way.
            Err(error) => {
                tracing::error!(%error, "a command of a store does not decode, and is left out");
                None
            }
        }
    }

    fn holds(&self, condition: &Condition) -> bool {
        self.content().holds(condition)
    }

    fn digest(&self) -> u64 {
        self.content().digest()
    }

    fn written(&self) -> Index {
        Self::written(self)
    }

    fn start_journal(&mut self, from: Index) {
        Self::start_journal(self, from);
    }

    fn take_recent(&mut self) -> Recent {
        Self::take_recent(self)
    }

    fn freeze(&self) -> Writer {
        Box::new(self.content().freeze())
    }

    fn restore(&self, bytes: &[u8]) -> Result<Box<dyn Shelf>, RestoreError> {
        Ok(Box::new(self.of_snapshot(bytes)?))
    }

    fn fresh(&self) -> Box<dyn Shelf> {
        Box::new(self.anew())
    }

    fn upkeep(&mut self, here: &Here<'_>) -> Upkeep<Bytes> {
        let Upkeep { commands, again } = self.content_mut().upkeep(here);
        Upkeep { commands: commands.iter().filter_map(encoded).collect(), again }
    }

    fn expiry(&mut self) -> Option<&mut Expiry> {
        self.content_mut().expiry()
    }
}

fn encoded(message: &impl Datum) -> Option<Bytes> {
    let log = |error: &_| tracing::error!(%error, "cannot encode a command or response of a store");
    message.encode().inspect_err(log).ok()
}

fn bytes_of(shelf: &dyn Shelf) -> Vec<u8> {
    let mut bytes = Vec::new();
    shelf.freeze()(&mut bytes);
    bytes
}

type Parts = BTreeMap<Part, Box<dyn Shelf>>;

/// The machine of a store on one member.
pub(crate) struct Shelves {
    /// Locked besides the machine, because collections are opened by who reads.
    parts: RwLock<Parts>,
    writes: bool,
    session: SessionNumber,
    /// How often this member has discarded its replica, and that number for the machine in use.
    history: u64,
    shared_history: Arc<AtomicU64>,
    /// How many snapshots were installed.
    restores: u64,
    /// The index at which the journals of all parts begin. `None` from a snapshot to the next command.
    unchanged_since: Option<Index>,
}

impl Shelves {
    pub(crate) fn new(writes: bool, session: SessionNumber) -> Self {
        Self {
            parts: RwLock::default(),
            writes,
            session,
            history: 0,
            shared_history: Arc::default(),
            restores: 0,
            unchanged_since: Some(Index::ZERO),
        }
    }

    fn with_parts(&self, parts: Parts) -> Self {
        Self { parts: RwLock::new(parts), shared_history: self.shared_history(), ..*self }
    }

    pub(crate) const fn history(&self) -> u64 {
        self.history
    }

    pub(crate) fn shared_history(&self) -> Arc<AtomicU64> {
        Arc::clone(&self.shared_history)
    }

    /// A value that changes when a part is written or replaced.
    pub(crate) fn revision(&self, part: &Part) -> (u64, u64, Index) {
        let parts = self.parts.read().unwrap_or_else(PoisonError::into_inner);
        (self.history, self.restores, parts.get(part).map_or(Index::ZERO, |shelf| shelf.written()))
    }

    pub(crate) fn has_data(&self, part: &Part) -> bool {
        let parts = self.parts.read().unwrap_or_else(PoisonError::into_inner);
        parts.get(part).is_some_and(|shelf| shelf.digest() != 0)
    }

    /// True if a part of this kind has data, is not in the catalog and is not open on this node.
    pub(crate) fn has_unclaimed_data(&self, kind: Kind) -> bool {
        let declared = self.catalog(Declaration::parts);
        let bare = kind.bare(0, self.session);
        let is_bare =
            |shelf: &dyn Shelf| (shelf as &dyn Any).type_id() == (&*bare as &dyn Any).type_id();
        let parts = self.parts.read().unwrap_or_else(PoisonError::into_inner);
        parts.iter().any(|(part, shelf)| {
            let unknown = *part != Part::CATALOG && !declared.contains(part);
            unknown && is_bare(&**shelf) && shelf.digest() != 0
        })
    }

    pub(crate) fn first_with_data(&self, parts: &[Part]) -> Option<Part> {
        parts.iter().copied().find(|part| self.has_data(part))
    }

    pub(crate) fn catalog<R>(&self, look: impl FnOnce(&Table) -> R) -> R {
        self.read::<Entries<Raw, Raw>, R>(&Part::CATALOG, |it| look(&it.content().table))
    }

    /// The reason in a response that refuses a declaration.
    pub(crate) fn refusal(response: &[u8]) -> Option<String> {
        response.strip_prefix(&[REFUSED]).map(|why| String::from_utf8_lossy(why).into())
    }

    /// Looks at a part, as one of its types from now on.
    pub(crate) fn read<C: Content, R>(
        &self,
        part: &Part,
        look: impl FnOnce(&Replica<C>) -> R,
    ) -> R {
        loop {
            {
                let parts = self.parts.read().unwrap_or_else(PoisonError::into_inner);
                let shelf = parts.get(part).map(|shelf| &**shelf as &dyn Any);
                if let Some(replica) = shelf.and_then(|shelf| shelf.downcast_ref()) {
                    return look(replica);
                }
            }
            self.open::<C>(*part);
        }
    }

    /// Gives a part its types.
    fn open<C: Content>(&self, part: Part) {
        let parts = &mut *self.parts.write().unwrap_or_else(PoisonError::into_inner);
        let mut typed = Replica::<C>::new(true, self.history, self.session);
        if let Some(shelf) = parts.get_mut(&part) {
            typed = typed.of_snapshot(&bytes_of(&**shelf)).expect("a kind reads its own snapshot");
            typed.set_recent(shelf.take_recent());
            // Timers and checkpoints are not in the bytes; without them every TTL would start again.
            if let Some((new, old)) = typed.expiry().zip(shelf.expiry()) {
                std::mem::swap(new, old);
            }
        }
        self.unchanged_since.inspect(|from| typed.start_journal(*from));
        parts.insert(part, Box::new(typed));
    }

    fn parts(&mut self) -> &mut Parts {
        self.parts.get_mut().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&mut self, part: Part, command: &[u8], context: &dyn ApplyContext) -> Option<Bytes> {
        let (history, session, from) = (self.history, self.session, self.unchanged_since);
        let shelf = self.parts().entry(part).or_insert_with(|| {
            let mut shelf = part.kind.bare(history, session);
            from.inspect(|from| shelf.start_journal(*from));
            shelf
        });
        shelf.apply(command, context)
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
        let (session, parts) = (self.session, self.parts());
        let holds = when.iter().all(|(part, condition)| match parts.get(&actual(part)) {
            Some(shelf) => shelf.holds(condition),
            None => part.kind.bare(0, session).holds(condition),
        });
        let steps = if holds { then } else { or_else };
        let mut last = None;
        for (part, command) in steps.iter().filter(|(part, _)| *part != Part::CATALOG) {
            last = self.write(actual(part), command, context);
        }
        if matches!(or_else, [(Part::CATALOG, step)] if step.is_empty()) {
            return Some([&[DECLARED], &last.unwrap_or_default()[..]].concat().into());
        }
        encoded(&if holds { Exchanged::Yes } else { Exchanged::No })
    }

    /// GRP-84: enters a declaration into the catalog. Returns the part that its sender expected, and
    /// the one that holds the collection.
    fn declare(
        &mut self,
        command: &[u8],
        context: &dyn ApplyContext,
    ) -> Result<(Part, Part), String> {
        let (declaration, candidates) =
            Declaration::decode(command).ok_or("the declaration of the types does not decode")?;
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
        Ok((expected, part))
    }
}

fn store_types() -> Types {
    Types::new("Store", "mosaik.collections.store", [])
}

impl StateMachine for Shelves {
    type Command = Command;
    type Query = ();
    type QueryResult = ();
    type StateSync = SnapshotSync<Self>;

    fn signature(&self) -> UniqueId {
        store_types().signature()
    }

    fn versioned(&self) -> Option<Arc<dyn Versioned>> {
        Some(Arc::new(store_types()))
    }

    fn apply(&mut self, command: Command, context: &dyn ApplyContext) {
        if self.unchanged_since.is_none() {
            let from = *self.unchanged_since.insert(context.committed().index());
            self.parts().values_mut().for_each(|shelf| shelf.start_journal(from));
        }
        let answer = match command {
            Command::Write(part, command) => self.write(part, &command, context),
            Command::Transact { when, then, or_else } => {
                self.transact(&when, &then, &or_else, context)
            }
        };
        if let Some(answer) = answer {
            context.answer::<Self>(&answer);
        }
    }

    fn query(&self, (): ()) {}

    fn upkeep(&mut self, here: &Here<'_>) -> Upkeep<Command> {
        let mut all = Upkeep::default();
        for (part, shelf) in self.parts() {
            let Upkeep { commands, again } = shelf.upkeep(here);
            all.commands.extend(commands.into_iter().map(|command| Command::Write(*part, command)));
            all.again = [all.again, again].into_iter().flatten().min();
        }
        all
    }

    fn state_sync(&self) -> SnapshotSync<Self> {
        SnapshotSync::default()
    }

    /// Of the parts in their order. Empty ones are left out: whether they were opened differs from member to member.
    fn digest(&self) -> Option<Digest> {
        let parts = self.parts.read().unwrap_or_else(PoisonError::into_inner);
        let numbers = parts.iter().map(|(part, shelf)| (part, shelf.digest()));
        let filled: Vec<_> = numbers.filter(|(_, number)| *number != 0).collect();
        Some(Digest::hash(&wire::encode(&filled)))
    }

    fn fresh(&self) -> Option<Self> {
        let parts = self.parts.read().unwrap_or_else(PoisonError::into_inner);
        let mut parts: Parts = parts.iter().map(|(part, shelf)| (*part, shelf.fresh())).collect();
        parts.values_mut().for_each(|shelf| shelf.start_journal(Index::ZERO));
        // This is called on each machine as it comes into use.
        self.shared_history.store(self.history, Ordering::Relaxed);
        let (history, unchanged_since) = (self.history + 1, Some(Index::ZERO));
        Some(Self { history, unchanged_since, ..self.with_parts(parts) })
    }

    fn collection_type() -> Option<String> {
        Some("Store".into())
    }

    fn leadership_preference(&self) -> LeadershipPreference {
        if self.writes { LeadershipPreference::Normal } else { LeadershipPreference::Observer }
    }
}

impl Answering for Shelves {
    type Answer = Bytes;
}

impl SnapshotMachine for Shelves {
    /// The parts in their order. One that is as if it had never been written is left out: whether it was opened
    /// differs from member to member.
    fn freeze(&self) -> Image {
        let parts = self.parts.read().unwrap_or_else(PoisonError::into_inner);
        let parts: Vec<_> = parts.iter().map(|(part, shelf)| (*part, shelf.freeze())).collect();
        let session = self.session;
        Image::later(move |into| {
            for (part, write) in parts {
                let mut bytes = Vec::new();
                write(&mut bytes);
                if bytes != bytes_of(&*part.kind.bare(0, session)) {
                    wire::encode_into(&(part, Bytes::from(bytes)), into);
                }
            }
        })
    }

    fn restore(&self, mut bytes: &[u8]) -> Result<Self, Box<dyn StdError + Send + Sync>> {
        let (history, session) = (self.history, self.session);
        let known = self.parts.read().unwrap_or_else(PoisonError::into_inner);
        let mut parts = Parts::new();
        while !bytes.is_empty() {
            let (part, content);
            ((part, content), bytes) = wire::decode_first::<(Part, Bytes)>(bytes)?;
            let shelf = match known.get(&part) {
                Some(shelf) => shelf.restore(&content)?,
                None => part.kind.bare(history, session).restore(&content)?,
            };
            parts.insert(part, shelf);
        }
        for (part, shelf) in &*known {
            if !parts.contains_key(part) {
                parts.insert(*part, shelf.restore(&bytes_of(&*part.kind.bare(history, session)))?);
            }
        }
        Ok(Self { unchanged_since: None, restores: self.restores + 1, ..self.with_parts(parts) })
    }
}
