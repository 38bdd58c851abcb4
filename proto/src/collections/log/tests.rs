use alloc::{collections::VecDeque, vec, vec::Vec};

use proptest::prelude::*;

use super::*;
use crate::collections::Lease;

fn append(count: usize, bytes: usize) -> Command {
    Command::Append(vec![Blob::from(vec![7; bytes]); count])
}

fn apply(log: &mut Log, command: Command, at: Index) -> Option<u64> {
    log.apply(command, at, &mut Expiry::new([0; 8]))
}

/// Returns the TTL and the first index of each lease: that of the period, and then by offset.
fn leases(log: &Log) -> Vec<(u64, u64)> {
    let leases = log.leases().into_iter().flat_map(Table::leases);
    let ttl = |lease| if let Lease::For(ttl_ms) = lease { ttl_ms } else { panic!("{lease:?}") };
    leases.map(|(_, leased)| (ttl(leased.lease), leased.since.0)).collect()
}

/// Returns the command that ends the first of the [`leases`].
fn expire_first(log: &Log) -> Command {
    let (key, leased) = log.leases().and_then(|it| it.leases().next()).expect("a lease");
    Command::Expire(vec![(key.clone(), leased.since)])
}

fn snapshot(log: &Log) -> Vec<u8> {
    log.encoder().flatten().collect()
}

fn restored(log: &Log) -> Log {
    Log::decode(&mut Decoder::of(&snapshot(log))).expect("a snapshot")
}

#[test]
fn log_01_offsets_follow_the_command_index_and_never_repeat() {
    let mut log = Log::default();
    assert_eq!(apply(&mut log, append(3, 1), Index(5)), Some(7));
    assert_eq!(apply(&mut log, append(1, 1), Index(6)), Some(8));
    assert_eq!(apply(&mut log, append(1, 1), Index(20)), Some(20));
    assert!(log.after(5).map(|(offset, _)| offset).eq([6, 7, 8, 20]));
}

#[test]
fn log_03_a_command_removes_a_bounded_number_of_entries() {
    let mut log = Log::default();
    apply(&mut log, append(4 * REMOVALS, 0), Index(1));
    assert_eq!(apply(&mut log, Command::SetMaxBytes(0), Index(2)), Some(0));
    assert_eq!(log.len(), 3 * REMOVALS);
    let last = apply(&mut log, append(10, 0), Index(3));
    assert_eq!(log.len(), 2 * REMOVALS);
    assert_eq!(apply(&mut log, Command::Trim(u64::MAX), Index(4)), last);
    assert_eq!(apply(&mut log, Command::Trim(u64::MAX), Index(5)), None);
    assert!(log.is_empty());
}

#[test]
fn log_04_an_emptied_log_keeps_its_position_and_its_limit() {
    let mut log = Log::default();
    assert_eq!(log.digest(), 0);
    apply(&mut log, Command::SetMaxBytes(1_000), Index(1));
    apply(&mut log, append(9, 1), Index(2));
    apply(&mut log, Command::Trim(10), Index(3));
    let mut log = restored(&log);
    assert_eq!((log.len(), log.trimmed(), log.max_bytes()), (0, 10, 1_000));
    assert_ne!(log.digest(), 0);
    assert_eq!(apply(&mut log, append(1, 1), Index(4)), Some(11));
}

#[test]
fn the_formats_are_fixed_and_a_truncated_snapshot_is_refused() {
    let commands = [Command::Open, append(2, 1), Command::Trim(3), Command::SetMaxBytes(99)];
    assert_eq!(wire::encode(&commands)[..], [0, 1, 2, 1, 7, 1, 7, 2, 3, 3, 99]);
    let mut log = Log::default();
    for (at, command) in (2..).zip(commands) {
        apply(&mut log, command, Index(at));
    }
    let bytes = snapshot(&log);
    assert_eq!(bytes, [1, 4, 3, 99, 4, 1, 7]);
    for length in 0..bytes.len() {
        assert!(Log::decode(&mut Decoder::of(&bytes[..length])).is_err(), "{length}");
    }
}

#[test]
fn log_07_the_entries_of_a_period_share_a_lease_that_begins_after_the_last() {
    let mut log = Log::default();
    // Ages are kept by index, so a lease must not begin at the floor.
    log.set_id_floor(1_000);
    apply(&mut log, Command::SetMaxAge(Some(60_000)), Index(1));
    apply(&mut log, append(0, 1), Index(2));
    assert_eq!(leases(&log), []);
    apply(&mut log, append(1, 1), Index(3));
    apply(&mut log, append(1, 1), Index(4));
    assert_eq!(leases(&log), [(600, 3)]);
    let period = expire_first(&log);
    apply(&mut log, period.clone(), Index(5));
    let entries = expire_first(&log);
    let later = apply(&mut log, append(1, 1), Index(6));
    apply(&mut log, period, Index(7));
    assert_eq!((leases(&log), log.len()), (vec![(600, 6), (60_000, 5)], 3));
    assert_eq!((restored(&log).digest(), leases(&restored(&log))), (log.digest(), leases(&log)));
    apply(&mut log, entries, Index(8));
    assert!(log.after(0).map(|(offset, _)| offset).eq(later));
}

#[test]
fn log_08_another_limit_keeps_the_ages_and_voids_a_removal_in_flight() {
    let mut log = Log::default();
    apply(&mut log, append(2, 1), Index(1));
    apply(&mut log, Command::SetMaxAge(Some(1_000)), Index(5));
    let in_flight = expire_first(&log);
    apply(&mut log, Command::SetMaxAge(Some(1_000)), Index(6));
    assert_eq!(leases(&log), [(1_000, 5)]);
    apply(&mut log, Command::SetMaxAge(Some(9_000)), Index(7));
    apply(&mut log, in_flight, Index(8));
    assert_eq!((leases(&log), log.len()), (vec![(9_000, 5)], 2));
    apply(&mut log, Command::SetMaxAge(None), Index(9));
    apply(&mut log, append(1, 1), Index(10));
    assert_eq!(leases(&log), []);
    assert!(restored(&log).leases().is_some(), "the log stays gated");
}

#[test]
fn log_09_a_large_period_expires_in_several_commands() {
    let mut log = Log::default();
    apply(&mut log, append(2 * REMOVALS, 0), Index(1));
    apply(&mut log, Command::SetMaxAge(Some(1_000)), Index(2));
    for (at, rest, left) in [(3, vec![(0, 3)], REMOVALS), (4, vec![], 0)] {
        let command = expire_first(&log);
        apply(&mut log, command, Index(at));
        assert_eq!((leases(&log), log.len()), (rest, left));
    }
}

#[test]
fn log_10_the_formats_of_an_age_limit_are_fixed() {
    let commands = [Command::SetMaxAge(Some(9)), Command::Expire(vec![(Blob::new(), Index(3))])];
    assert_eq!(wire::encode(&commands)[..], [4, 1, 9, 5, 1, 0, 3]);
    let mut log = Log::default();
    for (at, command) in (1..).zip([Command::SetMaxBytes(99), append(1, 1), commands[0].clone()]) {
        apply(&mut log, command, Index(at));
    }
    let key = [2, 9].map(u64::to_be_bytes).concat();
    let expected = [&[2, 1, 9, 1, 16], &key[..], &[0, 9, 3], &[1, 2, 0, 99, 2, 1, 7]].concat();
    assert_eq!(snapshot(&log), expected);
    assert_eq!(restored(&log), log);
    assert!(wire::decode_first::<Header>(&expected).is_err(), "it is no snapshot without ages");
}

fn command() -> impl Strategy<Value = Command> {
    prop_oneof![
        6 => (0..4_usize, 0..300_usize).prop_map(|(count, bytes)| append(count, bytes)),
        1 => (0..150_u64).prop_map(Command::Trim),
        1 => (0..4_000_u64).prop_map(Command::SetMaxBytes),
    ]
}

proptest! {
    #[test]
    fn log_02_a_log_keeps_the_newest_entries_that_fit(
        commands in prop::collection::vec(command(), 1..80),
    ) {
        let mut log = Log::default();
        let mut model = VecDeque::<(u64, u64)>::new();
        let mut expected = Header { exists: true, ..Header::default() };
        for (at, command) in (1..).zip(commands) {
            let mut through = 0;
            match &command {
                Command::Append(values) => for value in values {
                    expected.last = (expected.last + 1).max(at);
                    model.push_back((expected.last, value.len() as u64));
                },
                Command::Trim(offset) => through = *offset,
                Command::SetMaxBytes(bytes) => expected.max_bytes = *bytes,
                Command::Open | Command::SetMaxAge(_) | Command::Expire(_) => {}
                Command::Create(_) => unreachable!("not generated"),
            }
            while let Some(&(offset, _)) = model.front() {
                let bytes: u64 = model.iter().map(|(_, bytes)| bytes + ENTRY_OVERHEAD).sum();
                if offset > through && (bytes <= expected.max_bytes || model.len() == 1) {
                    break;
                }
                expected.trimmed = offset;
                model.pop_front();
            }
            apply(&mut log, command, Index(at));
            let entries: VecDeque<_> = log.after(0).map(|(at, it)| (at, it.len() as u64)).collect();
            prop_assert_eq!(&entries, &model);
            prop_assert_eq!(log.header, expected);
        }
        prop_assert_eq!(restored(&log), log);
    }
}

#[test]
fn log_11_only_the_first_command_decides_that_there_is_no_limit() {
    let create = || Command::Create(Box::new(Command::Append(Vec::from([Blob::from("a")]))));
    let (mut new, mut old) = (Log::default(), Log::default());
    apply(&mut old, Command::Open, Index(1));
    for log in [&mut new, &mut old] {
        apply(log, create(), Index(2));
        assert!(log.is_gated() && log.len() == 1 && restored(log) == *log);
    }
    assert_eq!([new.max_bytes(), old.max_bytes()], [u64::MAX, INITIAL_MAX_BYTES]);
    apply(&mut new, Command::SetMaxBytes(100), Index(3));
    apply(&mut new, create(), Index(4));
    assert_eq!(new.max_bytes(), 100, "a second writer may not have seen the log");
}
