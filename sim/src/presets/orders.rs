//! An order pipeline on a `Store` with two queues, two logs and a lock, under network, process and
//! disk faults, power loss and membership changes.
//!
//! Every host places orders, works on them, reads the logs and contends for the lock.

mod final_checks;
mod history;
mod locking;
mod program;
mod readers;
mod shop;
mod workload;

use std::{fmt, sync::Arc, time::Duration};

use mosaik_proto::{Digest, rng::Rng, time::Instant};

use self::{final_checks::TIMEOUT, program::VOTERS, shop::Shared};
use crate::{
    executor::{Options, World},
    failure::Failure,
    net::{self, HostId},
    scenario::generator,
    swarm::{Swarm, millis},
    world::Fault,
};

/// The parameters of a run of the order pipeline.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Orders {
    /// The seed for the scheduler, the workload and the faults.
    pub seed: u64,
    /// The duration of the fault phase.
    pub faults: Duration,
    /// Print the trace to stderr.
    pub trace: bool,
}

/// The results of a successful run.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OrdersReport {
    /// The jobs whose push was acknowledged.
    pub acknowledged: usize,
    /// The deliveries after a job's first.
    pub redeliveries: usize,
    /// The confirmations that were refused, because the job had been taken from its worker.
    pub late_confirmations: usize,
    /// The dead letters, which were then revived.
    pub dead_letters: usize,
    /// The gaps that were reported to readers of the log.
    pub gaps: usize,
    /// The number of times that the lock was acquired.
    pub locks: usize,
    /// The hash of the trace.
    pub trace: Digest,
}

/// What happens to the voters during the faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Membership {
    /// The faults begin before the store exists.
    Bootstrap,
    Unchanged,
    /// A voter loses its key and its disk.
    Replace,
    /// A voter retires, and joins again after a restart.
    Retire,
    /// Two voters are added.
    Grow,
}

impl Orders {
    /// Creates a run with 12 s of faults.
    #[must_use]
    pub const fn new(seed: u64) -> Self {
        Self { seed, faults: Duration::from_secs(12), trace: false }
    }

    /// The kinds of faults of this run.
    #[must_use]
    pub fn swarm(&self) -> Swarm {
        Swarm { hostile: false, ..Swarm::draw(&mut generator(self.seed).fork("orders")) }
    }

    /// Runs the simulation.
    ///
    /// # Errors
    /// Fails if a guarantee of the queue, the log or the lock is violated, or work is left undone.
    pub fn run(&self) -> Result<OrdersReport, Failure> {
        let mut rng = generator(self.seed).fork("order faults");
        let net = net::Options::random(&mut rng, 300_000);
        let options = Options { net, trace: self.trace, ..Options::default() };
        let mut world = World::with_options(self.seed, options);
        let shared = Arc::new(Shared::new(rng.chance(300_000)));
        world.spawn_nodes("voter", VOTERS, &shared, program::voter);
        world.spawn_nodes("client", 2, &shared, program::client);
        self.inject_faults(&mut world, &shared, &mut rng)?;
        let dead_letters = final_checks::run(&mut world, &shared)?;
        world.shut_down(Duration::from_secs(10))?;
        let history = &shared.lock().history;
        Ok(OrdersReport {
            acknowledged: history.acknowledged(),
            redeliveries: history.redeliveries(),
            late_confirmations: history.late_confirmations,
            dead_letters,
            gaps: history.gaps(),
            locks: history.locks(),
            trace: world.trace_hash(),
        })
    }

    fn inject_faults(
        &self,
        world: &mut World,
        shared: &Arc<Shared>,
        rng: &mut Rng,
    ) -> Result<(), Failure> {
        use Membership::{Bootstrap, Grow, Replace, Retire, Unchanged};
        let membership = [Bootstrap, Unchanged, Replace, Retire, Grow][(self.seed % 5) as usize];
        if membership != Bootstrap {
            world.run_until_holds(Instant::ZERO + TIMEOUT, |world| shared.online(world))?;
            let redundant = shared.shop(HostId(0))?.store.admin().redundant();
            world.block_on(world.now() + TIMEOUT, redundant)?;
        }
        let start = world.now();
        let calm = start + self.faults;
        let hosts: Vec<_> = world.hosts().collect();
        world.plan_slowdowns(&mut rng.fork("slowdowns"), calm);
        for (at, fault) in self.swarm().plan(rng, &hosts, start, calm) {
            world.schedule(at, fault);
        }
        let moment = |rng: &mut Rng| start + millis(rng, 0, self.faults.as_millis() as u64);
        if rng.chance(500_000) {
            let power_loss = moment(rng);
            for host in &hosts {
                world.schedule(power_loss, Fault::Crash(*host));
                world.schedule(calm.min(power_loss + millis(rng, 1, 2_000)), Fault::Start(*host));
            }
        }
        world.run_until(moment(rng))?;
        let voter = HostId(rng.below(VOTERS as u64) as usize);
        match membership {
            Bootstrap | Unchanged => {}
            Replace => {
                world.inject(Fault::Crash(voter));
                world.reinstall(voter);
                world.inject(Fault::Start(voter));
            }
            Retire => shared.lock().retiring = Some(voter),
            Grow => world.spawn_nodes("new voter", 2, shared, program::voter),
        }
        world.run_until(calm)
    }
}

impl fmt::Display for OrdersReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { acknowledged, redeliveries, late_confirmations, dead_letters, .. } = self;
        write!(
            f,
            "{acknowledged} jobs acknowledged, {redeliveries} redeliveries, {late_confirmations} \
             late confirmations, {dead_letters} dead letters, {} gaps, {} locks",
            self.gaps, self.locks
        )
    }
}
