//! Joins a group with the options that its builder has collected.

use std::{
    any::{Any, TypeId},
    path::PathBuf,
    sync::Arc,
};

use mosaik_proto::{
    groups::{Blocked, ConsensusConfig, GroupConfig, GroupKey, Rejection},
    ids::{GroupId, UniqueId},
    inspect::Topic,
    internal::{Housekeeping, LayoutHistory, UsedName, validators::applies_all},
    limits,
    raft::Founders,
    tickets::{TicketValidator, Zone},
};
use mosaik_storage::internal::Owner;

use super::{
    apply::{
        erased::{ErasedMachine, ErasedSync},
        initial_state::InitialState,
        machine_lock::MachineLock,
        runner::Runner,
    },
    config,
    member::{LocalMember, Start, handle_counts::Access},
    noop::NoOp,
    persist::{command_layouts::CommandLayouts, legacy_id::LegacyId, store_dir::StoreDir},
    registry::{Registry, refuse},
    state_machine::{LeadershipPreference, StateMachine},
};
use crate::{
    data_dir::{
        schema::{Versioned, used_name},
        store_label::{About, Label, StoreKind},
    },
    datum::layout_of,
    shared::guards::{Check, Checks},
    storage::{LogStore, Wal},
};

/// The part of a builder that does not depend on the type of its state machine.
pub(super) struct JoinOptions {
    pub(super) key: GroupKey,
    pub(super) store: StorageChoice,
    pub(super) timing: ConsensusConfig,
    pub(super) max_voters: usize,
    /// `None` selects the node's default.
    pub(super) founders: Option<Founders>,
    pub(super) name: Option<Arc<str>>,
    pub(super) non_voting: bool,
    pub(super) is_cache: bool,
    pub(super) retires_on_leave: bool,
    pub(super) replaces_layout: bool,
    pub(super) checks: Vec<Check>,
    pub(super) validators: Vec<Arc<dyn TicketValidator>>,
    pub(super) zone: Option<Zone>,
    /// The log size in bytes that triggers a snapshot, and the size that is kept after compaction.
    pub(super) log_bytes: (u64, u64),
}

impl JoinOptions {
    pub(super) fn new(key: GroupKey, registry: &Registry) -> Self {
        let default_log_bytes = (limits::SNAPSHOT_AFTER_BYTES, limits::LOG_TAIL_BYTES);
        Self {
            key,
            store: StorageChoice::NodeDataDir,
            timing: registry.shared.timing.clone(),
            max_voters: limits::MAX_VOTERS,
            founders: None,
            name: None,
            non_voting: false,
            is_cache: false,
            retires_on_leave: false,
            replaces_layout: false,
            checks: Vec::new(),
            validators: Vec::new(),
            zone: None,
            log_bytes: registry.log_bytes.unwrap_or(default_log_bytes),
        }
    }

    /// Starts a member with this state machine, or drops it if the node has joined already. It is
    /// created here, so that no generic function has to drop these options after a panic.
    pub(super) fn join(
        mut self,
        registry: &Registry,
        create: &mut dyn FnMut() -> NewMachine,
    ) -> (Arc<LocalMember>, Access) {
        let new = create();
        if let Some(zone) = &self.zone {
            self.key = GroupKey::new(zone.id_of(self.key.secret()));
            self.validators.extend_from_slice(zone.validators());
        }
        let state = new.lock.read();
        let machine = &state.machine;
        let id = self.key.group_of(&machine.signature());
        let preference = machine.leadership_preference();
        drop(state);
        let access = match preference {
            LeadershipPreference::Observer => Access::Read,
            _ if self.non_voting => Access::Write,
            _ => Access::Vote,
        };
        let checks = Checks::new(self.checks.clone());
        let validators = self.validators.clone();
        let key = self.key;
        let name = self.name.clone();
        let founders = self.founders.clone();
        let serves = |member: &LocalMember| {
            applies_all(&member.settings.validators, &validators)
                && member.settings.checks.adopt(&checks, &registry.shared)
        };
        // A kept replica is in memory, so adopting it would acknowledge writes that are not stored.
        if !matches!(self.store, StorageChoice::NodeDataDir | StorageChoice::Memory)
            && let Some(member) = registry.find(&id)
        {
            member.give_way();
        }
        if registry.find(&id).is_none_or(|member| serves(&member) || member.give_way_if_spare()) {
            let member = registry.join(id, access, (*new.typed_lock).type_id(), || {
                #[cfg(feature = "conformance")]
                let this = self.with_simulated_store(registry, &id);
                #[cfg(not(feature = "conformance"))]
                let this = self;
                this.start(registry, id, &new, preference)
            });
            if founders.is_some_and(|it| it != member.settings.founders) {
                let group = member.settings.title();
                tracing::warn!(%group, "`with_founders` has no effect; set it where the group is first opened");
            }
            // Another thread may have started the member meanwhile.
            if serves(&member) {
                return (member, access);
            }
            member.leave(access);
        }
        if let Some(open) = registry.find(&id) {
            open.has_refused_handle.store(true, std::sync::atomic::Ordering::Relaxed);
        }
        // TKT-24: the handle gets a member of its own, which is empty and never starts.
        let options = Self { name, store: StorageChoice::Memory, ..Self::new(key, registry) };
        let member =
            LocalMember::new(options.start(registry, id, &new, preference), &registry.shared);
        member.adopt(access);
        let why = Rejection::OtherRequirements;
        refuse(&member, Blocked::Fenced(why.to_string()), why);
        (Arc::new(member), access)
    }

    /// Uses the simulator's storage if there is one and the application chose no other.
    #[cfg(feature = "conformance")]
    fn with_simulated_store(mut self, registry: &Registry, id: &GroupId) -> Self {
        if let (StorageChoice::NodeDataDir, Some(stores)) = (&self.store, &registry.stores) {
            self.log_bytes = stores.log_bytes();
            self.store = StorageChoice::Store(stores.store(id));
        }
        self
    }

    /// Returns the settings from which the group's legacy id is derived. The node-wide default for
    /// founders is not among them.
    fn former(&self, machine: &dyn ErasedMachine, sync: &dyn ErasedSync) -> LegacyId {
        LegacyId {
            key: self.key,
            machine: machine.signature(),
            sync: sync.signature(),
            timing: self.timing.clone(),
            founders: self.founders.clone().unwrap_or(Founders::Anybody),
            validators: self.validators.clone(),
        }
    }

    /// Returns the description to record in the group's store.
    fn about(&self, registry: &Registry) -> About {
        let kind = self.zone.as_ref().map(|_| StoreKind::Zoned);
        About::new(registry.shared.network, self.name.as_deref(), kind)
    }

    /// Returns the function that finds the group's store in a data directory.
    fn locator(
        &self,
        registry: &Registry,
        id: GroupId,
        former: LegacyId,
        types: Option<Arc<dyn Versioned>>,
    ) -> impl FnOnce(PathBuf) -> StoreDir + use<> {
        // COL-53: a new host joins both collections of a pair, one after the other. A peer that refuses
        // the name lists the group too, so that counts only while the other collection is open here.
        let has_sibling = || registry.members().iter().any(|it| it.settings.key == self.key);
        let is_listed = || registry.shared.catalog.snapshot().peers().any(|peer| peer.is_in(&id));
        let exists = types.is_some() && is_listed() && has_sibling();
        let labels = Arc::clone(&registry.labels);
        let about = self.about(registry);
        move |path| StoreDir::new(path, former, labels).typed(types, exists).described(about)
    }

    fn start(
        self,
        registry: &Registry,
        id: GroupId,
        new: &NewMachine,
        preference: LeadershipPreference,
    ) -> Start {
        let state = new.lock.read();
        let machine = &state.machine;
        let sync = machine.state_sync();
        let checks = Checks::new(self.checks.clone());
        let former = self.former(machine, &*sync);
        let types = machine.versioned();
        let changing = types.clone().filter(|types| types.can_change());
        let housekeeping = types.as_ref().and_then(|types| Housekeeping::of_type(types.name()));
        let former_id =
            changing.as_ref().map_or_else(|| former.id(), |it| self.key.group_of(&it.family()));
        let (shared, label) = (&registry.shared, Label::new(&self.key, machine.signature()));
        let layouts = new.layouts.clone().map(|own| CommandLayouts::new(own, self.replaces_layout));
        let locate = self.locator(registry, id, former, types.clone());
        let (store, store_dir) = self.store.open(registry, label, layouts.as_ref(), locate);
        let initial = InitialState::of(machine, &*sync);
        let founders = self.founders.unwrap_or_else(|| shared.founders.clone());
        let config = GroupConfig {
            can_vote: preference != LeadershipPreference::Observer && !self.non_voting,
            durable: store.is_some(),
            snapshots: sync.has_snapshots(),
            snapshot_after: self.log_bytes.0,
            log_tail: self.log_bytes.1,
            digests: machine.digest().is_some(),
            restartable: initial.is_known(),
            accepts_loss: self.is_cache || new.holds_only_leases(housekeeping),
            used_name: public_name(&self.key, self.zone.as_ref(), types.as_deref()),
            timing: preferred_timing(self.timing.clone(), preference),
            max_voters: self.max_voters,
            founders: founders.clone(),
            require: checks.predicate(shared),
            validators: self.validators.clone(),
            ..GroupConfig::new(id, *self.key.secret())
        };
        let settings = config::GroupConfig {
            id,
            former: former_id,
            schema: changing.map(|types| Arc::clone(types.schema())),
            layouts,
            housekeeping,
            entry_counter: machine.entry_counter(),
            key: self.key,
            timing: self.timing,
            checks,
            validators: self.validators,
            is_zoned: self.zone.is_some(),
            max_voters: self.max_voters,
            founders,
            name: self.name,
            retires_on_leave: self.retires_on_leave,
            issues_tokens: new.is_collection || self.retires_on_leave,
            durable: store.is_some(),
            store_dir,
            clock: shared.clock.clone(),
            reported: self.zone.is_none().then(|| new.topic(self.retires_on_leave)),
        };
        if let Err(why) = settings.timing.check() {
            let group = settings.title();
            tracing::warn!(%group, %why, "invalid consensus timing; this member stays offline");
        }
        let runner = Box::new(Runner::new(Arc::clone(&new.lock), sync, initial));
        let machine_lock = Arc::clone(&new.typed_lock);
        Start { config, settings, machine_lock, runner, store, zone: self.zone }
    }
}

/// Returns the name that peers check. A public record must not confirm a guessed name of a zone.
fn public_name(
    key: &GroupKey,
    zone: Option<&Zone>,
    types: Option<&dyn Versioned>,
) -> Option<UsedName> {
    let types = types.filter(|_| zone.is_none())?;
    used_name(&key.group_of(&UniqueId::zero()), types.name(), &types.family())
}

/// Lengthens the election timeout of a member that is reluctant to lead.
fn preferred_timing(
    mut timing: ConsensusConfig,
    preference: LeadershipPreference,
) -> ConsensusConfig {
    if let LeadershipPreference::Reluctant { factor } = preference {
        timing.election_timeout = timing.election_timeout.saturating_mul(factor.max(1));
    }
    timing
}

/// A state machine that has not joined its group yet.
pub(super) struct NewMachine {
    lock: Arc<MachineLock<dyn ErasedMachine>>,
    /// The same lock, from which handles recover the type.
    typed_lock: Arc<dyn Any + Send + Sync>,
    topic: fn(GroupId, &dyn Any) -> Topic,
    layouts: Option<LayoutHistory>,
    is_collection: bool,
}

impl NewMachine {
    pub(super) fn new<M: StateMachine>(machine: M) -> Self {
        let lock = Arc::new(MachineLock::new(machine));
        let is_collection = M::collection_type().is_some();
        // Collections compare their schemas instead, and `()` has nothing to misread.
        let has_layout = !is_collection && TypeId::of::<M::Command>() != TypeId::of::<()>();
        let layouts = if const { !M::HAS_BUILTIN_COMMANDS } && has_layout {
            LayoutHistory::new(&layout_of::<M::Command>("command"))
        } else {
            None
        };
        Self {
            typed_lock: Arc::<MachineLock<M>>::clone(&lock),
            lock,
            topic: Registry::topic::<M>,
            layouts,
            is_collection,
        }
    }

    /// Returns the function that creates the group's entry in reports.
    fn topic(&self, is_singleton: bool) -> fn(GroupId, &dyn Any) -> Topic {
        if is_singleton { Registry::singleton_topic } else { self.topic }
    }

    /// Returns true for a lock, and for a group without state, such as a singleton.
    fn holds_only_leases(&self, housekeeping: Option<Housekeeping>) -> bool {
        housekeeping == Some(Housekeeping::Lock) || self.typed_lock.is::<MachineLock<NoOp>>()
    }
}

/// Where a member stores its log.
pub(super) enum StorageChoice {
    /// The log is stored in the node's data directory, or in memory if the node has none.
    NodeDataDir,
    Memory,
    /// The log is stored in a subdirectory of this directory, named after the group's id.
    Directory(PathBuf),
    /// The log is stored in a write-ahead log that the application supplied for this group.
    Wal(Box<Wal>),
    Store(Box<dyn LogStore>),
}

impl StorageChoice {
    /// Returns the member's store, and its directory if that is within a data directory.
    fn open(
        self,
        registry: &Registry,
        label: Label,
        layouts: Option<&Arc<CommandLayouts>>,
        store_dir: impl FnOnce(PathBuf) -> StoreDir,
    ) -> (Option<Box<dyn LogStore>>, Option<PathBuf>) {
        let owned = |wal: Wal, owner: Box<dyn Owner>| -> Box<dyn LogStore> {
            Box::new(wal.owned_by(match layouts {
                Some(layouts) => layouts.guard(owner),
                None => owner,
            }))
        };
        let data_dir = match self {
            Self::NodeDataDir => registry.shared.data_dir.as_ref().map(|it| it.dir().to_owned()),
            Self::Memory => None,
            Self::Directory(path) => Some(path),
            Self::Wal(wal) => return (Some(owned(*wal, Box::new(label))), None),
            Self::Store(store) => return (Some(store), None),
        };
        let Some(dir) = data_dir.map(store_dir) else { return (None, None) };
        let path = dir.path();
        (Some(owned(Wal::new(&path), Box::new(dir))), Some(path))
    }
}
