//! Checks that the tests in this binary detect every known bug of the groups core and of
//! eventual collections.

use mosaik_proto::mutant::Mutant;
use mosaik_testkit::mutants::Suite;

use crate::random_faults::SEEDED_TESTS;

#[test]
fn every_mutant_is_caught() {
    let skip = &["eventual::", "random_faults::", "traces::"];
    Suite { seeded: SEEDED_TESTS, seeds: 12, only: &[], skip }.run(Mutant::GROUPS);
    // The randomized tests alone have to find these.
    let seeded = crate::eventual::random_faults::SEEDED_TESTS;
    Suite { seeded, seeds: 48, only: &[], skip: &["::"] }.run(Mutant::EVENTUAL);
}
