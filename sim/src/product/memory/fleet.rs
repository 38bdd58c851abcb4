//! Runs the members, and checks their replicas whenever time has passed.

use std::{cell::RefCell, collections::BTreeSet, ops::Range, rc::Rc, time::Duration};

use futures_util::future::join_all;
use mosaik_proto::{
    ids::PeerId,
    internal::sorted::{SortedMap, sort_by_key},
    time::Instant,
};

use super::{
    SECOND,
    plan::{KEYS, Kind, Profile, SERVERS, STARVED_LIMIT, VALUE_BYTES},
    replica::{Replica, Written},
};
use crate::{Cluster, Failure, Fault, HostId, Role, level2::Bottleneck};

/// The time for an operation, and for each stage of the recovery.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The time within which the connections to a silent process end.
pub(super) const DISCONNECTION: Duration = Duration::from_secs(15);
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

type Flow<T = ()> = Result<T, Failure>;

pub(super) struct Fleet {
    cluster: Cluster,
    kind: Kind,
    members: Vec<Member>,
    /// The keys that a program has tried to remove.
    removed: BTreeSet<u64>,
    /// The keys of acknowledged writes that are on a disk.
    stored: BTreeSet<u64>,
    /// The member that is cut off from all others.
    isolated: Option<usize>,
    /// The member of each process that has crashed, and the time of the crash.
    crashed: SortedMap<PeerId, (usize, Instant)>,
}

struct Member {
    host: HostId,
    profile: Profile,
    /// The id of the process that runs.
    id: Option<PeerId>,
    replica: Option<Replica>,
    /// The keys of the replica at the last check.
    keys: BTreeSet<u64>,
}

impl Fleet {
    /// Starts the servers and every second other member. The rest may join a full map.
    pub(super) fn start(
        mut cluster: Cluster,
        kind: Kind,
        profiles: &[Profile],
        has_seeds: bool,
    ) -> Flow<Self> {
        let seeds = Rc::new(RefCell::new(Vec::new()));
        let members = Vec::from_iter(profiles.iter().map(|&profile| {
            let role = if profile.is_durable { Role::Server } else { Role::Client };
            let limit = profile.limit.unwrap_or(u64::MAX);
            let seeds = Rc::clone(&seeds);
            let host = cluster.add_node(role, move |builder| {
                let builder = builder.with_bootstrap(seeds.borrow().clone());
                builder.with_founders(2).with_memory_limit(limit)
            });
            Member { host, profile, id: None, replica: None, keys: BTreeSet::new() }
        }));
        for server in members[..SERVERS].iter().filter(|_| has_seeds) {
            seeds.borrow_mut().push(cluster.world().host(server.host).addr().to_string());
        }
        let mut fleet = Self {
            cluster,
            kind,
            members,
            removed: BTreeSet::new(),
            stored: BTreeSet::new(),
            isolated: None,
            crashed: SortedMap::new(),
        };
        for server in 0..SERVERS {
            fleet.start_member(server);
        }
        fleet.write(&[0], 0..1)?;
        let first = fleet.replica(0);
        fleet.wait("the first start", first.redundant())?;
        for member in (SERVERS + 1..profiles.len()).step_by(2) {
            fleet.start_member(member);
        }
        Ok(fleet)
    }

    /// Starts a member unless it runs.
    pub(super) fn start_member(&mut self, member: usize) {
        let Member { host, profile, id, replica, .. } = &mut self.members[member];
        let network = self.cluster.start(*host);
        *id = Some(network.local().id());
        replica.get_or_insert_with(|| Replica::open(&network, self.kind, profile.writes));
    }

    /// Cuts the power of a member. Only a durable one returns by itself.
    pub(super) fn crash(&mut self, member: usize) -> Flow {
        let Member { host, profile, id, replica, keys } = &mut self.members[member];
        let Some(id) = id.take() else { return Ok(()) };
        self.crashed.insert(id, (member, self.cluster.now()));
        self.cluster.crash(*host);
        *replica = None;
        keys.clear();
        if profile.is_durable {
            self.run_for(5 * SECOND)?;
            self.start_member(member);
        }
        Ok(())
    }

    /// Cuts a member off until its connections have ended, and returns the fault that heals it.
    pub(super) fn isolate(&mut self, member: usize) -> Flow<Fault> {
        let heal = self.cluster.isolate(self.members[member].host);
        self.run_for(DISCONNECTION)?;
        self.isolated = Some(member);
        Ok(heal)
    }

    /// Heals a partition, with links on which a catch-up takes long enough to be seen.
    pub(super) fn reconnect_slowly(&mut self, member: usize, heal: Fault) -> Flow {
        self.limit_links(member, 1_000_000);
        self.cluster.world().inject(heal);
        self.isolated = None;
        self.run_for(15 * SECOND)?;
        self.limit_links(member, 1_000_000_000);
        Ok(())
    }

    /// Writes the keys in order, until a write fails.
    pub(super) fn write(&mut self, members: &[usize], mut keys: Range<u64>) -> Flow {
        while !keys.is_empty() {
            let writes = Vec::from_iter(members.iter().copied().zip(&mut keys));
            let futures = join_all(writes.iter().map(|(at, key)| self.replica(*at).insert(*key)));
            let results = self.wait("a write", futures)?;
            for ((member, key), result) in writes.into_iter().zip(results) {
                match result {
                    Written::Acknowledged => self.on_acknowledged(member, key),
                    Written::MemoryFull => return self.check_refusal(member),
                    Written::Failed(_) => return Ok(()),
                }
            }
        }
        Ok(())
    }

    pub(super) fn remove(&mut self, member: usize, keys: Range<u64>) -> Flow {
        self.removed.extend(keys.clone());
        let removal = self.replica(member).remove(keys);
        self.wait("a removal", removal).map(drop)
    }

    pub(super) fn run_for(&mut self, time: Duration) -> Flow {
        let end = self.cluster.now() + time;
        while self.cluster.now() < end {
            self.cluster.try_within(CHECK_INTERVAL, std::future::pending::<()>())?;
            self.check_replicas()?;
        }
        Ok(())
    }

    /// Requires that nothing is lost, and that after a `clear` every member writes and receives again.
    pub(super) fn require_recovery_after_clear(&mut self) -> Flow {
        self.require("stored keys are missing", |fleet| Ok(fleet.missing_keys()))?;
        self.removed.extend(0..KEYS);
        self.require("the map cannot be cleared", Self::clear)?;
        let mut writers = self.running(|profile| profile.writes);
        // The smallest go first, because the values of all the others can fill them again.
        sort_by_key(&mut writers, |at| self.members[*at].profile.limit.unwrap_or(u64::MAX));
        for &writer in &writers {
            self.require("writes do not resume after a clear", |fleet| {
                let write = fleet.replica(writer).insert(KEYS + writer as u64);
                let result = fleet.wait("a write", write)?;
                Ok((result != Written::Acknowledged)
                    .then(|| format!("member {writer}: {result:?}")))
            })?;
        }
        let expected = BTreeSet::from_iter(writers.iter().map(|writer| KEYS + *writer as u64));
        self.require("a member does not catch up after a clear", |fleet| {
            let mut running = fleet.running(|it| it.limit != Some(STARVED_LIMIT)).into_iter();
            let behind = running.find(|at| fleet.members[*at].keys != expected);
            Ok(behind.map(|at| format!("member {at} has {:?}", fleet.members[at].keys)))
        })
    }

    /// A member without a limit must have all stored keys, and so must all members together.
    fn missing_keys(&self) -> Option<String> {
        let is_missing = |key: &&u64| {
            let lacks = |member: &Member| !member.keys.contains(key);
            let mut unlimited = self.members.iter().filter(|it| it.profile.limit.is_none());
            unlimited.any(lacks) || self.members.iter().all(lacks)
        };
        let missing = Vec::from_iter(self.stored.difference(&self.removed).filter(is_missing));
        (!missing.is_empty()).then(|| format!("{missing:?}"))
    }

    /// Clears the map through the largest server. A clear of an eventual map removes only what its
    /// writer has seen, so if that server has a limit, all writers take part.
    fn clear(&mut self) -> Flow<Option<String>> {
        let limit = |at: &usize| self.members[*at].profile.limit.unwrap_or(u64::MAX);
        let largest = (0..SERVERS).max_by_key(limit).expect("there are servers");
        let sees_all = self.kind == Kind::Raft || limit(&largest) == u64::MAX;
        let writers = if sees_all { vec![largest] } else { self.running(|profile| profile.writes) };
        for &writer in &writers {
            let clear = self.replica(writer).clear();
            let result = self.wait("a clear", clear)?;
            if result != Written::Acknowledged {
                return Ok(Some(format!("member {writer}: {result:?}")));
            }
        }
        self.run_for(15 * SECOND)?;
        let refilled = writers.into_iter().find(|at| !self.members[*at].keys.is_empty());
        Ok(refilled.map(|at| format!("member {at} still has keys")))
    }

    /// Repeats an attempt until it names no obstacle.
    fn require(
        &mut self,
        what: &str,
        mut attempt: impl FnMut(&mut Self) -> Flow<Option<String>>,
    ) -> Flow {
        let end = self.cluster.now() + TIMEOUT;
        while let Some(obstacle) = attempt(self)? {
            if self.cluster.now() >= end {
                return Err(Failure::Liveness(format!("memory: {what}: {obstacle}")));
            }
            self.run_for(SECOND)?;
        }
        Ok(())
    }

    fn on_acknowledged(&mut self, member: usize, key: u64) {
        if self.kind == Kind::Raft || self.members[member].profile.is_durable {
            self.stored.insert(key);
        }
    }

    /// MEM-34: a refusal must name the writer or a member that stores the data, and that has a limit.
    /// MEM-04: in an eventual map, the writer must also be able to reach that member.
    fn check_refusal(&self, writer: usize) -> Flow {
        let may_refuse = |at: usize| {
            let Profile { is_durable, writes, limit } = self.members[at].profile;
            let is_reachable = self.isolated.is_none_or(|it| it != at && it != writer);
            let stores = match self.kind {
                Kind::Raft => is_durable && writes,
                Kind::Eventual => (is_durable || writes) && is_reachable,
            };
            limit.is_some() && (stores || at == writer)
        };
        let named = self.members[writer].replica.as_ref().and_then(Replica::last_full_member);
        let named = named.and_then(|id| self.member_of(id));
        if named.is_some_and(may_refuse) {
            return Ok(());
        }
        Err(Failure::Liveness(format!(
            "memory: a write of member {writer} is refused because of member {named:?}"
        )))
    }

    /// Returns the member of a process that runs, or whose crash the others may not have noticed yet.
    fn member_of(&self, id: PeerId) -> Option<usize> {
        let recent =
            self.crashed.get(&id).filter(|(_, at)| self.cluster.now() < *at + DISCONNECTION);
        self.members.iter().position(|it| it.id == Some(id)).or_else(|| recent.map(|it| it.0))
    }

    fn check_replicas(&mut self) -> Flow {
        for (at, member) in self.members.iter_mut().enumerate() {
            let Some(keys) = member.replica.as_ref().map(Replica::keys) else { continue };
            let fail = |what: String| Err(Failure::Safety(format!("memory: member {at} {what}")));
            // MEM-35: such a reader may start again once half of its keys have been removed.
            let may_drop = self.kind == Kind::Eventual
                && matches!(
                    member.profile,
                    Profile { is_durable: false, writes: false, limit: Some(_) }
                )
                && 2 * member.keys.intersection(&self.removed).count() >= member.keys.len();
            let mut gone = member.keys.difference(&keys);
            if let Some(key) = gone.find(|key| !may_drop && !self.removed.contains(key)) {
                return fail(format!("has lost key {key}, which no program has removed"));
            }
            let bytes = keys.len() as u64 * VALUE_BYTES;
            if member.profile.limit.is_some_and(|limit| bytes > limit) {
                return fail(format!("exceeds its limit with {bytes} bytes of values"));
            }
            member.keys = keys;
        }
        Ok(())
    }

    fn wait<F: Future>(&mut self, what: &str, future: F) -> Flow<F::Output> {
        let output = self.cluster.try_within(TIMEOUT, future)?;
        self.check_replicas()?;
        output.ok_or_else(|| Failure::Liveness(format!("memory: {what} does not end")))
    }

    /// Returns the replica of a member, which is started if it is down.
    fn replica(&mut self, member: usize) -> Replica {
        self.start_member(member);
        self.members[member].replica.clone().expect("the member runs")
    }

    fn running(&self, is_wanted: fn(Profile) -> bool) -> Vec<usize> {
        let is_listed = |member: &Member| member.replica.is_some() && is_wanted(member.profile);
        (0..self.members.len()).filter(|at| is_listed(&self.members[*at])).collect()
    }

    fn limit_links(&mut self, member: usize, bits_per_second: u64) {
        let host = self.members[member].host;
        for other in self.members.iter().filter(|other| other.host != host) {
            let bottleneck = Bottleneck { bits_per_second, queue: SECOND / 10 };
            self.cluster.world().limit_link(host, other.host, bottleneck);
        }
    }
}
