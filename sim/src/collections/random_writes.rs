//! Generates random writes, including invalid ones.

use mosaik_proto::rng::Rng;

use super::{
    model::Kind,
    operations::{Action, Check, Entry, Lease, Op},
};

/// The vector length above which writes that shrink it become more likely.
const LONG: usize = 24;

/// The state that a writer uses to generate its next write.
pub(super) struct View<'a> {
    /// The most recently read contents of the collection.
    pub(super) shown: &'a [Entry],
    /// Reads the version of a key; `None` while versions are not enabled.
    pub(super) version_of: &'a dyn Fn(i64) -> Option<Option<u64>>,
    pub(super) now: u64,
    pub(super) session: u64,
}

/// A random write for a collection.
pub(super) fn draw(kind: Kind, rng: &mut Rng, view: &View<'_>) -> Op {
    let shown = view.shown;
    match kind {
        Kind::Map => match rng.below(20) {
            0..8 => Op::Insert(entries(rng)),
            8..12 => Op::Remove(keys(rng)),
            12 => Op::Clear,
            _ => exchange(rng, shown),
        },
        Kind::Set => match rng.below(20) {
            0..11 => Op::Insert(entries(rng)),
            11..19 => Op::Remove(keys(rng)),
            _ => Op::Clear,
        },
        Kind::Vec => row(rng, shown),
        Kind::Cell => match rng.below(10) {
            0..4 => Op::Set(value(rng)),
            4 => Op::Clear,
            _ => match exchange(rng, shown) {
                Op::Exchange(_, expected, new) => Op::Exchange(0, expected, new),
                other => other,
            },
        },
        Kind::Once => Op::Set(value(rng)),
        Kind::Queue | Kind::Bounded => match rng.below(20) {
            0..7 => Op::Insert(entries(rng)),
            7 => Op::Remove(keys(rng)),
            8 => Op::RemoveRange(priority(rng), priority(rng)),
            9 => Op::Clear,
            10..12 => Op::Prioritize(key(rng), priority(rng)),
            12 => Op::Update(key(rng), value(rng)),
            13..15 => match exchange(rng, shown) {
                Op::Exchange(key, expected, new) => Op::Exchange(key, expected.or(Some(0)), new),
                other => other,
            },
            15..18 => Op::PopFirst,
            _ => Op::PopLast,
        },
        // Extreme operands test that the counter refuses an overflow.
        Kind::Counter if rng.chance(10_000) => {
            Op::Add(if rng.chance(500_000) { i64::MAX } else { i64::MIN })
        }
        Kind::Counter => Op::Add(rng.below(2_000) as i64 - 1_000),
        Kind::Leases | Kind::Store => match rng.below(20) {
            0 if kind == Kind::Leases => Op::Insert(entries(rng)),
            1 if kind == Kind::Leases => Op::Remove(keys(rng)),
            0..11 => Op::Single(action(rng, view), view.now),
            _ => {
                let when = (0..rng.below(3)).map(|_| check(rng, view)).collect();
                let then = (0..=rng.below(3)).map(|_| action(rng, view)).collect();
                let or_else = (0..rng.below(2)).map(|_| action(rng, view)).collect();
                Op::Transact(when, then, or_else, view.now)
            }
        },
    }
}

/// Generates a transaction condition that usually held when the collection was last read.
fn check(rng: &mut Rng, view: &View<'_>) -> Check {
    let key = key(rng);
    let held = view.shown.iter().find(|entry| entry.1 == key).map(|entry| entry.2);
    match (rng.below(10), (view.version_of)(key)) {
        (0, _) => Check::Is(key, Some(value(rng))),
        (1, _) => Check::Present(key),
        (2..7, Some(version)) => Check::Version(key, version),
        _ => Check::Is(key, held),
    }
}

/// Generates an action. Two keys are written rarely, so that their leases span restarts.
fn action(rng: &mut Rng, view: &View<'_>) -> Action {
    let rare = rng.chance(10_000);
    let key = if rare { 5 + rng.below(2) as i64 } else { key(rng) };
    let longest = if rare { 15_000 } else { 1_500 };
    // Writing the same value again is visible in the entry's version only.
    let held = view.shown.iter().find(|entry| entry.1 == key).map(|entry| entry.2);
    let value = held.filter(|_| rng.chance(100_000)).unwrap_or_else(|| value(rng));
    match rng.below(12) {
        0..2 => Action::Set(key, value),
        2 => Action::Remove(key),
        3 => Action::Update(key, value),
        4..6 => Action::Touch(key),
        6..10 => Action::Lend(key, value, Lease::For(100 + rng.below(longest))),
        _ => Action::Lend(key, value, Lease::While(view.session)),
    }
}

fn key(rng: &mut Rng) -> i64 {
    rng.below(10) as i64 - 5
}

fn priority(rng: &mut Rng) -> i64 {
    rng.below(7) as i64 - 3
}

/// Generates a value that is usually unique.
fn value(rng: &mut Rng) -> i64 {
    if rng.chance(100_000) { 7 } else { rng.below(1 << 40) as i64 }
}

fn entries(rng: &mut Rng) -> Vec<Entry> {
    several(rng, |rng| (priority(rng), key(rng), value(rng)))
}

fn keys(rng: &mut Rng) -> Vec<i64> {
    several(rng, key)
}

/// Generates one to four values, usually one.
fn several<T>(rng: &mut Rng, draw: impl Fn(&mut Rng) -> T) -> Vec<T> {
    let count = if rng.chance(700_000) { 1 } else { 2 + rng.below(3) };
    (0..count).map(|_| draw(rng)).collect()
}

/// Generates a compare-and-swap that usually expects the last value read.
fn exchange(rng: &mut Rng, shown: &[Entry]) -> Op {
    let key = key(rng);
    let present = shown.iter().find(|entry| entry.1 == key || shown.len() == 1).map(|it| it.2);
    let expected = if rng.chance(800_000) { present } else { Some(value(rng)) };
    Op::Exchange(key, expected, rng.chance(700_000).then(|| value(rng)))
}

fn row(rng: &mut Rng, shown: &[Entry]) -> Op {
    // Some indexes are just past the end, or far out of range.
    let place = |rng: &mut Rng| match rng.below(30) {
        0 => u64::MAX,
        _ => rng.below(shown.len() as u64 + 2),
    };
    let grow = if shown.len() > LONG { 3 } else { 9 };
    match rng.below(20) {
        at if at < grow => match rng.below(4) {
            0 => Op::PushFront(value(rng)),
            1 => Op::InsertAt(place(rng), value(rng)),
            _ => Op::PushBack(several(rng, value)),
        },
        0..14 => {
            if rng.chance(500_000) {
                Op::PopFirst
            } else {
                Op::PopLast
            }
        }
        14..17 => Op::RemoveAt(place(rng)),
        17..19 => Op::Swap(place(rng), place(rng)),
        _ if rng.chance(200_000) => Op::Clear,
        _ => Op::Truncate(place(rng)),
    }
}
