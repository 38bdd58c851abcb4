//! Members of an eventual collection with unequal memory limits, in virtual time.

use std::{ops::Range, time::Duration};

use mosaik::{Bytes, collections::eventual, driver::Network};
use mosaik_sim::{Cluster, HostId, Role};

use super::{KB, pass, value};
use crate::{collections::closed::listed_groups, common::simulated_nodes::modelled};

/// Writes end at 20 values, and merges at 30.
const LIMIT: u64 = 4_000_000;

type Map = eventual::Map<u32, Bytes>;

fn start(nodes: &mut Cluster, role: Role, limit: u64) -> (HostId, Network) {
    let host = nodes.add_node(role, move |builder| builder.with_memory_limit(limit));
    (host, nodes.start(host))
}

#[track_caller]
fn fill(nodes: &mut Cluster, map: &Map, keys: Range<u32>) {
    for key in keys {
        nodes.wait(map.insert(key, value(100 * KB))).expect("there is room");
    }
}

/// MEM-04, MEM-14
#[test]
fn a_small_reader_falls_behind_and_limits_nobody() {
    let mut nodes = modelled(1);
    let (_, server) = start(&mut nodes, Role::Server, u64::MAX);
    let (_, client) = start(&mut nodes, Role::Client, LIMIT);
    let map = Map::new(&server, "map");
    let reader = Map::reader(&client, "map");
    nodes.wait(reader.when().synced());
    fill(&mut nodes, &map, 0..50);
    pass(&mut nodes, 3);
    assert!((20..=32).contains(&reader.len()), "{}", reader.len());
    for status in [map.status(), reader.status()] {
        assert_eq!(status.behind_for_memory, [client.local().id()]);
    }
    assert!(map.status().full_members.is_empty());
    let mut synced = reader.when().synced();
    assert!(nodes.within(Duration::from_secs(10), &mut synced).is_none());

    nodes.wait(map.remove_many(0..45)).expect("removed");
    nodes.wait(synced);
    assert_eq!(reader.len(), 5);
}

/// MEM-35
#[test]
fn a_full_reader_catches_up_after_its_entries_were_removed() {
    let mut nodes = modelled(1);
    let (_, server) = start(&mut nodes, Role::Server, u64::MAX);
    let (_, client) = start(&mut nodes, Role::Client, LIMIT);
    let map = Map::new(&server, "map");
    let reader = Map::reader(&client, "map");
    nodes.wait(reader.when().synced());
    fill(&mut nodes, &map, 0..50);
    nodes.wait(map.remove_many(0..38)).expect("removed");
    pass(&mut nodes, 5);
    assert!(reader.keys().eq(38..50));
    nodes.wait(reader.when().synced());
}

/// MEM-04
#[test]
fn a_writer_without_storage_limits_others_only_while_it_has_the_content() {
    for (values, is_behind) in [(25, false), (50, true)] {
        let mut nodes = modelled(1);
        let (_, server) = start(&mut nodes, Role::Server, u64::MAX);
        let map = Map::new(&server, "map");
        fill(&mut nodes, &map, 0..values);
        let (host, client) = start(&mut nodes, Role::Client, LIMIT);
        let _small = Map::new(&client, "map");
        pass(&mut nodes, 5);
        assert_eq!(map.status().full_members.is_empty(), is_behind);
        assert_eq!(nodes.wait(map.insert(values, value(1))).is_ok(), is_behind);
        nodes.crash(host);
        pass(&mut nodes, 30);
        fill(&mut nodes, &map, 100..101);
    }
}

/// MEM-14, MEM-16
#[test]
fn a_healed_partition_stays_within_the_limits_until_a_clear() {
    let mut nodes = modelled(1);
    let [(host, first), (_, second)] = [(); 2].map(|()| start(&mut nodes, Role::Server, LIMIT));
    let [left, right] = [&first, &second].map(|node| Map::new(node, "map"));
    nodes.wait(left.when().synced());
    let heal = nodes.isolate(host);
    pass(&mut nodes, 30);
    fill(&mut nodes, &left, 0..17);
    fill(&mut nodes, &right, 17..34);
    nodes.world().inject(heal);
    nodes.wait_until(|| left.status().behind_for_memory.len() == 2);
    pass(&mut nodes, 30);
    assert_eq!([left.len(), right.len()], [17; 2]);
    let listed = listed_groups(&mut nodes, host).remove(0);
    assert_eq!(listed.behind_for_memory, left.status().behind_for_memory);
    assert!(listed.warning.is_some_and(|text| text.contains("is behind")));

    nodes.crash(host);
    let left = Map::new(&nodes.start(host), "map");
    nodes.wait(left.when().loaded());
    assert!(left.keys().eq(0..17));
    let cleared = nodes.wait(left.clear()).expect("cleared");
    nodes.wait(right.when().reaches(cleared));
    nodes.wait_until(|| left.keys().eq(17..34));
    pass(&mut nodes, 1);
    nodes.wait(right.insert(0, value(KB))).expect("writes resume");
}
