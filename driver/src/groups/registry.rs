//! The registry of the groups that this node has joined.

pub(super) mod deletion;
mod file_checks;
mod inspect;
mod known_data;

use std::{
    any::TypeId,
    collections::BTreeSet,
    io,
    path::Path,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use mosaik_proto::{
    Digest,
    discovery::EntryError,
    groups::{Blocked, GroupKey, Rejection},
    ids::GroupId,
    internal::{
        UsedName,
        known_data::{StoreTag, set_kept_stores},
        sorted::SortedMap,
    },
    limits,
    time::Instant,
};

use self::deletion::Deletions;
use super::{
    member::{LocalMember, Start, handle_counts::Access, problem::Problem},
    persist::stored_groups::{Remains, StoredGroups},
};
use crate::{
    data_dir::{
        store_label::{Labels, store_id},
        store_removal,
    },
    shared::{Lifecycle, Shared, zones::ZoneResource},
    sync::watch::lock,
};

/// The groups that this node has joined, by id.
#[derive(Debug)]
pub(crate) struct Registry {
    pub(crate) shared: Arc<Shared>,
    groups: Mutex<SortedMap<GroupId, Arc<LocalMember>>>,
    stored: Mutex<StoredGroups>,
    deletions: Deletions,
    known_stores: known_data::SavedStores,
    started: Instant,
    /// The cached labels of the stores in this node's data directories.
    pub(crate) labels: Arc<Labels>,
    /// The seed and counter from which [`draw`](Self::draw) derives random values.
    entropy: (Digest, AtomicU64),
    /// The highest log index that this node has seen in a singleton's group.
    pub(super) last_token: AtomicU64,
    /// The node's functions, which the control channel stops when it retires the node.
    pub(crate) functions:
        std::sync::OnceLock<std::sync::Weak<crate::functions::registry::Registry>>,
    /// The log size that triggers a snapshot and the size kept after one, unless the defaults apply.
    pub(crate) log_bytes: Option<(u64, u64)>,
    #[cfg(feature = "conformance")]
    pub(crate) stores: Option<Arc<dyn crate::storage::store_factory::Stores>>,
}

impl Registry {
    pub(crate) fn new(shared: Arc<Shared>, seed: [u8; 32], mut stored: StoredGroups) -> Self {
        advertise_stored(&stored, &shared);
        Self {
            deletions: Deletions::new(&shared, std::mem::take(&mut stored.tombstones)),
            known_stores: known_data::SavedStores::new(
                &shared,
                std::mem::take(&mut stored.of_peers),
            ),
            stored: Mutex::new(stored),
            started: shared.clock.mono(),
            shared,
            groups: Mutex::default(),
            labels: Arc::default(),
            entropy: (Digest::from_bytes(seed).derive("groups"), AtomicU64::new(0)),
            last_token: AtomicU64::new(0),
            functions: std::sync::OnceLock::new(),
            log_bytes: None,
            #[cfg(feature = "conformance")]
            stores: None,
        }
    }

    /// Sets the simulated storage for groups that configure none of their own.
    #[cfg(feature = "conformance")]
    pub(crate) fn with_stores(
        self,
        stores: Option<Arc<dyn crate::storage::store_factory::Stores>>,
    ) -> Self {
        if let Some(disk) = stores.as_ref().and_then(|stores| stores.tombstones()) {
            self.deletions.use_disk(disk, &self.shared);
        }
        Self { stores, ..self }
    }

    /// Returns this node's member of a group and counts a new handle. Calls `start` if there is
    /// none.
    pub(super) fn join(
        &self,
        id: GroupId,
        access: Access,
        lock_type: TypeId,
        start: impl FnOnce() -> Start,
    ) -> Arc<LocalMember> {
        let shared = &self.shared;
        if let Some(joined) = adopt(&lock(&self.groups), id, access, lock_type) {
            return joined;
        }
        // This calls the state machine, so it runs without the lock, and another thread may be faster.
        let mut start = start();
        let mut groups = lock(&self.groups);
        if let Some(joined) = adopt(&groups, id, access, lock_type) {
            drop(groups);
            return joined;
        }
        let zone = start.zone.take();
        let member = Arc::new(LocalMember::new(start, shared));
        member.adopt(access);
        if let Some(why) = shared.lock_conflict() {
            let why = Some(Blocked::InUse(why));
            member.published.view.change(|view| Arc::make_mut(&mut view.status).blocked = why);
        }
        let running = self.is_running();
        let has_room = (groups.len() < limits::GROUPS || groups.contains_key(&id))
            && (!running || zone.is_some() || advertise(&groups, &member, shared).is_ok());
        if !has_room {
            // A member that is not advertised would bootstrap alone and never replicate.
            drop(groups);
            refuse(&member, Blocked::TooManyGroups, Rejection::TooManyGroups);
            return member;
        }
        // If a previous member is still leaving, the event loop starts this one afterwards.
        let previous = groups.insert(id, Arc::clone(&member));
        shared.metrics.groups.set(groups.len() as f64);
        if running {
            member.out.notify();
            for id in [id].into_iter().chain(member.settings.family()) {
                zone.as_ref().inspect(|zone| shared.enter_zone(zone, ZoneResource::Group(id)));
            }
            self.change_stored(|stored| {
                member.settings.durable && stored.on_opened(&member.settings)
            });
        }
        // A state machine may own handles, whose drop takes the lock.
        drop(groups);
        drop(previous);
        if !running {
            member.shut_down();
        }
        member
    }

    /// Removes a member that has left and stops advertising its group, unless the node has
    /// rejoined.
    pub(crate) fn left(&self, member: &Arc<LocalMember>) {
        self.set_outside_zone(*member.id(), false);
        let (shared, mut groups) = (&self.shared, lock(&self.groups));
        if groups.get(member.id()).is_some_and(|known| Arc::ptr_eq(known, member)) {
            groups.remove(member.id());
            shared.metrics.groups.set(groups.len() as f64);
            self.change_stored(|stored| {
                let is_gone = !member.settings.durable || member.is_deleted();
                let is_unlisted = is_gone && member.used_name().is_some_and(|it| stored.unlist(it));
                member.settings.durable && stored.on_closed(&member.settings, remains(member))
                    || is_unlisted
            });
            unlist(&groups, member, shared);
        }
    }

    /// Stops advertising a member that cannot participate, so that the others do not wait for it.
    pub(super) fn withdraw(&self, member: &LocalMember) {
        self.change_stored(|stored| stored.on_withdrawn(&member.settings));
        unlist(&lock(&self.groups), member, &self.shared);
    }

    /// GRP-91: sets whether an open group has data that its zone's members must wait for.
    pub(super) fn set_outside_zone(&self, group: GroupId, has_data: bool) {
        self.change_stored(|stored| stored.set_outside_zone(group, has_data));
    }

    /// Stops advertising a store whose directory was removed.
    fn forget_store(&self, path: &Path) {
        let name = path.file_name().unwrap_or_default();
        self.labels.forget(name);
        self.change_stored(|stored| store_id(name).is_some_and(|id| stored.on_removed(&id)));
    }

    /// Sets the store of a closed group aside, under a name with this time.
    pub(super) async fn forget(&self, group: GroupId, time_ms: u64) -> io::Result<()> {
        let dir = self.shared.data_dir.as_ref().ok_or(io::ErrorKind::NotFound)?;
        let store = dir.dir().join(group.to_string());
        let set_aside = move || store_removal::set_aside(&store, time_ms).map(|()| store);
        self.forget_store(&self.shared.background.run_and_wait(set_aside).await?);
        tracing::info!(%group, "set the files of a closed group aside, on an operator's request");
        Ok(())
    }

    /// Lends out the list of stored groups, for uses that do not change what is advertised.
    pub(super) fn stored<T>(&self, read: impl FnOnce(&mut StoredGroups) -> T) -> T {
        read(&mut lock(&self.stored))
    }

    /// Returns true until the node begins to shut down.
    pub(super) fn is_running(&self) -> bool {
        self.shared.lifecycle.read(|lifecycle| *lifecycle == Lifecycle::Running)
    }

    /// Returns true while the program is expected to open more groups after its start.
    pub(super) fn is_starting(&self) -> bool {
        self.age() < limits::OPEN_GRACE
            && self.stored(|stored| !stored.has_opened || !stored.unopened().is_empty())
    }

    /// Updates the list of stored groups, and advertises it if `change` returns true.
    pub(crate) fn change_stored(&self, change: impl FnOnce(&mut StoredGroups) -> bool) {
        let stored = &mut *lock(&self.stored);
        if change(stored) {
            advertise_stored(stored, &self.shared);
        }
    }

    /// Returns a unique random value. It derives from the runtime's entropy, so simulations are
    /// repeatable.
    pub(crate) fn draw(&self) -> Digest {
        let (seed, drawn) = &self.entropy;
        seed.derive(drawn.fetch_add(1, Ordering::Relaxed).to_le_bytes())
    }

    /// Returns the joined groups that have this key or declared name.
    pub(crate) fn named(&self, key: &GroupKey, name: &str) -> Vec<GroupId> {
        let named = self.members().into_iter().filter(|member| {
            member.settings.key == *key || member.settings.name.as_deref() == Some(name)
        });
        named.map(|member| *member.id()).collect()
    }

    /// Describes why a group is offline or degraded on this node.
    pub(crate) fn problem(&self, group: &GroupId) -> Option<String> {
        let view = self.find(group)?.published.current(Clone::clone);
        let problem = Problem::of(&view.status).or_else(|| view.blocked().map(Problem::Blocked));
        problem.map(|problem| problem.to_string())
    }

    /// Returns the groups that were stored at the start, and that the program has not opened.
    pub(crate) fn unopened(&self) -> Vec<GroupId> {
        lock(&self.stored).unopened()
    }

    /// Returns the time since the node started.
    pub(crate) fn age(&self) -> Duration {
        self.shared.clock.mono().since(self.started)
    }

    /// Returns this node's members of all groups.
    pub(crate) fn members(&self) -> Vec<Arc<LocalMember>> {
        lock(&self.groups).values().cloned().collect()
    }

    /// Returns this node's member of the group, which may not have started yet.
    pub(crate) fn find(&self, group: &GroupId) -> Option<Arc<LocalMember>> {
        lock(&self.groups).get(group).cloned()
    }

    /// Closes all groups, because the node has shut down.
    pub(crate) fn end(&self) {
        self.members().iter().for_each(|member| member.shut_down());
    }
}

/// Counts another handle of the group's member, if there is one that is not leaving.
fn adopt(
    groups: &SortedMap<GroupId, Arc<LocalMember>>,
    id: GroupId,
    access: Access,
    lock_type: TypeId,
) -> Option<Arc<LocalMember>> {
    let member = groups.get(&id)?;
    let has_other_type = (*member.machine_lock).type_id() != lock_type;
    if has_other_type {
        member.give_way();
    }
    if !member.adopt(access) {
        return None;
    }
    if has_other_type {
        member.leave(access);
        panic!("this node has already joined group {id} with a state machine of a different type");
    }
    member.out.notify();
    Some(Arc::clone(member))
}

/// GRP-01: lists a group in this node's discovery record. If the record is full, legacy ids and key
/// hashes are dropped first, and the ids that versions of a collection share are dropped last.
fn advertise(
    groups: &SortedMap<GroupId, Arc<LocalMember>>,
    member: &LocalMember,
    shared: &Shared,
) -> Result<(), EntryError> {
    let full = shared.edit(|entry| {
        entry.groups().extend([*member.id(), member.settings.former]);
        entry.set_group_key(member.id(), Some(member.settings.key.trace()));
    });
    let listed = full.or_else(|_| {
        shared.edit(|entry| {
            let unversioned = groups.values().filter(|member| member.settings.family().is_none());
            let former: BTreeSet<_> = unversioned.map(|member| member.settings.former).collect();
            entry.groups().retain(|id| !former.contains(id));
            if groups.len() >= limits::ENTRY_LIST / 2 {
                entry.clear_group_keys();
            }
            entry.add_group(*member.id());
            member.settings.family().inspect(|family| entry.add_group(*family));
        })
    });
    listed.or_else(|_| {
        let families = || groups.values().filter_map(|member| member.settings.family());
        shared.edit(|entry| {
            families().for_each(|family| entry.remove_group(&family));
            entry.add_group(*member.id());
        })?;
        tracing::warn!(
            "too many collections to advertise them to other versions of their types; do not change \
             their types in a rolling deployment, or keep them in a `Store`"
        );
        Ok(())
    })
}

/// GRP-90: lists this node's stores in its discovery record. A full record keeps its earlier list.
fn advertise_stored(stored: &StoredGroups, shared: &Shared) {
    let advertise = |kept: &[_]| {
        shared.edit(|entry| {
            stored.advertise(entry);
            set_kept_stores(entry, kept);
        })
    };
    if let Err(error) = advertise(&stored.kept()).or_else(|_| advertise(&[StoreTag::UNLISTED])) {
        tracing::warn!(%error, "cannot advertise the groups on this node's disk");
    }
    // Separately, because a full record can do without these.
    let _ = shared.edit(|entry| UsedName::list(entry, stored.names.values().copied()));
}

/// Returns what a member that has left has on its disk.
fn remains(member: &LocalMember) -> Remains {
    let (status, deleted) =
        member.published.view.read(|view| (Arc::clone(&view.status), view.deleted));
    let votes = status.voters.iter().any(|voter| Some(voter.replica) == status.replica);
    if deleted {
        Remains::Released
    } else if status.replica.is_none() {
        Remains::Unchanged
    } else if member.published.log.read(|log| log.index().is_zero()) {
        Remains::Blank
    } else if votes && !member.settings.retires_on_leave {
        let mut voters: Vec<_> = status.voters.iter().map(|voter| voter.replica.peer).collect();
        voters.dedup();
        let is_changing = member.published.view.read(|view| view.is_changing_voters);
        Remains::Data { voters, is_changing }
    } else {
        Remains::Released
    }
}

/// Removes a group from this node's discovery record or its zone. The id that versions of a
/// collection share stays if another version is open.
fn unlist(groups: &SortedMap<GroupId, Arc<LocalMember>>, member: &LocalMember, shared: &Shared) {
    let settings = &member.settings;
    let keeps = settings.family().is_some()
        && groups.values().any(|other| other.settings.is_other_version(settings));
    let ids = [Some(settings.id), (!keeps).then_some(settings.former)].into_iter().flatten();
    if ids.clone().filter(|id| shared.leave_zone(&ZoneResource::Group(*id))).count() == 0 {
        // Removing ids cannot exceed a limit of the record.
        let _ = shared.edit(|entry| ids.for_each(|id| entry.remove_group(&id)));
    }
}

/// Closes a member that has not started, and never will.
pub(super) fn refuse(member: &LocalMember, why: Blocked, rejection: Rejection) {
    tracing::error!(group = %member.settings.title(), "{why}");
    member.published.view.change(|view| Arc::make_mut(&mut view.status).blocked = Some(why));
    member.callers.commands.refuse(rejection);
    member.shut_down();
}
