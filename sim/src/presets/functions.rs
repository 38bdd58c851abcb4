//! Simulates RPC under faults. Handlers are slow, unresponsive, overloaded, withdrawn or killed,
//! and callers cancel and retry. After the faults end, every call must succeed. Throughout, what
//! callers and handlers report must be true.

mod call_history;
mod facts;
mod interruptions;
mod offer;
mod programs;
mod signals;

use std::{fmt, sync::Arc, time::Duration};

use mosaik_proto::{Digest, internal::sorted::sort_by_key, time::Instant};

use self::call_history::{Ledger, Phase};
pub use self::interruptions::CallCut;
use super::settings::draw_options;
use crate::{
    clock::Clock,
    cluster::{Cluster, Load, Role},
    executor::{Options, Paths, World},
    failure::Failure,
    scenario::generator,
    swarm::Swarm,
};

const HANDLERS: usize = 3;
const CALLERS: usize = 2;
/// The delay before faults begin.
const WARM_UP: Duration = Duration::from_secs(2);
/// The timeout, after faults end, for every client to complete several consecutive calls.
const RECOVERY: Duration = Duration::from_secs(90);
/// The period after recovery during which every call must succeed.
const STABLE: Duration = Duration::from_secs(3);
/// The time after faults end by which connections to processes that died have timed out.
const STALE_LINKS: Duration = Duration::from_secs(10);
/// One seed in this many uses real QUIC, whose packets take part in failure detection.
const QUIC_SEEDS: u64 = 8;
/// The timeout for all programs and their tasks to stop after a shutdown request.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);

/// The parameters of an RPC simulation.
#[derive(Clone, Debug)]
pub struct Functions {
    /// The seed for the scheduler, the workload and the faults.
    pub seed: u64,
    /// When faults end.
    pub faults: Duration,
    /// The kinds of faults; drawn from the seed if not given.
    pub swarm: Option<Swarm>,
    /// Print the trace to stderr.
    pub trace: bool,
}

/// The results of a successful run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FunctionsReport {
    /// The kinds of faults that were enabled.
    pub swarm: Swarm,
    /// The time after faults ended until every client had completed several consecutive calls.
    pub recovered: Duration,
    /// Calls, and how they ended.
    pub calls: CallCounts,
    /// The hash of the trace.
    pub trace: Digest,
}

/// Calls, and how they ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CallCounts {
    /// Calls that were made.
    pub made: u64,
    /// Calls that returned a response or an application error.
    pub answered: u64,
    /// Calls that ended with an error which says that they did not run.
    pub denied: u64,
    /// Calls that ended with an error which says that they may have run.
    pub doubtful: u64,
    /// The number of handler invocations.
    pub runs: u64,
}

impl Functions {
    /// The defaults for a seed: faults for 12 s.
    #[must_use]
    pub const fn new(seed: u64) -> Self {
        Self { seed, faults: Duration::from_secs(12), swarm: None, trace: false }
    }

    /// The kinds of faults of this run.
    #[must_use]
    pub fn swarm(&self) -> Swarm {
        let draw = || Swarm::draw(&mut generator(self.seed).fork("level 2 functions"));
        Swarm { hostile: false, ..self.swarm.unwrap_or_else(draw) }
    }

    /// Runs the simulation.
    ///
    /// # Errors
    /// Fails if a call hangs, gets a wrong response, runs although it was reported as not run, or
    /// runs twice without being idempotent, and if a signal of a caller or handler is wrong.
    pub fn run(&self) -> Result<FunctionsReport, Failure> {
        let swarm = self.swarm();
        let ledger = Arc::new(Ledger::default());
        let mut rng = generator(self.seed).fork("level 2 function faults");
        let options = draw_options(&mut rng, self.trace);
        let clocks = (0..HANDLERS + CALLERS).map(|_| Clock::random(&mut rng)).collect();
        let clocks = if swarm.drift { clocks } else { Vec::new() };
        let mut world = World::with_options(self.seed, Options { clocks, ..options });
        if self.seed.is_multiple_of(QUIC_SEEDS) {
            world.speak_quic(Paths::default());
        }
        let mut cluster = Cluster::preset(world, Load(Arc::clone(&ledger), programs::run));
        cluster.add_members(Role::Client, HANDLERS + CALLERS, programs::configure);
        let calm = Instant::ZERO + self.faults;
        let mut faults = swarm.plan(&mut rng, &cluster.hosts(), Instant::ZERO + WARM_UP, calm);
        sort_by_key(&mut faults, |(at, _)| *at);
        for (at, fault) in faults {
            cluster.run_until(at)?;
            ledger.facts.before(&fault, cluster.world());
            cluster.world().inject(fault);
            ledger.facts.after(cluster.world());
        }
        ledger.enter(Phase::Calm);
        let players = CALLERS * programs::PLAYERS;
        let recovered = cluster.run_until_holds(calm + RECOVERY, |_| ledger.recovered(players))?;
        ledger.enter(Phase::Well);
        cluster.run_for(STABLE)?;
        ledger.enter(Phase::Over);
        cluster.run_until_holds(cluster.now() + RECOVERY, |_| ledger.settled())?;
        cluster.run_until(calm + STALE_LINKS)?;
        toggle_handlers(&mut cluster, &ledger)?;
        cluster.shut_down(SHUTDOWN_TIMEOUT)?;
        Ok(FunctionsReport {
            swarm,
            recovered: recovered.since(calm),
            calls: ledger.counts(),
            trace: cluster.report().trace,
        })
    }
}

/// Checks that the signals of all callers fire after the faults, when all handlers are dropped, and
/// when they return.
fn toggle_handlers(cluster: &mut Cluster, ledger: &Ledger) -> Result<(), Failure> {
    for phase in [Phase::Over, Phase::Withdrawn, Phase::Over] {
        ledger.enter(phase);
        // A handler that was just dropped is registered again within this time.
        cluster.run_for(Duration::from_secs(1))?;
        let served = phase == Phase::Over;
        cluster.run_until_holds(cluster.now() + RECOVERY, |_| ledger.facts.settled(served))?;
        ledger.facts.set_disturbed([]);
    }
    ledger.facts.set_disturbed(cluster.hosts());
    Ok(())
}

impl fmt::Display for FunctionsReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { swarm, recovered, calls, .. } = self;
        write!(f, "recovered {recovered:?} after faults ended, {calls} [{swarm}]")
    }
}

impl fmt::Display for CallCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { made, answered, denied, doubtful, runs } = self;
        write!(
            f,
            "{made} calls: {answered} answered, {denied} did not run, {doubtful} may have run; {runs} runs"
        )
    }
}

impl std::ops::AddAssign for CallCounts {
    fn add_assign(&mut self, other: Self) {
        self.made += other.made;
        self.answered += other.answered;
        self.denied += other.denied;
        self.doubtful += other.doubtful;
        self.runs += other.runs;
    }
}
