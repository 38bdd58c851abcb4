//! The hosts of a run: starts and ends their processes, and shows them to the ledger as time passes.

mod seeds;

use std::{
    fmt::Display,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use futures_util::{FutureExt, future::BoxFuture};
use mosaik_driver::{Network, NotReady};
use mosaik_proto::{internal::sorted::SortedMap, rng::Rng, time::Instant};

use self::seeds::Seeds;
use super::{
    ledger::Ledger,
    process::Process,
    program::{Exit, Mailbox, Program, Spec},
    setup::{Discovery, Setup, Storage, ZONES, secs},
};
use crate::{
    cluster::{
        Cluster,
        builder::{production_world, seeded},
        deployment::Flow,
        journal::Event,
        ledger::{Rule, Violation},
        role::Role,
        shared::lock,
    },
    executor::{Options, World},
    net::HostId,
    world::Fault,
};

/// The interval at which the processes are observed.
pub(super) const TICK: Duration = Duration::from_millis(100);
/// The chance of a write in each tick, per million: one in two seconds.
const LOAD: u32 = 50_000;
/// The time in which a process must exit, even if it was still starting on a slow disk.
const EXIT_TIMEOUT: Duration = secs(60);

pub(super) struct Fleet {
    cluster: Cluster,
    pub(super) setup: Setup,
    pub(super) ledger: Ledger,
    programs: SortedMap<HostId, Program>,
    /// The writers that have not been removed permanently.
    pub(super) writers: Vec<HostId>,
    /// The processes that run and have opened the map.
    pub(super) processes: SortedMap<HostId, Process>,
    /// The hosts whose processes have yet to open it.
    pub(super) starting: Vec<HostId>,
    seeds: Seeds,
    /// The durable writers that are down, and have not shut down gracefully.
    pub(super) crashed_servers: Vec<HostId>,
    cut: Vec<(HostId, HostId)>,
    throttle: Duration,
    load: Rng,
    pub(super) interventions: usize,
    pub(super) broken_rule: Option<Rule>,
}

impl Fleet {
    pub(super) fn new(seed: u64, setup: Setup, trace: bool) -> Self {
        let options = Options { trace, ..Options::default() };
        let create = if setup.speaks_quic { production_world } else { World::with_options };
        let mut world = create(seed, options);
        world.identify_seeds();
        if !trace {
            // Formatting every heartbeat would take much of the time.
            world.stop_observing();
        }
        Self {
            cluster: Cluster::without_tokio(world),
            setup,
            ledger: Ledger::new(setup.is_cache),
            programs: SortedMap::new(),
            writers: Vec::new(),
            processes: SortedMap::new(),
            starting: Vec::new(),
            seeds: Seeds::default(),
            crashed_servers: Vec::new(),
            cut: Vec::new(),
            throttle: Duration::ZERO,
            load: seeded(seed, "load"),
            interventions: 0,
            broken_rule: None,
        }
    }

    pub(super) fn now(&self) -> Instant {
        self.cluster.now()
    }

    pub(super) const fn world(&mut self) -> &mut World {
        self.cluster.world()
    }

    pub(super) fn spec(&self, host: HostId) -> Spec {
        self.programs[&host].spec
    }

    pub(super) fn mailbox(&self, host: HostId) -> MutexGuard<'_, Mailbox> {
        lock(&self.programs[&host].mailbox)
    }

    pub(super) fn network(&self, host: HostId) -> Option<Network> {
        self.cluster.network(host)
    }

    /// Returns a host that fails its readiness probe, and the reason.
    pub(super) fn unready(&self) -> Option<(HostId, NotReady)> {
        let mut hosts = self.processes.keys();
        hosts.find_map(|host| Some((*host, self.cluster.network(*host)?.readiness().err()?)))
    }

    pub(super) fn running(&self) -> Vec<HostId> {
        self.processes.keys().chain(&self.starting).copied().collect()
    }

    pub(super) fn leader(&self) -> Option<HostId> {
        let leaders = self.processes.iter().filter(|(_, process)| process.leads());
        leaders.max_by_key(|(_, process)| process.status.voters.len()).map(|(host, _)| *host)
    }

    pub(super) fn durable_writers(&self) -> Vec<HostId> {
        self.writers.iter().copied().filter(|host| self.spec(*host).is_durable).collect()
    }

    pub(super) const fn has_slow_disks(&self) -> bool {
        !self.throttle.is_zero()
    }

    pub(super) fn timeline(&self) -> String {
        self.cluster.deployment.journal.to_string()
    }

    pub(super) fn note(&mut self, what: impl Display) {
        self.cluster.deployment.record(Event::Note(what.to_string()));
    }

    pub(super) fn fail(&mut self, rule: Rule, what: impl Display) -> Flow {
        self.raise(Violation::new(rule, self.now(), what))
    }

    pub(super) fn raise(&mut self, violation: Violation) -> Flow {
        self.broken_rule = Some(violation.rule);
        self.cluster.deployment.raise(violation)
    }

    // --- hosts -----------------------------------------------------------------------------

    /// Adds a writer to the zone that has the fewest.
    pub(super) fn add_writer(&mut self, rng: &mut Rng) -> HostId {
        let size =
            |zone: &usize| self.writers.iter().filter(|it| self.spec(**it).zone == *zone).count();
        let zone = (0..ZONES).min_by_key(size).unwrap_or(0);
        let is_durable = match self.setup.storage {
            Storage::Mixed => rng.chance(500_000),
            Storage::Tiered => self.durable_writers().len() < 3,
            storage => storage == Storage::Durable,
        };
        self.add(Spec { is_writer: true, is_durable, zone })
    }

    pub(super) fn add(&mut self, spec: Spec) -> HostId {
        let program = self.program(spec);
        let host = self.install(program.clone());
        self.programs.insert(host, program);
        self.note(format_args!("{host} is {spec:?}"));
        if spec.is_writer {
            self.writers.push(host);
            self.publish_seeds();
        }
        host
    }

    /// Adds a durable writer of another deployment, which the ledger does not watch.
    pub(super) fn add_stranger(&mut self, seeds: Vec<String>) -> (HostId, Arc<Mutex<Mailbox>>) {
        let setup = Setup { founders: None, ..self.setup };
        let spec = Spec { is_writer: true, is_durable: true, zone: 0 };
        let program = Program { setup, seeds, ..self.program(spec) };
        (self.install(program.clone()), program.mailbox)
    }

    /// Takes stopped writers out of the deployment, and moves their seed names to others.
    pub(super) fn remove(&mut self, hosts: &[HostId]) {
        self.writers.retain(|host| !hosts.contains(host));
        self.publish_seeds();
    }

    pub(super) fn set_dns(&mut self, name: &str, host: HostId) {
        let ip = self.world().host(host).addr().ip();
        self.world().set_dns(name, &[ip]);
    }

    /// Starts the processes that do not run.
    pub(super) fn start(&mut self, hosts: &[HostId]) {
        for &host in hosts {
            if !self.world().is_running(host) {
                self.note(format_args!("* start {host}"));
                self.mailbox(host).network_exists = self.ledger.network_exists;
                self.world().inject(Fault::Start(host));
                self.starting.push(host);
                self.crashed_servers.retain(|other| *other != host);
            }
        }
    }

    /// Ends the processes at the same time, and waits until they have exited.
    pub(super) fn stop(&mut self, hosts: &[HostId], exit: Exit) -> Flow {
        let shares_power = self.setup.discovery == Discovery::OneMachine;
        let exit = if shares_power && exit == Exit::PowerLoss { Exit::Kill } else { exit };
        self.note(format_args!("* {exit:?} of {}", list(hosts)));
        for &host in hosts {
            self.mailbox(host).exit = exit;
            if self.spec(host).is_durable && Exit::ABRUPT.contains(&exit) {
                self.crashed_servers.push(host);
            }
            self.starting.retain(|other| *other != host);
            self.ledger.members.begin_exit(host);
            match exit {
                Exit::Kill => self.world().kill(host),
                Exit::PowerLoss => self.cluster.crash(host),
                _ => self.world().inject(Fault::Shutdown(host)),
            }
        }
        self.tick()?;
        let have_exited = |fleet: &mut Self| !hosts.iter().any(|it| fleet.world().is_running(*it));
        if !self.run_until(EXIT_TIMEOUT, have_exited)? {
            return self.fail(Rule::Progress, format_args!("{} did not exit", list(hosts)));
        }
        Ok(())
    }

    // --- faults ----------------------------------------------------------------------------

    pub(super) fn cut(&mut self, paths: Vec<(HostId, HostId)>) {
        self.cut.extend(&paths);
        self.world().inject(Fault::Cut(paths));
    }

    /// Cuts these hosts off from all others that exist.
    pub(super) fn isolate(&mut self, island: &[HostId]) {
        self.note(format_args!("* cut off {}", list(island)));
        let others: Vec<_> = self.world().hosts().filter(|host| !island.contains(host)).collect();
        self.cut(crate::swarm::both_ways(island, &others));
    }

    pub(super) fn heal(&mut self) {
        self.note("* heal the network");
        let paths = std::mem::take(&mut self.cut);
        self.world().inject(Fault::Mend(paths));
    }

    /// Throttles the disks of all durable writers, including later ones.
    pub(super) fn throttle_disks(&mut self, time: Duration) {
        self.note(format_args!("* a sync takes {time:?}"));
        self.throttle = time;
        for (host, _) in self.programs.iter().filter(|(_, program)| program.spec.is_durable) {
            self.cluster.world().throttle_disk(*host, time);
        }
    }

    // --- time ------------------------------------------------------------------------------

    pub(super) fn run_for(&mut self, time: Duration) -> Flow {
        self.run_until(time, |_| false).map(drop)
    }

    /// Runs until `holds` returns true, and returns false if `time` passes first.
    pub(super) fn run_until(
        &mut self,
        time: Duration,
        mut holds: impl FnMut(&mut Self) -> bool,
    ) -> Flow<bool> {
        let limit = self.now() + time;
        while !holds(self) {
            if self.now() >= limit {
                return Ok(false);
            }
            self.tick()?;
        }
        Ok(true)
    }

    /// Runs until the future resolves, and returns `None` if `time` passes first.
    pub(super) fn within<T>(
        &mut self,
        time: Duration,
        mut future: BoxFuture<'_, T>,
    ) -> Flow<Option<T>> {
        let mut output = None;
        self.run_until(time, |_| {
            output = future.as_mut().now_or_never();
            output.is_some()
        })?;
        Ok(output)
    }

    fn program(&self, spec: Spec) -> Program {
        let seeds = (0..self.setup.seeds).map(seeds::name).collect();
        Program { setup: self.setup, spec, opens_map: true, seeds, mailbox: Arc::default() }
    }

    fn install(&mut self, program: Program) -> HostId {
        let role = if program.spec.is_durable { Role::Server } else { Role::Client };
        let host =
            self.cluster.add_host(role, move |host, builder| program.clone().run(host, builder));
        if self.setup.discovery == Discovery::OneMachine {
            self.world().share_machine(host, HostId(0));
        }
        // From now on even a diskless host has simulated files, entropy and wall time.
        self.world().volume(host);
        if role == Role::Server {
            self.cluster.world().throttle_disk(host, self.throttle);
        }
        host
    }

    fn tick(&mut self) -> Flow {
        self.cluster.deployment.run_for(TICK)?;
        self.ledger.now = self.now();
        self.adopt_processes();
        for host in self.processes.keys().copied().collect::<Vec<_>>() {
            for line in self.observe(host) {
                self.note(format_args!("    {host} {line}"));
            }
        }
        let share = LOAD / self.writers.len().max(1) as u32;
        for process in self.processes.values_mut() {
            if self.load.chance(share) {
                process.write(&mut self.ledger, 0);
            }
        }
        let deployment = &self.cluster.deployment;
        if let Some(&host) = self.starting.iter().find(|it| !deployment.world.is_running(**it)) {
            let why = deployment.hosts.last_error(host).unwrap_or_default();
            return self.fail(Rule::Progress, format_args!("{host} does not start: {why}"));
        }
        self.inform_seeds();
        self.note_holders_in_reach();
        self.ledger.check().or_else(|violation| self.raise(violation))
    }

    fn adopt_processes(&mut self) {
        for (host, Program { spec, mailbox, .. }) in &self.programs {
            let Some(handles) = lock(mailbox).handles.take() else { continue };
            self.starting.retain(|other| other != host);
            self.ledger.members.start(*host, spec.is_writer, spec.is_durable);
            self.processes.insert(*host, Process::new(*host, handles));
        }
    }

    fn observe(&mut self, host: HostId) -> Vec<String> {
        let Some(process) = self.processes.get_mut(&host) else { return Vec::new() };
        if self.cluster.world().is_running(host) {
            return process.observe(&mut self.ledger);
        }
        let mut lines = process.read_notices(&mut self.ledger);
        lines.push("has exited".into());
        self.processes.remove(&host);
        let says_farewell = match self.mailbox(host).exit {
            Exit::Shutdown | Exit::Drain => true,
            // The modelled transport has no socket on which a destructor could send.
            Exit::Return => self.setup.speaks_quic,
            Exit::Kill | Exit::PowerLoss => false,
        };
        self.ledger.end(host, says_farewell && self.cut.is_empty());
        lines
    }
}

pub(super) fn list(hosts: &[HostId]) -> String {
    hosts.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
}
