//! The machine of a store on one member: several collections in one log.
//!
//! Members need not know all collections of a store, nor their types. What nobody opened here is kept as bytes, and becomes
//! a collection of its types when it is.

use std::{
    any::Any,
    collections::BTreeMap,
    error::Error as StdError,
    sync::{PoisonError, RwLock},
    vec::Vec,
};

use bytes::Bytes;
use mosaik_driver::{
    Datum,
    groups::{
        Answering, ApplyContext, Here, Image, LeadershipPreference, SnapshotMachine, SnapshotSync,
        StateMachine, Upkeep,
    },
};
use mosaik_proto::{
    Digest,
    collections::{Exchanged, Expiry, RestoreError, table::v2::Condition},
    ids::{StoreId, UniqueId},
    wire,
};
use serde::{Deserialize, Serialize};

use crate::{
    content::{
        Content, Kind, SessionNumber, entries::Entries, ranks::Ranks, row::Row, slot::Slot,
        sum::Sum,
    },
    key::{EncodeError, Raw, signature},
    replica::Replica,
};

impl Kind {
    /// An empty collection without types.
    fn bare(self, session: SessionNumber) -> Box<dyn Shelf> {
        match self {
            Self::Entries => Box::new(Replica::<Entries<Raw, Raw>>::new(true, 0, session)),
            Self::Row => Box::new(Replica::<Row<Raw>>::new(true, 0, session)),
            Self::Cell => Box::new(Replica::<Slot<Raw, false>>::new(true, 0, session)),
            Self::Once => Box::new(Replica::<Slot<Raw, true>>::new(true, 0, session)),
            Self::Sum => Box::new(Replica::<Sum>::new(true, 0, session)),
            Self::Ranks => {
                Box::new(Replica::<Ranks<Raw, Raw, Raw, { u64::MAX }>>::new(true, 0, session))
            }
        }
    }
}

/// Names a collection of a store. Those of other types under the same name are others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Part {
    kind: Kind,
    id: UniqueId,
}

impl Part {
    pub(crate) fn of<C: Content>(name: StoreId) -> Self {
        Self { kind: C::KIND, id: signature("part", &[name, C::signature()]) }
    }

    /// A command for this part alone.
    pub(crate) fn write<C: Datum>(&self, command: &C) -> Result<Command, EncodeError> {
        Ok(Command::Write(*self, command.encode()?))
    }
}

/// A command for a store.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Command {
    /// Changes one part.
    Write(Part, Bytes),
    /// Takes the first steps if all conditions hold, else the others.
    Transact { when: Vec<(Part, Condition)>, then: Vec<(Part, Bytes)>, or_else: Vec<(Part, Bytes)> },
}

/// Appends the content of a collection.
type Writer = Box<dyn FnOnce(&mut Vec<u8>) + Send>;

/// A collection whose types are not known to who holds it.
trait Shelf: Any + Send + Sync {
    /// Carries out an encoded command. The answer is encoded.
    fn apply(&mut self, command: &[u8], context: &dyn ApplyContext) -> Option<Bytes>;
    fn holds(&self, condition: &Condition) -> bool;
    fn digest(&self) -> u64;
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
            Ok(command) => self.carry_out(command, context)?.encode().ok(),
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
        Upkeep { commands: commands.iter().filter_map(|it| it.encode().ok()).collect(), again }
    }

    fn expiry(&mut self) -> Option<&mut Expiry> {
        self.content_mut().expiry()
    }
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
}

impl Shelves {
    pub(crate) const fn new(writes: bool, session: SessionNumber) -> Self {
        Self { parts: RwLock::new(Parts::new()), writes, session }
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
        let empty = Replica::<C>::new(true, 0, self.session);
        let typed = parts.get(&part).map(|bare| empty.of_snapshot(&bytes_of(&**bare)));
        let mut typed = typed.and_then(Result::ok).unwrap_or(empty);
        // Timers and checkpoints are not in the bytes; without them every TTL would start again.
        if let Some((new, old)) =
            typed.expiry().zip(parts.get_mut(&part).and_then(|it| it.expiry()))
        {
            std::mem::swap(new, old);
        }
        parts.insert(part, Box::new(typed));
    }

    fn parts(&mut self) -> &mut Parts {
        self.parts.get_mut().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&mut self, part: Part, command: &[u8], context: &dyn ApplyContext) -> Option<Bytes> {
        let session = self.session;
        self.parts().entry(part).or_insert_with(|| part.kind.bare(session)).apply(command, context)
    }
}

impl StateMachine for Shelves {
    type Command = Command;
    type Query = ();
    type QueryResult = ();
    type StateSync = SnapshotSync<Self>;

    fn signature(&self) -> UniqueId {
        signature("mosaik.collections.store", &[])
    }

    fn apply(&mut self, command: Command, context: &dyn ApplyContext) {
        let answer = match command {
            Command::Write(part, command) => self.write(part, &command, context),
            Command::Transact { when, then, or_else } => {
                let session = self.session;
                let parts = self.parts();
                let holds = when.iter().all(|(part, condition)| match parts.get(part) {
                    Some(shelf) => shelf.holds(condition),
                    None => part.kind.bare(session).holds(condition),
                });
                for (part, command) in if holds { then } else { or_else } {
                    self.write(part, &command, context);
                }
                (if holds { Exchanged::Yes } else { Exchanged::No }).encode().ok()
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
        let parts = parts.iter().map(|(part, shelf)| (*part, shelf.fresh())).collect();
        Some(Self { parts: RwLock::new(parts), ..*self })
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
                if bytes != bytes_of(&*part.kind.bare(session)) {
                    wire::encode_into(&(part, Bytes::from(bytes)), into);
                }
            }
        })
    }

    fn restore(&self, mut bytes: &[u8]) -> Result<Self, Box<dyn StdError + Send + Sync>> {
        let session = self.session;
        let known = self.parts.read().unwrap_or_else(PoisonError::into_inner);
        let mut parts = Parts::new();
        while !bytes.is_empty() {
            let (part, content);
            ((part, content), bytes) = wire::decode_first::<(Part, Bytes)>(bytes)?;
            let shelf = match known.get(&part) {
                Some(shelf) => shelf.restore(&content)?,
                None => part.kind.bare(session).restore(&content)?,
            };
            parts.insert(part, shelf);
        }
        for (part, shelf) in &*known {
            if !parts.contains_key(part) {
                parts.insert(*part, shelf.restore(&bytes_of(&*part.kind.bare(session)))?);
            }
        }
        Ok(Self { parts: RwLock::new(parts), ..*self })
    }
}
