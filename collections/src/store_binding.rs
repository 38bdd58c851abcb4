//! Resolves a collection's name and types to its content in a store.

use std::{
    fmt,
    sync::{
        Arc, Mutex, OnceLock, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    vec::Vec,
};

use bytes::Bytes;
use mosaik_driver::{
    Datum,
    groups::{Group, Index, Versioned},
};
use mosaik_proto::ids::StoreId;

use crate::{
    catalog::{Declaration, Lookup},
    content::Kind,
    key::EncodeError,
    part_id::Part,
    store_machine::{Command, StoreMachine},
    types::Types,
};

/// The link between a collection opened on this node and its content in the store.
pub(crate) struct Binding {
    pub(crate) group: Group<StoreMachine>,
    writes: bool,
    name: StoreId,
    /// The name for logs.
    label: String,
    types: Types,
    declaration: Declaration,
    can_change: bool,
    /// The ids under which older releases may have written the collection, most recent types first.
    candidates: OnceLock<Vec<Part>>,
    /// The last candidate id that had data. It is kept if the collection becomes empty.
    guess: Mutex<Part>,
    /// The id that the catalog first reported. It is fixed within one generation of the store.
    bound: OnceLock<Part>,
    /// The generations (resets of the store's replica) in which `bound` was set and in which these
    /// types were declared.
    bound_in: AtomicU64,
    declared_in: AtomicU64,
    /// The store's current generation, readable without locking the store.
    generation: Arc<AtomicU64>,
    reviewed: AtomicBool,
}

impl Binding {
    pub(crate) fn new(
        (group, writes): (Group<StoreMachine>, bool),
        (name, label): (StoreId, Option<String>),
        kind: Kind,
        types: Types,
    ) -> Self {
        let part = Part::new(kind, name, types.signature());
        Self {
            generation: group.read(StoreMachine::shared_generation),
            group,
            writes,
            name,
            label: label.unwrap_or_else(|| name.to_string()),
            declaration: Declaration::new(name, &types, part),
            can_change: types.can_change(),
            types,
            candidates: OnceLock::new(),
            guess: Mutex::new(part),
            bound: OnceLock::new(),
            bound_in: AtomicU64::new(u64::MAX),
            declared_in: AtomicU64::new(u64::MAX),
            reviewed: AtomicBool::new(false),
        }
    }

    /// Returns the id to read. If the types are incompatible, this is an id that is never written.
    pub(crate) fn part(&self, machine: &StoreMachine) -> Part {
        if !self.can_change {
            return self.declaration.part();
        }
        match self.bound.get() {
            Some(part) if self.bound_in.load(Relaxed) == machine.generation() => *part,
            _ => self.resolve(machine).unwrap_or_else(|_| self.declaration.part().unused()),
        }
    }

    /// Describes how these types differ from the store's, if they are incompatible.
    pub(crate) fn mismatch(&self) -> Option<String> {
        self.review();
        if !self.can_change || self.bound_in.load(Relaxed) == self.generation.load(Relaxed) {
            return None;
        }
        self.group.read(|machine| self.resolve(machine)).err()
    }

    /// A value that changes when this collection is written or its replica is replaced.
    pub(crate) fn revision(&self) -> (u64, u64, Index) {
        self.group.read(|machine| machine.revision(&self.part(machine)))
    }

    /// Returns `true` if the store's catalog has these types, so that writes need not declare them.
    pub(crate) fn is_declared(&self) -> bool {
        self.declared_in.load(Relaxed) == self.generation.load(Relaxed)
    }

    /// Wraps a command for a collection whose types [are declared](Self::is_declared).
    pub(crate) fn write<C: Datum>(&self, command: &C) -> Result<Command, EncodeError> {
        let part =
            self.bound.get().ok_or("the collection's types are not registered in the store yet")?;
        Ok(Command::Write(*part, command.encode()?))
    }

    /// Returns the id to write to, and the type declaration that must accompany the write, if any.
    pub(crate) fn target(&self) -> Result<(Part, Option<Bytes>), Refusal> {
        if let Some(part) = self.bound.get().filter(|_| self.is_declared()) {
            return Ok((*part, None));
        }
        self.review();
        // An online replica has all data of older releases. Otherwise the store picks a candidate.
        let candidates = if self.group.is_online() { &[] } else { self.candidates() };
        let part = self.group.read(|machine| self.resolve(machine)).map_err(Refusal::Mismatch)?;
        if self.is_declared() {
            return Ok((part, None));
        }
        Ok((part, Some(self.declaration.encode(part, candidates).map_err(Refusal::Encoding)?)))
    }

    /// Checks the collection once, when the store is online. Logs incompatible types, or data
    /// stored under the same name with other types. Declares the types of data from an older
    /// release, which protects it from later incompatible changes.
    pub(crate) fn review(&self) {
        if self.reviewed.load(Relaxed)
            || !self.group.is_online()
            || self.reviewed.swap(true, Relaxed)
        {
            return;
        }
        let (store, collection) = (self.group.admin(), &self.label);
        let (part, has_data, same_name) = self.group.read(|machine| {
            let part = self.resolve(machine);
            let has_data = part.as_ref().is_ok_and(|part| machine.has_data(part));
            let mut same_name = machine.catalog(|catalog| self.declaration.same_name(catalog));
            same_name.retain(|(part, _)| machine.has_data(part));
            (part, has_data, same_name)
        });
        match part {
            Err(why) => tracing::error!(%store, collection, "{why}"),
            Ok(part) if has_data => {
                let unknown = self.bound_in.load(Relaxed) == u64::MAX;
                if self.writes
                    && unknown
                    && let Ok(command) = self.declaration.encode(part, &[])
                {
                    // If this fails, the next write carries the declaration.
                    self.group.execute_in_background(&Command::declaration(command));
                }
            }
            Ok(part) => {
                // Older releases recorded no names, so such data may or may not belong to this
                // collection.
                let unclaimed = |machine: &StoreMachine| machine.has_unclaimed_data(part.kind);
                if self.bound.get().is_none() && self.group.read(unclaimed) {
                    tracing::warn!(
                        %store,
                        collection,
                        opened = self.declaration.type_name(),
                        "opening an empty collection in a store with data from an earlier version of mosaik \
                         that no collection has opened yet; if this collection's types have changed, run \
                         once with the former types so that they are recorded"
                    );
                }
                for (_, stored) in same_name {
                    tracing::warn!(
                        %store,
                        collection,
                        opened = self.declaration.type_name(),
                        stored,
                        "opening an empty collection, although the store has data with the same name and a different \
                         type; if the type was renamed, use `CollectionConfig::with_renamed_type`"
                    );
                }
            }
        }
    }

    fn resolve(&self, machine: &StoreMachine) -> Result<Part, String> {
        let (part, declared) = match machine.catalog(|catalog| self.declaration.look_up(catalog)) {
            Lookup::Declared(part) => (part, true),
            Lookup::Compatible(part) => (part, false),
            Lookup::Incompatible(why) => return Err(why),
            Lookup::Unknown => {
                let guess = &mut *self.guess.lock().unwrap_or_else(PoisonError::into_inner);
                if !machine.has_data(guess) {
                    *guess = machine.first_with_data(self.candidates()).unwrap_or(*guess);
                }
                return Ok(*guess);
            }
        };
        if *self.bound.get_or_init(|| part) == part {
            self.bound_in.store(machine.generation(), Relaxed);
            if declared {
                self.declared_in.store(machine.generation(), Relaxed);
            }
        }
        Ok(part)
    }

    fn candidates(&self) -> &[Part] {
        self.candidates.get_or_init(|| {
            let own = self.declaration.part();
            let earlier = self.types.predecessors().iter();
            let earlier = earlier.map(|signature| Part::new(own.kind, self.name, *signature));
            [own].into_iter().chain(earlier).collect()
        })
    }
}

impl fmt::Debug for Binding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Binding").field("type", &self.types.name()).finish_non_exhaustive()
    }
}

/// The reason why a write failed before it was submitted.
pub(crate) enum Refusal {
    Encoding(EncodeError),
    Mismatch(String),
}
