//! Checks that the tests of founding detect every known bug of the waits before a bootstrap.

use mosaik::proto::mutant::Mutant;
use mosaik_testkit::mutants::Suite;

#[test]
fn every_mutant_is_caught() {
    let only = &["::founding::", "closed::claims::"];
    Suite { seeded: &[], seeds: 0, only, skip: &[] }.run(Mutant::FOUNDING);
}
