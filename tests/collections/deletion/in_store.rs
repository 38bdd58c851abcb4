//! Deleting one collection of a store, in the simulator.

use std::{array, time::Duration};

use futures::{StreamExt, future::join_all};
use mosaik::{
    collections::{Change, Error, Step, Store},
    proto::limits,
};
use mosaik_sim::{Cluster, Fault, HostId, Role};

use super::hosts::{Hosts, Numbers, start_hosts};
use crate::common::simulated_nodes::Nodes;

/// Opens the store on three hosts, with the map "rows" that holds the key 1.
fn filled(seed: u64) -> (Cluster, [Store; 3], [Numbers; 3]) {
    let mut hosts = start_hosts(seed, 3, Role::Server);
    let stores: [_; 3] = array::from_fn(|at| <Store>::new(&hosts.node_at(at), "app"));
    let maps = stores.each_ref().map(|store| store.map("rows"));
    hosts.fill(&maps);
    (hosts, stores, maps)
}

fn delete_named(hosts: &mut Cluster, store: &Store, name: &str) -> bool {
    hosts.wait(store.delete_collection(name)).expect("a quorum")
}

#[test]
fn col_13_a_deletion_ends_one_collection_on_every_member() {
    let (mut hosts, stores, maps) = filled(1);
    let (namesake, other) = (stores[0].vec::<u32>("rows"), stores[0].map::<u32, u32>("other"));
    hosts.wait(namesake.push_back(5)).expect("committed");
    hosts.wait(other.insert(5, 5)).expect("committed");
    let watches = maps.each_ref().map(Numbers::changes);
    hosts.delete(&maps[1]);
    maps.iter().for_each(|map| hosts.assert_deleted(map));
    watches.into_iter().for_each(|changes| hosts.assert_ends(changes));
    assert_eq!((namesake.len(), other.len()), (1, 1));

    let new: Numbers = stores[2].map("rows");
    let mut changes = new.changes();
    let version = hosts.wait(new.insert(2, 2)).expect("committed");
    let first = hosts.wait(async move { changes.next().await });
    assert_eq!(first, Some(Change::Inserted { key: 2, value: 2, version }));
    maps.iter().for_each(|map| hosts.assert_deleted(map));
    let both = stores[0].transact().then(&other, Step::Remove(5)).then(&maps[0], Step::Remove(2));
    assert!(matches!(hosts.wait(both.commit()), Err(Error::Deleted(_))));
    assert_eq!((hosts.keys(&stores[0].map("rows")), other.len()), (vec![2], 1));

    assert!(delete_named(&mut hosts, &stores[0], "rows"));
    hosts.assert_deleted(&new);
    assert!(namesake.is_empty() && !delete_named(&mut hosts, &stores[0], "rows"));
    assert_eq!(hosts.keys(&other), [5]);
}

#[test]
fn col_14_writes_in_flight_neither_revive_a_collection_nor_touch_the_next() {
    for (seed, reused) in [(2, true), (3, false)] {
        let (mut hosts, stores, maps) = filled(seed);
        let (unseen, other) = (stores[2].map::<u32, u32>("unseen"), stores[2].counter("other"));
        hosts.isolate(HostId(2));
        hosts.pass(Duration::from_secs(5));
        let writes = [maps[2].insert(7, 7), unseen.insert(7, 7)];
        let exchange = maps[2].compare_exchange(2, Some(2), None);
        let both = stores[2].transact().then(&other, 1).then(&maps[2], Step::Insert(8, 8)).commit();
        let unrelated = other.add(10);
        let created: Numbers = stores[0].map("unseen");
        hosts.keys(&created);
        hosts.wait(created.insert(1, 1)).expect("committed");
        for (map, name) in [(&maps[0], "rows"), (&created, "unseen")] {
            hosts.delete(map);
            if reused {
                hosts.wait(stores[0].map::<u32, u32>(name).insert(2, 2)).expect("committed");
            }
        }
        hosts.world().inject(Fault::Calm);
        for write in writes {
            let result = hosts.wait(write);
            assert!(matches!(result, Err(Error::Deleted(_))), "{result:?}");
        }
        assert!(matches!(hosts.wait(exchange), Err(Error::Deleted(_))));
        assert!(matches!(hosts.wait(both), Err(Error::Deleted(_))));
        assert_eq!(hosts.wait(unrelated).expect("committed").1, 10);
        for name in ["rows", "unseen"] {
            assert_eq!(hosts.keys(&stores[2].map(name)), Vec::from_iter(reused.then_some(2)));
        }
    }
}

#[test]
fn expiry_ends_with_a_collection_and_works_in_the_next() {
    let (mut hosts, stores, maps) = filled(4);
    let second = Duration::from_secs(1);
    hosts.wait(maps[0].insert_for(2, 2, 2 * second)).expect("committed");
    hosts.wait(maps[2].insert_ephemeral(3, 3)).expect("committed");
    hosts.delete(&maps[0]);
    let new: Numbers = stores[0].map("rows");
    hosts.wait(new.extend([(2, 2), (3, 3)])).expect("committed");
    hosts.wait(new.insert_for(4, 4, second)).expect("committed");
    hosts.crash(HostId(2));
    hosts.pass(15 * second);
    assert_eq!(hosts.keys(&new), [2, 3]);
    let idle = new.version();
    hosts.pass(15 * second);
    assert_eq!(new.version(), idle, "no timer is left");
}

#[test]
fn col_16_a_handle_that_is_opened_before_the_replay_belongs_to_the_latest_generation() {
    let (mut hosts, stores, maps) = filled(5);
    hosts.crash(HostId(2));
    hosts.delete(&maps[0]);
    hosts.wait(stores[0].map::<u32, u32>("rows").insert(2, 2)).expect("committed");
    hosts.crash(HostId(1));
    let _maps = [2, 1].map(|at| {
        let map: Numbers = <Store>::new(&hosts.start(HostId(at)), "app").map("rows");
        hosts.wait(map.insert(3, 3)).expect("committed");
        assert_eq!(hosts.keys(&map), [2, 3]);
        hosts.wait(map.remove(&3)).expect("committed");
        map
    });
    assert!(delete_named(&mut hosts, &stores[0], "rows"));
}

#[test]
fn col_16_a_member_learns_of_deletions_from_a_snapshot_even_after_their_tombstones_are_gone() {
    let (mut hosts, stores, maps) = filled(6);
    let names = ["kept", "recent"];
    let [kept, recent] = names.map(|name| stores[2].map::<u32, u32>(name));
    for map in [&kept, &recent] {
        hosts.wait(map.insert(1, 1)).expect("committed");
    }
    hosts.isolate(HostId(2));
    hosts.pass(Duration::from_secs(5));
    hosts.delete(&maps[0]);
    for batch in 0..limits::TOMBSTONES / 32 {
        let parts = (0..32).map(|it| stores[0].counter(format!("{batch}-{it}").as_str()));
        let deleted = join_all(parts.map(|part| part.delete()));
        assert!(hosts.wait(deleted).iter().all(Result::is_ok));
    }
    assert!(delete_named(&mut hosts, &stores[0], "recent"));
    hosts.wait(stores[0].map::<u32, u32>("recent").insert(2, 2)).expect("committed");
    hosts.world().inject(Fault::Calm);
    hosts.assert_deleted(&maps[2]);
    hosts.assert_deleted(&recent);
    hosts.wait(kept.insert(2, 2)).expect("committed");
    assert_eq!(hosts.keys(&kept), [1, 2]);
}

#[test]
fn col_17_a_watch_that_resumes_after_an_empty_collection_was_dropped_gets_a_reset() {
    let (mut hosts, stores, maps) = filled(7);
    let (version, [writer, reader, unused]) = (maps[0].version(), maps);
    drop(unused);
    let removed = hosts.wait(writer.remove(&1)).expect("committed");
    stores.iter().for_each(|store| hosts.wait(store.when().reaches(removed)));
    let mut first = |map: &Numbers| {
        let mut changes = map.changes_since(version);
        hosts.wait(async move { changes.next().await })
    };
    assert!(matches!(first(&reader), Some(Change::Removed { key: 1, .. })));
    assert!(matches!(first(&stores[2].map("rows")), Some(Change::Reset { .. })));
}
