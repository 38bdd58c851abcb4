//! Pushes, pulls and catch-ups, and what happens to peers that break the protocol.

use std::time::Duration;

use mosaik_proto::{
    collections::Blob,
    eventual::{Input, ReplicaId, State, Write, WriteError},
    internal::header,
    limits,
    time::UnixMillis,
    wire::CloseCode,
};

use super::{
    cluster::{Cluster, config},
    insert, large,
};
use crate::SECOND;

const HAVE: u8 = 50;
const PULL: u8 = 51;
const DELTA: u8 = 52;
const DONE: u8 = 53;

fn mesh(count: usize) -> Cluster {
    Cluster::connected(vec![config(false); count])
}

fn numbers(keys: std::ops::Range<u32>, value: &str) -> Write {
    Write::Extend(keys.map(|key| (key.to_be_bytes()[..].into(), value.into())).collect())
}

#[test]
fn evt_10_a_write_is_pushed_without_a_round_trip() {
    let mut cluster = mesh(3);
    let dot = cluster.write(0, insert("a", "1"));
    cluster.run_only(Duration::ZERO, |to| to != 0);
    assert!((1..3).all(|at| cluster.content(at).seen().contains(dot)));
    assert!(cluster.status(0).neighbours.iter().all(|it| !it.has.contains(dot)));
    cluster.settle();
    assert!(cluster.status(0).neighbours.iter().all(|it| it.has.contains(dot)));
}

#[test]
fn evt_11_a_neighbour_that_never_answers_holds_up_no_other() {
    let mut cluster = Cluster::new(0, vec![config(false); 3]);
    cluster.link(0, 1);
    cluster.write(0, insert("a", "1"));
    cluster.run(SECOND);
    cluster.link(0, 2);
    while cluster.status(2).neighbours.is_empty() {
        cluster.deliver(|_| true).unwrap();
    }
    cluster.link(1, 2);
    cluster.run_only(limits::EVENTUAL_PULL_STALL / 2, |to| to != 0);
    assert!(cluster.content(2).is_empty() && !cluster.status(2).synced);
    cluster.run_only(limits::EVENTUAL_PULL_STALL, |to| to != 0);
    assert_eq!(cluster.content(2).len(), 1);
}

#[test]
fn evt_12_healing_sends_only_the_difference() {
    let mut cluster = mesh(2);
    cluster.write(0, numbers(0..10_000, "old"));
    cluster.settle();
    cluster.cut(0, 1);
    for key in 0..100 {
        cluster.write(key as usize % 2, numbers(key * 97..key * 97 + 1, "new"));
    }
    let before = cluster.sent;
    cluster.link(0, 1);
    cluster.settle();
    assert!(cluster.sent - before < 7_000, "{} bytes", cluster.sent - before);
    assert_eq!(cluster.status(0).counters.catch_ups + cluster.status(1).counters.catch_ups, 0);
}

#[test]
fn evt_13_a_slow_member_has_no_queue_and_gets_a_catch_up() {
    let mut cluster = mesh(2);
    cluster.write(0, insert("removed", ""));
    cluster.settle();
    let before = cluster.sent;
    cluster.write(0, large("a", 1 << 20));
    cluster.write(0, Write::Remove("removed".into()));
    (0..9).for_each(|_| _ = cluster.write(0, large("a", 1 << 20)));
    cluster.wait(SECOND);
    assert!(cluster.sent - before <= limits::CHANNEL_DEBT as usize);
    cluster.settle();
    assert_eq!((cluster.status(0).counters.catch_ups, cluster.content(1).len()), (1, 1));
    assert!(cluster.sent - before < 3 << 20);
}

#[test]
fn evt_03_a_large_delta_appears_at_once_and_keeps_concurrent_writes() {
    let mut cluster = mesh(3);
    cluster.cut(0, 2);
    let count = 2 * limits::JOURNAL_CHANGES as u32 + 1;
    cluster.write(0, numbers(0..count, "batch"));
    while cluster.status(1).counters.bytes_received < 2 * limits::EVENTUAL_PART as u64 {
        cluster.deliver(|to| to == 1).unwrap();
    }
    cluster.write(1, numbers(0..1, "local"));
    cluster.write(2, insert("remote", ""));
    assert_eq!(cluster.content(1).len(), 1);
    while cluster.deliver(|to| to == 1).is_some() {
        assert!([1, 2, count, count + 1].contains(&(cluster.content(1).len() as u32)));
    }
    cluster.settle();
    assert_eq!(cluster.content(1).conflicts(&[0; 4][..].into()).len(), 2);
    assert_eq!((cluster.content(1).len() as u32, cluster.hosts[1].resets), (count + 1, 1));
}

#[test]
fn evt_14_a_long_vector_is_announced_in_several_frames() {
    let mut state = State::default();
    for writer in 0..=limits::EVENTUAL_HAVE_ROWS as u128 {
        state
            .write(ReplicaId::from_bytes(writer.to_be_bytes()), UnixMillis(0), Write::Add(1))
            .unwrap();
    }
    let mut cluster = Cluster::new(0, vec![config(true); 2]);
    let mut disk = cluster.hosts[0].disk.clone();
    disk.tasks.extend(state.snapshot().map(|part| (0, part, false)));
    cluster.restart(0, disk);
    cluster.link(0, 1);
    cluster.settle();
    assert_eq!(cluster.content(1).sum(), limits::EVENTUAL_HAVE_ROWS as i64 + 1);
}

#[test]
fn evt_15_equal_vectors_with_different_entries_are_reported() {
    let mut cluster = mesh(2);
    for (at, value) in [(0, "original"), (1, "clone")] {
        let writer = ReplicaId::from_bytes([1; 16]);
        let (_, delta) = State::default().write(writer, UnixMillis(0), insert("k", value)).unwrap();
        cluster.forge(1 - at, at, DELTA, &delta.0);
    }
    cluster.run(SECOND);
    assert!(cluster.status(0).problem.unwrap().contains("hold different entries"));
    cluster.write(1, insert("k", "repaired"));
    cluster.settle();
    assert_eq!(cluster.status(0).problem, None);
}

#[test]
fn evt_04_a_machine_that_has_slept_writes_with_a_new_id() {
    let mut cluster = mesh(1);
    let [first, second] = ["a", "b"].map(|key| cluster.write(0, insert(key, "")));
    cluster.hosts[0].ahead = 60_000;
    assert!(
        first.replica == second.replica && cluster.write(0, Write::Clear).replica != first.replica
    );
}

#[test]
fn evt_16_a_large_collection_is_sparse_and_routes_around_unreachable_members() {
    let (count, reachable) = (20, |at: usize| !at.is_multiple_of(4));
    let mut cluster = Cluster::new(0, vec![config(false); count]);
    let pairs = mosaik_testkit::net::pairs(count).filter(|(a, b)| reachable(*a) && reachable(*b));
    pairs.for_each(|(a, b)| cluster.link(a, b));
    cluster.write(1, insert("a", "1"));
    cluster.run(15 * SECOND);
    let members = || (0..count).filter(|at| reachable(*at));
    assert!(members().all(|at| cluster.content(at).len() == 1));
    let neighbours = members().map(|at| cluster.status(at).neighbours.len());
    assert!(neighbours.clone().all(|it| it >= 3) && neighbours.sum::<usize>() <= 15 * 8);
}

#[test]
fn evt_17_a_malformed_frame_closes_the_channel_with_a_reason() {
    use CloseCode as Code;
    let row = |start: u8| [&[start << 2][..], &[5; 16]].concat();
    let part = |ops: &[u8]| [&[1, ops.len() as u8], ops].concat();
    let frame = |kind, payload: &[u8]| [&header(kind, payload.len() as u32), payload].concat();
    let delta = |bytes: &[u8]| frame(DELTA, bytes);
    let cases = [
        (frame(99, &[]), Code::PROTOCOL_VIOLATION, "unknown"),
        (header(DELTA, u32::MAX).to_vec(), Code::PROTOCOL_VIOLATION, "above its limit"),
        (frame(HAVE, &[0xff, 0xff, 0xff, 0xff, 0x0f]), Code::PROTOCOL_VIOLATION, "malformed"),
        (frame(DONE, &[]), Code::PROTOCOL_VIOLATION, "answer"),
        (frame(PULL, &[]).repeat(2), Code::PROTOCOL_VIOLATION, "twice"),
        (frame(49, &[]), Code::PROTOCOL_VIOLATION, "out of order"),
        (delta(&[9, 0]), Code::PROTOCOL_VIOLATION, "malformed"),
        (delta(&part(&[6])), Code::PROTOCOL_VIOLATION, "malformed"),
        (
            delta(&part(&[row(0), vec![3, 0, 1, b'k', 9]].concat())),
            Code::PROTOCOL_VIOLATION,
            "malformed",
        ),
        (delta(&part(&[row(0), row(0)].concat())), Code::PROTOCOL_VIOLATION, "malformed"),
        (delta(&part(&[row(4), vec![6]].concat())), Code::PROTOCOL_VIOLATION, "missing"),
        (delta(&[1, 0xff, 0xff, 0xff, 0xff, 0x0f]), Code::GROUP_TOO_LARGE, "above the limit"),
    ];
    let mut cluster = mesh(2);
    for (bytes, code, reason) in cases {
        let before = cluster.content(1).clone();
        cluster.forge_bytes(0, 1, &bytes);
        assert_eq!((cluster.hosts[1].closed.pop(), cluster.content(1)), (Some(code), &before));
        let problem = cluster.status(1).problem.unwrap();
        assert!(problem.contains(reason), "{problem}");
        cluster.write(0, insert("a", reason));
        cluster.settle();
    }
}

#[test]
fn evt_17_a_delta_that_never_ends_is_cut_off() {
    let mut small = config(false);
    small.max_bytes = 1_000;
    let mut cluster = Cluster::connected([config(false), small]);
    let (mut source, writer) = (State::default(), ReplicaId::from_bytes([1; 16]));
    let mut part = source.write(writer, UnixMillis(0), large(1, 60_000)).unwrap().1.0.to_vec();
    part[0] = 2;
    cluster.hosts[1].closed.clear();
    let mut sent = 0;
    while cluster.hosts[1].closed.is_empty() {
        assert!(sent <= limits::EVENTUAL_UNFINISHED_MIN);
        cluster.forge(0, 1, DELTA, &part);
        sent += part.len() as u64;
    }
    assert_eq!(cluster.hosts[1].closed, [CloseCode::GROUP_TOO_LARGE]);
    assert!(cluster.content(1).seen().is_empty());
}

#[test]
fn evt_18_a_full_replica_refuses_only_local_growth() {
    let mut small = config(false);
    small.max_bytes = 1_000;
    let mut cluster = Cluster::connected([config(false), small]);
    cluster.write(0, large("a", 2_000));
    cluster.settle();
    let refused = cluster.try_write(1, insert("b", ""));
    assert_eq!(refused, Err(WriteError::Full { size: 2_258, limit: 1_000 }));
    cluster.write(1, large("a", 1_500));
    cluster.write(1, Write::Remove("a".into()));
    cluster.write(1, Write::Insert("b".into(), Blob::new()));
    cluster.settle();
}

#[test]
fn evt_22_closing_waits_for_a_neighbour_but_not_for_long() {
    for answers in [true, false] {
        let mut cluster = mesh(2);
        cluster.write(0, large("a", 500_000));
        cluster.input(0, Input::Close);
        assert_eq!(cluster.try_write(0, insert("b", "")), Err(WriteError::Closed));
        cluster.run_only(limits::EVENTUAL_LINGER / 2, |_| answers);
        assert_eq!(
            (cluster.replica(0).is_none(), cluster.content(1).len() == 1),
            (answers, answers)
        );
        cluster.run_only(limits::EVENTUAL_LINGER / 2, |_| answers);
        assert!(cluster.replica(0).is_none());
    }
    let mut alone = mesh(1);
    alone.write(0, insert("a", ""));
    alone.input(0, Input::Close);
    assert!(alone.replica(0).is_none());
}
