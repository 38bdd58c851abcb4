//! One map with default settings, on hosts whose operator does not follow the manual.
//!
//! ```text
//! Setup ─► episodes ─► Fleet ─► Process ── views, notices, writes ──► Ledger
//!              └─► settle ─► operator                                   │
//!                     ▲────────── what the group must do by itself ─────┘
//! ```

mod episodes;
mod fleet;
mod ledger;
mod operator;
mod process;
mod program;
mod settle;
mod setup;

use std::{fmt, time::Duration};

use mosaik_proto::time::Instant;

use self::{fleet::Fleet, setup::Setup};
use super::{builder::seeded, ledger::Rule, sweep::is_traced};
use crate::failure::{Failure, catch};

/// A run of one to nine writers through exits, partitions, scaling and operator mistakes.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Unattended {
    /// The seed, which draws the settings and the episodes.
    pub seed: u64,
    /// Print every event and action to stderr.
    pub trace: bool,
}

/// What has happened in a run of [`Unattended`], whether or not it passed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[must_use = "the run may have failed"]
pub struct UnattendedReport {
    /// The failure that ended the run.
    pub failure: Option<Failure>,
    /// The rule of that failure. A panic has none.
    pub broken_rule: Option<Rule>,
    /// The virtual time that has passed.
    pub time: Duration,
    /// The number of acknowledged writes.
    pub acknowledged: usize,
    /// How many of them were lost within the documented limits.
    pub excused: usize,
    /// The number of commands that the group needed from its operator.
    pub interventions: usize,
    /// The incidents, commands, notices and changes of status, one on each line.
    pub timeline: String,
}

impl Unattended {
    /// Creates the run of a seed.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self { seed, trace: is_traced() }
    }

    /// Runs until the last episode has ended, or a rule is broken.
    pub fn run(&self) -> UnattendedReport {
        let setup = Setup::draw(&mut seeded(self.seed, "setup"));
        let mut fleet = Fleet::new(self.seed, setup, self.trace);
        let failure = catch(|| episodes::run(&mut fleet, self.seed)).err();
        UnattendedReport {
            failure,
            broken_rule: fleet.broken_rule,
            time: fleet.now().since(Instant::ZERO),
            acknowledged: fleet.ledger.writes.acknowledged,
            excused: fleet.ledger.writes.excused,
            interventions: fleet.interventions,
            timeline: fleet.timeline(),
        }
    }
}

impl UnattendedReport {
    /// Returns the report of a run that passed, as [`sweep`](crate::sweep) expects.
    ///
    /// # Errors
    /// Returns the failure of any other run.
    pub fn into_result(mut self) -> Result<Self, Failure> {
        self.failure.take().map_or(Ok(self), Err)
    }
}

impl fmt::Display for UnattendedReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { time, acknowledged, interventions, .. } = self;
        write!(f, "{} s, {acknowledged} writes, {interventions} interventions", time.as_secs())
    }
}
