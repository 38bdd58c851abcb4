//! STORE-80 to STORE-84: a running node rewrites damaged files from memory.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use metrics::{Counter, Gauge, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit};
use mosaik::{
    GroupKey, backup,
    collections::{CollectionConfig, Map, eventual},
};
use mosaik_sim::Role;

use super::server::{BACKUP, Harm, RECORDS, Server};
use crate::common::counter::join;

/// The seconds within which a node checks a small data directory.
const CHECK: u64 = 62;

/// Damage to the snapshot, and to each part of a segment.
const HARMS: [(&str, Harm); 9] = [
    (".snap", Harm::Flip(30_000)),
    (".snap", Harm::Truncate(100)),
    (".snap", Harm::Remove),
    (".wal", Harm::Flip(20)),
    (".wal", Harm::Flip(4_100)),
    (".wal", Harm::ZeroBlock(RECORDS + 8_192)),
    (".wal", Harm::FlipLast),
    (".wal", Harm::Truncate(0)),
    (".wal", Harm::Remove),
];

/// Runs a test, and returns the value of `mosaik.storage.repairs`.
fn count_repairs(test: impl FnOnce()) -> u64 {
    let repairs = Repairs::default();
    metrics::with_local_recorder(&repairs, test);
    repairs.0.load(Relaxed)
}

fn back_up(server: &mut Server) -> Result<backup::Saved, backup::Error> {
    let network = server.network.clone();
    server.run(async move { network.backup(BACKUP).await })
}

#[test]
fn store_84_a_backup_repairs_what_it_meets_and_succeeds() {
    for (ending, harm) in HARMS {
        let mut server = Server::new();
        let orders = server.fill();
        server.harm(ending, harm);
        let saved =
            back_up(&mut server).unwrap_or_else(|error| panic!("{ending} {harm:?}: {error}"));
        assert!(saved.unconfirmed.is_empty(), "{ending} {harm:?}");
        server.cluster.wait(orders.insert(30, String::new())).expect("committed");
        server.cluster.crash(server.host);
        server.network = server.cluster.start(server.host);
        assert_eq!(server.count_orders(), 31, "{ending} {harm:?}");
    }
}

#[test]
fn store_84_the_backup_command_has_the_node_repair_an_open_group() {
    let mut server = Server::new();
    let orders = server.fill();
    server.harm(".snap", Harm::Flip(30_000));
    let output = server.backup_command().expect("saved");
    assert!(output.contains("has repaired"), "{output}");

    drop(orders);
    server.pass(5);
    server.harm(".snap", Harm::Flip(30_000));
    let output = server.backup_command().expect_err("the group is closed");
    assert!(output.contains("not open") && output.contains("is corrupt"), "{output}");
}

#[test]
fn store_87_a_failed_write_to_a_corrupt_store_keeps_the_state() {
    for (ending, harm) in [HARMS[0], HARMS[2], HARMS[3], HARMS[5], HARMS[6]] {
        let mut server = Server::new();
        let orders = server.fill();
        server.harm(ending, harm);
        let volume = server.cluster.world().volume(server.host);
        volume.set_copy_on_write(true);
        volume.set_capacity(Some(0));
        let _ = server.cluster.within(Duration::from_secs(3), orders.remove(&0));
        // There is room for the log, but not for a snapshot.
        volume.set_copy_on_write(false);
        volume.set_capacity(Some(volume.used() + 20_000));
        server.pass(15);
        server.cluster.wait(orders.remove(&0)).expect("committed");
        server.cluster.wait(orders.remove(&1)).expect("committed");
        assert_eq!(orders.len(), 28, "{ending} {harm:?}");

        volume.set_capacity(None);
        server.pass(25);
        server.cluster.crash(server.host);
        server.network = server.cluster.start(server.host);
        assert_eq!(server.count_orders(), 28, "{ending} {harm:?}");
        assert!(server.files(".damaged").is_empty(), "{ending} {harm:?}");
    }
}

#[test]
fn store_83_the_background_check_repairs_each_damage_once() {
    let repairs = count_repairs(|| {
        let mut server = Server::new();
        let _orders = server.fill();
        // The first check finds nothing.
        server.pass(CHECK);
        for (ending, harm) in [HARMS[5], HARMS[4], HARMS[2]] {
            server.harm(ending, harm);
            server.pass(CHECK);
        }
        server.restart();
        assert_eq!(server.count_orders(), 30);
    });
    assert_eq!(repairs, 3);
}

#[test]
fn store_82_the_key_the_labels_and_the_tombstones_are_rewritten() {
    let mut server = Server::new();
    let _orders = server.fill();
    let old = Map::<u32, u32>::new(&server.network, "old");
    server.cluster.wait(old.insert(1, 1)).expect("committed");
    server.cluster.wait(old.delete()).expect("deleted");
    server.pass(1);
    let harms = [
        ("/tombstones", Harm::Flip(40)),
        ("/key", Harm::Flip(3)),
        ("/key.pub", Harm::Remove),
        ("/group", Harm::Truncate(0)),
        ("/about", Harm::FlipLast),
        ("/schema", Harm::Remove),
    ];
    let mut before = Vec::new();
    for (name, harm) in harms {
        let path = server.files(name).pop().expect(name);
        before.push((server.read(&path), path));
        server.harm(name, harm);
    }
    server.pass(CHECK);
    for (bytes, path) in before {
        assert_eq!(server.read(&path), bytes, "{path:?}");
    }
}

#[test]
fn store_82_a_write_brings_back_a_deleted_active_segment() {
    let mut server = Server::new();
    let orders = server.fill();
    server.harm(".wal", Harm::Remove);
    server.cluster.wait(orders.insert(30, String::new())).expect("committed");
    server.restart();
    assert_eq!(server.count_orders(), 31);
}

#[test]
fn store_80_a_member_without_a_quorum_repairs_its_files() {
    let mut server = Server::new();
    let other = server.cluster.add_node(Role::Server, |builder| builder);
    let config = || CollectionConfig::default().with_founders(2);
    let theirs =
        Map::<u32, String>::new_with_config(&server.cluster.start(other), "orders", config());
    let orders = Map::<u32, String>::new_with_config(&server.network, "orders", config());
    server.cluster.wait(orders.when().online());
    drop(server.fill());
    server.cluster.wait_until(|| theirs.len() == 30);
    server.cluster.crash(other);
    server.harm(".snap", Harm::Flip(30_000));
    server.harm(".wal", Harm::FlipLast);
    server.pass(CHECK);
    server.restart();
    let orders = server.orders();
    server.cluster.wait_until(|| orders.try_len() == Ok(30));
    assert!(server.files(".damaged").is_empty());
}

#[test]
fn store_81_a_log_without_snapshots_is_rewritten() {
    let mut server = Server::new();
    let key = GroupKey::from_secret("counter");
    let counter = join(&server.network, key);
    for _ in 0..20 {
        server.cluster.wait(counter.execute(1)).expect("committed");
    }
    let last = counter.committed().0;
    server.harm(".wal", Harm::Flip(RECORDS + 600));
    back_up(&mut server).expect("saved");
    server.restart();
    let counter = join(&server.network, key);
    assert_eq!(server.cluster.wait(counter.execute(1)).expect("committed"), last + 1);
}

#[test]
fn store_80_an_eventual_collection_is_rewritten() {
    for (ending, harm) in
        [(".snap", Harm::FlipLast), (".wal", Harm::FlipLast), (".wal", Harm::Remove)]
    {
        let mut server = Server::new();
        let tags = eventual::Set::<u32>::new(&server.network, "tags");
        server.cluster.wait(tags.insert(1)).expect("stored");
        server.cluster.wait(tags.compact()).expect("compacted");
        server.cluster.wait(tags.insert(2)).expect("stored");
        server.harm(ending, harm);
        back_up(&mut server).unwrap_or_else(|error| panic!("{ending} {harm:?}: {error}"));
        server.cluster.wait(tags.insert(3)).expect("stored");
        server.restart();
        let tags = eventual::Set::<u32>::new(&server.network, "tags");
        server.cluster.wait(tags.when().loaded());
        assert_eq!(tags.len(), 3, "{ending} {harm:?}");
    }
}

/// A recorder that keeps only the counter of repairs.
#[derive(Default)]
struct Repairs(Arc<AtomicU64>);

impl Recorder for Repairs {
    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        if key.name() == "mosaik.storage.repairs" {
            Arc::clone(&self.0).into()
        } else {
            Counter::noop()
        }
    }

    fn register_gauge(&self, _: &Key, _: &Metadata<'_>) -> Gauge {
        Gauge::noop()
    }

    fn register_histogram(&self, _: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::noop()
    }

    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
}
