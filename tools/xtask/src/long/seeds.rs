//! Runs the fixed seeds of the simulator that CI has no time for.

use std::{num::NonZero, thread};

use super::Run;
use crate::{
    finding::Finding,
    sim::{
        self,
        fixed_seeds::{self, Size},
    },
};

/// Runs each seed or range of seeds as a step.
pub(super) fn seeds(run: &Run<'_>) -> Vec<Finding> {
    let all = match fixed_seeds::load(run.root, Size::Long) {
        Ok(all) => all,
        Err(finding) => return vec![finding],
    };
    let build = match run.simulator() {
        Ok(build) => build,
        Err(findings) => return findings,
    };
    let names =
        all.iter().map(|it| format!("{} {}-{}", it.arguments, it.seeds.start, it.seeds.end - 1));
    let processors = thread::available_parallelism().map_or(1, NonZero::get);
    run.steps(&Vec::from_iter(names), processors, |index, _| {
        let fixed = &all[index];
        Vec::from_iter(sim::run_seeds(&build, &fixed.arguments, fixed.seeds.clone()))
    })
}
