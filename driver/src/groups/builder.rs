//! The builder that configures and joins a group.

use std::{any::Any, collections::BTreeSet, fmt, path::PathBuf, sync::Arc};

use mosaik_proto::{
    Digest, PeerId,
    discovery::PeerInfo,
    groups::{Blocked, ConsensusConfig, GroupKey},
    limits,
    raft::Founders,
    tickets::{TicketValidator, Zone},
};

use super::{
    admin::Admin,
    group::Group,
    join::{JoinOptions, NewMachine, StorageChoice},
    noop::NoOp,
    registry::Registry,
    state_machine::StateMachine,
};
use crate::{
    shared::{
        catch_panics::{Guarded, guarded_zone},
        guards::Check,
    },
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
        GroupBuilder {
            groups: self,
            machine: NoOp,
            options: JoinOptions::new(key.into(), &self.registry),
        }
    }
}

impl Groups {
    /// Returns a unique random value, with which state machines distinguish restarts of a member.
    #[doc(hidden)]
    #[must_use]
    pub fn draw(&self) -> Digest {
        self.registry.draw()
    }

    /// Returns true if a group has lost its quorum and none is online, as on a node that is cut off.
    #[doc(hidden)]
    #[must_use]
    pub fn is_cut_off(&self) -> bool {
        let has_lost_quorum = |group: &Admin| {
            matches!(
                group.status().blocked,
                Some(Blocked::NoQuorum { .. } | Blocked::NeedsRecovery { .. })
            )
        };
        let groups = self.admins();
        groups.iter().any(has_lost_quorum) && !groups.iter().any(Admin::is_online)
    }
}

/// Configures this node's membership in a group. Call [`join`](Self::join) to start it.
#[must_use = "call `join` to join the group"]
pub struct GroupBuilder<'g, M: StateMachine = NoOp> {
    pub(super) groups: &'g Groups,
    machine: M,
    options: JoinOptions,
}

impl<'g> GroupBuilder<'g> {
    /// Sets the state machine that the group replicates. The default, [`NoOp`], only elects a
    /// leader.
    pub fn with_state_machine<M: StateMachine>(self, machine: M) -> GroupBuilder<'g, M> {
        GroupBuilder { groups: self.groups, machine, options: self.options }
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
        self.options.store = match (wal, store) {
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
        self.options.store =
            StorageChoice::Directory(mosaik_os::internal::fs::absolute(&path).unwrap_or(path));
        self
    }

    /// Sets the heartbeat interval and timeouts. Members may use different values.
    ///
    /// If the values are invalid ([`ConsensusConfig::check`]), this member stays offline, logs a
    /// warning and reports [`Blocked::Timing`](crate::groups::Blocked::Timing).
    pub const fn with_consensus_config(mut self, timing: ConsensusConfig) -> Self {
        self.options.timing = timing;
        self
    }

    /// Sets the maximum number of voters; further members replicate without voting. An odd number
    /// is best. The value is clamped to `1..=`[`limits::VOTERS`]. Default: [`limits::MAX_VOTERS`].
    pub fn with_max_voters(mut self, voters: usize) -> Self {
        self.options.max_voters = voters.clamp(1, limits::VOTERS);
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
        self.options.founders = Some(founders.into().0);
        self
    }

    /// Names the group in logs, in [`Admin::name`] and for the CLI. The name is not part of the group's id.
    pub fn with_name(mut self, name: impl AsRef<str>) -> Self {
        self.options.name = Some(name.as_ref().into());
        self
    }

    /// Joins as a writer that never votes, leads or bootstraps the group, so that stopping or killing it
    /// cannot affect the quorum. For tools and short jobs. The node still votes while it has another,
    /// voting handle of the same group.
    pub const fn non_voting(mut self) -> Self {
        self.options.non_voting = true;
        self
    }

    /// Declares the group a cache, which **may lose acknowledged writes** to stay available. It continues
    /// with a survivor's log once most of its diskless voters are proven dead, and the loser of a split
    /// brain discards its writes and rejoins. Other groups wait for an operator. Declare it on all members.
    #[doc(alias = "unclean_election")]
    pub const fn lossy_cache(mut self) -> Self {
        self.options.is_cache = true;
        self
    }

    /// Opens the stored log although [`Command`](StateMachine::Command) has changed in a way that
    /// is otherwise refused. The log then counts as written by this program.
    ///
    /// Nothing is converted. Use it only if this program reads every stored command as it was meant,
    /// as when two variants have only exchanged their names. Remove it afterwards, because it would
    /// also accept the next change.
    ///
    /// It does not apply between members. Those with the old type and those with the new one do not
    /// connect, so in a rolling upgrade only the side with a majority of the voters works. A member
    /// without stored data cannot join the other side.
    pub const fn replacing_command_layout(mut self) -> Self {
        self.options.replaces_layout = true;
        self
    }

    /// Gives up the vote on every graceful leave, even if the member is durable.
    pub(super) const fn retiring_on_leave(mut self) -> Self {
        self.options.retires_on_leave = true;
        self
    }

    /// Only connects to members for which `predicate` returns true. If called repeatedly, all
    /// predicates must pass. The predicate must not block; if it panics, the peer is rejected.
    /// It is evaluated again once a second, and a member that fails it is disconnected.
    pub fn require(self, predicate: impl Fn(&PeerInfo) -> bool + Send + Sync + 'static) -> Self {
        self.require_check(Check::new(predicate))
    }

    /// Like [`require`](Self::require), for a predicate that several joins share.
    #[doc(hidden)]
    pub fn require_check(mut self, check: Check) -> Self {
        self.options.checks.push(check);
        self
    }

    /// Only connects to members that present a ticket (a signed credential) which `validator`
    /// accepts. If called repeatedly, all validators must accept. Each member applies its own
    /// validators.
    pub fn require_ticket(mut self, validator: impl TicketValidator) -> Self {
        let guarded = Guarded::new(validator, &self.groups.registry.shared);
        self.options.validators.push(Arc::new(guarded));
        self
    }

    /// Puts the group in a zone, so that only members of the zone learn that it exists.
    ///
    /// The zone's tickets are required in addition to those of
    /// [`require_ticket`](Self::require_ticket). The group is distinct from a group with the same
    /// key outside the zone. After several calls, it is in the last zone, and the
    /// tickets of all are required.
    pub fn in_zone(mut self, zone: &Zone) -> Self {
        let zone = guarded_zone(zone, &self.groups.registry.shared);
        self.options.zone = Some(zone.within(self.options.zone.as_ref()));
        self
    }

    /// Replaces the key with one derived from its secret.
    pub(super) fn with_key_of(mut self, make: impl FnOnce(&Digest) -> Digest) -> Self {
        self.options.key = GroupKey::new(make(self.options.key.secret()));
        self
    }

    /// Takes a snapshot after `after` bytes of log, and keeps `tail` bytes of log when compacting.
    /// For simulators, whose groups are too short-lived to reach the defaults.
    #[cfg(feature = "conformance")]
    #[doc(hidden)]
    pub const fn with_log_bytes(mut self, after: u64, tail: u64) -> Self {
        self.options.log_bytes = (after, tail);
        self
    }

    /// Joins the group and returns a handle at once. Await [`When::online`](super::When::online) to
    /// know when it accepts writes.
    ///
    /// If this node is already in the group, this returns another handle of the same member, and
    /// the state machine, storage and other settings of this builder are dropped. A warning is
    /// logged if that drops the founders. If the member lacks one of this builder's requirements, the
    /// handle is closed from the start: see
    /// [`Rejection::OtherRequirements`](super::Rejection::OtherRequirements).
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
    pub fn join(self) -> Group<M> {
        let registry = &self.groups.registry;
        let mut machine = Some(self.machine);
        let create = &mut || NewMachine::new(machine.take().expect("it is created once"));
        let (member, access) = self.options.join(registry, create);
        let machine_lock = Arc::clone(&member.machine_lock).downcast();
        let machine_lock = machine_lock.expect("the registry has checked the type");
        Group::of(member, machine_lock, Arc::clone(&registry.shared), access)
    }
}

impl<M: StateMachine> fmt::Debug for GroupBuilder<'_, M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GroupBuilder")
            .field("key", &self.options.key)
            .field("timing", &self.options.timing)
            .field("max_voters", &self.options.max_voters)
            .field("founders", &self.options.founders)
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
