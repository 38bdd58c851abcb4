//! `network.groups()`: joining groups.

use std::{
    any::Any,
    collections::BTreeSet,
    fmt,
    path::{Path, PathBuf},
    sync::Arc,
};

use mosaik_proto::{
    Digest, PeerId,
    discovery::PeerInfo,
    groups::{ConsensusConfig, GroupConfig, GroupKey},
    ids::GroupId,
    limits,
    raft::Founders,
    streams::Predicate,
    tickets::{TicketValidator, Zone},
};

use super::{
    admin::Admin,
    cell::Start,
    former::Former,
    group::Group,
    handles::Access,
    hosted::Hosted,
    label::Label,
    machine::{LeadershipPreference, StateMachine, StateSync},
    noop::NoOp,
    place::Place,
    registry::Registry,
    runner::Runner,
    settings,
};
use crate::{
    guard::{Guarded, guarded, guarded_zone},
    storage::{LogStore, Wal},
};

/// Joins groups. Get it from `network.groups()`.
#[derive(Clone, Debug)]
pub struct Groups {
    pub(crate) registry: Arc<Registry>,
}

impl Groups {
    /// A number that no other process draws, for machines that tell lives of a member apart.
    #[doc(hidden)]
    #[must_use]
    pub fn draw(&self) -> Digest {
        self.registry.draw()
    }

    /// The admin handles of all groups, collections and stores that this node has open.
    #[must_use]
    pub fn admins(&self) -> Vec<Admin> {
        self.registry.cells().into_iter().map(|cell| Admin { cell }).collect()
    }

    /// Configures the membership in the group with this key.
    pub fn with_key(&self, key: impl Into<GroupKey>) -> GroupBuilder<'_> {
        GroupBuilder {
            groups: self,
            key: key.into(),
            machine: NoOp,
            store: Keep::Home,
            timing: ConsensusConfig::default(),
            max_voters: limits::MAX_VOTERS,
            founders: None,
            name: None,
            non_voting: false,
            retires_on_leave: false,
            require: Predicate::everybody(),
            validators: Vec::new(),
            zone: None,
            log_bytes: (limits::SNAPSHOT_AFTER_BYTES, limits::LOG_TAIL_BYTES),
        }
    }
}

/// The place where a member keeps its log.
enum Keep {
    /// In the data directory of the node, or in memory if it has none.
    Home,
    Memory,
    /// Below this directory, under the group's id.
    Directory(PathBuf),
    /// In a directory that the application chose for this group.
    Wal(Box<Wal>),
    Store(Box<dyn LogStore>),
}

/// Configures the membership in a group; [`join`](Self::join) begins it.
#[must_use = "a group is joined by join()"]
pub struct GroupBuilder<'g, M: StateMachine = NoOp> {
    pub(super) groups: &'g Groups,
    key: GroupKey,
    machine: M,
    store: Keep,
    timing: ConsensusConfig,
    max_voters: usize,
    /// `None` selects the node's default.
    founders: Option<Founders>,
    name: Option<Arc<str>>,
    non_voting: bool,
    retires_on_leave: bool,
    require: Predicate,
    validators: Vec<Arc<dyn TicketValidator>>,
    zone: Option<Zone>,
    /// Bytes of the log before a snapshot, and behind it.
    log_bytes: (u64, u64),
}

impl<'g> GroupBuilder<'g> {
    /// The machine that the group replicates. Default: [`NoOp`], nothing but a leader.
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
            validators: self.validators,
            zone: self.zone,
            log_bytes: self.log_bytes,
        }
    }
}

impl<M: StateMachine> GroupBuilder<'_, M> {
    /// Keeps log and votes in this store, which must be this member's alone. Default: in the data directory
    /// of the node; without one, and with [`InMemoryLogStore`](crate::storage::InMemoryLogStore), in memory,
    /// where they end with the process.
    pub fn with_log_storage(mut self, store: impl LogStore) -> Self {
        // The program knows where its own stores are, and so whose; of other stores it knows
        // neither.
        let mut store = Some(store);
        let wal = (&mut store as &mut dyn Any).downcast_mut::<Option<Wal>>().and_then(Option::take);
        self.store = match (wal, store) {
            (Some(wal), _) => Keep::Wal(Box::new(wal)),
            (None, Some(store)) if store.is_durable() => Keep::Store(Box::new(store)),
            (None, _) => Keep::Memory,
        };
        self
    }

    /// Keeps log and votes in a directory below this one, named by the group, so that they survive the
    /// process: see [`Wal`]. Not needed if the node has a data directory
    /// ([`with_data_dir`](crate::NetworkBuilder::with_data_dir)); otherwise it needs the same key after each
    /// start to come back as the same member ([`with_secret_key`](crate::NetworkBuilder::with_secret_key)).
    /// Restoring the directory from a copy counts as losing it.
    pub fn with_data_dir(mut self, path: impl Into<PathBuf>) -> Self {
        let path = path.into();
        // The path is made absolute now, wherever the program goes before the store is opened.
        self.store = Keep::Directory(std::path::absolute(&path).unwrap_or(path));
        self
    }

    /// The timing. Members may differ in it. With a timing that cannot work
    /// ([`ConsensusConfig::check`]) this member takes no part: a warning and
    /// [`Blocked::Timing`](crate::groups::Blocked::Timing) say why.
    pub const fn with_consensus_config(mut self, timing: ConsensusConfig) -> Self {
        self.timing = timing;
        self
    }

    /// The number of voters up to which the leader makes members voters; an odd number serves best.
    /// Default: [`limits::MAX_VOTERS`].
    pub fn with_max_voters(mut self, voters: usize) -> Self {
        self.max_voters = voters.clamp(1, limits::VOTERS);
        self
    }

    /// Refuses commands until this many voters, or these, are there. Named founders exclude that a
    /// group is founded twice; a number does so only while fewer than twice as many voting members
    /// exist. All members should name the same. Default: the founders that the node was built with.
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

    /// Bonds only with peers that pass this test. May be repeated: all tests must pass. It must not
    /// block; a panic denies.
    pub fn require(mut self, test: impl Fn(&PeerInfo) -> bool + Send + Sync + 'static) -> Self {
        self.require = self.require.and(guarded(&self.groups.registry.shared, test));
        self
    }

    /// Bonds only with peers that have a ticket which this validator accepts. May be repeated: all must
    /// accept. Each member judges by its own validators.
    pub fn require_ticket(mut self, validator: impl TicketValidator) -> Self {
        let guarded = Guarded::new(validator, &self.groups.registry.shared);
        self.validators.push(Arc::new(guarded));
        self
    }

    /// Has the group in a zone: its tickets are required besides those of
    /// [`require_ticket`](Self::require_ticket), and only members of the zone learn that the group exists. In a zone
    /// it is another group than the one of the same key outside. A later call takes the place of an earlier one.
    pub fn in_zone(mut self, zone: &Zone) -> Self {
        self.zone = Some(guarded_zone(zone, &self.groups.registry.shared));
        self
    }

    /// Takes another key, made of the secret of this one.
    pub(super) fn with_key_of(mut self, make: impl FnOnce(&Digest) -> Digest) -> Self {
        self.key = GroupKey::new(make(self.key.secret()));
        self
    }

    /// Makes a snapshot after so many bytes of the log, and keeps so many behind it: for simulators, whose groups
    /// are short-lived.
    #[cfg(feature = "conformance")]
    pub const fn with_log_bytes(mut self, after: u64, tail: u64) -> Self {
        self.log_bytes = (after, tail);
        self
    }

    /// Takes part in the group; never waits. If this node is in it already, this is another handle of
    /// the same member, and the machine, the store and the rest of the configuration are dropped.
    ///
    /// Beyond [`limits::GROUPS`] groups, or if the node's discovery entry is full, the handle is closed
    /// from the start: see [`Blocked::TooManyGroups`](super::Blocked::TooManyGroups).
    ///
    /// # Panics
    /// If this node is in the group with a machine of another type.
    #[must_use = "the group is left when the last handle is dropped"]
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
        let (cell, hosted) = registry.join(id, access, || {
            #[cfg(feature = "conformance")]
            let this = self.settled(&id);
            #[cfg(not(feature = "conformance"))]
            let this = self;
            this.start(id, sync, preference)
        });
        Group::of(cell, hosted, Arc::clone(&registry.shared), access)
    }

    /// Keeps the log where a simulator has those of all groups that name no place.
    #[cfg(feature = "conformance")]
    fn settled(mut self, id: &GroupId) -> Self {
        if let (Keep::Home, Some(stores)) = (&self.store, &self.groups.registry.stores) {
            self.log_bytes = stores.log_bytes();
            self.store = Keep::Store(stores.store(id));
        }
        self
    }

    /// The settings from which the first release derived the group's id. It had no node-wide founders.
    fn former(&self, sync: &M::StateSync) -> Former {
        Former {
            key: self.key,
            machine: self.machine.signature(),
            sync: sync.signature(),
            timing: self.timing.clone(),
            founders: self.founders.clone().unwrap_or(Founders::Anybody),
            validators: self.validators.clone(),
        }
    }

    fn start(
        self,
        id: GroupId,
        sync: M::StateSync,
        preference: LeadershipPreference,
    ) -> (Start, Arc<Hosted<M>>) {
        let former = self.former(&sync);
        let types = self.machine.versioned();
        let changing = types.clone().filter(|types| types.can_change());
        let former_id =
            changing.as_ref().map_or_else(|| former.id(), |it| self.key.group_of(&it.family()));
        let Registry { shared, labels, .. } = &*self.groups.registry;
        let in_directory = |path: &Path| -> Box<dyn LogStore> {
            let place = Place::new(path.to_owned(), former, Arc::clone(labels)).typed(types);
            Box::new(place.described(shared.network, self.name.as_deref()).into_store())
        };
        let store: Option<Box<dyn LogStore>> = match self.store {
            Keep::Home => shared.home.as_ref().map(|home| in_directory(home.dir())),
            Keep::Memory => None,
            Keep::Directory(path) => Some(in_directory(&path)),
            Keep::Wal(wal) => {
                let owner = Label::new(&self.key, self.machine.signature());
                Some(Box::new(wal.owned_by(Box::new(owner))))
            }
            Keep::Store(store) => Some(store),
        };
        if let Err(why) = self.timing.check() {
            tracing::warn!(group = %id, %why, "a member takes no part: its timing cannot work");
        }
        let fresh = self.machine.fresh();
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
            restartable: fresh.is_some(),
            timing,
            max_voters: self.max_voters,
            founders: founders.clone(),
            require: self.require,
            validators: self.validators.clone(),
            ..GroupConfig::new(id, *self.key.secret())
        };
        let settings = settings::GroupConfig {
            id,
            former: former_id,
            schema: changing.map(|types| Arc::clone(types.schema())),
            key: self.key,
            timing: self.timing,
            validators: self.validators,
            max_voters: self.max_voters,
            founders,
            name: self.name,
            retires_on_leave: self.retires_on_leave,
            durable: store.is_some(),
            clock: shared.clock.clone(),
            reported: self.zone.is_none().then_some(Registry::topic::<M>),
        };
        let hosted = Arc::new(Hosted::new(self.machine));
        let runner = Box::new(Runner::new(Arc::clone(&hosted), sync, fresh));
        let any: Arc<dyn Any + Send + Sync> = Arc::<Hosted<M>>::clone(&hosted);
        (Start { config, settings, hosted: any, runner, store, zone: self.zone }, hosted)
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

/// The founders of a group, by number or by name: what [`GroupBuilder::with_founders`] takes.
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
