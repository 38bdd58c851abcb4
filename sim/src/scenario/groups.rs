//! Simulates a group under faults, then checks that it recovers without losing commands.

mod catch_up;
mod config;
mod counts;
mod fault_tolerance;
mod final_checks;
mod operator;
mod rollback;
mod slow_snapshot;
mod swarm;

use std::{fmt, time::Duration};

use mosaik_proto::{Digest, ids::GroupId, rng::Rng, time::Instant};

use self::rollback::Copies;
pub use self::{catch_up::CatchUp, counts::FaultCounts, swarm::GroupSwarm};
use super::generator;
use crate::{
    checkers::groups::{Figures, Judged},
    failure::Failure,
    net::HostId,
    world::World,
};

/// The timeout for the group to become available after faults end.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);
/// The timeout for new commands to commit and for all pending requests to complete.
const FRESH: Duration = Duration::from_secs(40);

/// The share of the runs with slow links that end with a slow snapshot, which simulates minutes.
const SLOW_SNAPSHOTS_PPM: u32 = 400_000;

/// Parameters of a run.
#[derive(Clone, Debug)]
pub struct Groups {
    /// The seed of the world, of the faults and of everything else.
    pub seed: u64,
    /// When faults end.
    pub faults: Duration,
    /// The kinds of faults; drawn from the seed if not given.
    pub swarm: Option<GroupSwarm>,
    /// If true, data loss that the specification permits is also a failure.
    pub strict: bool,
    /// If true, stores are sometimes restored from older copies.
    pub copies: bool,
    /// Print the trace to stderr.
    pub trace: bool,
}

/// Counts of acknowledged commands whose loss the specification permits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Losses {
    /// Commands of a cache, or of a sole in-memory voter that has crashed.
    pub superseded: u64,
    /// Commands of a lineage that an operator abandoned, or recovered without a quorum.
    pub given_up: u64,
}

/// The results of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupReport {
    /// The kinds of faults that were enabled.
    pub swarm: GroupSwarm,
    /// Faults that were injected, counted.
    pub faults: FaultCounts,
    /// The counters for group activity.
    pub figures: Figures,
    /// The size of the client history that was checked for linearizability.
    pub judged: Judged,
    /// The time from the end of the faults until the group served.
    pub served: Duration,
    /// The length of the run in the world's time.
    pub time: Duration,
    /// The permitted losses of acknowledged commands. Any other loss fails the run.
    pub losses: Losses,
    /// True if an operator had to end a conflict, or to call `recover`.
    pub operator: bool,
    /// The hash of the trace.
    pub trace: Digest,
    /// The number of lines in the trace.
    pub lines: u64,
}

impl Groups {
    /// The defaults for a seed: faults for 25 s.
    #[must_use]
    pub const fn new(seed: u64) -> Self {
        let faults = Duration::from_secs(25);
        Self { seed, faults, swarm: None, strict: false, copies: false, trace: false }
    }

    /// The kinds of faults of this run.
    #[must_use]
    pub fn swarm(&self) -> GroupSwarm {
        self.swarm.unwrap_or_else(|| GroupSwarm::draw(&mut generator(self.seed).fork("swarm")))
    }

    /// Runs the world.
    ///
    /// # Errors
    /// The first invariant violation, or that the group did not serve again.
    pub fn run(&self) -> Result<GroupReport, Failure> {
        let rng = generator(self.seed);
        let swarm = self.swarm();
        let (mut world, group) = config::build(self.seed, &rng, swarm, self.trace);
        let calm = Instant::ZERO + self.faults;
        let copies = self.copies.then(|| Copies::new(rng.fork("copies")));
        let mut faults = swarm.run(&mut world, &mut rng.fork("faults"), copies, group, calm)?;
        let end = final_checks::end(&mut world, group, self.strict)?;
        Copies::check(&world, group)?;
        let mut last = rng.fork("slow snapshot");
        if swarm.slow_links
            && last.chance(SLOW_SNAPSHOTS_PPM)
            && slow_snapshot::run(&mut world, group, &mut last)?
        {
            faults.count("slow snapshot");
        }
        Ok(GroupReport {
            swarm,
            faults,
            figures: world.checkers().groups.figures(),
            judged: end.judged,
            served: end.served.since(calm),
            time: world.now().since(Instant::ZERO),
            losses: end.losses,
            operator: end.operator,
            trace: world.trace_hash(),
            lines: world.trace_lines(),
        })
    }
}

impl fmt::Display for GroupReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Figures { committed, rejected, unknown, reads, leaders, .. } = self.figures;
        write!(
            f,
            "served {:?} after faults ended; {committed} commands committed, {rejected} \
             rejected, {unknown} unknown, {reads} reads, {leaders} leaders, {} superseded, {} \
             discarded, {} lines [{}]",
            self.served, self.losses.superseded, self.losses.given_up, self.lines, self.swarm
        )
    }
}

/// Checks that a group recovers after faults, with an operator's help if needed: it commits new
/// commands, has lost none, and its history is linearizable.
///
/// # Errors
/// Returns the first check that fails. With `strict`, permitted losses and operator interventions
/// are failures too.
pub fn judge(world: &mut World, group: GroupId, strict: bool) -> Result<Judged, Failure> {
    final_checks::end(world, group, strict).map(|end| end.judged)
}

/// The group of all scenarios.
#[must_use]
pub fn group() -> GroupId {
    Digest::hash(b"a simulated group")
}

/// The members of a group that may vote, and run.
pub(crate) fn writers(world: &World, group: GroupId) -> Vec<HostId> {
    let may = |host: &HostId| {
        world.group_status(*host, group).is_some_and(|status| status.can_vote)
            && world.is_member(*host, group)
    };
    world.hosts().filter(may).collect()
}

/// Draws one element; `None` of an empty slice.
pub(crate) fn pick<T: Copy>(rng: &mut Rng, of: &[T]) -> Option<T> {
    (!of.is_empty()).then(|| of[rng.below(of.len() as u64) as usize])
}
