//! Binds a collection's name and types to a part of its store.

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
    part::Part,
    shelves::{Command, Shelves},
    types::Types,
};

/// A collection of a store, as this node has opened it.
pub(crate) struct Binding {
    pub(crate) group: Group<Shelves>,
    writes: bool,
    name: StoreId,
    /// The name for logs.
    label: String,
    types: Types,
    declaration: Declaration,
    can_change: bool,
    /// The parts that released versions may have written, nearest version first.
    candidates: OnceLock<Vec<Part>>,
    /// The last candidate that had data. It stays when the collection becomes empty.
    guess: Mutex<Part>,
    /// The first part that the catalog named. It is fixed within one history of the store.
    bound: OnceLock<Part>,
    /// The history in which `bound` is valid, and the one in which this version is declared.
    bound_in: AtomicU64,
    declared_in: AtomicU64,
    /// The store's present history, readable without locking the store.
    history: Arc<AtomicU64>,
    reviewed: AtomicBool,
}

impl Binding {
    pub(crate) fn new(
        (group, writes): (Group<Shelves>, bool),
        (name, label): (StoreId, Option<String>),
        kind: Kind,
        types: Types,
    ) -> Self {
        let part = Part::new(kind, name, types.signature());
        Self {
            history: group.read(Shelves::shared_history),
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

    /// The part to read. With incompatible types it is one that nobody writes.
    pub(crate) fn part(&self, shelves: &Shelves) -> Part {
        if !self.can_change {
            return self.declaration.part();
        }
        match self.bound.get() {
            Some(part) if self.bound_in.load(Relaxed) == shelves.history() => *part,
            _ => self.resolve(shelves).unwrap_or_else(|_| self.declaration.part().unused()),
        }
    }

    /// The difference between these types and the store's, if they are incompatible.
    pub(crate) fn mismatch(&self) -> Option<String> {
        self.review();
        if !self.can_change || self.bound_in.load(Relaxed) == self.history.load(Relaxed) {
            return None;
        }
        self.group.read(|shelves| self.resolve(shelves)).err()
    }

    /// A value that changes when this collection is written or its replica is replaced.
    pub(crate) fn revision(&self) -> (u64, u64, Index) {
        self.group.read(|shelves| shelves.revision(&self.part(shelves)))
    }

    /// True if writes need no declaration.
    pub(crate) fn is_declared(&self) -> bool {
        self.declared_in.load(Relaxed) == self.history.load(Relaxed)
    }

    /// A command for a collection that [is declared](Self::is_declared).
    pub(crate) fn write<C: Datum>(&self, command: &C) -> Result<Command, EncodeError> {
        let part = self.bound.get().ok_or("the collection is not declared")?;
        Ok(Command::Write(*part, command.encode()?))
    }

    /// The part to write, and the declaration that has to go with the write, if any.
    pub(crate) fn target(&self) -> Result<(Part, Option<Bytes>), Refusal> {
        if let Some(part) = self.bound.get().filter(|_| self.is_declared()) {
            return Ok((*part, None));
        }
        self.review();
        // An online replica has seen all that released versions wrote. Otherwise the store decides.
        let candidates = if self.group.is_online() { &[] } else { self.candidates() };
        let part = self.group.read(|shelves| self.resolve(shelves)).map_err(Refusal::Mismatch)?;
        if self.is_declared() {
            return Ok((part, None));
        }
        Ok((part, Some(self.declaration.encode(part, candidates).map_err(Refusal::Encoding)?)))
    }

    /// Runs once the store is online: logs a mismatch or an empty namesake, and declares the types of
    /// data from a released version, which protects it from later incompatible changes.
    pub(crate) fn review(&self) {
        if self.reviewed.load(Relaxed)
            || !self.group.is_online()
            || self.reviewed.swap(true, Relaxed)
        {
            return;
        }
        let (store, collection) = (self.group.admin(), &self.label);
        let (part, has_data, namesakes) = self.group.read(|shelves| {
            let part = self.resolve(shelves);
            let has_data = part.as_ref().is_ok_and(|part| shelves.has_data(part));
            let mut namesakes = shelves.catalog(|catalog| self.declaration.namesakes(catalog));
            namesakes.retain(|(part, _)| shelves.has_data(part));
            (part, has_data, namesakes)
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
                // Released versions recorded no names, so such data may or may not be this collection's.
                let unclaimed = |shelves: &Shelves| shelves.has_unclaimed_data(part.kind);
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
                for (_, stored) in namesakes {
                    tracing::warn!(
                        %store,
                        collection,
                        opened = self.declaration.type_name(),
                        stored,
                        "opening an empty collection beside stored data of the same name and another \
                         type; if the type was renamed, use `CollectionConfig::with_renamed_type`"
                    );
                }
            }
        }
    }

    fn resolve(&self, shelves: &Shelves) -> Result<Part, String> {
        let (part, declared) = match shelves.catalog(|catalog| self.declaration.look_up(catalog)) {
            Lookup::Declared(part) => (part, true),
            Lookup::Compatible(part) => (part, false),
            Lookup::Incompatible(why) => return Err(why),
            Lookup::Unknown => {
                let guess = &mut *self.guess.lock().unwrap_or_else(PoisonError::into_inner);
                if !shelves.has_data(guess) {
                    *guess = shelves.first_with_data(self.candidates()).unwrap_or(*guess);
                }
                return Ok(*guess);
            }
        };
        if *self.bound.get_or_init(|| part) == part {
            self.bound_in.store(shelves.history(), Relaxed);
            if declared {
                self.declared_in.store(shelves.history(), Relaxed);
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

/// Why a write to a store is not sent.
pub(crate) enum Refusal {
    Encoding(EncodeError),
    Mismatch(String),
}
