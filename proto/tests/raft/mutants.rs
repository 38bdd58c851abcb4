//! Checks that the tests in this binary detect every known bug of the Raft core.

use mosaik_proto::mutant::Mutant;
use mosaik_testkit::mutants::Suite;

use crate::random_faults::SEEDED_TESTS;

#[test]
fn every_mutant_is_caught() {
    let skip = &["random_faults::"];
    Suite { seeded: SEEDED_TESTS, seeds: 1_000, only: &[], skip }.run(Mutant::RAFT);
}
