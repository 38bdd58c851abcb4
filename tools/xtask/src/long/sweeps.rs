//! Runs every scenario of the simulator on fresh seeds.

use super::Run;
use crate::{
    finding::Finding,
    optimized::Build,
    sim::{self, SWEEPS},
};

/// The full count of seeds is split into this many rounds, so that a short budget reaches every
/// scenario.
const ROUNDS: u64 = 4;

/// Runs each scenario's full count of seeds, or with a time budget as many as fit.
pub(super) fn sweeps(run: &Run<'_>) -> Vec<Finding> {
    let build = match Build::new(run.root, sim::TARGETS) {
        Ok(build) => build,
        Err(findings) => return findings,
    };
    let rounds = if run.budget.remaining().is_some() { u64::MAX } else { ROUNDS };
    let mut found = Vec::new();
    for round in 0..rounds {
        for sweep in &SWEEPS {
            // Only the first round is required.
            if round > 0 && run.budget.is_spent() {
                return found;
            }
            let done = (sweep.full * round).div_ceil(ROUNDS);
            let count = (sweep.full * (round + 1)).div_ceil(ROUNDS) - done;
            if count > 0 && (round > 0 || run.budget.admit()) {
                let first = u64::from(run.first_seed) + done;
                found.extend(sweep.run(&build, first..first + count));
            }
        }
    }
    found
}
