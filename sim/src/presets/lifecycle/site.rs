//! A cluster as its operator sees it.

use std::{fmt::Display, sync::Arc, time::Duration};

use futures_util::{StreamExt, future::try_join_all};
use mosaik_collections::{Change, Version};
use mosaik_proto::{PeerId, groups::Status, rng::Rng};

use super::member::{Member, Role, Shared};
use crate::{
    cluster::{self, Cluster, Load, Rule},
    executor::{Options, Paths, World},
    failure::Failure,
    net::{self, HostId},
    scenario::generator,
    swarm::{both_ways, millis},
    world::Fault,
};

/// The timeout of an operation. It is well below `dead_voter_timeout`, which must not be needed.
const TIMEOUT: Duration = Duration::from_secs(20);

pub(super) struct Site {
    pub(super) cluster: Cluster,
    pub(super) rng: Rng,
    pub(super) shared: Arc<Shared>,
    /// The hosts that are meant to vote.
    pub(super) voters: Vec<HostId>,
    pub(super) readers: Vec<HostId>,
    /// The last version of a history that the present step has discarded.
    pub(super) discarded: Option<Version>,
    /// True if seeds are given with their peer ids, and not only as addresses.
    pinned: bool,
}

impl Site {
    pub(super) fn new(seed: u64, round_trip: Duration, trace: bool) -> Self {
        let net = net::Options { latency: round_trip / 2..=round_trip / 2, ..Default::default() };
        let mut world = World::with_options(seed, Options { net, trace, ..Options::default() });
        world.speak_quic(Paths::default());
        let mut rng = generator(seed).fork("operator");
        let shared = Arc::new(Shared::default());
        shared.lock().multicast = rng.chance(500_000);
        shared.lock().snapshots = rng.fork("snapshots").chance(500_000);
        shared.lock().has_autopilot = rng.fork("autopilot").chance(700_000);
        let pinned = rng.chance(500_000);
        Self {
            cluster: Cluster::preset(world, Load(Arc::clone(&shared), Member::run)),
            rng,
            shared,
            voters: Vec::new(),
            readers: Vec::new(),
            discarded: None,
            pinned,
        }
    }

    /// Adds a host. Its node starts as soon as the world runs.
    pub(super) fn spawn(&mut self, role: Role, durable: bool) -> HostId {
        let shared = Arc::clone(&self.shared);
        let kind = if durable { cluster::Role::Server } else { cluster::Role::Client };
        let host = self.cluster.add_member(kind, move |host| shared.configure(host, durable));
        self.shared.lock().roles.insert(host, role);
        let ip = self.cluster.host(host).addr().ip();
        self.cluster.world().place(host, ip, None);
        host
    }

    pub(super) fn add_voter(&mut self, host: HostId) {
        self.voters.push(host);
        self.set_seeds(&self.voters);
    }

    pub(super) fn add_reader(&mut self) {
        let durable = self.rng.chance(500_000);
        let reader = self.spawn(Role::Reader, durable);
        self.readers.push(reader);
    }

    /// Takes a random host off the operator's list of voters.
    pub(super) fn take_voter(&mut self) -> HostId {
        let host = self.voters.remove(self.rng.below(self.voters.len() as u64) as usize);
        self.set_seeds(&self.voters);
        host
    }

    /// Sets the seeds for later starts. Running nodes keep theirs.
    pub(super) fn set_seeds(&self, hosts: &[HostId]) {
        let seed = |host: &HostId| {
            let addr = self.cluster.host(*host).addr();
            if self.pinned { format!("{}@{addr}", self.peer(*host)) } else { addr.to_string() }
        };
        self.shared.lock().seeds = hosts.iter().map(seed).collect();
    }

    /// Adds or retires voters until there are `count`.
    pub(super) fn resize(&mut self, count: usize) -> Result<(), Failure> {
        self.settle()?;
        while self.voters.len() > count {
            let host = self.take_voter();
            self.retire(host)?;
            self.settle()?;
        }
        while self.voters.len() < count {
            let host = self.spawn(Role::Voter, true);
            self.add_voter(host);
            self.settle()?;
        }
        Ok(())
    }

    pub(super) fn start(&mut self, hosts: &[HostId]) -> Result<(), Failure> {
        for host in hosts {
            self.inject(Fault::Start(*host));
        }
        self.until("a start", |it| hosts.iter().all(|host| it.status(*host).is_some()))
    }

    pub(super) fn inject(&mut self, fault: Fault) {
        self.cluster.world().inject(fault);
    }

    pub(super) fn shut_down(&mut self, host: HostId) -> Result<(), Failure> {
        self.inject(Fault::Shutdown(host));
        self.until("a shutdown", |site| !site.cluster.is_running(host))?;
        self.cluster.crash(host);
        Ok(())
    }

    /// Kills a node or shuts it down, at random.
    pub(super) fn stop(&mut self, host: HostId) -> Result<(), Failure> {
        if self.rng.chance(500_000) {
            return self.shut_down(host);
        }
        self.cluster.crash(host);
        Ok(())
    }

    pub(super) fn retire(&mut self, host: HostId) -> Result<(), Failure> {
        let member = self.member(host);
        self.call("retire", async move { member.network().retire().await })?;
        self.shut_down(host)
    }

    /// Partitions `side` from all other hosts, and returns the fault that heals the partition.
    pub(super) fn partition(&mut self, side: &[HostId]) -> Fault {
        let rest: Vec<_> =
            self.cluster.world().hosts().filter(|host| !side.contains(host)).collect();
        let paths = both_ways(side, &rest);
        self.inject(Fault::Cut(paths.clone()));
        Fault::Mend(paths)
    }

    /// Lets a random time pass.
    pub(super) fn idle(&mut self, ms_min: u64, ms_max: u64) -> Result<(), Failure> {
        let time = millis(&mut self.rng, ms_min, ms_max);
        self.wait_for(time)
    }

    pub(super) fn wait_for(&mut self, time: Duration) -> Result<(), Failure> {
        self.shared.lock().slow = time > TIMEOUT;
        self.cluster.run_for(time.saturating_sub(TIMEOUT))?;
        self.shared.lock().slow = false;
        self.cluster.run_for(time.min(TIMEOUT))
    }

    /// Writes on all of `hosts` at once, and returns the time until the last acknowledgement.
    pub(super) fn write(&mut self, hosts: &[HostId]) -> Result<Duration, Failure> {
        let begin = self.cluster.now();
        let members: Vec<_> = hosts.iter().map(|host| self.member(*host)).collect();
        self.call("a write", try_join_all(members.iter().map(|member| member.write())))?;
        Ok(self.cluster.now().since(begin))
    }

    /// Waits until all nodes are online, and agree on the term and on the intended voters.
    pub(super) fn settle(&mut self) -> Result<(), Failure> {
        self.until("a healthy cluster", |it| it.is_healthy(&it.voters, &it.readers))
    }

    pub(super) fn is_healthy(&self, voters: &[HostId], readers: &[HostId]) -> bool {
        let Some(first) = self.status(voters[0]) else { return false };
        // RAFT-41: with autopilot, more than two voters are an odd number.
        let is_even = voters.len() > 2 && voters.len().is_multiple_of(2);
        let replicas = voters.len() - usize::from(is_even && self.shared.lock().has_autopilot);
        let agrees = |status: Arc<Status>| {
            let votes = |host: &&HostId| {
                let replica = self.status(**host).and_then(|status| status.replica);
                status.voters.iter().any(|voter| voter.linked && Some(voter.replica) == replica)
            };
            status.online
                && (status.lineage, status.term) == (first.lineage, first.term)
                && status.voters.len() == replicas
                && voters.iter().filter(votes).count() == replicas
        };
        voters.iter().chain(readers).all(|host| self.status(*host).is_some_and(agrees))
    }

    /// Checks that every voter can write, and that a linearizable read on every node returns all
    /// acknowledged writes.
    pub(super) fn verify(&mut self) -> Result<(), Failure> {
        self.write(&self.voters.clone())?;
        let since = self.cluster.moment();
        for host in [&self.voters[..], &self.readers].concat() {
            let member = self.member(host);
            self.call("a linearizable read", member.sync())?;
            self.cluster.check_items(host, since, &member.keys())?;
        }
        Ok(())
    }

    /// Checks that versions continue above the discarded one, and that a watch which resumes from
    /// it starts with a reset on every node.
    pub(super) fn resume_watches(&mut self) -> Result<(), Failure> {
        let Some(discarded) = self.discarded.take() else { return Ok(()) };
        for host in [&self.voters[..], &self.readers].concat() {
            let mut changes = self.member(host).changes_since(discarded);
            let first =
                self.call("a watch", async move { changes.next().await.ok_or("it ended") })?;
            if !matches!(first, Change::Reset { version, .. } if version > discarded) {
                let (reset, at) = (matches!(first, Change::Reset { .. }), first.version());
                let what = format!("{host} resumed {discarded:?} at {at:?}, reset: {reset}");
                return Err(Failure::Safety(what));
            }
        }
        Ok(())
    }

    pub(super) fn until(
        &mut self,
        what: &str,
        holds: impl Fn(&Self) -> bool,
    ) -> Result<(), Failure> {
        let limit = self.cluster.now() + TIMEOUT;
        while !holds(self) {
            if self.cluster.now() >= limit {
                return Err(self.stalled(format_args!("timed out waiting for {what}")));
            }
            self.cluster.run_for(Duration::from_millis(10))?;
        }
        Ok(())
    }

    /// Runs an operation that must succeed.
    pub(super) fn call<T, E: Display>(
        &mut self,
        what: &str,
        call: impl Future<Output = Result<T, E>>,
    ) -> Result<T, Failure> {
        let result = self.cluster.try_within(TIMEOUT, call)?;
        let result = result.ok_or_else(|| self.stalled(format_args!("{what} timed out")))?;
        result.map_err(|error| self.stalled(format_args!("{what} failed: {error}")))
    }

    /// Has the node of a host dial another one.
    pub(super) fn dial(&mut self, from: HostId, to: HostId) -> Result<(), Failure> {
        let member = self.member(from);
        let endpoint = self.cluster.host(to).endpoint();
        self.call("a dial", member.network().discovery().sync_with(endpoint)).map(drop)
    }

    /// The member on a running host. Drop it before the host stops.
    pub(super) fn member(&self, host: HostId) -> Arc<Member> {
        self.shared.members.get(host).expect("the host has opened the map")
    }

    pub(super) fn status(&self, host: HostId) -> Option<Arc<Status>> {
        self.shared.members.get(host).map(|member| member.admin.status())
    }

    pub(super) fn peer(&self, host: HostId) -> PeerId {
        self.cluster.host(host).peer_id()
    }

    /// The leader and the followers among `voters`.
    pub(super) fn roles(&self, voters: &[HostId]) -> Result<(HostId, Vec<HostId>), Failure> {
        let leader = self.status(voters[0]).and_then(|status| status.leader);
        let (leaders, followers): (Vec<_>, _) =
            voters.iter().partition(|host| Some(self.peer(**host)) == leader);
        Ok((*leaders.first().ok_or_else(|| self.stalled("no leader"))?, followers))
    }

    /// A liveness failure that includes the status of all nodes.
    pub(super) fn stalled(&self, what: impl Display) -> Failure {
        let describe = |host| {
            let Status { role, term, lineage, voters, blocked, .. } = &*self.status(host)?;
            let linked = voters.iter().filter(|voter| voter.linked).count();
            let voters = format!("{linked} of {} voters", voters.len());
            Some(format!("\n    {host}: {role:?}, {term:?}, {lineage:?}, {voters}, {blocked:?}"))
        };
        let nodes: String = self.cluster.hosts().into_iter().filter_map(describe).collect();
        self.cluster.violation(Rule::Progress, format_args!("{what}{nodes}"))
    }
}
