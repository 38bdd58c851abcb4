//! `is_online()` and `Network::readiness`.

use std::time::Duration;

use mosaik::collections::{CollectionConfig, Map, Store};
use mosaik_sim::Fault;

use crate::collections::simulated_nodes::Nodes;

#[test]
fn a_node_is_ready_while_all_its_groups_are_online() {
    let mut nodes = Nodes::new(1);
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
    nodes.until(|| reasons().is_empty());

    // The loss of one voter leaves the others ready.
    nodes.0.inject(Fault::Crash(b.host));
    nodes.0.run_for(Duration::from_secs(10)).expect("no violation");
    assert!(map.is_online() && reasons().is_empty());

    let paths = vec![(a.host, c.host), (c.host, a.host)];
    nodes.0.inject(Fault::Cut(paths.clone()));
    nodes
        .until(|| reasons().iter().any(|it| it.contains("\"config\"") && it.contains("no quorum")));
    assert!(!map.is_online() && !map.admin().is_online());
    nodes.0.inject(Fault::Mend(paths));
    nodes.until(|| reasons().is_empty());
    nodes.wait(map.insert(1, 1)).expect("a ready node serves writes");

    let stopped = a.network.shutdown();
    assert_eq!(reasons(), ["the node is shutting down"]);
    nodes.wait(stopped);
    assert_eq!(reasons(), ["the node has shut down"]);
}

#[test]
fn closing_a_collection_leaves_the_node_ready() {
    let mut nodes = Nodes::new(2);
    let [(a, map), _b, _c] = nodes.voters(|it| it);
    drop::<Map<u32, u32>>(map);
    while !a.network.groups().admins().is_empty() {
        assert_eq!(a.network.readiness(), Ok(()));
        nodes.0.run_for(Duration::from_micros(500)).expect("no violation");
    }
}
