//! Measures what histories, backlogs and tails take together. Runs in virtual time.

use std::time::Duration;

use futures::{FutureExt, StreamExt, future::join_all};
use mosaik::{
    Bytes,
    collections::{Change, CollectionConfig, Map, Store, eventual},
    driver::Network,
};
use mosaik_sim::{Cluster, Role};
use mosaik_testkit::{alone::in_own_process, memory::Memory};

use super::MIB;
use crate::common::simulated_nodes::{Nodes, modelled};

const LIMIT: usize = 12 * MIB;

/// Starts a node without a disk, because a simulated one is part of the heap.
fn start(limit: u64) -> (Cluster, Network) {
    let mut nodes = modelled(1);
    let host = nodes.add_node(Role::Client, move |node| node.with_memory_limit(limit));
    let node = nodes.start(host);
    (nodes, node)
}

fn value(bytes: usize) -> Bytes {
    vec![7; bytes].into()
}

/// Defines a test that overwrites a value in each of many maps, whose watchers do not read.
macro_rules! many_maps {
    ($name:ident, $reset:path, $open:expr) => {
        /// MEM-25, MEM-28
        #[test]
        fn $name() {
            if !in_own_process(module_path!(), stringify!($name)) {
                return;
            }
            let (mut nodes, node) = start(LIMIT as u64);
            let maps = Vec::from_iter((0..12).map(|n| $open(&node, format!("map-{n}").as_str())));
            nodes.wait(join_all(maps.iter().map(|map| map.insert(0, value(1)))));
            let mut stuck = Vec::from_iter(maps.iter().map(|map| map.changes()));
            let mut prompt = maps[0].changes();
            let before = Memory::now().heap;
            for round in 0..40 {
                for map in &maps {
                    nodes.wait(map.insert(0, value(30_000 + round))).expect("it fits");
                }
                assert!(!matches!(nodes.wait(prompt.next()), Some($reset { .. })));
                // These writes take no virtual time, but the snapshots that free a log do.
                nodes.pass(Duration::from_millis(10));
                let growth = Memory::now().heap - before;
                assert!(growth < LIMIT, "{growth} bytes in round {round}");
            }
            assert!(matches!(nodes.wait(stuck[0].next()), Some($reset { .. })));
        }
    };
}

many_maps!(standalone_maps_share_a_budget, Change::Reset, Map::<u8, Bytes>::new);
many_maps!(eventual_maps_share_a_budget, eventual::Change::Reset, eventual::Map::<u8, Bytes>::new);
many_maps!(the_maps_of_a_store_share_a_budget, Change::Reset, |node, name| {
    <Store>::new(node, "store").map::<u8, Bytes>(name)
});

#[test]
fn mem_29_watchers_share_the_changes_of_a_large_version() {
    if !in_own_process(module_path!(), "mem_29_watchers_share_the_changes_of_a_large_version") {
        return;
    }
    let (mut nodes, node) = start(u64::MAX);
    let map = Map::<u32, Bytes>::new(&node, "map");
    for from in [0, 300] {
        nodes.wait(map.extend((from..from + 300).map(|key| (key, value(10_000))))).unwrap();
    }
    let mut watchers = Vec::from_iter((0..4).map(|_| map.changes()));
    assert!(watchers.iter_mut().all(|watcher| watcher.next().now_or_never().is_none()));
    nodes.wait(map.clear()).unwrap();
    nodes.pass(Duration::from_secs(1));
    let before = Memory::now().heap;
    for watcher in &mut watchers {
        assert!(matches!(nodes.wait(watcher.next()), Some(Change::Removed { .. })));
    }
    assert!(Memory::now().heap < before + MIB);
    for watcher in watchers {
        assert_eq!(nodes.wait(watcher.by_version().next()).map(|rest| rest.len()), Some(599));
    }
}

#[test]
fn mem_29_a_watcher_that_stays_one_large_write_behind_is_not_reset() {
    for limit in [1 << 30, u64::MAX] {
        let (mut nodes, node) = start(limit);
        let map = Map::<u32, Bytes>::new(&node, "map");
        nodes.wait(map.when().online());
        let mut watcher = map.changes();
        for (from, read) in [(0, 1), (300, 300), (600, 599)] {
            nodes.wait(map.extend((from..from + 300).map(|key| (key, value(10_000))))).unwrap();
            for _ in 0..read {
                assert!(matches!(nodes.wait(watcher.next()), Some(Change::Inserted { .. })));
            }
        }
    }
}

#[test]
fn mem_29_the_backlog_of_an_idle_collection_yields_to_the_content_of_another() {
    let (mut nodes, node) = start(8 * MIB as u64);
    let idle = Map::<u32, Bytes>::new(&node, "idle");
    nodes.wait(idle.insert(0, value(1))).unwrap();
    let mut stuck = idle.changes().with_backlog(LIMIT);
    nodes.wait(idle.extend((0..10).map(|key| (key, value(10_000))))).unwrap();
    for round in 0..30 {
        nodes.wait(idle.insert(0, value(100_000 - round))).unwrap();
    }
    assert!(matches!(nodes.wait(stuck.next()), Some(Change::Updated { .. })));
    let other = eventual::Map::<u32, Bytes>::new(&node, "other");
    for key in 0..30 {
        nodes.wait(other.insert(key, value(100_000))).expect("the backlog takes no room");
    }
    // The rest of the version that it has begun is gone too.
    let next = nodes.wait(stuck.by_version().next()).unwrap();
    assert!(matches!(&next[..], [Change::Reset { entries, .. }] if entries.len() == 10));
}

#[test]
fn mem_28_a_member_catches_up_although_the_tails_were_evicted() {
    let mut nodes = modelled(1);
    let hosts =
        [(); 3].map(|()| nodes.add_node(Role::Server, |node| node.with_memory_limit(MIB as u64)));
    let open = |node: Network| {
        let config = || CollectionConfig::default().with_founders(3);
        let maps = ["a", "b", "c", "d"]
            .map(|name| Map::<u8, Bytes>::new_with_config(&node, name, config()));
        (node, maps)
    };
    let members = hosts.map(|host| open(nodes.start(host)));
    let (_, maps) = &members[0];
    for round in 0..30 {
        for map in maps {
            nodes.wait(map.insert(0, value(20_000 - round))).expect("it fits");
            if round == 10 {
                nodes.wait(map.compact()).expect("compacted");
            }
        }
        if round == 15 {
            nodes.crash(hosts[2]);
        }
    }
    let (_node, maps) = open(nodes.start(hosts[2]));
    for map in maps {
        nodes.wait(map.when().online());
        nodes.wait(map.sync()).expect("synced");
        assert_eq!(map.get(&0), Some(value(20_000 - 29)));
    }
}
