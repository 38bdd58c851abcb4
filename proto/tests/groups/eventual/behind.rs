//! Replicas that are sent more than fits in their memory.

use std::{ops::Range, time::Duration};

use mosaik_proto::{
    eventual::{Input, Write},
    internal::admission::{MemberRoom, MemoryRoom},
    wire::CloseCode,
};
use mosaik_testkit::net::pairs;

use super::{
    cluster::{Cluster, config},
    large,
    memory::{set_room, step},
    oracle::Oracle,
};
use crate::SECOND;

const VALUE: u64 = 100_000;

mosaik_testkit::seeded_tests! {
    seeds = 4, full = 60;
    /// MEM-12, MEM-14, MEM-16: every replica holds what the oracle says, and no more than its limit.
    /// One that lacks writes says so, and all are equal once they have been cleared.
    replicas_with_unequal_limits_lose_nothing_and_recover: unequal_limits;
}

fn held(cluster: &Cluster, at: usize) -> u64 {
    cluster.replica(at).unwrap().footprint().content()
}

fn set_limit(cluster: &mut Cluster, at: usize, limit: u64) {
    // A replica counts a loaded catch-up only once it has a limit.
    set_room(cluster, at, 0);
    set_room(cluster, at, limit.saturating_sub(held(cluster, at)));
}

fn set_rooms(cluster: &mut Cluster, at: usize, room: MemoryRoom) {
    let capacity = cluster.content(at).bytes() + room.growth;
    cluster.input(at, Input::Memory(Some(MemberRoom { room, capacity })));
}

fn fill(cluster: &mut Cluster, at: usize, keys: Range<u64>) {
    for key in keys {
        cluster.write(at, large(key, VALUE as usize));
    }
}

fn remove(cluster: &mut Cluster, at: usize, keys: Range<u64>) {
    cluster.write(at, Write::RemoveMany(keys.map(|key| key.to_string().as_str().into()).collect()));
}

/// Restarts a replica, which also empties its tail.
fn restart(cluster: &mut Cluster, at: usize) {
    cluster.restart(at, cluster.hosts[at].disk.clone());
}

fn is_behind(cluster: &Cluster, at: usize) -> bool {
    cluster.status(at).behind_for_memory.contains(&cluster.peer(at))
}

/// Returns a writer without a tail, and a reader that has this room beside the first half of the keys.
fn behind_with_30_of_60(is_durable: bool, room: u64) -> Cluster {
    let mut cluster = Cluster::connected([config(true), config(is_durable)]);
    cluster.input(1, Input::ReadOnly(true));
    fill(&mut cluster, 0, 0..30);
    cluster.run(SECOND);
    set_room(&mut cluster, 1, room);
    fill(&mut cluster, 0, 30..60);
    restart(&mut cluster, 0);
    cluster.link(0, 1);
    cluster.run(SECOND);
    assert!(is_behind(&cluster, 1));
    cluster
}

fn unequal_limits(seed: u64) {
    let count = 2 + seed as usize % 3;
    let mut cluster = Cluster::new(seed, (0..count).map(|at| config(at != 2)));
    let limits = Vec::from_iter((0..count).map(|_| (3 + cluster.rng.below(25)) * VALUE));
    let mut oracle = Oracle::default();
    let mut checked = vec![None; count];
    (0..count).for_each(|at| set_limit(&mut cluster, at, limits[at]));
    for _ in 0..1_500 {
        let mut at = cluster.rng.below(count as u64) as usize;
        let other = (at + 1 + cluster.rng.below(count as u64 - 1) as usize) % count;
        match cluster.rng.below(1_000) {
            0..40 => {
                let key = cluster.rng.below(24);
                let size = cluster.rng.below(3 * VALUE);
                let write = if held(&cluster, at) + size + 1_000 < limits[at] {
                    large(key, size as usize)
                } else {
                    Write::Remove(key.to_string().as_str().into())
                };
                let past = cluster.content(at).seen().clone();
                oracle.record(past, write.clone(), cluster.write(at, write));
            }
            40..55 => cluster.link(at, other),
            55..62 => cluster.cut(at, other),
            62..80 => cluster.sync(at),
            80..83 => {
                restart(&mut cluster, at);
                set_limit(&mut cluster, at, limits[at]);
            }
            83..160 => {
                let time = 1 << cluster.rng.below(10);
                cluster.wait(Duration::from_millis(time));
            }
            _ => at = cluster.deliver(|_| true).unwrap_or(at),
        }
        let content = cluster.content(at);
        assert!(content.bytes() <= limits[at] + 4_096, "{} of {limits:?} at {at}", content.bytes());
        assert!(held(&cluster, at) <= limits[at] + 11 * VALUE);
        assert_eq!(cluster.status(at).problem, None);
        let seen = Some(cluster.content(at).seen().clone());
        if checked[at] != seen {
            oracle.check(cluster.content(at));
            cluster.check_watched(at);
            checked[at] = seen;
        }
    }
    pairs(count).for_each(|(a, b)| cluster.link(a, b));
    cluster.run(30 * SECOND);
    for at in 0..count {
        let has_all =
            (0..count).all(|it| cluster.content(at).seen().covers(cluster.content(it).seen()));
        assert_ne!(is_behind(&cluster, at), has_all);
        assert!(has_all || !cluster.status(at).synced);
    }
    (0..count).for_each(|at| _ = cluster.write(at, Write::Clear));
    cluster.run(30 * SECOND);
    cluster.settle();
}

#[test]
fn mem_04_a_writer_that_is_ahead_stops_before_small_entries_exceed_the_room() {
    let mut cluster = Cluster::connected(vec![config(true); 2]);
    set_room(&mut cluster, 1, VALUE / 4);
    cluster.run(SECOND);
    let capacity =
        |cluster: &Cluster| cluster.replica(0)?.neighbours_memory().map(|it| it.capacity);
    while Some(cluster.content(0).bytes() + 300) < capacity(&cluster) {
        cluster.write(0, large(cluster.content(0).len(), 1));
    }
    cluster.link(0, 1);
    cluster.settle();
}

#[test]
fn mem_04_a_lost_neighbour_limits_no_writes_and_returns_within_its_room() {
    let mut cluster = Cluster::connected(vec![config(true); 2]);
    let capacity =
        |cluster: &Cluster| cluster.replica(0)?.neighbours_memory().map(|it| it.capacity);
    set_room(&mut cluster, 1, 12 * VALUE);
    cluster.run(SECOND);
    assert_eq!(capacity(&cluster), Some(12 * VALUE));
    cluster.cut(0, 1);
    cluster.run(SECOND);
    assert_eq!(capacity(&cluster), None);

    fill(&mut cluster, 0, 0..30);
    cluster.link(0, 1);
    cluster.run(10 * SECOND);
    assert!(is_behind(&cluster, 1));
    assert!(cluster.content(1).bytes() <= 12 * VALUE);
    assert_eq!(cluster.status(0).full_members, [cluster.peer(1)]);

    remove(&mut cluster, 0, 0..25);
    cluster.run(30 * SECOND);
    cluster.settle();
}

#[test]
fn mem_14_a_full_replica_takes_overwrites_and_removals_but_no_growth() {
    let mut cluster = Cluster::connected(vec![config(true); 2]);
    cluster.input(0, Input::TrackPersisted(1));
    fill(&mut cluster, 0, 0..3);
    cluster.run(SECOND);
    set_room(&mut cluster, 1, 0);
    fill(&mut cluster, 0, 0..3);
    cluster.run(SECOND);
    assert_eq!(cluster.content(1), cluster.content(0));

    let refused = cluster.write(0, large(3, 1));
    let own = cluster.write(1, large(0, VALUE as usize));
    cluster.run(SECOND);
    cluster.sync(1);
    cluster.run(SECOND);
    let status = cluster.status(0);
    assert_eq!(status.behind_for_memory, [cluster.peer(1)]);
    assert_eq!(status.full_members, [cluster.peer(1)]);
    assert!(!status.neighbours[0].has.contains(refused));
    assert!(!status.neighbours[0].persisted.contains(refused));
    assert!(cluster.content(0).seen().contains(own));

    remove(&mut cluster, 0, 1..2);
    cluster.settle();
    assert!(cluster.status(0).behind_for_memory.is_empty());
}

#[test]
fn mem_15_what_does_not_fit_is_not_sent_again_until_it_does() {
    // The size of the second content is sampled.
    for (entries, bytes) in [(30, 100_000), (3_000, 1_000)] {
        let mut cluster = Cluster::connected(vec![config(true); 2]);
        cluster.write(0, large("common", 1));
        cluster.run(SECOND);
        cluster.cut(0, 1);
        let entry = |key: u64| (key.to_string().as_str().into(), vec![7; bytes].into());
        cluster.write(0, Write::Extend((0..entries).map(entry).collect()));
        set_room(&mut cluster, 1, 20 * VALUE);
        cluster.link(0, 1);
        for _ in 0..10 {
            cluster.write(0, large("busy", 1));
            cluster.run(60 * SECOND);
        }
        assert!(is_behind(&cluster, 1) && cluster.sent < 400_000, "{} bytes", cluster.sent);
        remove(&mut cluster, 0, 0..entries / 2);
        cluster.run(SECOND);
        assert_eq!(cluster.content(1), cluster.content(0));
    }
}

#[test]
fn mem_16_a_neighbour_is_retried_rarely_unless_something_changes() {
    for clears in [true, false] {
        let mut cluster = Cluster::new(0, vec![config(true); 2]);
        fill(&mut cluster, 0, 0..5);
        set_room(&mut cluster, 1, 2 * VALUE);
        cluster.link(0, 1);
        cluster.run(3_600 * SECOND);
        assert!(is_behind(&cluster, 1) && cluster.status(0).counters.catch_ups <= 10);
        if clears {
            cluster.write(0, Write::Clear);
        } else {
            set_room(&mut cluster, 1, 6 * VALUE);
        }
        cluster.settle();
    }
}

#[test]
fn mem_16_the_tail_is_replayed_if_a_catch_up_does_not_fit_beside_the_old_values() {
    let mut cluster = Cluster::connected(vec![config(true); 2]);
    let write_all = |cluster: &mut Cluster| {
        (0..8).for_each(|key| _ = cluster.write(0, large(key, 200_000)));
        cluster.run(SECOND);
    };
    write_all(&mut cluster);
    set_room(&mut cluster, 1, 0);
    cluster.cut(0, 1);
    write_all(&mut cluster);
    cluster.link(0, 1);
    cluster.run(SECOND);
    cluster.settle();
}

#[test]
fn mem_16_two_full_replicas_merge_after_removals_on_both() {
    let mut cluster = Cluster::new(0, vec![config(true); 2]);
    for (at, keys) in [(0, 0..16), (1, 16..32)] {
        fill(&mut cluster, at, keys);
        restart(&mut cluster, at);
        set_room(&mut cluster, at, VALUE);
    }
    cluster.link(0, 1);
    cluster.run(60 * SECOND);
    assert!(is_behind(&cluster, 0) && is_behind(&cluster, 1));
    remove(&mut cluster, 0, 0..8);
    remove(&mut cluster, 1, 16..24);
    cluster.settle();
    assert_eq!(cluster.content(0).len(), 16);
}

#[test]
fn mem_17_entries_that_were_removed_elsewhere_take_no_room_from_writers() {
    let mut cluster = Cluster::connected(vec![config(true); 2]);
    fill(&mut cluster, 0, 0..30);
    cluster.run(SECOND);
    set_room(&mut cluster, 1, 0);
    cluster.cut(0, 1);
    cluster.write(0, Write::Clear);
    fill(&mut cluster, 0, 30..45);
    restart(&mut cluster, 0);
    cluster.link(0, 1);
    cluster.run(SECOND);
    assert!(is_behind(&cluster, 1));
    assert!(cluster.status(0).full_members.is_empty());
}

#[test]
fn mem_17_readers_that_are_behind_do_not_separate_the_others() {
    const COUNT: usize = 16;
    let mut cluster = Cluster::connected(vec![config(false); COUNT]);
    cluster.run(20 * SECOND);
    let neighbours = cluster.status(0).neighbours;
    let is_far = |at: &usize| neighbours.iter().all(|it| it.peer != cluster.peer(*at));
    let far = (1..COUNT).find(is_far).unwrap();
    for at in (1..COUNT).filter(|at| *at != far) {
        cluster.input(at, Input::ReadOnly(true));
        set_room(&mut cluster, at, 0);
    }
    cluster.write(0, large("key", 1));
    cluster.run(10 * SECOND);
    assert_eq!(cluster.content(far), cluster.content(0));
    assert!(cluster.status(0).full_members.is_empty());
}

#[test]
fn mem_18_a_slow_neighbour_keeps_no_old_values_on_a_full_replica() {
    let mut cluster = Cluster::new(0, vec![config(true); 2]);
    fill(&mut cluster, 0, 0..20);
    restart(&mut cluster, 0);
    set_rooms(&mut cluster, 0, MemoryRoom { growth: 0, rewrites: 20 * VALUE });
    cluster.link(0, 1);
    while cluster.status(0).counters.catch_ups == 0 {
        step(&mut cluster, |_| true);
    }
    for (keys, cancels) in [(0..5, false), (5..15, true)] {
        fill(&mut cluster, 0, keys);
        assert_eq!(cluster.hosts[0].closed.contains(&CloseCode::CANCELLED), cancels);
    }
    cluster.settle();
}

#[test]
fn mem_18_a_paused_catch_up_gives_its_room_back() {
    let mut cluster = Cluster::new(0, vec![config(true); 2]);
    fill(&mut cluster, 0, 0..10);
    restart(&mut cluster, 0);
    cluster.link(0, 1);
    while cluster.status(1).catch_up.is_none_or(|it| it.received < 3) {
        step(&mut cluster, |_| true);
    }
    cluster.cut(0, 1);
    for (room, is_kept) in [(10 * VALUE, true), (0, false)] {
        set_room(&mut cluster, 1, room);
        cluster.run(10 * SECOND);
        assert_eq!(cluster.status(1).catch_up.is_some(), is_kept);
    }
}

#[test]
fn mem_17_a_refill_stays_within_the_room_of_a_member_that_has_yet_to_merge_the_clear() {
    let mut cluster = behind_with_30_of_60(true, 12 * VALUE);
    cluster.write(0, Write::Clear);
    fill(&mut cluster, 0, 0..6);
    assert!(cluster.replica(0).unwrap().neighbours_memory().unwrap().capacity <= 12 * VALUE);
}

#[test]
fn mem_14_a_reader_leaves_its_node_room_for_rewrites() {
    let mut cluster = Cluster::connected([config(true), config(false)]);
    cluster.input(1, Input::ReadOnly(true));
    for key in 0..20 {
        let left = |values: u64| (values * VALUE).saturating_sub(held(&cluster, 1));
        let room = MemoryRoom { growth: left(10), rewrites: left(20) };
        set_rooms(&mut cluster, 1, room);
        fill(&mut cluster, 0, key..key + 1);
        cluster.run(SECOND);
    }
    assert_eq!(cluster.content(1).len(), 17);
}

#[test]
fn mem_35_only_a_reader_without_storage_drops_a_replica_that_was_mostly_removed() {
    for (is_durable, is_read_only) in [(false, true), (false, false), (true, true)] {
        let mut cluster = behind_with_30_of_60(is_durable, 0);
        cluster.input(1, Input::ReadOnly(is_read_only));
        remove(&mut cluster, 0, 1..46);
        cluster.run(3 * SECOND);
        assert_eq!(cluster.content(0).len(), 15);
        if is_durable || !is_read_only {
            assert_eq!(cluster.content(1).len(), 30);
        } else {
            cluster.settle();
        }
    }
}

#[test]
fn mem_35_a_reader_keeps_values_that_were_overwritten() {
    let mut cluster = behind_with_30_of_60(false, 0);
    let before = cluster.content(1).clone();
    fill(&mut cluster, 0, 0..16);
    remove(&mut cluster, 0, 16..60);
    cluster.run(60 * SECOND);
    assert_eq!(cluster.content(1), &before);
}

#[test]
fn mem_35_a_dropped_replica_is_not_refilled_by_an_outdated_member() {
    let mut cluster = Cluster::connected([config(true), config(false), config(true)]);
    cluster.input(1, Input::ReadOnly(true));
    fill(&mut cluster, 0, 0..30);
    cluster.run(SECOND);
    set_room(&mut cluster, 1, 0);
    cluster.write(0, Write::Clear);
    fill(&mut cluster, 0, 30..45);
    restart(&mut cluster, 0);
    cluster.link(0, 1);
    for _ in 0..5_000 {
        if !cluster.content(1).is_empty() {
            step(&mut cluster, |_| true);
        }
    }
    cluster.run_only(3 * SECOND, |to| to != 0);
    assert!(cluster.content(1).is_empty() && !cluster.status(1).synced);
    cluster.check_watched(1);
    cluster.settle();
}
