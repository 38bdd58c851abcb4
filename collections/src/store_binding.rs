//! Resolves a collection's name and types to its content in a store.

use std::{
    sync::{
        Arc, Mutex, OnceLock,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    vec::Vec,
};

use bytes::Bytes;
use futures_util::future::select_all;
use mosaik_driver::{
    Datum,
    groups::{Group, GroupFuture, Index},
    internal::{Gate, Versioned, lock, name_conflict, outlined},
};
use mosaik_proto::{
    Short,
    collections::{
        Blob,
        store::{Kind, Part},
        table::Condition,
    },
    ids::StoreId,
    inspect::Collection,
};

use crate::{
    catalog::{Declaration, Lookup},
    refusal::{Prepared, Refusal},
    store_handles::{Generation, StoreHandles},
    store_machine::{Command, StoreMachine, backlog::Ended},
    store_waiters::Subject,
    types::Types,
};

/// The longest name of a collection that inspection reports show.
const REPORTED_NAME_BYTES: usize = 128;

/// The link between a collection opened on this node and its content in the store.
#[derive(derive_more::Debug)]
#[debug("Binding {{ type: {:?}, .. }}", types.name())]
pub(crate) struct Binding {
    pub(crate) group: Group<StoreMachine>,
    writes: bool,
    name: StoreId,
    /// The name for logs.
    label: String,
    types: Types,
    pub(crate) typed: Typed,
    declaration: Declaration,
    can_change: bool,
    /// The ids under which the collection may be stored without a declaration, most recent types first.
    candidates: OnceLock<Vec<Part>>,
    /// The last candidate id that had data. It is kept if the collection becomes empty.
    guess: Mutex<Part>,
    /// The id that the catalog first reported. It is fixed until the store's replica is reset.
    bound: OnceLock<Part>,
    /// The number of resets of the store's replica when `bound` was set, and when these types were
    /// declared.
    bound_in: AtomicU64,
    declared_in: AtomicU64,
    handles: Arc<StoreHandles>,
    pub(crate) generation: Arc<Generation>,
    reviewed: AtomicBool,
}

impl Binding {
    pub(crate) fn new(
        (group, writes): (Group<StoreMachine>, bool),
        (name, label): (StoreId, Option<String>),
        typed: Typed,
        types: Types,
    ) -> Self {
        let part = Part::new(typed.kind, name, types.signature());
        let declaration = Declaration::new(name, &types, part);
        let (handles, generation) = group.read(|machine| {
            (Arc::clone(machine.handles()), machine.handles().generation(declaration.family()))
        });
        generation.description.get_or_init(|| {
            let label = label.clone().filter(|label| label.len() <= REPORTED_NAME_BYTES);
            Collection::new(name, label, types.name())
        });
        Self {
            handles,
            generation,
            group,
            writes,
            name,
            label: label.unwrap_or_else(|| name.to_string()),
            declaration,
            can_change: types.can_change(),
            types,
            typed,
            candidates: OnceLock::new(),
            guess: Mutex::new(part),
            bound: OnceLock::new(),
            bound_in: AtomicU64::new(u64::MAX),
            declared_in: AtomicU64::new(u64::MAX),
            reviewed: AtomicBool::new(false),
        }
    }

    /// Returns the id to read. If the types are incompatible or the collection was deleted, this is an
    /// id that is never written.
    pub(crate) fn part(&self, machine: &StoreMachine) -> Part {
        if self.generation.deleted().is_some() {
            return self.declaration.part().unused();
        }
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
        if self.bound_in.load(Relaxed) == self.handles.resets.load(Relaxed) {
            return None;
        }
        self.group.read(|machine| self.resolve(machine)).err()
    }

    /// Returns true if the collection exists with types that these cannot read.
    #[inline]
    pub(crate) fn has_other_types(&self) -> bool {
        let is_bound = self.bound_in.load(Relaxed) == self.handles.resets.load(Relaxed);
        !is_bound && self.generation.deleted().is_none() && self.mismatch().is_some()
    }

    /// A value that changes when this collection is written or its replica is replaced.
    pub(crate) fn revision(&self) -> (u64, u64, Index) {
        self.group.read(|machine| machine.revision(&self.part(machine)))
    }

    /// COL-48: resolves with the applied index once the [`revision`](Self::revision) may have changed.
    pub(crate) fn changed(&self) -> GroupFuture<Index> {
        self.group.read(|machine| {
            let part = self.part(machine);
            // The log may yet have an undeclared write under any of its ids.
            let is_guess = self.can_change && self.bound_in.load(Relaxed) != machine.generation();
            let candidates = if is_guess { self.candidates() } else { &[] };
            self.written(&mut [&part].into_iter().chain(candidates))
        })
    }

    /// Resolves with the applied index once the collection may have been deleted, or got other types.
    pub(crate) fn redefined(&self) -> GroupFuture<Index> {
        self.written(&mut std::iter::empty())
    }

    fn written(&self, parts: &mut dyn Iterator<Item = &Part>) -> GroupFuture<Index> {
        let when = self.group.when();
        let applied = when.committed().changed();
        let subjects = parts.map(|part| Subject::Content(*part)).chain([Subject::Name(self.name)]);
        let events = subjects.map(|subject| self.handles.waiters.listen(subject));
        let event = select_all(events.chain([when.jumped()]));
        Box::pin(async move {
            event.await;
            // An event fires while its command is applied, before the index is published.
            applied.await
        })
    }

    /// Marks the collection as deleted at this index, unless it already is.
    pub(crate) fn end(&self, at: Index) {
        self.generation.end(at);
        self.handles.waiters.wake(Subject::Name(self.name));
    }

    /// COL-56: builds the index of the collection's keys, or starts to. Returns a build that runs.
    pub(crate) fn build_index(&self) -> Option<Ended> {
        self.typed.convert?(self)
    }

    pub(crate) fn has_data(&self) -> bool {
        self.group.read(|machine| machine.has_data(&self.part(machine)))
    }

    pub(crate) const fn id(&self) -> StoreId {
        self.name
    }

    /// Returns the name as [`new`](Self::new) has got it.
    pub(crate) fn name(&self) -> (StoreId, Option<String>) {
        (self.name, Some(self.label.clone()).filter(|label| *label != self.name.to_string()))
    }

    /// Returns the name to show in inspection reports.
    pub(crate) fn reported_name(&self) -> String {
        let name = self.generation.description.get().and_then(|it| it.name.clone());
        name.unwrap_or_else(|| Short(self.name).to_string())
    }

    /// The collection's prefix in the catalog.
    pub(crate) fn family(&self) -> Blob {
        self.declaration.family()
    }

    /// Returns the index for [`Command::since`]. Read it before checking whether the collection was
    /// deleted, so that no deletion falls between the two.
    pub(crate) fn last_deletion(&self) -> Index {
        self.handles.last_deletion()
    }

    /// Returns true if a collection of this name and type may have been deleted from the store.
    pub(crate) fn was_deleted(&self) -> bool {
        self.group.read(|machine| machine.may_have_deleted(&self.family()))
    }

    /// Returns `true` if the store's catalog has these types, so that writes need not declare them.
    pub(crate) fn is_declared(&self) -> bool {
        self.declared_in.load(Relaxed) == self.handles.resets.load(Relaxed)
    }

    /// Wraps a command for a collection whose types [are declared](Self::is_declared).
    pub(crate) fn write<C: Datum>(&self, command: &C) -> Result<Command, Refusal> {
        let since = self.last_deletion();
        let command = outlined::encode(command).map_err(|error| Refusal::Encoding(error.into()))?;
        let (part, declaration) = self.target()?;
        Ok(Command::write(part, declaration, command).since(since))
    }

    /// Returns the id to write to, and the type declaration that must accompany the write, if any.
    pub(crate) fn target(&self) -> Result<(Part, Option<Bytes>), Refusal> {
        if self.generation.deleted().is_some() {
            return Err(Refusal::Deleted);
        }
        if let Some(part) = self.bound.get().filter(|_| self.is_declared()) {
            return Ok((*part, None));
        }
        self.review();
        // An online replica has all undeclared data. Otherwise the store picks a candidate.
        let mut candidates = if self.group.is_online() { &[] } else { self.candidates() }.to_vec();
        candidates.extend((!self.has_caught_up()).then_some(Part::ANY_GENERATION));
        let part = self.group.read(|machine| self.resolve(machine)).map_err(Refusal::Mismatch)?;
        if self.is_declared() {
            return Ok((part, None));
        }
        Ok((part, Some(self.declaration.encode(part, &candidates).map_err(Refusal::Encoding)?)))
    }

    /// Checks the collection once, when the store is online. Logs incompatible types. Declares
    /// the types of undeclared data, which protects it from later incompatible changes.
    pub(crate) fn review(&self) {
        if self.reviewed.load(Relaxed)
            || !self.group.is_online()
            || self.reviewed.swap(true, Relaxed)
        {
            return;
        }
        let (store, collection, since) = (self.group.admin(), &self.label, self.last_deletion());
        let (part, has_data) = self.group.read(|machine| {
            let part = self.resolve(machine);
            let has_data = part.as_ref().is_ok_and(|part| machine.has_data(part));
            (part, has_data)
        });
        match part {
            Err(why) => tracing::error!(%store, collection, "{why}"),
            Ok(part) if has_data => {
                let unknown = self.bound_in.load(Relaxed) == u64::MAX;
                if self.writes
                    && unknown
                    && self.generation.deleted().is_none()
                    && let Ok(command) = self.declaration.encode(part, &[])
                {
                    // If this fails, the next write carries the declaration.
                    self.group.execute_in_background(&Command::declaration(command).since(since));
                }
            }
            Ok(part) => {
                // Undeclared data has no name, so it may or may not belong to this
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
            }
        }
    }

    fn resolve(&self, machine: &StoreMachine) -> Result<Part, String> {
        let (part, declared) = match machine.catalog(|catalog| self.declaration.look_up(catalog)) {
            Lookup::Declared(part) => (part, true),
            Lookup::Compatible(part) => (part, false),
            Lookup::Incompatible(why) => {
                if self.has_caught_up() {
                    self.generation.mismatch.get_or_init(|| why.clone());
                }
                return Err(why);
            }
            Lookup::Unknown => {
                let guess = &mut *lock(&self.guess);
                if !machine.has_data(guess) {
                    *guess = machine.first_with_data(self.candidates()).unwrap_or(*guess);
                }
                return if machine.has_data(guess) {
                    Ok(*guess)
                } else {
                    self.create(machine, *guess)
                };
            }
        };
        if self.has_caught_up() && *self.bound.get_or_init(|| part) == part {
            self.generation.on_found(machine.generation());
            self.bound_in.store(machine.generation(), Relaxed);
            if declared {
                self.declared_in.store(machine.generation(), Relaxed);
            }
        }
        Ok(part)
    }

    /// COL-53: returns the id of a new collection, unless its name has data of other types.
    fn create(&self, machine: &StoreMachine, part: Part) -> Result<Part, String> {
        let others = machine.catalog(|catalog| self.declaration.same_name(catalog));
        let opened = self.types.name();
        // Until it is loaded, the replica may show a collection that was deleted since.
        let mut others = others
            .iter()
            .filter(|(part, _)| machine.has_data(part) && self.group.when().is_loaded());
        others
            .find_map(|(_, stored)| name_conflict(opened, stored, &"the store"))
            .map_or(Ok(part), Err)
    }

    /// COL-16: true once the store has been online. Until then the replica may show a generation of the
    /// collection that was deleted before it was opened.
    fn has_caught_up(&self) -> bool {
        self.group.when().first_online().is_some_and(|index| index <= self.group.committed())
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

/// The functions of one type of content. `store_typed` implements them.
pub(crate) struct Typed {
    pub(crate) kind: Kind,
    /// `None` for a kind that has no index.
    pub(crate) convert: Option<fn(&Binding) -> Option<Ended>>,
    pub(crate) prepares: bool,
    pub(crate) prepare: fn(&Binding, &mut Bytes, Gate) -> Prepared,
    pub(crate) prepare_condition: fn(&Binding, &mut Condition, Gate) -> Prepared,
}
