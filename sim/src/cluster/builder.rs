//! Configures and starts a cluster.

use std::{fmt, rc::Rc, time::Duration};

use mosaik_proto::rng::Rng;

use super::{
    Cluster,
    deployment::Deployment,
    environment::{Environment, Factor, Factors},
    idle::IdleCost,
    incident::Incident,
    journal::Event,
    operator::Operator,
    plan,
    program::{Program, boxed, plain_node},
    role::Role,
    runbook,
    sweep::is_traced,
    verify,
    workload::{Slot, State, Workload},
};
use crate::{
    executor::{Host, NetworkBuilder, Options, Paths, World},
    failure::Failure,
};

/// Configures a [`Cluster`].
#[must_use]
pub struct ClusterBuilder {
    seed: u64,
    servers: usize,
    clients: usize,
    environment: Environment,
    workloads: Vec<Slot>,
    is_traced: bool,
    has_administrators: bool,
    has_memory_limits: bool,
    allowed_panics: Vec<String>,
    has_tokio: bool,
}

impl ClusterBuilder {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            seed,
            servers: 3,
            clients: 0,
            environment: Environment::default(),
            workloads: Vec::new(),
            is_traced: is_traced(),
            has_administrators: false,
            has_memory_limits: false,
            allowed_panics: Vec::new(),
            has_tokio: true,
        }
    }

    /// Sets the number of [servers](Role::Server). Default: 3.
    ///
    /// # Panics
    /// Panics if it is zero.
    pub const fn with_hosts(mut self, servers: usize) -> Self {
        assert!(
            servers > 0,
            "a cluster needs a server; to add hosts yourself, use `Cluster::empty`"
        );
        self.servers = servers;
        self
    }

    /// Sets the number of [clients](Role::Client), which run only the workloads. Default: 0.
    pub const fn with_clients(mut self, clients: usize) -> Self {
        self.clients = clients;
        self
    }

    /// Lets the operator run some commands remotely, from a client.
    #[doc(hidden)]
    pub const fn with_administrators(mut self) -> Self {
        self.has_administrators = true;
        self
    }

    /// Gives half of the processes a memory limit, which is above what the workloads store.
    pub(crate) const fn with_memory_limits(mut self) -> Self {
        self.has_memory_limits = true;
        self
    }

    /// Sets the environment. Default: a LAN without faults.
    pub fn with_environment(mut self, environment: Environment) -> Self {
        self.environment = environment;
        self
    }

    /// Adds a workload.
    pub fn with_workload(mut self, workload: impl Workload) -> Self {
        self.workloads.push(Slot::new(workload, State::Open));
        self
    }

    /// Adds a workload that runs only once the operator has [added](crate::Action::Add) it.
    pub fn with_closed_workload(mut self, workload: impl Workload) -> Self {
        self.workloads.push(Slot::new(workload, State::Unused));
        self
    }

    /// Like [`Cluster::allow_panics`], from the start of the hosts on.
    pub fn allow_panics(mut self, text: impl Into<String>) -> Self {
        self.allowed_panics.push(text.into());
        self
    }

    /// Saves the cost of the runtimes, for a scenario that runs no application code.
    pub(crate) const fn without_tokio(mut self) -> Self {
        self.has_tokio = false;
        self
    }

    /// Prints every event and action to stderr.
    pub const fn with_trace(mut self, is_traced: bool) -> Self {
        self.is_traced = is_traced;
        self
    }

    /// Starts the hosts in a random order, and waits until their groups are redundant.
    ///
    /// `program` is the `main` function of each server. Its builder has the data directory, address,
    /// seeds, founders and secrets. Once [`Host::stopping`] resolves, it has 30 s to shut the node
    /// down and return; see [`Rule::CleanStop`](crate::Rule::CleanStop). It can use the tasks and
    /// timers of tokio or the [`Host`]. Take random numbers only from the `Host`.
    ///
    /// [`cast`](mosaik_driver::Network::cast) turns the node into a `mosaik::Network`.
    ///
    /// # Errors
    /// Fails if a promise is broken meanwhile, or the cluster does not come up.
    pub fn start<F, E>(
        self,
        program: impl Fn(Host, NetworkBuilder) -> F + 'static,
    ) -> Result<Cluster, Failure>
    where
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: fmt::Display,
    {
        let mut rng = seeded(self.seed, "cluster");
        let factors = self.environment.draw(&mut rng.fork("environment"));
        let mut deployment = self.deploy(factors, boxed(program));
        let members = deployment.members.all().len();
        for _ in 0..rng.below(3) {
            let incident = Incident::draw(&mut rng, &deployment.factors, members);
            if let Some(incident) = incident.filter(|incident| incident.may_precede_start())
                && plan::includes(format_args!("incident {incident} of the start"))
            {
                deployment.schedule(incident);
            }
        }
        let choices = Rng::new(rng.bytes());
        let mut cluster = Cluster { deployment, backup: None, rng };
        cluster.proceed(|deployment, _| runbook::start(&mut Operator::new(deployment, choices)))?;
        Ok(cluster)
    }

    /// Like [`start`](Self::start), with a program that only builds its node for the workloads.
    ///
    /// # Errors
    /// See [`start`](Self::start).
    pub fn start_nodes(self) -> Result<Cluster, Failure> {
        self.start(plain_node)
    }

    /// Returns the idle cost of a new cluster with the settings and the open workloads of `other`,
    /// unless it ends up with other workloads open.
    pub(super) fn idle_cost_like(
        mut self,
        other: &Deployment,
    ) -> Result<Option<IdleCost>, Failure> {
        for (slot, theirs) in self.workloads.iter_mut().zip(&other.workloads) {
            slot.state = theirs.state;
        }
        let rng = seeded(self.seed, "operator");
        let mut twin = self.deploy(other.factors.settings(), Rc::clone(&other.program));
        let measure = |twin: &mut Deployment| {
            runbook::start(&mut Operator::new(twin, rng))?;
            verify::require_progress(twin, None)?;
            twin.shared.lock().is_quiet = true;
            IdleCost::of_new_cluster(twin)
        };
        match measure(&mut twin) {
            Ok(cost) => {
                let open = |deployment: &Deployment| deployment.workloads_in(&[State::Open]);
                Ok((open(&twin) == open(other)).then_some(cost))
            }
            Err(failure) => {
                twin.record(Event::Note("this is the new cluster for the idle cost".into()));
                Err(twin.explain(failure))
            }
        }
    }

    fn deploy(self, factors: Factors, program: Program) -> Deployment {
        let mut options = Options { trace: self.is_traced, ..Options::default() };
        if factors.has(Factor::Latency) {
            options.net.latency = Duration::from_millis(5)..=Duration::from_millis(30);
        }
        let mut world = production_world(self.seed, options);
        if self.has_tokio {
            world.enable_tokio();
        }
        for text in self.allowed_panics {
            world.allow_panics(text);
        }
        let has_outsider = factors.has(Factor::Secret) || factors.has(Factor::Zone);
        let mut deployment = Deployment::new(world, factors, self.servers, self.workloads, program);
        deployment.shared.lock().settings.has_administrators = self.has_administrators;
        deployment.shared.lock().settings.has_memory_limits = self.has_memory_limits;
        deployment.members.servers =
            (0..self.servers).map(|_| deployment.add_host(Role::Server)).collect();
        deployment.members.clients =
            (0..self.clients).map(|_| deployment.add_host(Role::Client)).collect();
        deployment.members.outsider = has_outsider.then(|| deployment.add_host(Role::Outsider));
        deployment.publish_seeds();
        deployment
    }
}

/// Creates a world whose nodes have the transports of real ones.
pub(crate) fn production_world(seed: u64, options: Options) -> World {
    let mut world = World::with_options(seed, options);
    world.speak_quic(Paths::default());
    world.enable_tcp();
    world
}

/// Returns the generator for one part of a run.
pub(crate) fn seeded(seed: u64, part: &str) -> Rng {
    Rng::new(blake3::hash(&seed.to_be_bytes()).into()).fork(part)
}

impl fmt::Debug for ClusterBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut builder = f.debug_struct("ClusterBuilder");
        builder.field("seed", &self.seed).field("servers", &self.servers).finish_non_exhaustive()
    }
}
