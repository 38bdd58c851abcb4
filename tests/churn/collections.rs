//! Collections, their handles and watchers, and singletons.

use futures::{FutureExt as _, StreamExt as _};
use mosaik::driver::Network;
use mosaik::{
    GroupKey,
    collections::{CollectionConfig, Map, Store, eventual},
};

use super::{row::Operation, site::Site};
use crate::common::simulated_nodes::Nodes as _;

/// Watchers and conditions that are dropped while they wait.
pub(super) fn watchers(site: &mut Site) -> Operation {
    let node = site.node();
    let (map, merged) = (Map::new(&node, "map"), eventual::Map::<u8, u8>::new(&node, "map"));
    site.cluster.wait(map.insert(0_u8, 0_u8)).expect("committed");
    site.cluster.wait(map.when().online());
    Box::new(move |site, _| {
        let (mut changes, mut merges) = (map.changes(), merged.changes());
        while changes.next().now_or_never().is_some() || merges.next().now_or_never().is_some() {}
        assert!(map.when().offline().now_or_never().is_none());
        assert!(merged.when().updated().now_or_never().is_none());
        assert!(node.discovery().catalog_changed().now_or_never().is_none());
        site.cluster.wait(map.sync()).expect("online");
    })
}

/// Collections without writes. One with writes outlasts its handles, until it is [`deleted`].
pub(super) fn replicated(site: &mut Site) -> Operation {
    let nodes = [site.node(), site.node()];
    Box::new(move |site, number| {
        let maps = nodes.each_ref().map(|node| Map::<u8, u8>::new(node, format!("map {number}")));
        for map in &maps {
            site.cluster.wait(map.when().online());
        }
    })
}

/// Collections that are emptied. The last replica with entries outlasts its handles (EVT-46).
pub(super) fn eventual(site: &mut Site) -> Operation {
    let nodes = [site.node(), site.node()];
    Box::new(move |site, number| {
        let [one, other] = nodes
            .each_ref()
            .map(|node| eventual::Map::<u8, u8>::new(node, format!("map {number}")));
        site.cluster.wait(one.insert(0, 0)).expect("written");
        site.cluster.wait_until(|| matches!(other.try_get(&0), Ok(Some(_))));
        site.cluster.wait(other.remove(&0)).expect("written");
        site.cluster.wait_until(|| one.is_empty());
    })
}

/// A durable member that leaves and rejoins as a reader, beside one that stays.
pub(super) fn reopened(site: &mut Site) -> Operation {
    let nodes = [site.durable_node(), site.durable_node()];
    let map = Map::<u8, u8>::new(&nodes[0], "map");
    site.cluster.wait(map.insert(0, 0)).expect("committed");
    Box::new(move |site, _| {
        let reader = Map::<u8, u8>::reader(&nodes[1], "map");
        site.cluster.wait(reader.when().online());
        assert_eq!(reader.get(&0), map.get(&0));
        drop(reader);
        site.cluster.pass(std::time::Duration::from_millis(500));
    })
}

pub(super) fn singletons(site: &mut Site) -> Operation {
    let nodes = [site.node(), site.node()];
    Box::new(move |site, number| {
        let key = GroupKey::from_secret(format!("task {number}"));
        let runs = nodes.each_ref().map(|node| node.groups().singleton(key, async |_| ()));
        assert_eq!(site.cluster.wait(futures::future::join_all(runs)), [Some(()); 2]);
    })
}

/// Parts that are read but never written.
pub(super) fn store_parts(site: &mut Site) -> Operation {
    let node = site.node();
    let store = <Store>::new(&node, "store");
    Box::new(move |site, number| {
        let _node = &node;
        let map = store.map::<u8, u8>(format!("map {number}"));
        site.cluster.wait(map.sync()).expect("online");
        assert_eq!(map.get(&0), None);
    })
}

pub(super) fn emptied_parts(site: &mut Site) -> Operation {
    let node = site.node();
    let store = <Store>::new(&node, "store");
    Box::new(move |site, number| {
        let _node = &node;
        let map = store.map::<u8, String>(format!("map {number}"));
        site.cluster.wait(map.insert(0, "x".repeat(20_000))).expect("committed");
        site.cluster.wait(map.clear()).expect("committed");
    })
}

pub(super) fn deleted_parts(site: &mut Site) -> Operation {
    let node = site.durable_node();
    let store = <Store>::new(&node, "store");
    Box::new(move |site, number| {
        let _node = &node;
        let map = store.map::<u8, String>(format!("map {number}"));
        site.cluster.wait(map.insert(0, "x".repeat(4_000))).expect("committed");
        site.cluster.wait(map.delete()).expect("deleted");
    })
}

/// The nodes are in memory, because a deletion removes files only from a real data directory.
pub(super) fn deleted(site: &mut Site) -> Operation {
    let nodes = [site.node(), site.node()];
    Box::new(move |site, number| {
        let open = |node: &Network| {
            let config = CollectionConfig::default().with_founders(2);
            Map::<u8, u8>::new_with_config(node, format!("map {number}"), config)
        };
        let [one, other] = nodes.each_ref().map(open);
        site.cluster.wait(one.insert(0, 0)).expect("committed");
        site.cluster.wait(one.delete()).expect("deleted");
        site.cluster.wait(other.when().deleted());
    })
}
