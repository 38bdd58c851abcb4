//! Restoring one collection while the others keep running (STORE-73).

use std::time::Duration;

use futures::StreamExt;
use mosaik::{
    backup::{Error, RestoreOptions},
    collections::{Change, CollectionConfig, Map, eventual},
};
use mosaik_sim::{Cluster, HostId};

use super::simulated::Backups;
use crate::common::simulated_nodes::{Nodes, modelled};

type Numbers = Map<u32, u32>;

fn open(cluster: &mut Cluster, host: HostId, name: &str) -> Numbers {
    Map::new_with_config(&cluster.start(host), name, CollectionConfig::default().with_founders(2))
}

/// Opens a map on all hosts, and writes the key 1.
fn fill(cluster: &mut Cluster, hosts: [HostId; 3], name: &str) -> [Numbers; 3] {
    let maps = hosts.map(|host| open(cluster, host, name));
    cluster.wait(maps[0].when().online());
    cluster.wait(maps[0].insert(1, 1)).expect("committed");
    for map in &maps {
        cluster.wait(map.admin().redundant());
    }
    maps
}

fn keys(cluster: &mut Cluster, map: &Numbers) -> Vec<u32> {
    cluster.wait(map.admin().redundant());
    cluster.wait(map.sync()).expect("online");
    map.keys().collect()
}

fn only(name: &str) -> RestoreOptions {
    RestoreOptions::default().with_group(name)
}

#[test]
fn store_73_one_collection_is_rolled_back_and_the_other_keeps_its_writes() {
    for reopens_early in [false, true] {
        let mut cluster = modelled(1);
        let hosts @ [a, b, c] = [(); 3].map(|()| cluster.add_server());
        let orders = fill(&mut cluster, hosts, "orders");
        let users = fill(&mut cluster, hosts, "users");
        let file = cluster.back_up(b);
        let lost = cluster.wait(orders[0].insert(2, 2)).unwrap();
        cluster.wait(users[0].insert(2, 2)).unwrap();
        cluster.wait(orders[1].delete()).unwrap();
        for map in &orders {
            cluster.wait(map.when().deleted());
        }
        let early = reopens_early.then(|| hosts.map(|host| open(&mut cluster, host, "orders")));
        cluster.pass(Duration::from_secs(3));

        cluster.stop(a);
        let restored = cluster.restore(a, &file, only("orders")).unwrap();
        assert_eq!(restored.groups.len(), 1);
        cluster.wait(users[1].insert(3, 3)).unwrap();
        let (orders, users) = (open(&mut cluster, a, "orders"), open(&mut cluster, a, "users"));
        cluster.wait(orders.when().online());
        let others = [b, c].map(|host| open(&mut cluster, host, "orders"));
        drop(early);

        assert_eq!(keys(&mut cluster, &orders), [1]);
        assert_eq!(keys(&mut cluster, &others[0]), [1]);
        assert_eq!(keys(&mut cluster, &users), [1, 2, 3]);
        assert!(cluster.wait(others[1].insert(4, 4)).unwrap() > lost);
        let change = cluster.wait(others[0].changes_since(lost).next());
        assert!(matches!(change, Some(Change::Reset { .. })), "{change:?}");
    }
}

#[test]
fn store_73_each_wrong_step_is_refused() {
    let mut cluster = modelled(2);
    let hosts @ [a, b, _] = [(); 3].map(|()| cluster.add_server());
    let orders = fill(&mut cluster, hosts, "orders");
    let file = cluster.back_up(a);
    let refusal = |cluster: &mut Cluster, host, options| {
        cluster.restore(host, &file, options).expect_err("refused")
    };
    assert!(matches!(refusal(&mut cluster, a, only("orders")), Error::InUse { .. }));
    cluster.stop(a);
    assert!(matches!(refusal(&mut cluster, a, only("order")), Error::NotInBackup { .. }));
    let forced = || only("orders").with_replace(true);
    assert!(matches!(refusal(&mut cluster, a, forced()), Error::NotDeleted { .. }));

    let stranger = cluster.add_server();
    let other = Numbers::new(&cluster.start(stranger), "other");
    cluster.wait(other.insert(1, 1)).unwrap();
    cluster.stop(stranger);
    let error = refusal(&mut cluster, stranger, only("orders"));
    assert!(matches!(error, Error::NoDeletionRecord { .. }), "{error}");

    // A host that has missed the deletion removes its copy when it starts.
    cluster.wait(orders[1].delete()).unwrap();
    assert!(matches!(refusal(&mut cluster, a, only("orders")), Error::NotDeleted { .. }));
    cluster.start(a);
    cluster.pass(Duration::from_secs(5));
    cluster.stop(a);
    cluster.restore(a, &file, only(&orders[0].group_id().to_string())).unwrap();
    let restored = open(&mut cluster, a, "orders");
    cluster.wait(restored.when().online());
    let joined = open(&mut cluster, b, "orders");
    cluster.wait_until(|| joined.try_contains_key(&1) == Ok(true));
}

#[test]
fn store_73_a_corrupt_copy_is_replaced_on_request() {
    let mut cluster = modelled(4);
    let host = cluster.add_server();
    let orders = Numbers::new(&cluster.start(host), "orders");
    cluster.wait(orders.insert(1, 1)).unwrap();
    let file = cluster.back_up(host);
    cluster.stop(host);
    let volume = cluster.world().volume(host);
    let mut files = volume.files().into_iter();
    let segment = files.find(|path| path.extension().is_some_and(|end| end == "wal")).unwrap();
    volume.write(segment, [7; 4_096]).unwrap();

    assert!(matches!(cluster.restore(host, &file, only("orders")), Err(Error::Store { .. })));
    cluster.restore(host, &file, only("orders").with_replace(true)).unwrap();
    let orders = Numbers::new(&cluster.start(host), "orders");
    cluster.wait_until(|| orders.try_contains_key(&1) == Ok(true));
}

#[test]
fn store_73_an_eventual_collection_is_replaced_on_request() {
    let mut cluster = modelled(3);
    let host = cluster.add_server();
    let node = cluster.start(host);
    let (notes, other) =
        (eventual::Map::<u32, u32>::new(&node, "notes"), Numbers::new(&node, "other"));
    cluster.wait(notes.insert(1, 1)).unwrap();
    let file = cluster.back_up(host);
    cluster.wait(notes.clear()).unwrap();
    cluster.wait(other.insert(2, 2)).unwrap();
    cluster.stop(host);

    assert!(matches!(cluster.restore(host, &file, only("notes")), Err(Error::NotEmpty { .. })));
    cluster.restore(host, &file, only("notes").with_replace(true).with_reinsert(true)).unwrap();
    let node = cluster.start(host);
    let (notes, other) =
        (eventual::Map::<u32, u32>::new(&node, "notes"), Numbers::new(&node, "other"));
    cluster.wait_until(|| notes.try_get(&1) == Ok(Some(1)) && other.try_get(&2) == Ok(Some(2)));
}

#[test]
fn store_73_a_collection_of_the_other_kind_keeps_its_data() {
    let mut cluster = modelled(5);
    let host = cluster.add_server();
    let node = cluster.start(host);
    let cart = eventual::Map::<u32, u32>::new(&node, "cart");
    cluster.wait(cart.insert(1, 1)).unwrap();
    let file = cluster.back_up(host);
    let namesake = Numbers::new(&node, "cart");
    cluster.wait(namesake.insert(2, 2)).unwrap();
    cluster.stop(host);

    cluster.restore(host, &file, only("cart").with_replace(true)).unwrap();
    let namesake = Numbers::new(&cluster.start(host), "cart");
    cluster.wait(namesake.when().online());
    assert_eq!(namesake.get(&2), Some(2));
}

#[test]
fn store_73_a_corrupt_copy_does_not_excuse_a_live_namesake() {
    let mut cluster = modelled(6);
    let host = cluster.add_server();
    let node = cluster.start(host);
    let orders = Numbers::new(&node, "orders");
    cluster.wait(orders.insert(1, 1)).unwrap();
    let file = cluster.back_up(host);
    let namesake = mosaik::collections::Vec::<String>::new(&node, "orders");
    cluster.wait(namesake.push_back(String::new())).unwrap();
    cluster.stop(host);
    let segment = format!("/data/{}/{:016x}.wal", orders.group_id(), 1);
    cluster.world().volume(host).write(segment, [7; 4_096]).unwrap();

    let result = cluster.restore(host, &file, only("orders").with_replace(true));
    assert!(matches!(result, Err(Error::NotDeleted { .. })), "{result:?}");
}
