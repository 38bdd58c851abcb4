//! The builder that configures and joins a group.

use std::{
    any::{Any, TypeId},
    collections::BTreeSet,
    fmt,
    path::PathBuf,
    sync::Arc,
};

use mosaik_proto::{
    Digest, PeerId,
    discovery::PeerInfo,
    groups::{Blocked, ConsensusConfig, GroupConfig, GroupKey},
    ids::GroupId,
    internal::Housekeeping,
    limits,
    raft::Founders,
    streams::Predicate,
    tickets::{TicketValidator, Zone},
};
use mosaik_storage::internal::WalExt as _;

use super::{
    admin::Admin,
    apply::{initial_state::InitialState, machine_lock::MachineLock, runner::Runner},
    config,
    group::Group,
    guards::Guards,
    member::{Start, handle_counts::Access},
    noop::NoOp,
    persist::{legacy_id::LegacyId, store_dir::StoreDir},
    registry::Registry,
    state_machine::{LeadershipPreference, StateMachine, StateSync},
};
use crate::{
    data_dir::store_label::{About, Label, StoreKind},
    shared::catch_panics::{Guarded, guarded, set_zone},
    storage::{LogStore, Wal},
};

/// The entry point for joining groups (Raft clusters). Returned by `network.groups()`.
#[derive(Clone, Debug)]
pub struct Groups {
    pub(crate) registry: Arc<Registry>,
}

impl Groups {
    /// The admin handles of all groups, collections and stores that this node has open.
    #[must_use]
    pub fn admins(&self) -> Vec<Admin> {
        self.registry.members().into_iter().map(|member| Admin { member }).collect()
    }

    /// Starts configuring this node's membership in the group with this key.
    ///
    /// The key is a shared secret. Nodes that join with the same key and the same [state machine
    /// signature](StateMachine::signature) form one group.
    pub fn with_key(&self, key: impl Into<GroupKey>) -> GroupBuilder<'_> {
        let default_log_bytes = (limits::SNAPSHOT_AFTER_BYTES, limits::LOG_TAIL_BYTES);
        GroupBuilder {
            groups: self,
            key: key.into(),
            machine: NoOp,
            store: StorageChoice::NodeDataDir,
            timing: self.registry.shared.timing.clone(),
            max_voters: limits::MAX_VOTERS,
            founders: None,
            name: None,
            non_voting: false,
            retires_on_leave: false,
            require: Predicate::everybody(),
            predicate_types: Vec::new(),
            validators: Vec::new(),
            zone: None,
            log_bytes: self.registry.log_bytes.unwrap_or(default_log_bytes),
        }
    }
}

/// The internal methods of [`Groups`].
pub trait GroupsExt {
    /// Returns a unique random value, with which state machines distinguish restarts of a member.
    #[must_use]
    fn draw(&self) -> Digest;

    /// Returns true if a group has lost its quorum and none is online, as on a node that is cut off.
    #[must_use]
    fn is_cut_off(&self) -> bool;
}

impl GroupsExt for Groups {
    fn draw(&self) -> Digest {
        self.registry.draw()
    }

    fn is_cut_off(&self) -> bool {
        let has_lost_quorum =
            |group: &Admin| matches!(group.status().blocked, Some(Blocked::NoQuorum { .. }));
        let groups = self.admins();
        groups.iter().any(has_lost_quorum) && !groups.iter().any(Admin::is_online)
    }
}

/// Where a member stores its log.
enum StorageChoice {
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
        store_dir: impl FnOnce(PathBuf) -> StoreDir,
    ) -> (Option<Box<dyn LogStore>>, Option<PathBuf>) {
        let data_dir = match self {
            Self::NodeDataDir => registry.shared.data_dir.as_ref().map(|it| it.dir().to_owned()),
            Self::Memory => None,
            Self::Directory(path) => Some(path),
            Self::Wal(wal) => return (Some(Box::new(wal.owned_by(Box::new(label)))), None),
            Self::Store(store) => return (Some(store), None),
        };
        let Some(dir) = data_dir.map(store_dir) else { return (None, None) };
        let path = dir.path();
        (Some(Box::new(dir.into_store())), Some(path))
    }
}

/// Configures this node's membership in a group. Call [`join`](Self::join) to start it.
#[must_use = "call `join` to join the group"]
pub struct GroupBuilder<'g, M: StateMachine = NoOp> {
    pub(super) groups: &'g Groups,
    key: GroupKey,
    machine: M,
    store: StorageChoice,
    timing: ConsensusConfig,
    max_voters: usize,
    /// `None` selects the node's default.
    founders: Option<Founders>,
    name: Option<Arc<str>>,
    non_voting: bool,
    retires_on_leave: bool,
    require: Predicate,
    predicate_types: Vec<TypeId>,
    validators: Vec<Arc<dyn TicketValidator>>,
    zone: Option<Zone>,
    /// The log size in bytes that triggers a snapshot, and the size that is kept after compaction.
    log_bytes: (u64, u64),
}

impl<'g> GroupBuilder<'g> {
    /// Sets the state machine that the group replicates. The default, [`NoOp`], only elects a
    /// leader.
    pub fn with_state_machine<M: StateMachine>(self, machine: M) -> GroupBuilder<'g, M> {
        let Self { groups, key, machine: NoOp, store, timing, .. } = self;
        GroupBuilder {
            groups,
            key,
            machine,
            store,
            timing,
            max_voters: self.max_voters,
            founders: self.founders,
            name: self.name,
            non_voting: self.non_voting,
            retires_on_leave: self.retires_on_leave,
            require: self.require,
            predicate_types: self.predicate_types,
            validators: self.validators,
            zone: self.zone,
            log_bytes: self.log_bytes,
        }
    }
}

impl<M: StateMachine> GroupBuilder<'_, M> {
    /// Sets the storage for the log and votes. It must not be shared with another member.
    ///
    /// The default is the node's data directory. Without one, or with
    /// [`InMemoryLogStore`](crate::storage::InMemoryLogStore), they are kept in memory and lost
    /// when the process exits.
    pub fn with_log_storage(mut self, store: impl LogStore) -> Self {
        // Detect a `Wal`, so that its directory can be labelled with the group that owns it.
        let mut store = Some(store);
        let wal = (&mut store as &mut dyn Any).downcast_mut::<Option<Wal>>().and_then(Option::take);
        self.store = match (wal, store) {
            (Some(wal), _) => StorageChoice::Wal(Box::new(wal)),
            (None, Some(store)) if store.is_durable() => StorageChoice::Store(Box::new(store)),
            (None, _) => StorageChoice::Memory,
        };
        self
    }

    /// Stores the log and votes in a [`Wal`] in a subdirectory of `path`, named after the group's
    /// id.
    ///
    /// This is not needed if the node has a data directory
    /// ([`with_data_dir`](crate::NetworkBuilder::with_data_dir)). Otherwise the node needs the same
    /// secret key at every start to return as the same member
    /// ([`with_secret_key`](crate::NetworkBuilder::with_secret_key)). Restoring the directory from
    /// a copy counts as losing it.
    pub fn with_data_dir(mut self, path: impl Into<PathBuf>) -> Self {
        let path = path.into();
        // Resolve the path now, because the working directory may change before the store is
        // opened.
        self.store =
            StorageChoice::Directory(mosaik_host::internal::fs::absolute(&path).unwrap_or(path));
        self
    }

    /// Sets the heartbeat interval and timeouts. Members may use different values.
    ///
    /// If the values are invalid ([`ConsensusConfig::check`]), this member stays offline, logs a
    /// warning and reports [`Blocked::Timing`](crate::groups::Blocked::Timing).
    pub const fn with_consensus_config(mut self, timing: ConsensusConfig) -> Self {
        self.timing = timing;
        self
    }

    /// Sets the maximum number of voters; further members replicate without voting. An odd number
    /// is best. The value is clamped to `1..=`[`limits::VOTERS`]. Default: [`limits::MAX_VOTERS`].
    pub fn with_max_voters(mut self, voters: usize) -> Self {
        self.max_voters = voters.clamp(1, limits::VOTERS);
        self
    }

    /// Sets the initial members that are needed to bootstrap the group: a number of voters, or
    /// their peer ids. Writes are refused until they are present.
    ///
    /// A list of ids prevents a split brain at bootstrap. A number does so only if it is a majority
    /// of all voting members. Use the same value on all members. Default: the founders that the
    /// node was built with.
    #[doc(alias = "bootstrap", alias = "initial_members")]
    pub fn with_founders(mut self, founders: impl Into<FoundersArg>) -> Self {
        self.founders = Some(founders.into().0);
        self
    }

    /// Names the group in logs, in [`Admin::name`] and for the CLI. The name is not part of the group's id.
    pub fn with_name(mut self, name: impl AsRef<str>) -> Self {
        self.name = Some(name.as_ref().into());
        self
    }

    /// Joins as a writer that never votes, leads or bootstraps the group, so that stopping or killing it
    /// cannot affect the quorum. For tools and short jobs. The node still votes while it has another,
    /// voting handle of the same group.
    pub const fn non_voting(mut self) -> Self {
        self.non_voting = true;
        self
    }

    /// Gives up the vote on every graceful leave, even if the member is durable.
    pub(super) const fn retiring_on_leave(mut self) -> Self {
        self.retires_on_leave = true;
        self
    }

    /// Only connects to members for which `predicate` returns true. If called repeatedly, all
    /// predicates must pass. The predicate must not block; if it panics, the peer is rejected.
    /// It is evaluated again once a second, and a member that fails it is disconnected.
    pub fn require(
        mut self,
        predicate: impl Fn(&PeerInfo) -> bool + Send + Sync + 'static,
    ) -> Self {
        self.predicate_types.push(predicate.type_id());
        self.require = self.require.and(guarded(&self.groups.registry.shared, predicate));
        self
    }

    /// Only connects to members that present a ticket (a signed credential) which `validator`
    /// accepts. If called repeatedly, all validators must accept. Each member applies its own
    /// validators.
    pub fn require_ticket(mut self, validator: impl TicketValidator) -> Self {
        let guarded = Guarded::new(validator, &self.groups.registry.shared);
        self.validators.push(Arc::new(guarded));
        self
    }

    /// Puts the group in a zone, so that only members of the zone learn that it exists.
    ///
    /// The zone's tickets are required in addition to those of
    /// [`require_ticket`](Self::require_ticket). The group is distinct from a group with the same
    /// key outside the zone. A later call replaces an earlier one.
    pub fn in_zone(mut self, zone: &Zone) -> Self {
        set_zone(&mut self.zone, zone, &self.groups.registry.shared);
        self
    }

    /// Replaces the key with one derived from its secret.
    pub(super) fn with_key_of(mut self, make: impl FnOnce(&Digest) -> Digest) -> Self {
        self.key = GroupKey::new(make(self.key.secret()));
        self
    }

    /// Takes a snapshot after `after` bytes of log, and keeps `tail` bytes of log when compacting.
    /// For simulators, whose groups are too short-lived to reach the defaults.
    #[cfg(feature = "conformance")]
    pub const fn with_log_bytes(mut self, after: u64, tail: u64) -> Self {
        self.log_bytes = (after, tail);
        self
    }

    /// Joins the group and returns a handle at once. Await [`When::online`](super::When::online) to
    /// know when it accepts writes.
    ///
    /// If this node is already in the group, this returns another handle of the same member, and
    /// the state machine, storage and other settings of this builder are dropped. A warning is
    /// logged if that drops a requirement or the founders.
    ///
    /// If the node is in [`limits::GROUPS`] groups or its discovery record is full, the handle is
    /// closed from the start: see [`Blocked::TooManyGroups`](super::Blocked::TooManyGroups).
    ///
    /// ```no_run
    /// # use mosaik_driver::{Network, groups::{GroupKey, StateMachine}};
    /// # async fn example(network: &Network, counter: impl StateMachine) {
    /// let group = network
    ///     .groups()
    ///     .with_key(GroupKey::from_secret("a shared secret"))
    ///     .with_state_machine(counter)
    ///     .with_founders(3)
    ///     .join();
    /// group.when().online().await;
    /// # }
    /// ```
    ///
    /// # Panics
    /// If this node is already in the group with a state machine of a different Rust type.
    #[must_use = "the node leaves the group when the last handle is dropped"]
    pub fn join(mut self) -> Group<M> {
        if let Some(zone) = &self.zone {
            self.key = GroupKey::new(zone.id_of(self.key.secret()));
            self.validators.extend_from_slice(zone.validators());
        }
        let registry = Arc::clone(&self.groups.registry);
        let sync = self.machine.state_sync();
        let id = self.key.group_of(&self.machine.signature());
        let preference = self.machine.leadership_preference();
        let access = match preference {
            LeadershipPreference::Observer => Access::Read,
            _ if self.non_voting => Access::Write,
            _ => Access::Vote,
        };
        let guards = Guards {
            predicate_types: self.predicate_types.clone(),
            validators: self.validators.clone(),
            founders: self.founders.clone(),
        };
        let (member, machine_lock) = registry.join(id, access, || {
            #[cfg(feature = "conformance")]
            let this = self.with_simulated_store(&id);
            #[cfg(not(feature = "conformance"))]
            let this = self;
            this.start(id, sync, preference)
        });
        guards.warn_if_ignored(&member.settings);
        Group::of(member, machine_lock, Arc::clone(&registry.shared), access)
    }

    /// Uses the simulator's storage if there is one and the application chose no other.
    #[cfg(feature = "conformance")]
    fn with_simulated_store(mut self, id: &GroupId) -> Self {
        if let (StorageChoice::NodeDataDir, Some(stores)) =
            (&self.store, &self.groups.registry.stores)
        {
            self.log_bytes = stores.log_bytes();
            self.store = StorageChoice::Store(stores.store(id));
        }
        self
    }

    /// Returns the settings from which release 0.1.0 derived the group's id. That release had
    /// no node-wide default for founders.
    fn former(&self, sync: &M::StateSync) -> LegacyId {
        LegacyId {
            key: self.key,
            machine: self.machine.signature(),
            sync: sync.signature(),
            timing: self.timing.clone(),
            founders: self.founders.clone().unwrap_or(Founders::Anybody),
            validators: self.validators.clone(),
        }
    }

    /// Returns the description to record in the group's store.
    fn about(&self) -> About {
        let kind = self.zone.as_ref().map(|_| StoreKind::Zoned);
        About::new(self.groups.registry.shared.network, self.name.as_deref(), kind)
    }

    fn start(
        self,
        id: GroupId,
        sync: M::StateSync,
        preference: LeadershipPreference,
    ) -> (Start, Arc<MachineLock<M>>) {
        let (former, about) = (self.former(&sync), self.about());
        let types = self.machine.versioned();
        let changing = types.clone().filter(|types| types.can_change());
        let housekeeping = types.as_ref().and_then(|types| Housekeeping::of_type(types.name()));
        let former_id =
            changing.as_ref().map_or_else(|| former.id(), |it| self.key.group_of(&it.family()));
        let registry = &*self.groups.registry;
        let (shared, label) = (&registry.shared, Label::new(&self.key, self.machine.signature()));
        let (store, store_dir) = self.store.open(registry, label, |path| {
            StoreDir::new(path, former, Arc::clone(&registry.labels)).typed(types).described(about)
        });
        if let Err(why) = self.timing.check() {
            tracing::warn!(group = %id, %why, "invalid consensus timing; this member stays offline");
        }
        let initial = InitialState::of(&self.machine, &sync);
        let mut timing = self.timing.clone();
        if let LeadershipPreference::Reluctant { factor } = preference {
            timing.election_timeout = timing.election_timeout.saturating_mul(factor.max(1));
        }
        let founders = self.founders.unwrap_or_else(|| shared.founders.clone());
        let config = GroupConfig {
            can_vote: preference != LeadershipPreference::Observer && !self.non_voting,
            durable: store.is_some(),
            snapshots: sync.has_snapshots(),
            snapshot_after: self.log_bytes.0,
            log_tail: self.log_bytes.1,
            digests: self.machine.digest().is_some(),
            restartable: initial.is_known(),
            timing,
            max_voters: self.max_voters,
            founders: founders.clone(),
            require: self.require,
            validators: self.validators.clone(),
            ..GroupConfig::new(id, *self.key.secret())
        };
        let settings = config::GroupConfig {
            id,
            former: former_id,
            schema: changing.map(|types| Arc::clone(types.schema())),
            housekeeping,
            key: self.key,
            timing: self.timing,
            predicate_types: self.predicate_types,
            validators: self.validators,
            max_voters: self.max_voters,
            founders,
            name: self.name,
            retires_on_leave: self.retires_on_leave,
            durable: store.is_some(),
            store_dir,
            clock: shared.clock.clone(),
            reported: self.zone.is_none().then_some(Registry::topic::<M>),
        };
        let lock = Arc::new(MachineLock::new(self.machine));
        let runner = Box::new(Runner::new(Arc::clone(&lock), sync, initial));
        let any: Arc<dyn Any + Send + Sync> = Arc::<MachineLock<M>>::clone(&lock);
        (Start { config, settings, machine_lock: any, runner, store, zone: self.zone }, lock)
    }
}

impl<M: StateMachine> fmt::Debug for GroupBuilder<'_, M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GroupBuilder")
            .field("key", &self.key)
            .field("timing", &self.timing)
            .field("max_voters", &self.max_voters)
            .field("founders", &self.founders)
            .finish_non_exhaustive()
    }
}

/// The argument of [`GroupBuilder::with_founders`]: a number of initial members, or their peer ids.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundersArg(pub(crate) Founders);

impl From<Founders> for FoundersArg {
    fn from(founders: Founders) -> Self {
        Self(founders)
    }
}

impl From<usize> for FoundersArg {
    fn from(count: usize) -> Self {
        Self(Founders::Count(count))
    }
}

impl From<BTreeSet<PeerId>> for FoundersArg {
    fn from(peers: BTreeSet<PeerId>) -> Self {
        Self(Founders::Named(peers))
    }
}

impl From<Vec<PeerId>> for FoundersArg {
    fn from(peers: Vec<PeerId>) -> Self {
        Self(Founders::Named(peers.into_iter().collect()))
    }
}

impl<const N: usize> From<[PeerId; N]> for FoundersArg {
    fn from(peers: [PeerId; N]) -> Self {
        Self(Founders::Named(peers.into()))
    }
}
