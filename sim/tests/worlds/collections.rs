//! Collections under faults must match a sequential model, and impossible histories are rejected.

use std::time::Duration;

use mosaik_sim::{
    Failure,
    collections::{Action, Answer, Check, Checked, End, Event, History, Kind, Lease, Op, Settled},
    level2::Collections,
};
use mosaik_testkit::{seeds, size};

/// Runs every kind of collection with the real handles, and checks that runs are deterministic.
#[test]
#[ignore = "long: `cargo xtask long simulations` runs it"]
fn collections_are_what_a_sequential_program_has() -> Result<(), Failure> {
    let faults = size::pick(3, 12);
    for (position, seed) in seeds::sweep(1..11, 100).enumerate() {
        let world = Collections { faults: Duration::from_secs(faults), ..Collections::new(seed) };
        let run = || world.run();
        let report = run()?;
        assert!(report.checked.acknowledged > 10, "seed {seed}: {report}");
        if position < 9 && [Kind::Set, Kind::Leases, Kind::Store].contains(&world.kind) {
            assert_eq!(run()?, report, "seed {seed}");
        }
    }
    Ok(())
}

/// A vector into which 5 and 6 were written as versions 1 and 2.
fn two_values() -> History {
    let mut history = History::default();
    told(&mut history, 0, Op::PushBack(vec![5]), End::At(1, Some(Answer::Done)));
    told(&mut history, 1, Op::PushBack(vec![6]), End::At(2, Some(Answer::Done)));
    history
}

fn told(history: &mut History, behind: u64, op: Op, end: End) {
    let call = history.calls();
    history.hear(Event::Began { call, behind, op });
    history.hear(Event::Ended { call, end });
}

fn saw(history: &mut History, version: u64, values: &[i64]) {
    let entries = values.iter().map(|value| (0, 0, *value)).collect();
    history.hear(Event::Saw { version, entries });
}

fn popped(value: Option<i64>) -> Option<Answer> {
    Some(Answer::Took(value.map(|value| (0, 0, value))))
}

#[track_caller]
fn is_refused(history: &History, last: u64, why: &str) {
    match history.check(Kind::Vec, last) {
        Err(failure) => assert!(failure.to_string().contains(why), "{failure}"),
        Ok(checked) => panic!("taken for well: {checked:?}"),
    }
}

#[test]
fn an_order_of_all_writes_is_found() {
    let mut history = two_values();
    // Both outcomes are unknown. The first write committed and the second did not.
    told(&mut history, 2, Op::PopFirst, End::Open);
    told(&mut history, 2, Op::PopLast, End::Open);
    saw(&mut history, 2, &[5, 6]);
    told(&mut history, 3, Op::PopFirst, End::At(4, popped(Some(6))));
    told(&mut history, 4, Op::InsertAt(9, 1), End::Somewhere(Some(Answer::Nowhere)));
    let checked = history.check(Kind::Vec, 5);
    assert_eq!(checked, Ok(Checked { versions: 5, acknowledged: 3, unheard: 3, seen: 1 }));
}

#[test]
fn an_element_that_two_callers_got_is_refused() {
    let mut history = two_values();
    told(&mut history, 2, Op::PopFirst, End::At(3, popped(Some(5))));
    told(&mut history, 2, Op::PopFirst, End::At(4, popped(Some(5))));
    is_refused(&history, 4, "version 4 is");
}

#[test]
fn what_is_lost_doubled_or_reordered_is_refused() {
    let lost = two_values();
    is_refused(&lost, 1, "all members end at 1");
    let mut doubled = two_values();
    saw(&mut doubled, 3, &[5, 6, 6]);
    is_refused(&doubled, 3, "no write explains version 3");
    let mut reordered = two_values();
    saw(&mut reordered, 2, &[6, 5]);
    is_refused(&reordered, 2, "version 2 is");
    let mut differing = two_values();
    saw(&mut differing, 1, &[5]);
    saw(&mut differing, 1, &[6]);
    is_refused(&differing, 2, "version 1 was");
    let mut early = two_values();
    told(&mut early, 3, Op::PopFirst, End::At(3, popped(Some(5))));
    is_refused(&early, 3, "before it began");
    let mut twice = two_values();
    told(&mut twice, 1, Op::PopFirst, End::At(2, popped(Some(5))));
    is_refused(&twice, 2, "two writes are version 2");
    let mut missing = two_values();
    told(&mut missing, 2, Op::PushBack(vec![7]), End::Somewhere(None));
    is_refused(&missing, 2, "is lost");
}

/// Checks an entry with a TTL of 1 s that is written at 10 s and expires at `ended`.
fn lent(ended: u64) -> Result<Checked, Failure> {
    let mut history = History::default();
    let lend = Op::Single(Action::Lend(1, 5, Lease::For(1_000)), 10_000);
    told(&mut history, 0, lend, End::At(1, Some(Answer::Done)));
    history.hear(Event::Over { version: 2, keys: vec![1], now: ended + 7 });
    history.hear(Event::Over { version: 2, keys: vec![1], now: ended });
    history.hear(Event::Saw { version: 2, entries: Vec::new() });
    history.check(Kind::Leases, 2)
}

#[test]
fn an_entry_that_ended_early_is_refused() {
    assert_eq!(lent(11_000), Ok(Checked { versions: 2, acknowledged: 1, unheard: 0, seen: 1 }));
    assert!(lent(10_900).is_err());
    let mut history = History::default();
    told(&mut history, 0, Op::Insert(vec![(0, 1, 5)]), End::At(1, Some(Answer::Done)));
    history.hear(Event::Over { version: 2, keys: vec![1], now: 99_000 });
    assert!(history.check(Kind::Leases, 2).is_err(), "it was to stay");
}

/// A store in which the keys -2, 2 and -4 have leases, and 3 has none, at version 4.
fn three_leases() -> History {
    let mut history = History::default();
    let actions = [
        Action::Lend(-2, 5, Lease::For(770)),
        Action::Lend(2, 5, Lease::While(0)),
        Action::Lend(-4, 5, Lease::While(0)),
        Action::Set(3, 5),
    ];
    for (behind, action) in (0..).zip(actions) {
        told(&mut history, behind, Op::Single(action, 0), End::At(behind + 1, Some(Answer::Done)));
    }
    history
}

/// Nobody observed version 5, which removed two of the three leased keys.
#[test]
fn an_unobserved_expiry_may_spare_a_key_that_is_updated_next() {
    let check = |matched, entries: &[(i64, i64, i64)]| {
        let mut history = three_leases();
        let update = Op::Single(Action::Update(2, 6), 6_000);
        told(&mut history, 4, update, End::At(6, Some(Answer::Matched(matched))));
        history.hear(Event::Saw { version: 6, entries: entries.to_vec() });
        history.check(Kind::Store, 6)
    };
    assert_eq!(check(true, &[(0, 2, 6), (0, 3, 5)]).err(), None);
    assert_eq!(check(false, &[(0, 3, 5)]).err(), None);
    assert!(check(true, &[(0, 3, 5)]).is_err(), "the update is lost");
    assert!(check(false, &[(0, 2, 6), (0, 3, 5)]).is_err(), "a failed update took effect");
    assert!(check(true, &[(0, 2, 6)]).is_err(), "a key without a lease expired");
}

/// Version 6 overwrites all leased keys, so only its condition shows which of them had expired.
#[test]
fn an_unobserved_expiry_may_remove_any_set_of_leased_keys() {
    let keys = [-4, -2, 2];
    for set in 0..8 {
        for end in [End::At(6, Some(Answer::Matched(true))), End::Open] {
            let mut history = three_leases();
            let expected = |bit: usize| Check::Is(keys[bit], (set >> bit & 1 == 0).then_some(5));
            let when = (0..keys.len()).map(expected).collect();
            let then = keys.map(|key| Action::Set(key, 6)).to_vec();
            told(&mut history, 5, Op::Transact(when, then, Vec::new(), 0), end);
            let entries = keys.map(|key| (0, key, 6)).to_vec();
            history.hear(Event::SawPart { version: 6, part: 0, entries });
            assert_eq!(history.check(Kind::Store, 6).err(), None, "set {set:03b}, {end:?}");
        }
    }
}

#[test]
fn half_a_transaction_is_refused() {
    let seen = |entries: &[(i64, i64, i64)]| {
        let mut history = History::default();
        let then = vec![Action::Set(0, 5), Action::Set(1, 5)];
        let transact = Op::Transact(vec![Check::Is(0, None)], then, Vec::new(), 0);
        told(&mut history, 0, transact, End::At(1, Some(Answer::Matched(true))));
        history.hear(Event::Saw { version: 1, entries: entries.to_vec() });
        history.check(Kind::Store, 1)
    };
    assert!(seen(&[(0, 0, 5), (0, 1, 5)]).is_ok());
    assert!(seen(&[(0, 1, 5)]).is_err());
}

#[test]
fn a_lease_that_outlives_its_end_or_ends_without_cause_is_refused() {
    let check = |lease, expired: bool| {
        let mut history = History::default();
        let lend = Op::Single(Action::Lend(1, 5, lease), 100);
        told(&mut history, 0, lend, End::At(1, Some(Answer::Done)));
        let entries = if expired { Vec::new() } else { vec![(0, 1, 5)] };
        history.hear(Event::SawPart { version: 2, part: 1, entries });
        history.hear(Event::Settled(Settled { since: 50, sessions: [7].into() }));
        history.check(Kind::Store, 2).is_ok()
    };
    for (lease, ends) in [(Lease::For(9), true), (Lease::While(7), false), (Lease::While(8), true)]
    {
        assert!(check(lease, ends) && !check(lease, !ends), "{lease:?}");
    }
}
