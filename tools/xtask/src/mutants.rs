//! `cargo xtask mutants`: checks that the simulator or the Raft and group tests detect every known
//! bug.
//!
//! The optimized build inserts all of the bugs into a copy of the sources, each behind a run-time
//! switch.

use std::path::Path;

use crate::{finding::Finding, optimized::Build};

/// The test targets that activate mutants, including the simulator.
const TARGETS: &str = "--test raft --test groups --test worlds";
/// The number of seeds after which a bug counts as undetected.
const SEEDS: &str = "200";

/// The protocol test binaries that activate mutants.
const TESTS: [&str; 2] = ["raft", "groups"];
/// The arguments that select the mutation test in each of those binaries.
const TEST: [&str; 3] = ["mutants::every_mutant_is_caught", "--exact", "--nocapture"];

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
