//! Checks that the integration tests detect every known bug of founding, and of a queue's sessions.

use mosaik::proto::mutant::Mutant;
use mosaik_testkit::mutants::Suite;

#[test]
fn every_mutant_is_caught() {
    let only = &["::founding::", "closed::claims::", "que_24_"];
    Suite { seeded: &[], seeds: 0, only, skip: &[] }.run(Mutant::FOUNDING);
}
