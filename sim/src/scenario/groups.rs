//! Groups under faults: members, clients and disks; then calm, and nothing may be lost.

mod config;
mod copies;
mod counts;
mod ending;
mod operator;
mod spare;
mod swarm;

use std::{fmt, time::Duration};

use mosaik_proto::{Digest, ids::GroupId, rng::Rng, time::Instant};

use self::copies::Copies;
pub use self::{counts::FaultCounts, swarm::GroupSwarm};
use super::generator;
use crate::{
    checkers::groups::{Figures, Judged},
    net::HostId,
    verdict::Failure,
    world::World,
};

/// Time within which the group must serve after calm.
const SERVES: Duration = Duration::from_secs(60);
/// Time within which fresh commands of all members must be in force, and every client must have
/// heard.
const FRESH: Duration = Duration::from_secs(40);

/// Parameters of a run.
#[derive(Clone, Debug)]
pub struct Groups {
    /// The seed of the world, of the faults and of everything else.
    pub seed: u64,
    /// When faults end.
    pub faults: Duration,
    /// The kinds of faults; drawn from the seed if not given.
    pub swarm: Option<GroupSwarm>,
    /// Set if excused losses are failures too.
    pub strict: bool,
    /// Set if older copies of stores come back.
    pub copies: bool,
    /// Print the trace to stderr.
    pub trace: bool,
}

/// Commands that were lost with an excuse.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Losses {
    /// Commands of a history that never had a second voter nor a disk, and yielded to a better one.
    pub superseded: u64,
    /// Commands of a history that an operator gave up, or continued without a majority of its
    /// voters.
    pub given_up: u64,
}

/// The results of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupReport {
    /// The kinds of faults that were on.
    pub swarm: GroupSwarm,
    /// Faults that were injected, counted.
    pub faults: FaultCounts,
    /// Events of the run, counted.
    pub figures: Figures,
    /// Size of the clients' history that was judged.
    pub judged: Judged,
    /// The time from the end of the faults until the group served.
    pub served: Duration,
    /// The length of the run in the world's time.
    pub time: Duration,
    /// Acknowledged commands that are not in force any more. Any loss without an excuse is a
    /// failure.
    pub losses: Losses,
    /// True if an operator had to end a conflict, or to call `recover`.
    pub operator: bool,
    /// The hash of the trace.
    pub trace: Digest,
    /// The number of its lines.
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
    /// The first complaint of a checker, or that the group did not serve again.
    pub fn run(&self) -> Result<GroupReport, Failure> {
        let rng = generator(self.seed);
        let swarm = self.swarm();
        let (mut world, group) = config::build(self.seed, &rng, swarm, self.trace);
        let calm = Instant::ZERO + self.faults;
        let copies = self.copies.then(|| Copies::new(rng.fork("copies")));
        let faults = swarm.run(&mut world, &mut rng.fork("faults"), copies, group, calm)?;
        let end = ending::end(&mut world, group, self.strict)?;
        Copies::check(&world, group)?;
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
            "served {:?} after calm; {committed} commands in force, {rejected} rejected, {unknown} unknown, {reads} reads, {leaders} leaders, {} superseded, {} given up, {} lines [{}]",
            self.served, self.losses.superseded, self.losses.given_up, self.lines, self.swarm
        )
    }
}

/// Checks what must hold after faults: the group serves again, with or without an operator,
/// executes fresh commands, and has lost nothing; clients saw one copy.
///
/// # Errors
/// The first condition that does not hold. With `strict`, a loss with an excuse, or an operator, is
/// a failure too.
pub fn judge(world: &mut World, group: GroupId, strict: bool) -> Result<Judged, Failure> {
    ending::end(world, group, strict).map(|end| end.judged)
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
