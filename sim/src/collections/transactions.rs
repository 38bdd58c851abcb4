//! Sends the model's actions and transactions through real maps and stores.

use std::time::Duration;

use mosaik_collections::{Condition, Map, Step, Store};

use super::{
    changes::behind,
    operations::{Action, Check, Lease, Op},
    write_results::{Writing, done, exchanged},
};

pub(super) fn call_single(map: &Map<i64, i64>, action: Action) -> Writing {
    match step(action) {
        Step::Insert(key, value) => done(map.insert(key, value)),
        Step::InsertFor(key, value, ttl) => done(map.insert_for(key, value, ttl)),
        Step::InsertEphemeral(key, value) => done(map.insert_ephemeral(key, value)),
        Step::Touch(key) => exchanged(map.touch(&key)),
        Step::Remove(key) => done(map.remove(&key)),
        Step::Update(key, _) => call_transact(map, &[Check::Present(key)], &[action], &[]),
    }
}

pub(super) fn call_transact(
    map: &Map<i64, i64>,
    when: &[Check],
    then: &[Action],
    or_else: &[Action],
) -> Writing {
    let transaction = when.iter().fold(map.transact(), |it, check| match *check {
        Check::Is(key, value) => it.when(is(key, value)),
        Check::Present(key) => it.when(Condition::Present(key)),
        Check::Version(key, version) => it.when_version(key, version.map(behind)),
    });
    let transaction = then.iter().fold(transaction, |it, action| it.then(step(*action)));
    exchanged(or_else.iter().fold(transaction, |it, action| it.or_else(step(*action))).commit())
}

pub(super) fn call_store<'a>(
    store: &Store,
    map_of: impl Fn(i64) -> &'a Map<i64, i64>,
    op: &Op,
) -> Writing {
    let map = |action: &Action| map_of(action.key());
    let (when, then, or_else) = match op {
        Op::Single(action, _) => return call_single(map(action), *action),
        Op::Transact(when, then, or_else, _) => (when, then, or_else),
        other => panic!("a store has no {other:?}"),
    };
    let transaction = when.iter().fold(store.transact(), |it, check| match *check {
        Check::Is(key, value) => it.when(map_of(key), is(key, value)),
        Check::Present(key) => it.when(map_of(key), Condition::Present(key)),
        Check::Version(key, version) => it.when_version(map_of(key), key, version.map(behind)),
    });
    let transaction = then.iter().fold(transaction, |it, to| it.then(map(to), step(*to)));
    exchanged(or_else.iter().fold(transaction, |it, to| it.or_else(map(to), step(*to))).commit())
}

const fn is(key: i64, value: Option<i64>) -> Condition<i64, i64> {
    match value {
        Some(value) => Condition::Is(key, value),
        None => Condition::Absent(key),
    }
}

const fn step(action: Action) -> Step<i64, i64> {
    match action {
        Action::Set(key, value) => Step::Insert(key, value),
        Action::Lend(key, value, Lease::For(ttl)) => {
            Step::InsertFor(key, value, Duration::from_millis(ttl))
        }
        Action::Lend(key, value, Lease::While(_)) => Step::InsertEphemeral(key, value),
        Action::Update(key, value) => Step::Update(key, value),
        Action::Touch(key) => Step::Touch(key),
        Action::Remove(key) => Step::Remove(key),
    }
}
