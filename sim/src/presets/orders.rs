//! An order pipeline on a `Store` with two queues, two logs and a lock, under network, process and
//! disk faults, power loss and membership changes.
//!
//! Every host places orders, works on them, reads the logs and contends for the lock.

mod final_checks;
mod history;
mod locking;
mod program;
mod readers;
mod replica;
mod shop;
mod workload;

use std::{fmt, sync::Arc, time::Duration};

use mosaik_proto::{Digest, rng::Rng, time::Instant};

use self::{
    final_checks::TIMEOUT,
    program::{VOTERS, configure},
    shop::{Pipeline, Shop},
};
use super::settings::draw_options;
use crate::{
    cluster::{Cluster, Role},
    executor::World,
    failure::Failure,
    net::HostId,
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
        let world = World::with_options(self.seed, draw_options(&mut rng, self.trace));
        let pipeline = Arc::new(Pipeline::new(rng.chance(300_000)));
        let mut cluster = Cluster::preset(world, Arc::clone(&pipeline));
        cluster.add_members(Role::Server, VOTERS, configure);
        // Two writers that do not vote, of which one has no disk.
        cluster.add_member(Role::Client, configure);
        cluster.add_member(Role::Server, configure);
        self.inject_faults(&mut cluster, &pipeline, &mut rng)?;
        let dead_letters = final_checks::run(&mut cluster, &pipeline)?;
        cluster.shut_down(Duration::from_secs(10))?;
        let report = cluster.report();
        let history = &pipeline.lock().history;
        Ok(OrdersReport {
            acknowledged: report.acknowledged,
            redeliveries: history.redeliveries(),
            late_confirmations: history.late_confirmations,
            dead_letters,
            gaps: history.gaps(),
            locks: history.locks(),
            trace: report.trace,
        })
    }

    fn inject_faults(
        &self,
        cluster: &mut Cluster,
        pipeline: &Pipeline,
        rng: &mut Rng,
    ) -> Result<(), Failure> {
        use Membership::{Bootstrap, Grow, Replace, Retire, Unchanged};
        let membership = [Bootstrap, Unchanged, Replace, Retire, Grow][(self.seed % 5) as usize];
        if membership != Bootstrap {
            cluster.run_until_all(Instant::ZERO + TIMEOUT, &pipeline.shops, Shop::check_online)?;
            let redundant = pipeline.shop(HostId(0))?.store.admin().redundant();
            final_checks::resolve(cluster, "redundancy", redundant)?;
        }
        let start = cluster.now();
        let calm = start + self.faults;
        cluster.world().plan_slowdowns(&mut rng.fork("slowdowns"), calm);
        cluster.schedule_swarm(self.swarm(), rng, start..calm);
        let moment = |rng: &mut Rng| start + millis(rng, 0, self.faults.as_millis() as u64);
        if rng.chance(500_000) {
            let power_loss = moment(rng);
            for host in cluster.hosts() {
                let restart = calm.min(power_loss + millis(rng, 1, 2_000));
                cluster.world().schedule(power_loss, Fault::Crash(host));
                cluster.world().schedule(restart, Fault::Start(host));
            }
        }
        cluster.run_until(moment(rng))?;
        cluster.note(format_args!("membership: {membership:?}"));
        let voter = HostId(rng.below(VOTERS as u64) as usize);
        match membership {
            Bootstrap | Unchanged => {}
            Replace => {
                cluster.crash(voter);
                cluster.world().reinstall(voter);
                cluster.world().inject(Fault::Start(voter));
            }
            Retire => pipeline.lock().retiring = Some(voter),
            Grow => cluster.add_members(Role::Server, 2, configure),
        }
        cluster.run_until(calm)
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
