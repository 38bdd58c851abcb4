//! A collection in a store indexes its keys when it is opened, and not when it is read (COL-56).

use futures::future::try_join_all;
use mosaik::{
    collections::{Set, Store},
    driver::Network,
};
use mosaik_sim::{Cluster, Role};

use super::{Counted, DECODED, samples::time, server};

const KEYS: u64 = 3_000;

fn key(number: u64) -> Counted {
    Counted(time(number))
}

/// Returns the number of keys that `work` decodes on this thread.
fn decoded_by(work: impl FnOnce()) -> u32 {
    let before = DECODED.get();
    work();
    DECODED.get() - before
}

fn filled(sim: &mut Cluster, node: &Network) -> Set<Counted> {
    let set = <Store>::new(node, "store").set("times");
    sim.wait(set.extend((0..KEYS).map(key))).expect("committed");
    set
}

/// Returns a store that has applied the set without its types.
fn unopened(sim: &mut Cluster) -> Store {
    let host = sim.add_node(Role::Server, |builder| builder);
    let store = <Store>::new(&sim.start(host), "store");
    sim.wait(store.when().online());
    store
}

#[test]
fn col_56_a_handle_that_has_not_read_has_its_index() {
    let (mut sim, _, node) = server(1);
    let _first = <Store>::new(&node, "store");
    let set = unopened(&mut sim).set::<Counted>("times");
    let writer = filled(&mut sim, &node);
    sim.wait_until(|| set.version() >= writer.version());
    assert_eq!(decoded_by(|| assert!(set.contains(&key(7)))), 0);
}

#[test]
fn col_56_a_large_collection_is_indexed_in_the_background() {
    let (mut sim, _, node) = server(2);
    let writer = filled(&mut sim, &node);
    let store = unopened(&mut sim);

    let mut set = None;
    assert!(decoded_by(|| set = Some(store.set::<Counted>("times"))) < 100);
    let set = set.expect("opened");
    let writes = [writer.insert(key(KEYS)), writer.remove(&key(0))];
    sim.wait(try_join_all(writes)).expect("committed");
    sim.wait(set.sync()).expect("a quorum");
    let reads =
        || assert!(set.contains(&key(KEYS)) && set.contains(&key(7)) && !set.contains(&key(0)));
    assert_eq!(decoded_by(reads), 0);
}

#[test]
fn col_56_a_read_during_the_build_sees_all_keys() {
    let (mut sim, _, node) = server(3);
    let writer = filled(&mut sim, &node);
    let set = unopened(&mut sim).set::<Counted>("times");
    assert!((0..KEYS).all(|number| set.contains(&key(number))));

    sim.wait(writer.remove(&key(0))).expect("committed");
    sim.wait(set.sync()).expect("a quorum");
    assert!(!set.contains(&key(0)), "the build that was overtaken has replaced nothing");
}
