use alloc::{collections::VecDeque, vec, vec::Vec};

use proptest::prelude::*;

use super::*;

fn append(count: usize, bytes: usize) -> Command {
    Command::Append(vec![Blob::from(vec![7; bytes]); count])
}

fn snapshot(log: &Log) -> Vec<u8> {
    log.clone().into_encoder().flatten().collect()
}

fn restored(log: &Log) -> Log {
    Log::decode(&mut Decoder::of(&snapshot(log))).expect("a snapshot")
}

#[test]
fn log_01_offsets_follow_the_command_index_and_never_repeat() {
    let mut log = Log::default();
    assert_eq!(log.apply(append(3, 1), Index(5)), Some(7));
    assert_eq!(log.apply(append(1, 1), Index(6)), Some(8));
    assert_eq!(log.apply(append(1, 1), Index(20)), Some(20));
    assert!(log.after(5).map(|(offset, _)| offset).eq([6, 7, 8, 20]));
}

#[test]
fn log_03_a_command_removes_a_bounded_number_of_entries() {
    let mut log = Log::default();
    log.apply(append(4 * REMOVALS, 0), Index(1));
    assert_eq!(log.apply(Command::SetMaxBytes(0), Index(2)), Some(0));
    assert_eq!(log.len(), 3 * REMOVALS);
    let last = log.apply(append(10, 0), Index(3));
    assert_eq!(log.len(), 2 * REMOVALS);
    assert_eq!(log.apply(Command::Trim(u64::MAX), Index(4)), last);
    assert_eq!(log.apply(Command::Trim(u64::MAX), Index(5)), None);
    assert!(log.is_empty());
}

#[test]
fn log_04_an_emptied_log_keeps_its_position_and_its_limit() {
    let mut log = Log::default();
    assert_eq!(log.digest(), 0);
    log.apply(Command::SetMaxBytes(1_000), Index(1));
    log.apply(append(9, 1), Index(2));
    log.apply(Command::Trim(10), Index(3));
    let mut log = restored(&log);
    assert_eq!((log.len(), log.trimmed(), log.max_bytes()), (0, 10, 1_000));
    assert_ne!(log.digest(), 0);
    assert_eq!(log.apply(append(1, 1), Index(4)), Some(11));
}

#[test]
fn the_formats_are_fixed_and_a_truncated_snapshot_is_refused() {
    let commands = [Command::Open, append(2, 1), Command::Trim(3), Command::SetMaxBytes(99)];
    assert_eq!(wire::encode(&commands)[..], [0, 1, 2, 1, 7, 1, 7, 2, 3, 3, 99]);
    let mut log = Log::default();
    for (at, command) in (2..).zip(commands) {
        log.apply(command, Index(at));
    }
    let bytes = snapshot(&log);
    assert_eq!(bytes, [1, 4, 3, 99, 4, 1, 7]);
    for length in 0..bytes.len() {
        assert!(Log::decode(&mut Decoder::of(&bytes[..length])).is_err(), "{length}");
    }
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
                Command::Open => {}
            }
            while let Some(&(offset, _)) = model.front() {
                let bytes: u64 = model.iter().map(|(_, bytes)| bytes + ENTRY_OVERHEAD).sum();
                if offset > through && (bytes <= expected.max_bytes || model.len() == 1) {
                    break;
                }
                expected.trimmed = offset;
                model.pop_front();
            }
            log.apply(command, Index(at));
            let entries: VecDeque<_> = log.after(0).map(|(at, it)| (at, it.len() as u64)).collect();
            prop_assert_eq!(&entries, &model);
            prop_assert_eq!(log.header, expected);
        }
        prop_assert_eq!(restored(&log), log);
    }
}
