//! STORE-85, STORE-86: a forced recovery continues from the intact prefix of a corrupt store.

use std::time::Duration;

use mosaik::{
    backup,
    collections::{Store, eventual},
};

use super::server::{DATA, Harm, RECORDS, Server};
use crate::common::simulated_nodes::Nodes as _;

/// Returns a stopped server whose 30 orders are damaged.
fn damaged(ending: &str, harm: Harm) -> Server {
    let mut server = Server::new();
    drop(server.fill());
    server.cluster.stop(server.host);
    server.harm(ending, harm);
    server
}

#[test]
fn store_85_a_stopped_node_keeps_what_precedes_the_damage() {
    let cases = [
        (Harm::FlipLast, 29, "at least 1 log entry"),
        (Harm::Flip(RECORDS + 10_000), 23, "at least 7 log entries"),
        (Harm::Truncate(RECORDS + 10_000), 23, "at least 7 log entries"),
        (Harm::Remove, 20, "ones are lost"),
        (Harm::Flip(4_200), 30, "any later ones are lost"),
        (Harm::Flip(20), 30, "any later ones are lost"),
    ];
    for (harm, kept, lost) in cases {
        let mut server = damaged(".wal", harm);
        let output = server.recover_command().expect("recovered");
        assert!(output.contains("is corrupt") && output.contains(lost), "{harm:?}: {output}");
        assert_eq!(server.files(".snap").len(), 2, "the old files are kept");
        server.network = server.cluster.start(server.host);
        assert_eq!(server.count_orders(), kept, "{harm:?}");
    }
}

#[test]
fn store_26_the_prefix_of_a_corrupt_store_keeps_its_schema() {
    let mut server = damaged(".wal", Harm::FlipLast);
    let path = server.files("/schema").pop().expect("a schema");
    let schema = server.read(&path);
    server.recover_command().expect("recovered");
    assert_eq!(server.files("/schema").len(), 2, "the old files are kept");
    assert_eq!(server.read(&path), schema);
}

#[test]
fn store_86_a_running_node_waits_until_it_is_told_to_recover() {
    let mut server = damaged(".wal", Harm::FlipLast);
    server.network = server.cluster.start(server.host);
    let orders = server.orders();
    server.cluster.assert_pending(Duration::from_secs(90), orders.when().online());
    assert!(orders.try_len().is_err());

    let output = server.recover_command().expect("recovered");
    assert!(output.contains("at least 1 log entry"), "{output}");
    assert_eq!(server.count_orders(), 29);
    assert_eq!(server.files(".damaged").len(), 2, "the old files are kept");
    server.cluster.wait(orders.insert(40, String::new())).expect("committed");
    server.restart();
    assert_eq!(server.count_orders(), 30);
}

#[test]
fn store_86_offsets_do_not_repeat_after_either_kind_of_recovery() {
    for is_running in [true, false] {
        let mut server = Server::new();
        let store = Store::new(&server.network, "shop");
        let log = server.cluster.wait(store.log::<u32>("events")).expect("opened");
        server.cluster.wait(log.append(1)).expect("committed");
        let lost = server.cluster.wait(log.append(2)).expect("committed");
        server.cluster.stop(server.host);
        server.harm(".wal", Harm::FlipLast);

        server.network = server.cluster.start(server.host);
        let mut store = Store::new(&server.network, "shop");
        server.pass(5);
        if is_running {
            server.cluster.wait(store.admin().recover([])).expect("recovered");
        } else {
            server.cluster.stop(server.host);
            let recovered = server.run(async { backup::force_new_cluster(DATA, None, drop) });
            assert_eq!(recovered.expect("recovered").prefixes.len(), 1);
            server.network = server.cluster.start(server.host);
            store = Store::new(&server.network, "shop");
        }
        let log = server.cluster.wait(store.log::<u32>("events")).expect("opened");
        assert!(server.cluster.wait(log.append(3)).expect("committed") > lost);
        assert_eq!(log.len(), 2);
    }
}

#[test]
fn store_85_nothing_is_offered_without_the_snapshot() {
    let mut server = damaged(".snap", Harm::Flip(30_000));
    assert_eq!(server.run(async { backup::prefixes(DATA) }).expect("readable"), []);
    let output = server.recover_command().expect_err("nothing is left");
    assert!(output.contains("restore a backup"), "{output}");
}

#[test]
fn store_85_a_complete_log_replaces_a_corrupt_snapshot() {
    let mut server = Server::new();
    let orders = server.orders();
    server.cluster.wait(orders.insert(1, String::new())).expect("committed");
    server.cluster.wait(orders.compact()).expect("compacted");
    server.cluster.wait(orders.insert(2, String::new())).expect("committed");
    server.cluster.stop(server.host);
    server.harm(".snap", Harm::FlipLast);
    server.recover_command().expect("recovered");
    server.network = server.cluster.start(server.host);
    assert_eq!(server.count_orders(), 2);
}

#[test]
fn store_85_an_eventual_collection_gets_its_prefix_back() {
    let mut server = Server::new();
    let open = |server: &mut Server| {
        let tags = eventual::Set::<u32>::new(&server.network, "tags");
        server.cluster.wait(tags.when().loaded());
        tags
    };
    let tags = open(&mut server);
    for tag in 0..3 {
        server.cluster.wait(tags.insert(tag)).expect("stored");
    }
    server.cluster.stop(server.host);
    server.harm(".wal", Harm::FlipLast);
    server.network = server.cluster.start(server.host);
    assert!(open(&mut server).is_empty());

    server.cluster.stop(server.host);
    server.recover_command().expect("recovered");
    server.network = server.cluster.start(server.host);
    assert_eq!(open(&mut server).len(), 2);
}
