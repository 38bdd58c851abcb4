//! `cargo xtask mutants`: checks that the simulator or the Raft and group tests detect every known
//! bug.
//!
//! The optimized build inserts all of the bugs into a copy of the sources, each behind a run-time
//! switch.

use std::path::Path;

use crate::{finding::Finding, optimized::Build};

/// The test targets that activate mutants, including the simulator.
const TARGETS: &str = "--test raft --test groups --test all --test worlds";
/// The number of seeds after which a bug counts as undetected.
const SEEDS: &str = "200";

/// The test binaries that activate mutants.
const TESTS: [&str; 3] = ["raft", "groups", "all"];
/// The arguments that select the mutation test in each of those binaries.
const TEST: [&str; 2] = ["mutants::every_mutant_is_caught", "--nocapture"];

/// Builds the simulator and these tests with the bugs in them, and runs all.
pub(crate) fn mutants(root: &Path) -> Vec<Finding> {
    let build = match Build::new(root, TARGETS) {
        Ok(build) => build,
        Err(findings) => return findings,
    };
    let mut findings = Vec::new();
    for test in TESTS {
        match build.capture(test, &TEST, &[("TEST_SIZE", "full")]) {
            Ok(printed) => print!("{printed}"),
            Err(finding) => findings.push(finding),
        }
    }
    findings.extend(build.run("mosaik-sim", &["mutants", "--seeds", SEEDS]));
    findings
}
