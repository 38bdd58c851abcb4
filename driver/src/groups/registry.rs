//! The groups that a node is in.

mod inspect;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
};

use mosaik_proto::{
    Digest,
    discovery::EntryError,
    groups::{Blocked, GroupKey, Rejection},
    ids::GroupId,
    limits,
};

use super::{
    cell::{GroupCell, Start},
    handles::Access,
    hosted::Hosted,
    label::Labels,
    machine::StateMachine,
    problem::Problem,
};
use crate::{
    shared::{Life, Shared},
    sync::cell::lock,
    zones::Part,
};

/// The groups that this node is in.
#[derive(Debug)]
pub(crate) struct Registry {
    pub(crate) shared: Arc<Shared>,
    groups: Mutex<BTreeMap<GroupId, Arc<GroupCell>>>,
    /// The labels of the stores beside theirs.
    pub(super) labels: Arc<Labels>,
    /// The source of numbers that members draw, and how many it gave.
    chance: (Digest, AtomicU64),
    /// The highest log index that this node has seen in a singleton's group.
    pub(super) last_token: AtomicU64,
    #[cfg(feature = "conformance")]
    pub(super) stores: Option<Arc<dyn crate::conformance::Stores>>,
}

impl Registry {
    pub(crate) fn new(shared: Arc<Shared>, seed: [u8; 32]) -> Self {
        Self {
            shared,
            groups: Mutex::default(),
            labels: Arc::default(),
            chance: (Digest::from_bytes(seed).derive("groups"), AtomicU64::new(0)),
            last_token: AtomicU64::new(0),
            #[cfg(feature = "conformance")]
            stores: None,
        }
    }

    /// Has groups that name no store keep their logs there.
    #[cfg(feature = "conformance")]
    pub(crate) fn with_stores(self, stores: Option<Arc<dyn crate::conformance::Stores>>) -> Self {
        Self { stores, ..self }
    }

    /// The member of a group, with one handle more.
    pub(super) fn join<M: StateMachine>(
        &self,
        id: GroupId,
        access: Access,
        start: impl FnOnce() -> (Start, Arc<Hosted<M>>),
    ) -> (Arc<GroupCell>, Arc<Hosted<M>>) {
        let shared = &self.shared;
        let mut groups = lock(&self.groups);
        if let Some(cell) = groups.get(&id)
            && cell.adopt(access)
        {
            let hosted = Arc::clone(&cell.hosted).downcast::<Hosted<M>>();
            let hosted = hosted.unwrap_or_else(|_| {
                cell.leave(access);
                panic!("this node is in the group {id} with a machine of another type");
            });
            cell.out.announce();
            return (Arc::clone(cell), hosted);
        }
        let (mut start, hosted) = start();
        let zone = start.zone.take();
        let cell = Arc::new(GroupCell::new(start, shared));
        cell.adopt(access);
        if let Some(why) = shared.waits() {
            let why = Some(Blocked::InUse(why));
            cell.shown.view.change(|view| Arc::make_mut(&mut view.status).blocked = why);
        }
        let running = shared.life.read(|life| *life == Life::Running);
        let has_room = (groups.len() < limits::GROUPS || groups.contains_key(&id))
            && (!running || zone.is_some() || advertise(&groups, &cell, shared).is_ok());
        if !has_room {
            // Unadvertised, it would bootstrap alone and never replicate.
            refuse(&cell);
            return (cell, hosted);
        }
        // A member that is still leaving goes on until it has left; then this one begins.
        groups.insert(id, Arc::clone(&cell));
        shared.metrics.groups.set(groups.len() as f64);
        if running {
            cell.out.announce();
            for id in [id].into_iter().chain(cell.settings.family()) {
                zone.as_ref().inspect(|zone| shared.enter_zone(zone, Part::Group(id)));
            }
        } else {
            cell.shut();
        }
        (cell, hosted)
    }

    /// Forgets a member that left its group: the node does not advertise it any more, unless it has
    /// joined again.
    pub(crate) fn left(&self, cell: &Arc<GroupCell>) {
        let (shared, mut groups) = (&self.shared, lock(&self.groups));
        if groups.get(cell.id()).is_some_and(|known| Arc::ptr_eq(known, cell)) {
            groups.remove(cell.id());
            shared.metrics.groups.set(groups.len() as f64);
            unlist(&groups, cell, shared);
        }
    }

    /// Stops advertising a member that takes no part, so that the others do not wait for it.
    pub(super) fn withdraw(&self, cell: &GroupCell) {
        unlist(&lock(&self.groups), cell, &self.shared);
    }

    /// A number that nobody else draws; from the runtime's entropy, so that simulators can repeat it.
    pub(crate) fn draw(&self) -> Digest {
        let (seed, drawn) = &self.chance;
        seed.derive(drawn.fetch_add(1, Ordering::Relaxed).to_le_bytes())
    }

    /// The groups with this key or declared name that this node is in.
    pub(crate) fn named(&self, key: &GroupKey, name: &str) -> Vec<GroupId> {
        let named = self.cells().into_iter().filter(|cell| {
            cell.settings.key == *key || cell.settings.name.as_deref() == Some(name)
        });
        named.map(|cell| *cell.id()).collect()
    }

    /// Describes why a group is offline or degraded on this node.
    pub(crate) fn problem(&self, group: &GroupId) -> Option<String> {
        let view = self.find(group)?.shown.view.read(Clone::clone);
        let problem = Problem::of(&view.status).or_else(|| view.blocked().map(Problem::Blocked));
        problem.map(|problem| problem.to_string())
    }

    /// All groups that this node is in.
    pub(crate) fn cells(&self) -> Vec<Arc<GroupCell>> {
        lock(&self.groups).values().cloned().collect()
    }

    /// The member that is, or will be, in this group.
    pub(crate) fn find(&self, group: &GroupId) -> Option<Arc<GroupCell>> {
        lock(&self.groups).get(group).cloned()
    }

    /// Ends every handle, because the node has ended.
    pub(crate) fn end(&self) {
        self.cells().iter().for_each(|cell| cell.shut());
    }
}

/// GRP-01: lists a group in our entry. Its key and the id that the first release looks for are listed
/// as long as there is room. Family ids are the last to go.
fn advertise(
    groups: &BTreeMap<GroupId, Arc<GroupCell>>,
    cell: &GroupCell,
    shared: &Shared,
) -> Result<(), EntryError> {
    let full = shared.edit(|entry| {
        entry.groups().extend([*cell.id(), cell.settings.former]);
        entry.set_group_key(cell.id(), Some(cell.settings.key.trace()));
    });
    let listed = full.or_else(|_| {
        shared.edit(|entry| {
            let unversioned = groups.values().filter(|cell| cell.settings.family().is_none());
            let former: BTreeSet<_> = unversioned.map(|cell| cell.settings.former).collect();
            entry.groups().retain(|id| !former.contains(id));
            if groups.len() >= limits::ENTRY_LIST / 2 {
                entry.clear_group_keys();
            }
            entry.add_group(*cell.id());
            cell.settings.family().inspect(|family| entry.add_group(*family));
        })
    });
    listed.or_else(|_| {
        let families = || groups.values().filter_map(|cell| cell.settings.family());
        shared.edit(|entry| {
            families().for_each(|family| entry.remove_group(&family));
            entry.add_group(*cell.id());
        })?;
        tracing::warn!(
            "too many collections to advertise them to other versions of their types; do not change \
             their types in a rolling deployment, or keep them in a `Store`"
        );
        Ok(())
    })
}

/// Removes a group from our entry or its zone. Its family id stays if another version is open.
fn unlist(groups: &BTreeMap<GroupId, Arc<GroupCell>>, cell: &GroupCell, shared: &Shared) {
    let settings = &cell.settings;
    let keeps = settings.family().is_some()
        && groups.values().any(|other| other.settings.is_other_version(settings));
    let ids = [Some(settings.id), (!keeps).then_some(settings.former)].into_iter().flatten();
    if ids.clone().filter(|id| shared.leave_zone(&Part::Group(*id))).count() == 0 {
        // An entry that shrinks cannot exceed a limit.
        let _ = shared.edit(|entry| ids.for_each(|id| entry.remove_group(&id)));
    }
}

/// Closes a group for which the node has no room.
fn refuse(cell: &GroupCell) {
    let why = Blocked::TooManyGroups;
    tracing::error!(group = %cell.settings.title(), "{why}");
    cell.shown.view.change(|view| Arc::make_mut(&mut view.status).blocked = Some(why));
    cell.callers.commands.refuse(Rejection::TooManyGroups);
    cell.shut();
}
