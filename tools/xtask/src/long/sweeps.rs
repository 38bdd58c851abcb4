//! Runs every scenario of the simulator on fresh seeds.

use super::{
    Run,
    known_seeds::{self, KnownSeeds},
};
use crate::{
    finding::Finding,
    sim::{self, SWEEPS, Sweep},
};

/// The full count of seeds is split into this many rounds, so that a short budget reaches every
/// scenario.
const ROUNDS: u64 = 4;

/// Runs each scenario's full count of seeds, or with a budget to fill as many as fit.
pub(super) fn sweeps(run: &Run<'_>) -> Vec<Finding> {
    let known = match KnownSeeds::load(run.root) {
        Ok(known) => known,
        Err(finding) => return vec![finding],
    };
    let build = match run.simulator() {
        Ok(build) => build,
        Err(findings) => return findings,
    };
    let run_round = |sweep: &Sweep, round: u64| {
        let first = |round: u64| u64::from(run.first_seed) + (sweep.full * round).div_ceil(ROUNDS);
        let seeds = first(round)..first(round + 1);
        let omitted = known.among(sweep.arguments, &seeds);
        for seed in &omitted {
            println!(
                "KNOWN FAILURE {}: seed {seed} is listed in {}",
                sweep.arguments,
                known_seeds::PAGE
            );
        }
        let ranges = known_seeds::around(seeds, &omitted).into_iter();
        Vec::from_iter(ranges.filter_map(|seeds| sim::run_seeds(&build, sweep.arguments, seeds)))
    };
    // Only the first round is required.
    let names = SWEEPS.map(|sweep| sweep.arguments);
    let mut found = run.steps(&names, 1, |index, _| run_round(&SWEEPS[index], 0));
    let rounds = if run.is_short() { u64::MAX } else { ROUNDS };
    for round in 1..rounds {
        for sweep in &SWEEPS {
            if run.budget.is_spent() {
                return found;
            }
            found.extend(run_round(sweep, round));
        }
    }
    found
}
