//! Deleting a collection that has a group to itself, in the simulator.

use std::{array, time::Duration};

use futures::{FutureExt, StreamExt};
use mosaik::{
    collections::{Change, Error, Store},
    groups::OperatorError,
};
use mosaik_sim::{Cluster, DiskFault, Fault, HostId, Role, disk::Habits};

use super::hosts::{Hosts, Numbers, start_hosts};
use crate::common::simulated_nodes::Nodes;

fn filled(hosts: &mut Cluster) -> [Numbers; 3] {
    let maps = array::from_fn(|at| Numbers::new(&hosts.node_at(at), "job"));
    hosts.fill(&maps);
    maps
}

#[test]
fn grp_115_every_handle_and_watch_ends_and_the_name_starts_empty() {
    for (seed, role) in [(1, Role::Server), (2, Role::Client)] {
        let mut hosts = start_hosts(seed, 4, role);
        let (maps, reader) = (filled(&mut hosts), Numbers::reader(&hosts.node_at(3), "job"));
        hosts.wait(reader.when().online());
        assert_eq!(hosts.wait(reader.admin().delete_group()), Err(OperatorError::ReadOnly));
        let (watches, version) = (maps.each_ref().map(Numbers::changes), maps[0].version());
        let follows =
            |at: &usize| maps[*at].admin().status().leader != Some(hosts.node_at(*at).local().id());
        let follower = (0..3).find(follows).unwrap();
        hosts.delete(&maps[follower]);
        maps.iter().for_each(|map| hosts.assert_deleted(map));
        watches.into_iter().for_each(|changes| hosts.assert_ends(changes));
        hosts.wait(reader.when().deleted());
        assert!((0..4).all(|at| hosts.node_at(at).groups().admins().is_empty()));

        let new = Numbers::new(&hosts.node_at(1), "job");
        hosts.wait(new.insert(2, 2)).expect("committed");
        hosts.wait(new.insert(3, 3)).expect("committed");
        maps.iter().for_each(|map| hosts.assert_deleted(map));
        assert_eq!(hosts.keys(&Numbers::new(&hosts.node_at(2), "job")), [2, 3]);
        let mut resumed = new.changes_since(version);
        let first = hosts.wait(async move { resumed.next().await });
        assert!(
            matches!(first, Some(Change::Reset { .. })),
            "a stored version is stale: {first:?}"
        );
    }
}

#[test]
fn grp_119_a_member_that_was_down_neither_delays_the_next_generation_nor_revives_the_last() {
    for (seed, reused) in [(3, true), (4, false)] {
        let mut hosts = start_hosts(seed, 3, Role::Server);
        let maps = filled(&mut hosts);
        hosts.crash(HostId(2));
        hosts.delete(&maps[0]);
        hosts.assert_deleted(&maps[1]);
        // The tombstones have to come from the disks.
        for at in 0..2 {
            hosts.crash(HostId(at));
        }
        let (node, _) = (hosts.start(HostId(0)), hosts.start(HostId(1)));
        let new = reused.then(|| Numbers::new(&node, "job"));
        new.iter().for_each(|new| _ = hosts.wait(new.insert(2, 2)).expect("committed"));
        let returned = Numbers::new(&hosts.start(HostId(2)), "job");
        assert_eq!(hosts.keys(&returned), Vec::from_iter(reused.then_some(2)));
    }
}

#[test]
fn grp_119_the_record_of_a_crashed_member_does_not_delay_the_next_generation() {
    let mut hosts = start_hosts(5, 3, Role::Server);
    let maps = filled(&mut hosts);
    hosts.crash(HostId(2));
    hosts.delete(&maps[0]);
    let (start, new) = (hosts.now(), Numbers::new(&hosts.node_at(0), "job"));
    hosts.wait(new.insert(2, 2)).expect("committed");
    assert!(hosts.now().since(start) < Duration::from_secs(5));
}

#[test]
fn grp_117_a_member_that_was_cut_off_learns_of_the_deletion_and_its_writes_fail() {
    for (seed, role) in [(6, Role::Server), (7, Role::Client)] {
        let mut hosts = start_hosts(seed, 3, role);
        let maps = filled(&mut hosts);
        hosts.isolate(HostId(2));
        hosts.pass(Duration::from_secs(20));
        let alone = hosts.wait(maps[2].admin().delete_group());
        assert_eq!(alone, Err(OperatorError::NoQuorum));
        let write = maps[2].insert(7, 7);
        hosts.delete(&maps[0]);
        let new = Numbers::new(&hosts.node_at(0), "job");
        hosts.wait(new.insert(2, 2)).expect("committed");
        hosts.world().inject(Fault::Calm);
        assert!(matches!(hosts.wait(write), Err(Error::Deleted(_))));
        hosts.assert_deleted(&maps[2]);
        assert_eq!(hosts.keys(&Numbers::new(&hosts.node_at(2), "job")), [2]);
    }
}

#[test]
fn deleting_a_store_ends_its_collections_and_no_other() {
    let mut hosts = start_hosts(8, 1, Role::Server);
    let node = hosts.node_at(0);
    // The same key, but another group.
    let (store, other) = (<Store>::new(&node, "job"), Numbers::new(&node, "job"));
    let map: Numbers = store.map("rows");
    for map in [&map, &other] {
        hosts.wait(map.insert(1, 1)).expect("committed");
    }
    let changes = map.changes();
    hosts.wait(store.delete()).expect("deleted");
    hosts.assert_deleted(&map);
    hosts.assert_ends(changes);
    assert_eq!(hosts.keys(&other), [1]);
    assert_eq!(hosts.keys(&<Store>::new(&node, "job").map("rows")), [0; 0]);
}

/// STORE-56: all members lose power at the same moment, at each step of a deletion.
#[test]
fn a_power_failure_leaves_the_collection_on_all_members_or_on_none() {
    let mut outcomes = Vec::new();
    for step in 0.. {
        let mut hosts = start_hosts(step, 3, Role::Server);
        let maps = filled(&mut hosts);
        let habits =
            Habits { delay: (Duration::ZERO, Duration::from_millis(20)), ..Habits::default() };
        (0..3).for_each(|at| {
            hosts.world().inject(Fault::Disk(HostId(at), DiskFault::Habits(habits)))
        });
        let deleted = maps[0].admin().delete_group();
        hosts.pass(Duration::from_millis(4 * step));
        let acknowledged = deleted.now_or_never() == Some(Ok(()));
        for at in 0..3 {
            hosts.crash(HostId(at));
        }
        let nodes: [_; 3] = array::from_fn(|at| hosts.start(HostId(at)));
        let first = nodes.each_ref().map(|node| Numbers::new(node, "job"));
        hosts.pass(Duration::from_secs(15));
        // A deletion that was only in the logs takes effect now, and closes the first handles.
        let keys = nodes.each_ref().map(|node| hosts.keys(&Numbers::new(node, "job")));
        assert!(keys.iter().all(|it| *it == keys[0]), "step {step}: {keys:?}");
        assert!(!acknowledged || keys[0].is_empty(), "step {step}: the data came back");
        outcomes.push((keys[0].is_empty(), acknowledged));
        drop(first);
        if outcomes.iter().filter(|(_, acknowledged)| *acknowledged).count() == 3 {
            break;
        }
    }
    assert!(
        outcomes.contains(&(false, false)) && outcomes.contains(&(true, false)),
        "{outcomes:?}"
    );
}
