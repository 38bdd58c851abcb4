//! An empty collection that hides stored data of other types fails the redundancy check.

use mosaik::{
    Cbor,
    collections::{Map, Store, eventual},
};

use super::hosts::{Command, Site};

type Evolving = Map<u32, Cbor<u32>>;

const ADVICE: &[&str] = &["hides data", "docs/guides/changing-types.md"];

/// Stores a map beside an empty one of the same name, and restarts all hosts with only the latter.
fn changed(seed: u64) -> (Site, [Evolving; 3]) {
    let mut site = Site::new(seed);
    // COL-53 refuses to create it once the name has data.
    let empty = [0, 1, 2].map(|host| Evolving::new(&site.node(host), "stock"));
    empty.iter().for_each(|map| site.cluster.wait(map.when().online()));
    let _old = site.filled("stock");
    for host in 0..3 {
        site.restart(host);
    }
    let new = [0, 1, 2].map(|host| Map::new(&site.node(host), "stock"));
    site.expect(0, Command::WaitRedundant, 1, ADVICE);
    (site, new)
}

#[test]
fn grp_120_the_check_fails_until_the_old_data_is_migrated() {
    let (mut site, new) = changed(1);
    let old = site.open("stock", &[0, 1, 2]);
    site.assert_filled(&old[0]);
    site.cluster.wait(new[0].insert(1, Cbor(100))).expect("committed");
    site.cluster.wait(old[0].delete()).expect("deleted");
    site.close(old);
    let output = site.expect(0, Command::WaitRedundant, 0, &["\"stock\" is Redundant"]);
    assert!(!output.text.contains("Closed"), "{output:?}");
}

#[test]
fn the_check_fails_until_the_old_data_is_forgotten() {
    let (mut site, _new) = changed(2);
    site.expect(0, Command::Forget("stock"), 0, &[]);
    site.expect(0, Command::WaitRedundant, 0, &[]);
    site.expect(1, Command::WaitRedundant, 1, ADVICE);
}

#[test]
fn old_data_that_stays_beside_a_written_collection_is_still_advertised() {
    let (mut site, new) = changed(3);
    site.cluster.wait(new[0].insert(1, Cbor(100))).expect("committed");
    site.expect(0, Command::WaitRedundant, 0, &["\"stock\" is Closed"]);
}

#[test]
fn the_check_covers_the_collections_of_a_store() {
    let mut site = Site::new(4);
    let stores = [0, 1, 2].map(|host| <Store>::new(&site.node(host), "shop"));
    let old = stores[0].map::<u32, u32>("stock");
    let new = stores[1].map::<u32, Cbor<u32>>("stock");
    site.cluster.wait(new.when().online());
    site.cluster.wait(new.clear()).expect("created");
    site.cluster.wait(old.sync()).expect("a quorum");
    site.cluster.wait(old.insert(1, 100)).expect("committed");
    site.expect(1, Command::WaitRedundant, 1, &["\"stock\" is empty", ADVICE[1]]);
    site.expect(0, Command::WaitRedundant, 0, &[]);
    site.cluster.wait(new.insert(1, Cbor(100))).expect("committed");
    site.expect(1, Command::WaitRedundant, 0, &[]);
}

#[test]
fn the_check_covers_eventual_collections() {
    let mut site = Site::new(5);
    let _current = site.filled("december");
    let new = eventual::Map::<u32, Cbor<u32>>::new(&site.node(0), "stock");
    site.cluster.wait(new.when().online());
    let old = eventual::Map::<u32, u32>::new(&site.node(0), "stock");
    site.cluster.wait(old.insert(1, 100)).expect("stored");
    site.close(old);
    site.expect(0, Command::WaitRedundant, 1, ADVICE);
}
