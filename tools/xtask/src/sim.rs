//! `cargo xtask sim`: the simulation tests at their small size, and fixed seeds of each scenario.

use std::{ops::Range, path::Path};

use crate::{finding::Finding, optimized::Build};

/// The cargo arguments that build the simulation tests and the simulator.
pub(crate) const TARGETS: &str = "--test worlds";
/// The binary of the simulation tests.
pub(crate) const TESTS: &str = "worlds";

/// A scenario of the simulator, and how many of its seeds run.
pub(crate) struct Sweep {
    pub(crate) arguments: &'static str,
    /// The seeds that CI runs.
    fixed: Range<u64>,
    /// The number of fresh seeds in a long run.
    pub(crate) full: u64,
}

pub(crate) const SWEEPS: [Sweep; 16] = [
    Sweep { arguments: "faults", fixed: 1..41, full: 1_000 },
    Sweep { arguments: "--level 2", fixed: 1..16, full: 60 },
    Sweep { arguments: "groups", fixed: 1..26, full: 100 },
    Sweep { arguments: "groups --copies", fixed: 30..39, full: 12 },
    Sweep { arguments: "functions", fixed: 1..16, full: 60 },
    Sweep { arguments: "collections", fixed: 1..26, full: 100 },
    Sweep { arguments: "lifecycle", fixed: 1..13, full: 48 },
    Sweep { arguments: "orders", fixed: 11..21, full: 40 },
    Sweep { arguments: "product --twice", fixed: 1..3, full: 12 },
    Sweep { arguments: "product --pairs", fixed: 3..15, full: 800 },
    Sweep { arguments: "unattended", fixed: 9..41, full: 500 },
    Sweep { arguments: "eventual", fixed: 1..51, full: 200 },
    Sweep { arguments: "eventual --replicas 100 --for 8", fixed: 0..0, full: 1 },
    Sweep { arguments: "lifecycle --loss-for 60 --round-trip 1", fixed: 0..0, full: 1 },
    Sweep { arguments: "lifecycle --loss-for 60 --round-trip 20", fixed: 0..0, full: 1 },
    Sweep { arguments: "lifecycle --loss-for 60 --round-trip 200", fixed: 0..0, full: 1 },
];

impl Sweep {
    /// Runs these seeds. The simulator prints each failure with the command that replays it.
    pub(crate) fn run(&self, build: &Build, seeds: Range<u64>) -> Option<Finding> {
        let count = seeds.end - seeds.start;
        let arguments = format!("{} --first {} --seeds {count}", self.arguments, seeds.start);
        build.run("mosaik-sim", &arguments.split(' ').collect::<Vec<_>>())
    }
}

/// Runs the tests and the fixed seeds.
pub(crate) fn sim(root: &Path) -> Vec<Finding> {
    let build = match Build::with_test_profile(root, TARGETS) {
        Ok(build) => build,
        Err(finding) => return vec![finding],
    };
    let mut found = Vec::from_iter(build.run(TESTS, &[]));
    for sweep in SWEEPS.iter().filter(|sweep| !sweep.fixed.is_empty()) {
        found.extend(sweep.run(&build, sweep.fixed.clone()));
    }
    found
}
