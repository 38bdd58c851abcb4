//! Runs the [presets](crate::presets): one workload on fixed hosts, under planned faults.
//!
//! A preset has no supervisor and no operator, because its faults decide how long a host is down.
//! Its workload is the whole program: it starts in the poll that has built the node, shuts the node
//! down itself, and ends the process when it returns.

use std::{
    fmt::Display,
    ops::Range,
    sync::{Arc, Mutex},
    time::Duration,
};

use mosaik_driver::Network;
use mosaik_proto::{rng::Rng, time::Instant};

use super::{
    Cluster,
    builder::seeded,
    deployment::{Deployment, Flow},
    environment::Factors,
    hosts::RESTART_DELAY,
    journal::Event,
    ledger::{Rule, Violation},
    node::Node,
    processes::Processes,
    program::{boxed, plain_node},
    role::Role,
    scope::Scope,
    settings::DATA_DIR,
    shared::Shared,
    verify::run_checks,
    workload::{CheckError, DynWorkload, Slot, State, Workload},
};
use crate::{
    executor::{Host, NetworkBuilder, World},
    failure::Failure,
    net::HostId,
    swarm::Swarm,
    world::Fault,
};

/// The interval at which a condition is checked.
const INTERVAL: Duration = Duration::from_millis(10);

/// A workload of a function and the state that its hosts share. It has no check of its own, because
/// its preset compares the hosts with each other.
pub(crate) struct Load<S, F>(pub(crate) Arc<S>, pub(crate) fn(Node, Arc<S>) -> F);

impl Cluster {
    /// Creates the cluster of a preset, without hosts.
    pub(crate) fn preset(world: World, workload: impl Workload) -> Self {
        let rng = seeded(world.seed(), "cluster");
        let workloads = vec![Slot::new(workload, State::Open)];
        let deployment =
            Deployment::new(world, Factors::default(), 0, workloads, boxed(plain_node));
        Self { deployment, backup: None, rng }
    }

    /// Adds a host, which starts as soon as time passes. A server gets a data directory.
    pub(crate) fn add_member(
        &mut self,
        role: Role,
        configure: impl Fn(&Host) -> NetworkBuilder + Send + Sync + 'static,
    ) -> HostId {
        let Deployment { world, hosts, members, shared, workloads, .. } = &mut self.deployment;
        let member = Arc::new(Member {
            role,
            configure: Box::new(configure),
            workload: Arc::clone(&workloads[0].workload),
            shared: shared.clone(),
        });
        let program = boxed(move |host, _| Arc::clone(&member).run(host));
        let host = hosts.add_behind_nat(world, role, program);
        hosts.release(host);
        hosts.start(world, host);
        if role == Role::Server { &mut members.servers } else { &mut members.clients }.push(host);
        host
    }

    pub(crate) fn add_members(
        &mut self,
        role: Role,
        count: usize,
        configure: fn(&Host) -> NetworkBuilder,
    ) {
        for _ in 0..count {
            self.add_member(role, configure);
        }
    }

    pub(crate) fn host(&self, host: HostId) -> Host {
        self.deployment.world.host(host)
    }

    pub(crate) fn hosts(&self) -> Vec<HostId> {
        self.deployment.world.hosts().collect()
    }

    pub(crate) fn is_running(&self, host: HostId) -> bool {
        self.deployment.world.is_running(host)
    }

    /// Adds a line to the journal, which a failure quotes.
    pub(crate) fn note(&mut self, what: impl Display) {
        self.deployment.record(Event::Note(what.to_string()));
    }

    /// Schedules random faults on all hosts, and their end.
    pub(crate) fn schedule_swarm(&mut self, swarm: Swarm, rng: &mut Rng, period: Range<Instant>) {
        self.note(format_args!("faults in {period:?}: {swarm}"));
        for (at, fault) in swarm.plan(rng, &self.hosts(), period.start, period.end) {
            self.world().schedule(at, fault);
        }
    }

    /// Injects random faults on all hosts, and runs until they end.
    pub(crate) fn run_swarm(
        &mut self,
        swarm: Swarm,
        rng: &mut Rng,
        period: Range<Instant>,
    ) -> Flow {
        let end = period.end;
        self.schedule_swarm(swarm, rng, period);
        self.run_until(end)
    }

    pub(crate) fn run_until(&mut self, time: Instant) -> Flow {
        // Unlike a step of the deployment, the world also runs what is due at this very instant.
        self.proceed(|deployment, _| {
            deployment.run_until(time, |_| false)?;
            deployment.world.run_until(time)
        })
    }

    /// Runs until `holds` succeeds, and returns the time. At `limit`, its error fails the run.
    pub(crate) fn run_until_holds(
        &mut self,
        limit: Instant,
        mut holds: impl FnMut(&World) -> Result<(), String>,
    ) -> Flow<Instant> {
        while let Err(what) = holds(&self.deployment.world) {
            if self.now() >= limit {
                return Err(self.violation(Rule::Progress, what));
            }
            self.run_for(INTERVAL)?;
        }
        Ok(self.now())
    }

    /// Runs until every host has a process for which `holds` succeeds.
    pub(crate) fn run_until_all<T>(
        &mut self,
        limit: Instant,
        processes: &Processes<T>,
        holds: impl Fn(&T) -> Result<(), String>,
    ) -> Flow<Instant> {
        self.run_until_holds(limit, |world| processes.check_all(world.hosts(), &holds))
    }

    /// Stops the load, and runs the workload's check on each host.
    pub(crate) fn run_checks(&mut self, timeout: Duration) -> Flow {
        let limit = self.now() + timeout;
        self.note("the load stops");
        self.deployment.shared.lock().is_quiet = true;
        self.proceed(|deployment, _| run_checks(deployment))?;
        if self.now() > limit {
            return Err(
                self.violation(Rule::Progress, format_args!("a check took over {timeout:?}"))
            );
        }
        Ok(())
    }

    /// Asks all programs to stop, and checks that they and their tasks do so in time.
    pub(crate) fn shut_down(&mut self, timeout: Duration) -> Flow {
        self.note("all hosts shut down");
        for host in self.hosts() {
            self.world().inject(Fault::Shutdown(host));
        }
        self.run_until_holds(self.now() + timeout, |world| {
            let running = world.hosts().find(|host| world.is_running(*host));
            running.map_or(Ok(()), |host| Err(format!("{host} still runs after {timeout:?}")))
        })?;
        self.run_for(timeout)
    }

    /// Returns the failure for a rule that is broken at this moment.
    pub(crate) fn violation(&self, rule: Rule, what: impl Display) -> Failure {
        let deployment = &self.deployment;
        deployment.explain(deployment.failure(Violation::new(rule, self.now(), what)))
    }
}

/// The program of a preset's host.
struct Member {
    role: Role,
    configure: Box<dyn Fn(&Host) -> NetworkBuilder + Send + Sync>,
    workload: Arc<dyn DynWorkload>,
    shared: Shared,
}

impl Member {
    async fn run(self: Arc<Self>, host: Host) -> Result<(), String> {
        let network = self.start_node(&host).await;
        let scope = Scope::default();
        let rng = host.rng(&format!("workload {}", self.shared.lock().ledger.next_id()));
        let node = Node {
            host,
            network,
            role: self.role,
            program_version: 0,
            workload: 0,
            shared: self.shared.clone(),
            spawner: scope.spawner(),
            rng: Arc::new(Mutex::new(rng)),
        };
        Arc::clone(&self.workload).run(node).await;
        Ok(())
    }

    /// Builds the node, and tries again as a supervisor would if its disk may be the obstacle.
    async fn start_node(&self, host: &Host) -> Network {
        let has_data_dir = self.role == Role::Server;
        loop {
            let builder = (self.configure)(host);
            let builder = if has_data_dir { builder.with_data_dir(DATA_DIR) } else { builder };
            match builder.build().await {
                Ok(network) => return Network::clone(&network),
                Err(error) if has_data_dir && host.has_had_disk_errors() => {
                    host.note(format_args!("cannot start: {error}"));
                }
                Err(error) => host.fail(format_args!("cannot start: {error}")),
            }
            host.sleep(RESTART_DELAY).await;
        }
    }
}

impl<S, F> Workload for Load<S, F>
where
    S: Send + Sync + 'static,
    F: Future<Output = ()> + Send + 'static,
{
    fn run(&self, node: Node) -> impl Future<Output = ()> + Send {
        self.1(node, Arc::clone(&self.0))
    }

    async fn check(&self, _: Node) -> Result<(), CheckError> {
        Ok(())
    }

    fn kind(&self) -> &'static str {
        std::any::type_name::<S>()
    }
}
