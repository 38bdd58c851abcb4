//! Runs tests with `TEST_SIZE=full`, on fresh seeds.

use std::{num::NonZero, thread, time::Instant};

use super::Run;
use crate::{
    finding::Finding,
    optimized::Build,
    sim,
    test_build::{self, ALL, WRAPPER},
};

/// Runs the unit and integration tests of all packages.
pub(super) fn tests(run: &Run<'_>) -> Vec<Finding> {
    let first_seed = run.first_seed.to_string();
    let args = "--tests --no-fail-fast";
    // The tests start the examples, which `--tests` does not build.
    let mut found = test_build::cargo(run.root, "build", "--examples", &[]);
    if found.is_empty() {
        found = test_build::cargo(run.root, "test", args, &variables(&first_seed));
    }
    found
}

/// Runs the tests in `sim/tests/worlds`, each in its own process so that the budget can end the run.
pub(super) fn simulations(run: &Run<'_>) -> Vec<Finding> {
    let build = match run.simulator() {
        Ok(build) => build,
        Err(findings) => return findings,
    };
    let list = match build.capture(sim::TESTS, &["--list"], &[]) {
        Ok(list) => list,
        Err(finding) => return vec![finding],
    };
    let tests = Vec::from_iter(list.lines().filter_map(|line| line.strip_suffix(": test")));
    let processors = thread::available_parallelism().map_or(1, NonZero::get);
    run.steps(&tests, processors, |index, _| Vec::from_iter(simulate(run, &build, tests[index])))
}

fn simulate(run: &Run<'_>, build: &Build, test: &str) -> Option<Finding> {
    let first_seed = run.first_seed.to_string();
    let begin = Instant::now();
    let result =
        build.capture(sim::TESTS, &["--include-ignored", "--exact", test], &variables(&first_seed));
    let verdict = if result.is_ok() { "ok" } else { "FAILED" };
    println!("test {test} ... {verdict}, {:.1} s", begin.elapsed().as_secs_f32());
    let failure = result.err()?;
    let cargo = if run.is_short() {
        format!("RUSTC_WORKSPACE_WRAPPER=$PWD/{WRAPPER} cargo test {ALL}")
    } else {
        "cargo test --profile stress -p mosaik-sim".to_owned()
    };
    let replay = format!(
        "TEST_SIZE=full FIRST_SEED={first_seed} {cargo} {} -- --include-ignored {test}",
        sim::TARGETS
    );
    Some(Finding::new(test, format!("{failure}\n    replay: {replay}")))
}

fn variables(first_seed: &str) -> [(&str, &str); 2] {
    [("TEST_SIZE", "full"), ("FIRST_SEED", first_seed)]
}
