//! Records and snapshots of a durable replica.

use mosaik_proto::{
    eventual::{Input, WriteError},
    limits,
};

use super::{
    cluster::{Cluster, config},
    insert, large,
};

/// Asserts that a replica restarts from its disk with the content that it has now.
fn assert_reloads(cluster: &mut Cluster, at: usize) {
    let content = cluster.content(at).clone();
    cluster.restart(at, cluster.hosts[at].disk.clone());
    assert_eq!(cluster.content(at), &content);
}

#[test]
fn evt_20_the_log_is_compacted_when_it_outgrows_the_content() {
    let mut durable = config(true);
    durable.snapshot_after = 1_000;
    let mut cluster = Cluster::new(0, [durable]);
    for value in 0..500 {
        cluster.write(0, insert("key", &value.to_string()));
        assert!(cluster.status(0).unsynced_bytes > 0);
        cluster.sync(0);
        assert_eq!(cluster.status(0).unsynced_bytes, 0);
    }
    let tasks = cluster.hosts[0].disk.tasks.iter().rev();
    let log = tasks.take_while(|(.., snapshot)| !snapshot).map(|(_, bytes, _)| bytes.len());
    assert!(log.sum::<usize>() <= 1_000);
    assert_reloads(&mut cluster, 0);
}

#[test]
fn evt_21_a_stalled_disk_gets_a_snapshot_in_place_of_a_long_queue() {
    let mut cluster = Cluster::new(0, [config(true)]);
    (0..limits::STORE_TASKS / 2 + 10).for_each(|key| _ = cluster.write(0, large(key % 50, 0)));
    let (queued, ticket) = (cluster.hosts[0].disk.tasks.len(), cluster.hosts[0].ticket);
    assert_eq!(queued, limits::STORE_TASKS / 2);
    cluster.sync(0);
    let [(covering, _, true)] = cluster.hosts[0].disk.tasks[queued..] else {
        panic!("no snapshot")
    };
    assert!(covering >= ticket && cluster.status(0).unsynced_bytes > 0);
    assert_reloads(&mut cluster, 0);
}

#[test]
fn evt_21_a_failed_disk_stops_local_writes_but_not_merging() {
    let mut cluster = Cluster::connected([config(true), config(false)]);
    cluster.cut(0, 1);
    cluster.input(0, Input::StoreFailed);
    let (size, limit) = (limits::COMMAND_BYTES - 1, limits::STORE_BACKLOG_BYTES);
    (0..=limit / size - 1).for_each(|_| _ = cluster.write(0, large("a", size)));
    assert_eq!(cluster.try_write(0, insert("b", "")), Err(WriteError::Backlog));
    cluster.write(1, insert("remote", ""));
    cluster.link(0, 1);
    while cluster.content(0).len() < 2 {
        cluster.deliver(|_| true).unwrap();
    }
    assert!(cluster.hosts[0].disk.tasks.is_empty());
    cluster.input(0, Input::StoreReady);
    cluster.sync(0);
    cluster.write(0, insert("a", "small"));
    assert_reloads(&mut cluster, 0);
}
