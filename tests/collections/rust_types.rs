//! Collections agree with `std` on what a key or value means, or refuse it.

mod encodings;
mod held_writes;
mod key_indexes;
mod models;
mod samples;
mod taken_names;

use std::{
    cell::Cell,
    cmp::Reverse,
    collections::{HashMap, HashSet},
    path::PathBuf,
};

use chrono::{DateTime, Utc};
use futures::future::{join, try_join_all};
use mosaik::{
    Cbor,
    collections::{
        Condition, Error, Map, NewJob, Once, PriorityQueue, ReadError, Set, Store, eventual,
    },
    driver::Network,
    groups::Blocked,
};
use mosaik_sim::{Cluster, HostId, Role};
use serde::{Deserialize, Serialize};

use self::samples::{Sample, time};
use crate::common::simulated_nodes::modelled;

fn server(seed: u64) -> (Cluster, HostId, Network) {
    let mut sim = modelled(seed);
    let host = sim.add_node(Role::Server, |builder| builder.with_founders(1));
    let node = sim.start(host);
    (sim, host, node)
}

fn path(text: &str) -> Sample {
    Sample::Path(PathBuf::from(text))
}

#[test]
fn col_51_concurrent_spellings_are_one_entry_on_every_replica() {
    let mut sim = modelled(1);
    let hosts = [(); 3].map(|()| sim.add_node(Role::Server, |builder| builder.with_founders(3)));
    let nodes = hosts.map(|host| sim.start(host));
    let maps = nodes.each_ref().map(|node| Map::<Sample, u64>::new(node, "owners"));
    let loose = nodes.each_ref().map(|node| eventual::Map::<Sample, u64>::new(node, "loose"));
    sim.wait_until(|| maps.iter().all(Map::is_online));
    let both = [maps[0].insert(path("a/"), 1), maps[1].insert(path("a"), 2)];
    sim.wait(try_join_all(both)).expect("committed");
    let both = [loose[0].insert(path("a/"), 1), loose[1].insert(path("a"), 2)];
    for dot in sim.wait(try_join_all(both)).expect("stored") {
        loose.iter().for_each(|map| sim.wait(map.when().reaches(dot)));
    }

    sim.wait(maps[2].sync()).expect("a quorum");
    sim.wait(maps[2].compact()).expect("compacted");
    sim.stop(hosts[2]);
    let restarted = Map::<Sample, u64>::new(&sim.start(hosts[2]), "owners");
    sim.wait(restarted.when().online());
    for map in [&maps[0], &maps[1], &restarted] {
        sim.wait(map.sync()).expect("a quorum");
        assert_eq!((map.len(), map.get(&path("a/"))), (1, Some(2)));
        assert!(map.values().eq([2]) && map.range(..).eq([(path("a"), 2)]));
    }
    for map in &loose[..2] {
        assert_eq!((map.len(), map.get(&path("a/"))), (1, Some(2)));
        assert!(map.values().eq([2]) && map.range(..).eq([(path("a"), 2)]));
    }

    sim.wait(restarted.remove(&path("a//"))).expect("committed");
    assert!(restarted.is_empty() && restarted.iter().next().is_none());
    sim.wait(loose[0].remove(&path("a//"))).expect("stored");
    assert!(loose[0].is_empty() && loose[0].iter().next().is_none());
}

#[test]
fn col_51_a_subset_and_a_version_are_found_by_any_spelling() {
    let (mut sim, _, node) = server(2);
    let store = <Store>::new(&node, "store");
    let sets: [Set<Sample>; 2] = ["a", "b"].map(|name| store.set(name));
    sim.wait(try_join_all([sets[0].insert(path("a/")), sets[1].insert(path("a"))])).expect("ok");
    assert!(sets[0].is_subset(&sets[1]));

    let map = store.map::<Sample, u64>("map");
    sim.wait(map.enable_versions()).expect("enabled");
    let version = sim.wait(map.insert(path("a/"), 1)).expect("committed");
    assert_eq!(map.get_versioned(&path("a")).expect("enabled").map(|it| it.version), Some(version));
    let unchanged = store.transact().when_version(&map, path("a"), Some(version));
    assert!(sim.wait(unchanged.commit()).expect("committed").matched());
}

thread_local!(static DECODED: Cell<u32> = const { Cell::new(0) });

/// A key that counts how often it is decoded.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(from = "DateTime<Utc>")]
struct Counted(DateTime<Utc>);

impl From<DateTime<Utc>> for Counted {
    fn from(at: DateTime<Utc>) -> Self {
        DECODED.set(DECODED.get() + 1);
        Self(at)
    }
}

#[test]
fn col_49_a_range_decodes_only_its_own_keys() {
    let (mut sim, _, node) = server(3);
    let set = Set::new(&node, "times");
    sim.wait(set.extend((0..1_000).map(|n| Counted(time(250 * n))))).expect("committed");
    let before = DECODED.get();
    let second = set.range(Counted(time(1_000))..Counted(time(2_000)));
    assert!(second.map(|it| it.0).eq([1_000, 1_250, 1_500, 1_750].map(time)));
    assert_eq!(DECODED.get() - before, 4);
}

mod stored {
    /// Has the name and the encoding of the type in `std`, but not its order.
    #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
    #[serde(transparent)]
    pub(super) struct Reverse<T>(pub(super) T);
}

#[test]
fn col_50_a_stored_queue_of_a_refused_priority_can_be_drained() {
    let (mut sim, host, node) = server(4);
    let old = <Store>::new(&node, "store").priority_queue("offers");
    sim.wait(old.extend((1..=3_u8).map(|n| (stored::Reverse(n), n, ())))).expect("committed");
    sim.stop(host);

    let store = <Store>::new(&sim.start(host), "store");
    let queue: PriorityQueue<Reverse<u8>, u8, ()> = store.priority_queue("offers");
    sim.wait(queue.when().online());
    let refused = sim.wait(queue.insert(Reverse(9), 9, ())).expect_err("refused");
    assert!(matches!(refused, Error::Encoding(..)) && refused.to_string().contains("negated"));
    assert!(sim.wait(queue.update_priority(&1, Reverse(9))).is_err());
    assert!(sim.wait(queue.remove_range(Reverse(2)..)).is_err());
    assert_eq!(queue.len(), 3);
    assert_eq!(sim.wait(queue.pop_min()).expect("popped").item, Some((Reverse(1), 1, ())));
    sim.wait(queue.remove(&2)).expect("removed");
    sim.wait(queue.clear()).expect("cleared");
    assert!(queue.is_empty());
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Flattened {
    tags: HashSet<u8>,
    #[serde(flatten)]
    rest: HashMap<String, u8>,
}

type Cart = (HashMap<u8, u8>, Option<Option<u8>>, Cbor<Flattened>);

/// Each call gives the hash containers another order.
fn cart(counts: [u8; 2], note: Option<Option<u8>>) -> Cart {
    let rest = (0..12).map(|n| (n.to_string(), n)).collect();
    let items = (0..12).map(|n| (n, counts[usize::from(n == 0)])).collect();
    (items, note, Cbor(Flattened { tags: (0..12).collect(), rest }))
}

#[test]
fn col_52_conditions_and_job_keys_ignore_the_order_of_hash_containers() {
    let (mut sim, _, node) = server(5);
    let store = <Store>::new(&node, "store");
    let (map, cell) = (store.map::<u8, Cart>("map"), store.cell::<Cart>("cell"));
    let stored = || cart([1, 2], None);
    sim.wait(join(map.insert(1, stored()), cell.write(stored()))).0.expect("committed");
    for (expected, matches) in [(cart([1, 1], Some(None)), false), (stored(), true)] {
        let touched = sim.wait(map.touch_if(&1, &expected));
        let checked =
            sim.wait(store.transact().when(&map, Condition::Is(1, expected.clone())).commit());
        let exchanged = sim.wait(cell.compare_exchange(Some(expected), None));
        assert_eq!(touched.expect("committed").matched(), matches);
        assert_eq!(checked.expect("committed").matched(), matches);
        assert_eq!(exchanged.expect("committed").matched(), matches);
    }

    let jobs = sim.wait(store.queue::<u8>("jobs")).expect("opened");
    for key in [stored(), stored(), stored(), cart([2, 1], None)] {
        sim.wait(jobs.push(NewJob::new(0).once(key))).expect("committed");
    }
    assert_eq!(jobs.stats().ready, 2);
}

#[test]
fn col_53_a_name_with_data_of_other_types_is_not_created() {
    let (mut sim, _, node) = server(6);
    let store = <Store>::new(&node, "store");
    let old = store.map::<u8, u64>("stock");
    sim.wait(old.insert(1, 5)).expect("committed");
    let new = store.map::<u8, String>("stock");
    let refused = sim.wait(new.insert(1, String::new())).expect_err("refused").to_string();
    assert!(refused.contains("`Map<u8, u64>`") && refused.contains("with_renamed_type"));
    assert!(sim.wait(new.sync()).is_err() && new.try_get(&1).is_err());
    drop(sim.wait(store.lock("stock").lock()).expect("another kind may have the name"));

    sim.wait(old.delete()).expect("deleted");
    sim.wait(store.map::<u8, String>("stock").insert(1, String::new())).expect("the name is free");
}

#[test]
fn col_53_a_pair_keeps_opening_also_on_a_new_host() {
    let (mut sim, host, node) = server(7);
    let pair =
        |node: &Network| (Map::<u8, u64>::new(node, "pair"), Map::<u8, String>::new(node, "pair"));
    let (numbers, texts) = pair(&node);
    sim.wait_until(|| numbers.is_online() && texts.is_online());
    sim.wait(numbers.insert(1, 5)).expect("committed");
    sim.wait(texts.insert(1, "five".into())).expect("committed");
    sim.stop(host);
    let (numbers, texts) = pair(&sim.start(host));
    sim.wait_until(|| {
        numbers.try_contains_key(&1) == Ok(true) && texts.try_contains_key(&1) == Ok(true)
    });

    let new_host = sim.add_node(Role::Server, |builder| builder);
    let node = sim.start(new_host);
    let numbers = Map::<u8, u64>::new(&node, "pair");
    sim.wait_until(|| numbers.is_online() && numbers.contains_key(&1));
    let texts = Map::<u8, String>::new(&node, "pair");
    sim.wait_until(|| texts.try_contains_key(&1) == Ok(true));
}

#[test]
fn col_54_fallible_reads_fail_until_the_replica_is_loaded() {
    let (mut sim, host, node) = server(8);
    sim.wait(Map::<u8, u64>::new(&node, "map").insert(1, 5)).expect("committed");
    sim.wait(Once::<u64>::new(&node, "once").write(5)).expect("committed");
    sim.wait(eventual::Map::<Sample, u64>::new(&node, "loose").insert(path("a"), 5)).expect("ok");
    sim.stop(host);

    let node = sim.start(host);
    let map = Map::<u8, u64>::new(&node, "map");
    let once = Once::<u64>::new(&node, "once");
    let loose = eventual::Map::<Sample, u64>::new(&node, "loose");
    let loading = ReadError::Unavailable(Blocked::Loading);
    assert_eq!(map.try_get(&1), Err(loading.clone()));
    assert_eq!(map.try_iter().next(), Some(Err(loading.clone())));
    assert_eq!(loose.try_get(&path("a")), Err(loading));
    assert_eq!(sim.wait(once.try_await_value()), Ok(5));
    sim.wait(join(map.when().loaded(), loose.when().loaded()));
    assert_eq!((map.try_get(&1), loose.try_get(&path("a"))), (Ok(Some(5)), Ok(Some(5))));
}

#[test]
fn evt_47_a_counter_refuses_an_addition_that_overflows() {
    let (mut sim, _, node) = server(9);
    let counter = eventual::Counter::new(&node, "quota");
    let (first, second) = sim.wait(join(counter.add(i64::MAX), counter.add(1)));
    assert!(first.is_ok() && matches!(second, Err(Error::Full(1, _))), "{second:?}");
    sim.wait(counter.add(-1)).expect("there is room below");
    assert_eq!(counter.get(), i64::MAX - 1);
}
