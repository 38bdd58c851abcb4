//! The registry of the eventual collections that this node has open.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex},
};

use futures_util::future::BoxFuture;
use mosaik_proto::{
    discovery::EntryError,
    eventual::{Config, Neighbour, collection_id},
    groups::{Blocked, GroupKey, Rejection},
    ids::GroupId,
    inspect::{Cause, Membership, Role, Topic},
    internal::{sorted::SortedMap, validators::applies_all},
    limits,
    tickets::{TicketValidator, Zone},
};

use super::{
    member::{Lease, Member, Settings, View},
    replica::Replica,
    store_dir::StoreDir,
    write_queue::Failure,
};
use crate::{
    data_dir::{
        schema::Versioned,
        store_label::{About, Label, StoreKind},
    },
    groups::{
        self, GroupFuture, OperatorError,
        audit::{Eventual, OpenGroup},
        control::ReplicaState,
    },
    shared::{
        Lifecycle, Shared,
        catch_panics::{Guarded, guarded_zone},
        guards::{Check, Checks},
        zones::ZoneResource,
    },
    storage::LogStore,
    sync::{event_source::Source, watch::lock},
    telemetry::id_names::NAME_BYTES,
};

/// The settings of [`Registry::open`]. If the collection is already open, the handle is refused unless
/// its requirements apply (TKT-24), and the other settings are ignored.
#[derive(derive_more::Debug)]
#[debug("Options {{ name: {name:?}, .. }}")]
pub struct Options {
    /// The shared secret of the members.
    pub key: GroupKey,
    /// The kind of collection and its type parameters.
    pub types: Arc<dyn Versioned>,
    /// The name for logs and reports.
    pub name: Option<String>,
    /// The predicates that peers must satisfy.
    pub checks: Vec<Check>,
    /// The validators that must all accept a peer's tickets.
    pub validators: Vec<Arc<dyn TicketValidator>>,
    /// The zone in which the collection is advertised.
    pub zone: Option<Zone>,
    /// The size of the content above which local inserts are refused, if it is not the default.
    pub max_bytes: Option<u64>,
    /// True if the handle can write. This also counts if the collection is already open.
    pub is_writer: bool,
}

/// The eventual collections that this node has open.
#[derive(Debug)]
pub struct Registry {
    pub(super) shared: Arc<Shared>,
    /// The registry of groups, which has the label cache and the simulated stores.
    groups: Arc<groups::registry::Registry>,
    /// The members of each collection. One that is opened while another closes waits behind it.
    open: Mutex<SortedMap<GroupId, VecDeque<Arc<Member>>>>,
}

impl Registry {
    pub(crate) fn new(groups: &Arc<groups::registry::Registry>) -> Self {
        let shared = Arc::clone(&groups.shared);
        Self { shared, groups: Arc::clone(groups), open: Mutex::default() }
    }

    /// Opens a collection, or returns another handle of it if it is open.
    pub fn open(&self, options: Options) -> Replica {
        let is_writer = options.is_writer;
        let (settings, log) = self.configure(options);
        let (id, shared) = (settings.id, &self.shared);
        let mut open = lock(&self.open);
        let mut mismatch = None;
        let last = open.get(&id).and_then(VecDeque::back);
        let place = if last.is_some_and(|member| member.is_released()) {
            "in the replica that this node keeps until it is cleared"
        } else {
            "in another handle on this node"
        };
        if let Some(lease) = last.and_then(Member::lease) {
            let found = settings.types.schema().mismatch(lease.0.settings.types.schema());
            mismatch = found.map(|it| it.explain(place));
            if mismatch.is_none() {
                // Validators are code of the application, so they run without the lock.
                drop(open);
                let applied = &lease.0.settings;
                if applies_all(&applied.config.validators, &settings.config.validators)
                    && applied.checks.adopt(&settings.checks, shared)
                {
                    lease.0.on_handle(is_writer);
                    return Replica::new(Arc::new(lease));
                }
                let (member, why) =
                    (Member::new(settings, None, shared), Rejection::OtherRequirements);
                member.refuse(Blocked::Fenced(why.to_string()), Failure::Refused(why));
                return Replica::new(Arc::new(Lease(Arc::new(member))));
            }
        }
        let member = Arc::new(Member::new(settings, log, shared));
        let lease = Arc::new(Lease(Arc::clone(&member)));
        let has_room = open.len() < limits::ENTRY_LIST || open.contains_key(&id);
        if let Some(why) = mismatch {
            member.refuse(Blocked::Fenced(why.clone()), Failure::Unavailable(why));
        } else if shared.lifecycle.read(|lifecycle| *lifecycle != Lifecycle::Running) {
            member.close();
        } else if !has_room || self.advertise(&member.settings).is_err() {
            member.refuse(Blocked::TooManyGroups, Failure::Refused(Rejection::TooManyGroups));
        } else {
            member.on_handle(is_writer);
            member.writes.notify();
            open.entry(id).or_default().push_back(member);
            shared.start_search();
        }
        Replica::new(lease)
    }

    fn configure(&self, options: Options) -> (Settings, Option<Box<dyn LogStore>>) {
        let Options { mut key, types, name, .. } = options;
        let shared = &self.shared;
        let zone = options.zone.map(|zone| guarded_zone(&zone, shared));
        let guard = |it| Arc::new(Guarded::new(it, shared)) as Arc<dyn TicketValidator>;
        let mut validators: Vec<_> = options.validators.into_iter().map(guard).collect();
        if let Some(zone) = &zone {
            key = GroupKey::new(zone.id_of(key.secret()));
            validators.extend_from_slice(zone.validators());
        }
        let id = collection_id(&key, &types.family());
        let kind = if zone.is_some() { StoreKind::Eventual } else { StoreKind::ListedEventual };
        let log = shared.data_dir.as_ref().map(|data_dir| {
            let store_dir = StoreDir {
                data_dir: data_dir.dir().to_owned(),
                label: Label::eventual(id, &key, types.family()),
                about: About::new(shared.network, name.as_deref(), Some(kind)),
                labels: Arc::clone(&self.groups.labels),
                types: Arc::clone(&types),
                exists_elsewhere: shared.catalog.snapshot().peers().any(|peer| peer.is_in(&id)),
            };
            Box::new(store_dir.into_store()) as Box<dyn LogStore>
        });
        let mut config = Config::new(key);
        if let Some((after, _)) = self.groups.log_bytes {
            config.snapshot_after = after;
        }
        #[cfg(feature = "conformance")]
        let log = self.groups.stores.as_ref().map_or(log, |stores| {
            config.snapshot_after = stores.log_bytes().0;
            Some(stores.store(&id))
        });
        config.durable = log.is_some();
        config.max_bytes = options.max_bytes.unwrap_or(config.max_bytes);
        let checks = Checks::new(options.checks);
        config.require = checks.predicate(shared);
        config.validators = validators;
        config.schema = types.can_change().then(|| Arc::clone(types.schema()));
        (Settings { id, config, checks, name, types, zone }, log)
    }

    /// Lists a collection in this node's discovery record, or in its zone.
    pub(super) fn advertise(&self, settings: &Settings) -> Result<(), EntryError> {
        let Settings { id, config, zone, .. } = settings;
        if let Some(zone) = zone {
            self.shared.enter_zone(zone, ZoneResource::Group(*id));
            return Ok(());
        }
        let with_key = self.shared.edit(|entry| {
            entry.add_group(*id);
            entry.set_group_key(id, Some(config.key.trace()));
        });
        with_key.or_else(|_| self.shared.edit(|entry| entry.add_group(*id)))
    }

    /// Stops advertising a collection.
    pub(super) fn withdraw(&self, id: &GroupId) {
        if !self.shared.leave_zone(&ZoneResource::Group(*id)) {
            // Removing an id cannot exceed a limit of the record.
            let _ = self.shared.edit(|entry| entry.remove_group(id));
        }
    }

    /// Returns the oldest member of a collection. Only that one runs; a member that was opened later
    /// waits until it has closed.
    pub(super) fn first(&self, id: &GroupId) -> Option<Arc<Member>> {
        lock(&self.open).get(id)?.front().cloned()
    }

    /// Removes the first member of a collection, which has closed, and lets the next one start.
    pub(super) fn remove_first(&self, id: &GroupId) {
        let mut open = lock(&self.open);
        let Some(members) = open.get_mut(id) else { return };
        let removed = members.pop_front();
        if let Some(member) = &removed
            && member.settings.config.durable
            && member.settings.zone.is_none()
            && member.read(|view| !view.content.seen().is_empty())
        {
            self.groups.change_stored(|stored| stored.on_eventual_closed(*id, key(member)));
        }
        if let Some(next) = members.front() {
            let _ = self.advertise(&next.settings);
            self.shared.inbox.push(Source::Eventual(*id));
        } else {
            open.remove(id);
            self.withdraw(id);
        }
        // The member owns validators of the application.
        drop(open);
        drop(removed);
    }

    pub(super) fn members(&self) -> Vec<Arc<Member>> {
        lock(&self.open).values().flatten().cloned().collect()
    }

    fn running(&self) -> Vec<Arc<Member>> {
        lock(&self.open).values().filter_map(VecDeque::front).cloned().collect()
    }

    /// Returns a function for each replica that tells whether the application still holds it.
    pub(crate) fn handle_probes(&self) -> Vec<impl Fn() -> bool + Send + use<>> {
        self.members().into_iter().map(|member| move || !member.is_released()).collect()
    }

    /// Closes all collections, because the node has shut down.
    pub(crate) fn end(&self) {
        self.members().iter().for_each(|member| member.close());
    }

    /// Returns the open collections that have this key or declared name.
    pub(crate) fn named(&self, key: &GroupKey, name: &str) -> Vec<GroupId> {
        let named = self.running().into_iter().filter(|member| {
            member.settings.config.key == *key || member.settings.name.as_deref() == Some(name)
        });
        named.map(|member| member.settings.id).collect()
    }

    /// Describes why the storage of a collection is failing.
    pub(crate) fn fault(&self, id: &GroupId) -> Option<String> {
        self.first(id)?.read(|view| view.fault.clone())
    }

    /// Describes a replica that is behind, or has a key with too many concurrent values.
    pub(crate) fn warning(&self, id: &GroupId) -> Option<String> {
        self.first(id)?.read(View::warning)
    }

    /// Returns a report entry for each collection that is not in a zone.
    pub(crate) fn topics(&self) -> Vec<Topic> {
        let members = self.running().into_iter().filter(|member| member.settings.zone.is_none());
        let topic = |member: Arc<Member>| {
            let Settings { id, config, name, types, .. } = &member.settings;
            let mut topic = Topic::new(Role::Eventual, *id, types.name());
            topic.name = name.clone().filter(|name| name.len() <= NAME_BYTES);
            let mut membership = Membership::default();
            membership.key = config.key.trace();
            member.read(|view| {
                membership.unsynced = config.durable.then_some(view.status.unsynced_bytes);
                let fenced = view.status.fenced.clone().map(|why| (Cause::Blocked, why));
                membership.blocked = view.fault.clone().map(|why| (Cause::Disk, why)).or(fenced);
                membership.warning = view.warning();
            });
            topic.membership = Some(membership);
            topic
        };
        members.map(topic).collect()
    }
}

impl Eventual for Registry {
    fn list(&self) -> Vec<OpenGroup> {
        let groups = self.running().into_iter().map(|member| OpenGroup {
            id: member.settings.id,
            name: member.settings.name.clone(),
            key: key(&member),
            is_durable: member.settings.config.durable,
            is_blank: member.read(|view| view.is_online() && view.content.seen().is_empty()),
        });
        groups.collect()
    }

    fn states(&self) -> Vec<ReplicaState> {
        let state = |member: Arc<Member>| {
            member.read(|view| ReplicaState {
                id: member.settings.id,
                warning: view.warning(),
                full_members: view.status.full_members.clone(),
                behind_for_memory: view.status.behind_for_memory.clone(),
            })
        };
        self.running().into_iter().map(state).collect()
    }

    fn replicated(&self, id: &GroupId) -> GroupFuture<()> {
        let member = self.first(id);
        Box::pin(async move {
            let Some(member) = member else { return std::future::pending().await };
            let seen =
                member.until(|view| view.is_online().then(|| view.content.seen().clone())).await;
            member.track_persisted(1);
            let stores_all = |peer: &Neighbour| peer.persisted.covers(&seen);
            let has_all = |view: &View| view.status.neighbours.iter().any(stores_all);
            member.until(|view| (seen.is_empty() || has_all(view)).then_some(())).await;
        })
    }

    fn flush(&self) -> BoxFuture<'_, Vec<(GroupId, Option<bool>)>> {
        Box::pin(async move {
            let mut all = Vec::new();
            for member in self.running() {
                let flushed = match member.store.get() {
                    Some(store) => {
                        store.repair_files().await;
                        Some(store.flushed().await)
                    }
                    None => member.settings.config.durable.then_some(true),
                };
                all.push((member.settings.id, flushed));
            }
            all
        })
    }

    fn compact(&self, id: &GroupId) -> Option<GroupFuture<Result<(), OperatorError>>> {
        let member = self.first(id)?;
        Some(Box::pin(async move { member.compact().await }))
    }
}

/// Returns the id that all eventual collections with this one's key share.
fn key(member: &Member) -> GroupId {
    let Settings { id, config, types, .. } = &member.settings;
    Label::eventual(*id, &config.key, types.family()).key()
}
