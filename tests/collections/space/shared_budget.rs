//! The collections on one volume share one budget (STORE-77, STORE-78).

use std::time::Duration;

use futures::future::join_all;
use mosaik::{
    Bytes,
    collections::{CollectionConfig, Map, eventual},
    driver::Network,
};
use mosaik_sim::{
    Cluster, DiskFault, Fault, HostId,
    disk::{DiskError, Habits},
};

use super::{KB, MB, Volume, fill, is_disk_full, pass, start, value};
use crate::common::simulated_nodes::{Nodes, modelled};

#[test]
fn small_collections_leave_a_large_one_room_to_compact() {
    let mut nodes = modelled(1);
    let (node, _volume) = start(&mut nodes, 8 * MB);
    let large = Map::<u32, Bytes>::new(&node, "large");
    let small = Map::<u32, Bytes>::new(&node, "small");
    let cache = eventual::Map::<u32, Bytes>::new(&node, "cache");
    for key in 0..25 {
        nodes.wait(large.insert(key, value(100 * KB))).expect("there is room");
    }
    for key in 0..8 {
        nodes.wait(small.insert(key, value(100 * KB))).expect("there is room");
    }
    let cached = fill(&mut nodes, |key| cache.insert(key, value(50 * KB)));
    assert!(cached > 4, "{cached} entries");
    assert!(is_disk_full(&nodes.wait(small.insert(8, value(KB)))));

    nodes.wait(large.compact()).expect("the largest snapshot fits");
    nodes.wait(small.compact()).expect("compacted");
    nodes.wait(cache.compact()).expect("compacted");
    for key in 0..4 {
        nodes.wait(large.remove(&key)).expect("removed");
    }
    pass(&mut nodes, 3);
    nodes.wait(large.insert(0, value(KB))).expect("there is room again");
    nodes.wait(small.insert(8, value(KB))).expect("there is room again");
    nodes.wait(cache.insert(cached, value(KB))).expect("there is room again");
}

/// Only one of these snapshots fits at a time, so the content can take more than half of the volume.
#[test]
fn snapshots_take_turns() {
    let mut nodes = modelled(2);
    let (node, volume) = start(&mut nodes, 100 * MB);
    let maps = ["a", "b", "c"].map(|name| Map::<u32, Bytes>::new(&node, name));
    for map in &maps {
        nodes.wait(map.extend((0..20).map(|key| (key, value(100 * KB))))).expect("there is room");
    }
    pass(&mut nodes, 1);
    volume.set_free(2_400 * KB);
    for map in &maps {
        nodes.wait(map.insert(20, value(KB))).expect("each snapshot fits");
    }
    // With a constant latency, the stores write in lockstep.
    let delay = (Duration::from_millis(5), Duration::from_millis(5));
    let habits = Habits { delay, ..Habits::default() };
    nodes.world().inject(Fault::Disk(HostId(0), DiskFault::Habits(habits)));
    for result in nodes.wait(join_all(maps.iter().map(|map| map.compact()))) {
        result.expect("compacted");
    }
    let files = volume.files.files();
    let snapshots = files.iter().filter(|path| path.extension().is_some_and(|end| end == "snap"));
    assert_eq!(snapshots.count(), maps.len());
}

/// The four maps of one member.
type Maps = [Map<u32, Bytes>; 4];

fn open_all(node: &Network) -> Maps {
    let config = || CollectionConfig::default().with_founders(3);
    ["a", "b", "c", "d"].map(|name| Map::new_with_config(node, name, config()))
}

fn make_redundant(nodes: &mut Cluster, maps: &Maps) {
    for map in maps {
        nodes.wait(map.when().online());
        nodes.wait(map.insert(0, value(1))).expect("committed");
        nodes.wait(map.admin().redundant());
    }
}

/// Overwrites the maps until their history together is larger than a volume.
fn write_history(nodes: &mut Cluster, maps: &Maps) {
    for map in maps {
        for _ in 0..60 {
            nodes.wait(map.insert(0, value(50 * KB))).expect("the others have room");
        }
        nodes.wait(map.compact()).expect("compacted");
    }
}

fn assert_catches_up_within_its_volume(
    nodes: &mut Cluster,
    late: &Maps,
    volume: &Volume,
    maps: &Maps,
) {
    let mut peak = 0;
    nodes.wait_until(|| {
        peak = peak.max(volume.used());
        assert!(peak < 1_500 * KB, "{peak} bytes for 200 kB of content");
        let is_current = |(late, map): (&Map<_, _>, &Map<_, _>)| {
            late.is_online() && late.version() == map.version()
        };
        late.iter().zip(maps).all(is_current)
    });
    for map in maps {
        nodes.wait(map.admin().redundant());
    }
}

/// GRP-111
#[test]
fn a_member_that_returns_does_not_store_the_history_of_every_collection() {
    let mut nodes = modelled(4);
    let servers = [(); 3].map(|()| start(&mut nodes, 3 * MB));
    let [maps, _second, absent] = servers.each_ref().map(|(node, _)| open_all(node));
    make_redundant(&mut nodes, &maps);
    drop(absent);
    pass(&mut nodes, 3);
    write_history(&mut nodes, &maps);

    let (node, volume) = &servers[2];
    assert_catches_up_within_its_volume(&mut nodes, &open_all(node), volume, &maps);
}

/// GRP-111, RAFT-20: the member stays connected, so its leaders go on sending entries.
#[test]
fn a_member_whose_disk_failed_does_not_store_the_history_of_every_collection() {
    let mut nodes = modelled(4);
    let servers = [(); 3].map(|()| start(&mut nodes, 3 * MB));
    let all = servers.each_ref().map(|(node, _)| open_all(node));
    make_redundant(&mut nodes, &all[0]);
    // A new leader would only probe the member.
    let follows = |host: &usize| {
        let id = Some(servers[*host].0.local().id());
        all[*host].iter().all(|map| map.admin().status().leader != id)
    };
    let late = (0..3).find(follows).expect("a member that leads no map");
    let maps = &all[(late + 1) % 3];
    nodes.world().inject(Fault::Disk(HostId(late), DiskFault::Fail(DiskError::Io)));
    for map in maps {
        nodes.wait(map.insert(0, value(2))).expect("the others have a quorum");
    }
    pass(&mut nodes, 3);
    write_history(&mut nodes, maps);

    nodes.world().inject(Fault::Disk(HostId(late), DiskFault::Mend));
    assert_catches_up_within_its_volume(&mut nodes, &all[late], &servers[late].1, maps);
}

/// The client has no disk, and the servers have not written to its collection for a while.
#[test]
fn an_idle_collection_tells_its_writers_of_the_budget() {
    let mut nodes = modelled(3);
    let config = || CollectionConfig::default().with_founders(2);
    let open = |node: &_, name| Map::<u32, Bytes>::new_with_config(node, name, config());
    let servers = [(); 2].map(|()| start(&mut nodes, 3 * MB));
    let maps = servers.each_ref().map(|(node, _)| (open(node, "large"), open(node, "idle")));
    let (large, idle) = &maps[0];
    nodes.wait(large.when().online());
    nodes.wait(idle.when().online());
    nodes.wait(idle.insert(0, value(KB))).expect("there is room");
    let client = nodes.start_node(|builder| builder).network;
    let remote = open(&client, "idle");
    nodes.wait(remote.when().online());
    pass(&mut nodes, 5);

    fill(&mut nodes, |key| large.insert(key, value(50 * KB)));
    assert!(is_disk_full(&nodes.wait(remote.insert(1, value(KB)))));
    nodes.wait(large.delete()).expect("deleted");
    pass(&mut nodes, 5);
    nodes.wait(remote.insert(1, value(KB))).expect("there is room again");
}
