//! Catch-ups that are interrupted, or larger than the limits of a replica.

use std::time::Duration;

use mosaik_proto::{
    eventual::{Input, Write},
    limits,
};

use super::{
    cluster::{Cluster, config},
    insert, large,
};
use crate::SECOND;

const MIB: u64 = 1 << 20;

/// Returns unconnected replicas, of which the first has 4 MiB that it wrote at once.
fn with_data(count: usize, durable: bool) -> Cluster {
    let mut cluster = Cluster::new(0, vec![config(durable); count]);
    let entry = |key: u32| (key.to_string().as_str().into(), vec![7; 16 << 10].into());
    cluster.write(0, Write::Extend((0..256).map(entry).collect()));
    cluster
}

/// Connects two replicas until `to` has received `bytes` more, or has all of `from`.
fn connect_for(cluster: &mut Cluster, from: usize, to: usize, bytes: u64) {
    let received = |cluster: &Cluster| cluster.status(to).counters.bytes_received;
    let (end, goal) = (received(cluster) + bytes, cluster.content(from).seen().clone());
    cluster.link(from, to);
    while received(cluster) < end && !cluster.content(to).seen().covers(&goal) {
        if cluster.deliver(|_| true).is_none() {
            cluster.wait(Duration::from_millis(5));
        }
    }
}

#[test]
fn evt_19_a_catch_up_continues_after_a_lost_connection_or_a_restart() {
    for restarts in [false, true] {
        let mut cluster = with_data(2, true);
        let mut progress = Vec::new();
        for session in 0..5 {
            assert!(cluster.content(1).get(&"100".into()).is_none(), "a part is shown");
            // Both sides keep writing, also to entries that have already arrived.
            cluster.write(0, Write::Remove(session.to_string().as_str().into()));
            cluster.write(1, insert(&format!("local {session}"), ""));
            connect_for(&mut cluster, 0, 1, MIB * 9 / 10);
            cluster.cut(0, 1);
            cluster.sync(1);
            if restarts {
                cluster.restart(1, cluster.hosts[1].disk.clone());
            }
            progress.extend(cluster.status(1).catch_up.map(|it| it.received));
        }
        assert!(progress.len() == 4 && progress.is_sorted(), "{progress:?}");
        assert_eq!(cluster.content(1).len(), 256 - 5 + 5);
        cluster.link(0, 1);
        cluster.settle();
    }
}

#[test]
fn evt_19_a_killed_replica_continues_from_its_last_checkpoint() {
    let mut cluster = with_data(2, true);
    connect_for(&mut cluster, 0, 1, 2 * MIB);
    cluster.wait(limits::EVENTUAL_PULL_STALL * 5);
    connect_for(&mut cluster, 0, 1, MIB);
    cluster.restart(1, cluster.hosts[1].disk.clone());
    let catch_up = cluster.status(1).catch_up.unwrap();
    assert!(catch_up.received >= 120 && catch_up.total == 256, "{catch_up:?}");
    connect_for(&mut cluster, 0, 1, 5 * MIB / 2);
    assert_eq!(cluster.content(1), cluster.content(0));
}

#[test]
fn evt_19_a_closing_replica_stores_its_progress() {
    let mut cluster = with_data(2, true);
    connect_for(&mut cluster, 0, 1, 3 * MIB);
    cluster.input(1, Input::CloseWithin(Duration::ZERO));
    cluster.restart(1, cluster.hosts[1].disk.clone());
    connect_for(&mut cluster, 0, 1, 3 * MIB / 2);
    assert_eq!(cluster.content(1), cluster.content(0));
}

#[test]
fn evt_19_another_member_continues_a_catch_up_that_has_stalled() {
    let mut cluster = with_data(3, false);
    connect_for(&mut cluster, 0, 1, 5 * MIB);
    connect_for(&mut cluster, 0, 2, 3 * MIB);
    cluster.link(1, 2);
    cluster.run_only(3 * SECOND, |to| to != 0);
    assert_eq!(cluster.content(2), cluster.content(0));
    assert!(cluster.status(2).counters.bytes_received < 9 * MIB / 2);
}

#[test]
fn evt_19_a_member_that_lacks_the_causes_of_staged_parts_starts_again() {
    let mut cluster = with_data(3, false);
    connect_for(&mut cluster, 0, 1, 5 * MIB);
    cluster.cut(0, 1);
    cluster.write(0, Write::Remove("0".into()));
    connect_for(&mut cluster, 0, 2, 3 * MIB);
    cluster.cut(0, 2);
    cluster.link(1, 2);
    cluster.run(3 * SECOND);
    assert_eq!(cluster.content(2), cluster.content(1), "the removal has not arrived whole");
}

#[test]
fn evt_18_a_replica_gets_a_content_far_above_its_limit() {
    let mut small = config(true);
    small.max_bytes = MIB;
    let mut cluster = Cluster::new(0, [config(false), small, config(false)]);
    (0..20).for_each(|key| _ = cluster.write(0, large(key, MIB as usize)));
    cluster.write(2, insert("other", ""));
    cluster.link(1, 2);
    cluster.link(0, 1);
    cluster.settle();
    assert!(cluster.status(1).counters.bytes_received < 21 * MIB);
    cluster.sync(1);
    cluster.restart(1, cluster.hosts[1].disk.clone());
    assert_eq!(cluster.content(1).len(), 21);
}
