//! `is_online()` and `Network::readiness`.

use std::time::Duration;

use mosaik::collections::{CollectionConfig, Map, Store};
use mosaik_proto::limits;
use mosaik_sim::{Fault, Role};

use crate::common::simulated_nodes::{Nodes, modelled};

#[test]
fn a_node_is_ready_while_all_its_groups_are_online() {
    let mut nodes = modelled(1);
    let [(a, map), (b, _on_b), (c, _on_c)] = nodes.voters(|it| it);
    let reasons = || a.network.readiness().err().map(|why| why.reasons).unwrap_or_default();
    assert!(map.is_online() && map.admin().is_online() && reasons().is_empty());

    let config = CollectionConfig::default().with_founders(2);
    let store = <Store>::writer_with_config(&a.network, "shop", config);
    assert!(!store.is_online());
    assert!(
        matches!(&reasons()[..], [why] if why.starts_with("group \"shop\"#")),
        "{:?}",
        reasons()
    );
    drop(store);
    nodes.wait_until(|| reasons().is_empty());

    // The loss of one voter leaves the others ready.
    nodes.world().inject(Fault::Crash(b.host));
    nodes.pass(Duration::from_secs(10));
    assert!(map.is_online() && reasons().is_empty());

    let paths = vec![(a.host, c.host), (c.host, a.host)];
    nodes.world().inject(Fault::Cut(paths.clone()));
    nodes.wait_until(|| {
        reasons().iter().any(|it| it.contains("\"config\"") && it.contains("no quorum"))
    });
    assert!(!map.is_online() && !map.admin().is_online());
    nodes.world().inject(Fault::Mend(paths));
    nodes.wait_until(|| reasons().is_empty());
    nodes.wait(map.insert(1, 1)).expect("a ready node serves writes");

    let stopped = a.network.shutdown();
    assert_eq!(reasons(), ["the node is shutting down"]);
    nodes.wait(stopped);
    assert_eq!(reasons(), ["the node has shut down"]);
}

#[test]
fn closing_a_collection_leaves_the_node_ready() {
    let mut nodes = modelled(2);
    let [(a, map), _b, _c] = nodes.voters(|it| it);
    drop::<Map<u32, u32>>(map);
    while !a.network.groups().admins().is_empty() {
        assert_eq!(a.network.readiness(), Ok(()));
        nodes.pass(Duration::from_micros(500));
    }
}

#[test]
fn a_stored_group_counts_until_it_is_online_or_turns_out_to_be_unused() {
    for opens in [true, false] {
        let mut nodes = modelled(3);
        let other = nodes.start_node(|it| it);
        let served = Map::<u32, u32>::new(&other.network, "config");
        nodes.wait(served.insert(0, 0)).expect("committed");
        let host = nodes.add_node(Role::Server, |builder| builder);
        let stored = Map::<u32, u32>::new(&nodes.start(host), "config");
        // The host stops before it is loaded, and so before it votes.
        nodes.wait_until(|| stored.version() >= served.version());
        nodes.stop(host);
        nodes.wait(served.insert(1, 1)).expect("committed");

        let node = nodes.start(host);
        nodes.pass(limits::OPEN_GRACE / 2);
        let why = node.readiness().expect_err("not opened").to_string();
        assert!(why.contains("has not opened it"), "{why}");
        let map = opens.then(|| Map::<u32, u32>::new(&node, "config"));
        let start = nodes.now();
        nodes.wait_until(|| node.readiness().is_ok());
        assert_eq!(nodes.now().since(start) < limits::OPEN_GRACE / 4, opens);
        assert!(map.is_none_or(|map| map.get(&1) == Some(1)));
    }
}
