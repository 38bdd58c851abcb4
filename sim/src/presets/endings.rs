//! Simulates every way in which a producer ends while its consumers are behind. Each consumer must
//! learn of the items that it will not get.

mod programs;

use std::{fmt, sync::Arc, time::Duration};

use mosaik_proto::{Digest, rng::Rng, time::Instant};

use self::programs::{Phase, Plan, Progress};
use super::settings::draw_options;
use crate::{
    checkers::stream_signals::NOTICE,
    cluster::{Cluster, Load, Role},
    executor::{Options, World},
    failure::Failure,
    net::HostId,
    scenario::generator,
    swarm::{self, Swarm},
    world::Fault,
};

/// The host of the producer.
const PRODUCER: HostId = HostId(0);
/// The number of other hosts, each with one consumer or worker.
const CONSUMERS: usize = 3;
/// The time for which there are random faults.
const FAULTS: Duration = Duration::from_secs(8);
/// The time for which consumers stay slow after the producer has ended.
const SLOW_AFTER_END: Duration = Duration::from_secs(9);
/// The time for consumers to connect or to catch up.
const RECOVERY: Duration = Duration::from_secs(90);

/// The parameters of a run.
#[derive(Clone, Debug)]
pub struct Endings {
    /// The seed of the world, of the programs and of the faults.
    pub seed: u64,
    /// How the producer ends.
    pub ending: Ending,
    /// Print the trace to stderr.
    pub trace: bool,
}

/// A way in which consumers lose their producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Ending {
    /// The producer's node shuts down with the default timeout.
    Shutdown,
    /// The node shuts down with a timeout of at most 100 ms.
    ShutdownAtOnce,
    /// The node shuts down and starts again.
    Restart,
    /// The producer is dropped.
    Drop,
    /// The producer is dropped, and a new one is opened.
    Reopen,
    /// The process is killed.
    Crash,
    /// The process is killed and starts again.
    CrashAndRestart,
    /// The producer's host is cut off for longer than anybody waits for it.
    Partition,
    /// The consumers lose the tag that the producer requires.
    Revoke,
    /// The producer loses the tag that the consumers require.
    Distrust,
}

impl Ending {
    /// All ways.
    pub const ALL: &[Self] = &[
        Self::Shutdown,
        Self::ShutdownAtOnce,
        Self::Restart,
        Self::Drop,
        Self::Reopen,
        Self::Crash,
        Self::CrashAndRestart,
        Self::Partition,
        Self::Revoke,
        Self::Distrust,
    ];

    /// Returns `true` if the producer has the time to announce its last item.
    const fn is_announced(self) -> bool {
        matches!(self, Self::Shutdown | Self::Restart | Self::Drop | Self::Reopen)
    }

    /// Returns `true` if the producer continues, out of reach of its consumers.
    const fn is_temporary(self) -> bool {
        matches!(self, Self::Partition | Self::Revoke | Self::Distrust)
    }
}

/// The results of a successful run.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct EndingsReport {
    /// The number of items that the first producer accepted.
    pub accepted: u64,
    /// The number of items that consumers counted exactly after the producer had ended.
    pub missed: u64,
    /// The number of unknown gaps that consumers reported after the producer had ended.
    pub unknown_gaps: u64,
    /// The hash of the trace.
    pub trace: Digest,
}

impl Endings {
    /// The defaults for a seed. Consecutive seeds have different endings.
    #[must_use]
    pub const fn new(seed: u64) -> Self {
        Self { seed, ending: Ending::ALL[(seed % Ending::ALL.len() as u64) as usize], trace: false }
    }

    /// Runs the world.
    ///
    /// # Errors
    /// The first signal that was false, or that did not fire.
    pub fn run(&self) -> Result<EndingsReport, Failure> {
        let mut rng = generator(self.seed).fork("endings");
        let plan = Arc::new(Plan::draw(&mut rng, self.ending));
        let options = Options { stamped: true, ..draw_options(&mut rng, self.trace) };
        let workload = Load(Arc::clone(&plan), programs::run);
        let mut cluster = Cluster::preset(World::with_options(self.seed, options), workload);
        cluster.add_members(Role::Client, 1 + CONSUMERS, programs::configure);
        cluster.run_until_holds(Instant::ZERO + RECOVERY, |_| plan.begin())?;

        let swarm = Swarm { crashes: false, departures: false, ..Swarm::draw(&mut rng) };
        let now = cluster.now();
        cluster.run_swarm(swarm, &mut rng, now..now + FAULTS)?;
        catch_up(&mut cluster, &plan)?;
        let before = plan.progress().missed();

        plan.enter(Phase::Sending);
        cluster.run_for(swarm::millis(&mut rng, 500, 7_000))?;
        let loses_packets = rng.chance(300_000);
        cluster.world().inject(Fault::Loss(if loses_packets { 100_000 } else { 0 }));
        self.end(cluster.world(), &plan, &mut rng);
        cluster.run_for(SLOW_AFTER_END)?;
        cluster.world().inject(Fault::Loss(0));
        plan.enter(Phase::Ended { slow: false });
        cluster.run_for(NOTICE)?;
        plan.progress().check_ended(&plan, self.ending.is_announced() && !loses_packets)?;
        let missed = plan.progress().missed() - before;
        let unknown_gaps = plan.progress().unknown_gaps();

        if self.ending.is_temporary() {
            plan.facts.lock().cut_off(None, plan.first_producer());
            cluster.world().inject(Fault::Calm);
            catch_up(&mut cluster, &plan)?;
        }
        let accepted = plan.accepted();
        Ok(EndingsReport { accepted, missed, unknown_gaps, trace: cluster.report().trace })
    }

    fn end(&self, world: &mut World, plan: &Plan, rng: &mut Rng) {
        plan.enter(Phase::Ended { slow: true });
        if self.ending.is_temporary() {
            plan.facts.lock().cut_off(Some(world.now()), plan.first_producer());
        }
        match self.ending {
            Ending::Shutdown | Ending::ShutdownAtOnce | Ending::Restart => {
                world.inject(Fault::Shutdown(PRODUCER));
            }
            Ending::Crash | Ending::CrashAndRestart => world.inject(Fault::Crash(PRODUCER)),
            Ending::Partition => {
                let others: Vec<_> = world.hosts().filter(|host| *host != PRODUCER).collect();
                world.inject(Fault::Cut(swarm::both_ways(&[PRODUCER], &others)));
            }
            // The programs do these themselves.
            Ending::Drop | Ending::Reopen | Ending::Revoke | Ending::Distrust => {}
        }
        if matches!(self.ending, Ending::Restart | Ending::CrashAndRestart) {
            world.schedule(world.now() + swarm::millis(rng, 1, 20_000), Fault::Start(PRODUCER));
        }
    }
}

/// Pauses the producer until its `flush` resolves and all consumers have caught up, and then
/// compares the counts of both ends.
fn catch_up(cluster: &mut Cluster, plan: &Plan) -> Result<(), Failure> {
    plan.enter(Phase::Flushing);
    let caught_up = |progress: &Progress| progress.caught_up(plan);
    cluster.run_until_holds(cluster.now() + RECOVERY, |_| caught_up(&plan.progress()))?;
    // The programs report their counts periodically.
    cluster.run_for(Duration::from_secs(1))?;
    plan.progress().check_caught_up(plan)
}

impl fmt::Display for EndingsReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { accepted, missed, unknown_gaps, .. } = self;
        write!(f, "{accepted} items, {missed} missed at the end, {unknown_gaps} unknown gaps")
    }
}
