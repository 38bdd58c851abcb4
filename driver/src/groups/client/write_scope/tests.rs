#![expect(clippy::redundant_clone, reason = "a clone is the scope of another handle")]

use mosaik_proto::groups::Rejection;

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
    let origin = task(scope);
    let is_refused = origin.admit(ROOM).is_err();
    origin.on_reported(Rejection::EarlierWriteFailed);
    is_refused
}

#[test]
fn grp_70_an_overflow_holds_back_only_the_callers_that_it_refused() {
    let original = handle();
    let clone = original.clone();
    let [loader, other] = [&original, &clone].map(task);
    assert_eq!([loader.admit(FULL), other.admit(FULL)], [Err(Denied::Full); 2]);
    other.on_reported(Rejection::QueueFull);
    assert!(original.has_failure() && !clone.has_failure());
    assert_eq!([loader.admit(ROOM), other.admit(ROOM)], [Err(Denied::Full), Ok(())]);
    loader.on_reported(Rejection::QueueFull);
    assert_eq!(loader.admit(ROOM), Ok(()));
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
    assert!((0..=TASK_RECORDS / 2).all(|_| task(&shared).admit(FULL).is_err()));
    let Err(Denied::Gap(refusal)) = other.admit(ROOM) else { panic!("no report") };
    assert_eq!(other.readmit(ROOM, refusal), Ok(()));
}

#[test]
fn grp_153_unnamed_tasks_displace_each_others_writes_only_once() {
    let store = handle();
    let handles = [(); 3].map(|()| store.clone());
    let [failed, first, second] = handles.each_ref().map(|handle| handle.origin(false));
    failed.on_failure(0, false, &"a test");
    let [Err(Denied::Gap(a)), Err(Denied::Gap(b))] = [first.admit(ROOM), second.admit(ROOM)] else {
        panic!("a write was accepted after a lost one");
    };
    assert!(second.readmit(ROOM, b).is_ok() && first.readmit(ROOM, a).is_err());
    assert_eq!(second.admit(ROOM), Ok(()));
    assert!(second.ends_as_unknown(ROOM.next) && !second.ends_as_unknown(ROOM.next));
    assert!(first.admit(ROOM).is_err(), "the displaced write is reported by its handle");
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
