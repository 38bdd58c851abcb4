#![expect(clippy::redundant_clone, reason = "a clone is the scope of another handle")]

use super::*;
use crate::groups::client::unreported_failure::RECORDS;

const ROOM: QueueState = QueueState { next: 9, bytes: 0, limit: 1 };
const FULL: QueueState = QueueState { bytes: 1, ..ROOM };

fn handle() -> WriteScope {
    WriteScope::root(GroupId::from_u8(1)).clone()
}

fn fail(scope: &WriteScope) {
    scope.share().on_failure(0, false, &"a test");
}

/// Awaits a write, and returns true if it reports a failure.
fn reports(scope: &WriteScope) -> bool {
    let is_refused = scope.admit(ROOM).is_err();
    scope.on_reported(Rejection::EarlierWriteFailed);
    is_refused
}

#[test]
fn grp_70_an_overflow_holds_back_only_the_handles_that_it_refused() {
    let loader = handle();
    let other = loader.clone();
    assert_eq!([loader.admit(FULL), other.admit(FULL)], [Err(Denied::Full); 2]);
    other.on_reported(Rejection::QueueFull);
    assert_eq!([loader.admit(ROOM), other.admit(ROOM)], [Err(Denied::Full), Ok(())]);
    loader.on_reported(Rejection::QueueFull);
    assert_eq!(loader.admit(ROOM), Ok(()));
    assert!(loader.inner.failures.is_empty());
}

#[test]
fn grp_144_a_later_clone_takes_only_the_inherited_failure() {
    let original = handle();
    fail(&original);
    fail(&original.clone());
    assert!(reports(&original.clone()) && !reports(&original.clone()));
    assert!(reports(&original) && !reports(&original));
}

#[test]
fn grp_144_a_write_that_fails_after_its_handles_are_gone_is_inherited() {
    let original = handle();
    let sibling = original.clone();
    let in_flight = original.clone().clone().share();
    in_flight.on_failure(3, false, &"a test");
    assert!(!original.follows_failure(2) && original.follows_failure(4));
    assert!(!reports(&sibling) && !reports(&sibling.clone()) && reports(&original));
}

#[test]
fn grp_144_memory_is_bounded_and_no_failure_is_forgotten() {
    let store = handle();
    let collection = |name| store.for_collection(StoreId::from_usize(name));
    (0..2 * RECORDS).for_each(|name| fail(&collection(name)));
    assert_eq!(store.inner.failures.with_records(|records| records.len()), RECORDS + 1);
    assert!(reports(&collection(2 * RECORDS - 1)) && reports(&collection(0)));

    let mut last = handle();
    for _ in 0..1_000 {
        last = last.clone();
    }
    assert_eq!(last.inner.handles()[0].depth, DEPTH);
    fail(&last.clone());
    assert!(reports(&last));
}
