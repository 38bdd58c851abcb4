//! Writes that are made before the replica has caught up (COL-55).

use std::time::Duration;

use futures::future::{join, join3, try_join_all};
use mosaik::{
    collections::{Condition, Error, Map, PriorityQueue, Step, Store, eventual, with_deadline},
    driver::Network,
};
use mosaik_sim::Role;

use super::{Cart, cart, path, samples::Sample, server};
use crate::common::simulated_nodes::modelled;

/// A standalone map, and one in a store.
fn maps(node: &Network) -> [Map<Sample, u64>; 2] {
    [Map::new(node, "owners"), <Store>::new(node, "store").map("owners")]
}

fn stored() -> [(Sample, u64); 3] {
    [(path("a/"), 1), (path("b/"), 2), (path("c/"), 3)]
}

/// Makes writes with other spellings at once, and returns whether the condition has matched.
fn rewrite(map: &Map<Sample, u64>) -> impl Future<Output = bool> + use<> {
    let before = join(map.remove(&path("a")), map.insert(path("b//"), 20));
    let exchanged = map.compare_exchange(path("c"), Some(3), Some(30));
    let after = join(map.insert(path("d/"), 4), map.remove(&path("d")));
    async move {
        let (before, exchanged, after) = join3(before, exchanged, after).await;
        assert!(before.0.is_ok() && before.1.is_ok() && after.0.is_ok() && after.1.is_ok());
        exchanged.expect("committed").matched()
    }
}

fn assert_rewritten(map: &Map<Sample, u64>) {
    assert_eq!(Vec::from_iter(map), [(path("b"), 20), (path("c"), 30)]);
}

#[test]
fn col_55_writes_right_after_a_restart_find_the_stored_spellings() {
    for (compacts, crashes) in [(false, false), (true, false), (false, true)] {
        let (mut sim, host, node) = server(1);
        for map in maps(&node) {
            sim.wait(map.extend(stored())).expect("committed");
            if compacts {
                sim.wait(map.compact()).expect("compacted");
            }
        }
        if crashes {
            sim.crash(host)
        } else {
            sim.stop(host)
        }

        let maps = maps(&sim.start(host));
        let [first, second] = maps.each_ref().map(rewrite);
        assert_eq!(sim.wait(join(first, second)), (true, true));
        maps.iter().for_each(assert_rewritten);
    }
}

#[test]
fn col_55_writes_of_a_new_member_find_the_stored_spellings() {
    let (mut sim, _, node) = server(2);
    let first = maps(&node);
    sim.wait(try_join_all(first.iter().map(|map| map.extend(stored())))).expect("committed");

    let host = sim.add_node(Role::Client, |builder| builder);
    for map in maps(&sim.start(host)) {
        assert!(sim.wait(rewrite(&map)));
        assert_rewritten(&map);
    }
}

#[test]
fn col_55_transactions_queues_and_conditions_are_held_too() {
    let (mut sim, host, node) = server(3);
    let open = |node: &Network| {
        let store = <Store>::new(node, "store");
        let queue: PriorityQueue<u64, Sample, ()> = store.priority_queue("queue");
        (store.map::<Sample, u64>("map"), store.cell::<Cart>("cell"), queue, store)
    };
    let (map, cell, queue, _) = open(&node);
    sim.wait(map.extend(stored())).expect("committed");
    sim.wait(cell.write(cart([1, 2], None))).expect("committed");
    sim.wait(queue.insert(1, path("a/"), ())).expect("committed");
    sim.stop(host);

    let (map, cell, queue, store) = open(&sim.start(host));
    let moved = store.transact().when(&map, Condition::Is(path("a"), 1));
    let moved = moved.then(&map, Step::Remove(path("a"))).then(&map, Step::Update(path("b"), 9));
    let exchanged = cell.compare_exchange(Some(cart([1, 2], None)), None);
    let (moved, exchanged, raised) =
        sim.wait(join3(moved.commit(), exchanged, queue.insert(2, path("a"), ())));
    assert!(moved.expect("committed").matched() && exchanged.expect("committed").matched());
    raised.expect("committed");
    assert_eq!(Vec::from_iter(&map), [(path("b"), 9), (path("c"), 3)]);
    assert_eq!(Vec::from_iter(queue.iter()), [(2, path("a"), ())]);
}

#[test]
fn col_55_an_eventual_map_revises_its_writes_once_it_is_loaded() {
    let (mut sim, host, node) = server(4);
    sim.wait(eventual::Map::new(&node, "loose").extend(stored())).expect("stored");
    sim.stop(host);

    let map = eventual::Map::<Sample, u64>::new(&sim.start(host), "loose");
    let (removed, inserted) = sim.wait(join(map.remove(&path("a")), map.insert(path("b//"), 20)));
    assert!(removed.is_ok() && inserted.is_ok());
    assert_eq!(Vec::from_iter(&map), [(path("b"), 20), (path("c"), 3)]);
}

#[test]
fn col_55_a_held_write_ends_at_its_deadline_and_is_never_sent() {
    let mut sim = modelled(5);
    let hosts = [(); 2].map(|()| sim.add_node(Role::Server, |builder| builder.with_founders(2)));
    let all = hosts.map(|host| Map::<Sample, u64>::new(&sim.start(host), "owners"));
    sim.wait(all[0].extend(stored())).expect("committed");
    sim.wait_until(|| all[0].admin().status().voters.len() == 2);
    hosts.into_iter().for_each(|host| sim.crash(host));

    let map = Map::<Sample, u64>::new(&sim.start(hosts[0]), "owners");
    let patient = map.remove(&path("b"));
    let hasty = with_deadline(Duration::from_secs(1), || map.remove(&path("a")));
    let hasty = sim.within(Duration::from_secs(2), hasty);
    assert!(matches!(hasty, Some(Err(Error::Offline(_)))), "{hasty:?}");
    let _other = Map::<Sample, u64>::new(&sim.start(hosts[1]), "owners");
    sim.wait(patient).expect("committed");
    assert_eq!(Vec::from_iter(map.keys()), [path("a"), path("c")]);
}

#[test]
fn col_55_a_shutdown_delivers_a_held_write() {
    let (mut sim, host, node) = server(6);
    sim.wait(Map::new(&node, "owners").extend(stored())).expect("committed");
    sim.stop(host);
    drop(Map::<Sample, u64>::new(&sim.start(host), "owners").remove(&path("a")));
    sim.stop(host);

    let map = Map::<Sample, u64>::new(&sim.start(host), "owners");
    sim.wait(map.when().online());
    assert_eq!(Vec::from_iter(map.keys()), [path("b"), path("c")]);
}
