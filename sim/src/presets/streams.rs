//! The level 2 stream simulation: producers and consumers come and go under faults. After the
//! faults end, catalogs must converge and new items must be delivered.

mod programs;

use std::{fmt, sync::Arc, time::Duration};

use mosaik_proto::{Digest, rng::Rng, time::Instant};

use self::programs::Plan;
use super::settings::draw_options;
use crate::{
    checkers::order::Counts,
    clock::Clock,
    cluster::{Cluster, Load, Role},
    executor::{Options, Paths, World},
    failure::Failure,
    scenario::generator,
    swarm::Swarm,
};

/// The time before faults begin.
const WARM_UP: Duration = Duration::from_secs(2);
/// The time for fresh items to arrive after the world has converged.
const DELIVERY: Duration = Duration::from_secs(60);
/// The period after delivery during which the cluster must stay converged.
const STABLE: Duration = Duration::from_secs(6);
/// The timeout for all programs and their tasks to stop after a shutdown request.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(6);

/// The parameters of a run.
#[derive(Clone, Debug)]
pub struct Scenario {
    /// The seed of the world, of the programs and of the faults.
    pub seed: u64,
    /// The number of hosts.
    pub nodes: usize,
    /// The moment at which faults end.
    pub faults: Duration,
    /// The moment at which the world must have converged.
    pub until: Duration,
    /// The kinds of faults; drawn from the seed if not given.
    pub swarm: Option<Swarm>,
    /// Print the trace to stderr.
    pub trace: bool,
}

/// The results of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// The kinds of faults that were enabled.
    pub swarm: Swarm,
    /// The time from the end of the faults until the world had converged.
    pub converged: Duration,
    /// The counts of items that the protocol cores delivered or reported missing.
    pub items: Counts,
    /// Items that programs took from their handles.
    pub taken: u64,
    /// Polls of tasks.
    pub polls: u64,
    /// The hash of the trace.
    pub trace: Digest,
    /// The number of lines of the trace.
    pub lines: u64,
}

impl Scenario {
    /// The defaults for a seed: 5 hosts, faults for 20 s, 120 s in all.
    #[must_use]
    pub const fn new(seed: u64) -> Self {
        Self {
            seed,
            nodes: 5,
            faults: Duration::from_secs(20),
            until: Duration::from_secs(120),
            swarm: None,
            trace: false,
        }
    }

    /// The kinds of faults of this run.
    #[must_use]
    pub fn swarm(&self) -> Swarm {
        self.swarm.unwrap_or_else(|| Swarm::draw(&mut generator(self.seed).fork("level 2 swarm")))
    }

    /// Runs the scenario.
    ///
    /// # Errors
    /// The failure that a checker found, or that the world did not converge.
    pub fn run(&self) -> Result<Report, Failure> {
        self.run_on(None)
    }

    /// Runs the scenario with nodes that speak QUIC over these paths.
    ///
    /// # Errors
    /// As [`run`](Self::run).
    pub fn run_over_quic(&self, paths: Paths) -> Result<Report, Failure> {
        self.run_on(Some(paths))
    }

    fn run_on(&self, paths: Option<Paths>) -> Result<Report, Failure> {
        let rng = generator(self.seed);
        let swarm = self.swarm();
        let plan = Arc::new(Plan::new(self.nodes));
        let workload = Load(Arc::clone(&plan), programs::run);
        let mut cluster = Cluster::preset(self.draw_world(&rng, swarm, paths), workload);
        cluster.add_members(Role::Client, self.nodes, programs::configure);
        let calm = Instant::ZERO + self.faults;
        cluster.run_swarm(swarm, &mut rng.fork("faults"), Instant::ZERO + WARM_UP..calm)?;
        plan.be_calm();
        let limit = Instant::ZERO + self.until;
        let converged =
            cluster.run_until_holds(limit, |_| plan.settled().and_then(|()| plan.following()))?;
        plan.make_fresh_items();
        let well = |_: &World| plan.settled().and_then(|()| plan.delivered());
        cluster.run_until_holds(cluster.now() + DELIVERY, well)?;
        cluster.run_for(STABLE)?;
        well(cluster.world()).map_err(|what| Failure::Liveness(format!("not stable: {what}")))?;
        cluster.shut_down(SHUTDOWN_TIMEOUT)?;
        let world = cluster.world();
        Ok(Report {
            swarm,
            converged: converged.since(calm),
            items: world.counts(),
            taken: plan.taken(),
            polls: world.polls(),
            trace: world.trace_hash(),
            lines: world.trace_lines(),
        })
    }

    fn draw_world(&self, rng: &Rng, swarm: Swarm, paths: Option<Paths>) -> World {
        let mut draw = rng.fork("level 2 world");
        let net = draw_options(&mut draw, self.trace).net.with_random_capacity(&mut draw);
        let clocks = (0..self.nodes).map(|_| Clock::random(&mut draw));
        let clocks = if swarm.drift { clocks.collect() } else { Vec::new() };
        let options = Options { net, clocks, stamped: true, trace: self.trace };
        let mut world = World::with_options(self.seed, options);
        if let Some(paths) = paths {
            world.speak_quic(paths);
        }
        world
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Counts { items, reported, between, .. } = self.items;
        write!(
            f,
            "converged {:?} after faults ended, {items} items, {} consumed, {reported} \
             reported missing, {between} between subscriptions, {} polls, {} lines [{}]",
            self.converged, self.taken, self.polls, self.lines, self.swarm
        )
    }
}
