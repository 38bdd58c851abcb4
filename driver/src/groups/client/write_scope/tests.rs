#![expect(clippy::redundant_clone, reason = "a clone is the scope of another handle")]

use super::*;
use crate::groups::client::unreported_failure::{RECORDS, TASK_RECORDS};

const ROOM: QueueState = QueueState { next: 9, bytes: 0, limit: 1 };
const FULL: QueueState = QueueState { bytes: 1, ..ROOM };

fn handle() -> WriteScope {
    WriteScope::root(GroupId::from_u8(1), Clock::frozen()).clone()
}

/// Returns the origin of a write by a new task.
fn task(scope: &WriteScope) -> WriteOrigin {
    WriteOrigin { caller: Caller::Task(scope.inner.failures.tick()), ..scope.origin(false) }
}

fn fail(scope: &WriteScope) {
    task(scope).on_failure(0, false, &"a test");
}

/// Awaits a write in a new task, and returns true if it reports a failure.
fn reports(scope: &WriteScope) -> bool {
    task(scope).ends_as_unknown(ROOM.next)
}

#[test]
fn grp_70_an_overflow_holds_back_only_the_callers_that_it_refused() {
    let original = handle();
    let clone = original.clone();
    let [loader, other] = [&original, &clone].map(task);
    assert!(!loader.has_room(FULL) && !other.has_room(FULL));
    other.on_overflow_reported();
    assert!(original.has_failure() && !clone.has_failure());
    assert!(!loader.has_room(ROOM) && other.has_room(ROOM));
    loader.on_overflow_reported();
    assert!(loader.has_room(ROOM));
    assert!(original.inner.failures.is_empty());
}

#[test]
fn grp_153_the_failures_of_too_many_tasks_pass_to_the_store() {
    let shared = handle();
    let other = shared.clone();
    (0..TASK_RECORDS / 2).for_each(|_| fail(&shared));
    assert!(!reports(&other));
    fail(&shared);
    assert!(shared.inner.failures.with_tables(|tables| tables.tasks.len()) < TASK_RECORDS);
    assert!(reports(&other) && !reports(&other));
}

#[test]
fn grp_153_an_overflow_passes_to_the_store_as_an_ordinary_failure() {
    let shared = handle();
    let other = task(&shared.clone());
    assert!((0..=TASK_RECORDS / 2).all(|_| !task(&shared).has_room(FULL)));
    assert!(other.has_room(ROOM) && other.ends_as_unknown(ROOM.next));
}

#[test]
fn grp_70_a_report_leaves_the_failure_of_a_later_write() {
    let origin = task(&handle());
    [3, 5].into_iter().for_each(|number| origin.on_failure(number, false, &"a test"));
    let reports = [2, 4, 6, 7].map(|number| origin.ends_as_unknown(number));
    assert_eq!(reports, [false, true, true, false]);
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
    let in_flight = task(&original.clone().clone());
    in_flight.on_failure(3, false, &"a test");
    assert!(!task(&original).follows_failure(2) && task(&original).follows_failure(4));
    assert!(!reports(&sibling) && !reports(&sibling.clone()) && reports(&original));
}

#[test]
fn grp_144_memory_is_bounded_and_no_failure_is_forgotten() {
    let store = handle();
    let collection = |name| store.for_collection(StoreId::from_usize(name));
    (0..2 * RECORDS).for_each(|name| fail(&collection(name)));
    assert_eq!(store.inner.failures.with_tables(|tables| tables.handles.len()), RECORDS + 1);
    assert!(reports(&collection(2 * RECORDS - 1)) && reports(&collection(0)));

    let mut last = handle();
    for _ in 0..1_000 {
        last = last.clone();
    }
    assert_eq!(last.inner.handles()[0].depth, DEPTH);
    fail(&last.clone());
    assert!(reports(&last));
}
