//! Three servers with one store in a network of their own, their clients and their incidents.

use std::{future::pending, time::Duration};

use mosaik_collections::Store;
use mosaik_driver::Network;
use mosaik_proto::{rng::Rng, time::Instant};

use crate::{
    Cluster, Failure, Fault, HostId, Role,
    clock::millis,
    executor::{Host, NetworkBuilder},
    swarm::{both_ways, one_way},
};

pub(super) const SERVERS: usize = 3;
pub(super) const STORE: &str = "shop";
const SECOND: Duration = Duration::from_secs(1);
/// The time for a step, including its incident.
const TIMEOUT: Duration = Duration::from_secs(90);
const POLL: Duration = Duration::from_millis(50);

type Flow<T = ()> = Result<T, Failure>;

pub(super) struct Servers {
    pub(super) cluster: Cluster,
    pub(super) hosts: [HostId; SERVERS],
    clients: Vec<HostId>,
    /// The part of the simulation, for its failures.
    part: &'static str,
}

#[derive(Debug)]
pub(super) struct Incident {
    pub(super) kind: IncidentKind,
    /// The server that it affects. `None` is the leader.
    pub(super) server: Option<usize>,
    pub(super) after: Duration,
    pub(super) lasts: Duration,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum IncidentKind {
    Crash,
    Restart,
    /// All servers lose power.
    Blackout,
    Isolation,
    /// The server reaches only the clients.
    Minority,
    /// The clients receive nothing from any server.
    LostResponses,
}

impl Servers {
    /// Starts the servers. `program` must keep [`STORE`] open.
    pub(super) fn start<F>(
        mut cluster: Cluster,
        part: &'static str,
        rng: &mut Rng,
        program: impl Fn(Host, NetworkBuilder) -> F + Clone + 'static,
    ) -> Flow<Self>
    where
        F: Future<Output = Result<(), String>> + Send + 'static,
    {
        let hosts = [(); SERVERS].map(|()| cluster.add_host(Role::Server, program.clone()));
        // A slow commit gives an incident the time to separate a write from its response.
        for (at, server) in hosts.into_iter().enumerate() {
            cluster.world().set_latency(server, hosts[(at + 1) % SERVERS], millis(rng, 10, 30));
        }
        let mut servers = Self { cluster, hosts, clients: Vec::new(), part };
        servers.recover(servers.cluster.now())?;
        Ok(servers)
    }

    pub(super) fn add_client(
        &mut self,
        rng: &mut Rng,
        configure: fn(NetworkBuilder) -> NetworkBuilder,
    ) -> (Host, Network) {
        let host = self.cluster.add_node(Role::Client, configure);
        self.start_client(rng, host)
    }

    pub(super) fn start_client(&mut self, rng: &mut Rng, host: HostId) -> (Host, Network) {
        for server in self.hosts {
            self.cluster.world().set_latency(host, server, millis(rng, 5, 30));
        }
        self.clients.push(host);
        let network = self.cluster.start(host);
        (self.cluster.world().host(host), network)
    }

    /// Schedules an incident, and returns when it ends.
    pub(super) fn schedule(&mut self, incident: &Incident) -> Instant {
        let server = self.hosts[incident.server.or_else(|| self.leader()).unwrap_or_default()];
        let peers = Vec::from_iter(self.hosts.into_iter().filter(|other| *other != server));
        let cut = |paths: Vec<_>| vec![(Fault::Cut(paths.clone()), Fault::Mend(paths))];
        let crash = |host| (Fault::Crash(host), Fault::Start(host));
        let faults = match incident.kind {
            IncidentKind::Crash => vec![crash(server)],
            IncidentKind::Restart => vec![(Fault::Shutdown(server), Fault::Start(server))],
            IncidentKind::Blackout => self.hosts.map(crash).into(),
            IncidentKind::Isolation => {
                cut(both_ways(&[server], &[&peers[..], &self.clients].concat()))
            }
            IncidentKind::Minority => cut(both_ways(&[server], &peers)),
            IncidentKind::LostResponses => cut(one_way(&self.hosts, &self.clients)),
        };
        let start = self.cluster.now() + incident.after;
        for (fault, cure) in faults {
            self.cluster.world().schedule(start, fault);
            self.cluster.world().schedule(start + incident.lasts, cure);
        }
        start + incident.lasts
    }

    /// Waits for the end of an incident, and then until the store is redundant on every server.
    pub(super) fn recover(&mut self, healed_at: Instant) -> Flow {
        // A shutdown may outlast its incident.
        let rest = (healed_at + SECOND).max(self.cluster.now()).since(self.cluster.now());
        self.cluster.try_within(rest, pending::<()>())?;
        let stores = self.hosts.map(|server| <Store>::new(&self.cluster.start(server), STORE));
        for store in stores {
            self.wait("the recovery", async {
                store.admin().redundant().await;
                Ok(())
            })?;
        }
        Ok(())
    }

    pub(super) fn wait<T>(&mut self, what: &str, step: impl Future<Output = Flow<T>>) -> Flow<T> {
        self.cluster.try_within(TIMEOUT, step)?.ok_or_else(|| self.stalled(what))?
    }

    pub(super) fn wait_until(&mut self, what: &str, holds: impl Fn() -> bool) -> Flow {
        let end = self.cluster.now() + TIMEOUT;
        while !holds() {
            if self.cluster.now() >= end {
                return Err(self.stalled(what));
            }
            self.cluster.try_within(POLL, pending::<()>())?;
        }
        Ok(())
    }

    fn leader(&self) -> Option<usize> {
        self.hosts.iter().position(|server| {
            self.cluster.network(*server).is_some_and(|network| {
                <Store>::new(&network, STORE).admin().status().leader == Some(network.local().id())
            })
        })
    }

    fn stalled(&self, what: &str) -> Failure {
        Failure::Liveness(format!("{}: {what} does not end", self.part))
    }
}
