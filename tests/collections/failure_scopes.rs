//! The failure of a write that was not awaited reaches its caller, and no other (GRP-70, GRP-144).

use std::time::Duration;

use mosaik::{
    collections::{Error, Store, Vec as List, eventual},
    driver::Network,
    groups::Rejection,
};
use mosaik_sim::{Cluster, Role};

use crate::common::simulated_nodes::{Nodes as _, modelled};

const SECOND: Duration = Duration::from_secs(1);

fn server() -> (Cluster, Network, Store) {
    let mut cluster = modelled(1);
    let host = cluster.add_node(Role::Server, |builder| builder);
    let network = cluster.start(host);
    let store = <Store>::new(&network, "shop");
    cluster.wait(store.when().online());
    (cluster, network, store)
}

#[track_caller]
fn assert_reported<T: std::fmt::Debug, R: std::fmt::Debug>(result: &Result<R, Error<T>>) {
    assert!(matches!(result, Err(Error::Refused(_, Rejection::EarlierWriteFailed))), "{result:?}");
}

/// Checks the handles that `$open` returns, which must be of a vector of bytes.
macro_rules! check_handles {
    ($cluster:ident, $open:expr) => {{
        let (loader, opened_before) = ($open, $open);
        let cloned_before = loader.clone();
        $cluster.wait(loader.push_back(0)).expect("committed");

        drop(loader.insert(99, 0));
        $cluster.wait(cloned_before.push_back(0)).expect("in flight behind the failure");
        for other in [&opened_before, &cloned_before, &loader.clone(), &$open] {
            $cluster.wait(other.push_back(0)).expect("another caller");
        }
        assert_reported(&$cluster.wait(loader.push_back(0)));

        // A new handle for each write: a clone, and then one that is opened again.
        drop(loader.clone().insert(99, 0));
        $cluster.wait(cloned_before.push_back(0)).expect("another caller");
        assert_reported(&$cluster.wait(loader.push_back(0)));
        drop($open.insert(99, 0));
        $cluster.wait(opened_before.push_back(0)).expect("another caller");
        assert_reported(&$cluster.wait($open.push_back(0)));
        $cluster.wait($open.push_back(0)).expect("the failure is reported once");
    }};
}

#[test]
fn each_handle_of_a_collection_reports_its_own_failures() {
    let (mut cluster, network, store) = server();
    check_handles!(cluster, store.vec::<u8>("rows"));
    check_handles!(cluster, List::<u8>::new(&network, "rows"));
    check_handles!(cluster, eventual::Vec::<u8>::new(&network, "notes"));
}

#[test]
fn other_collections_and_clones_of_a_store_leave_a_failure_to_the_loader() {
    let (mut cluster, _network, store) = server();
    let handler = store.clone();
    drop(store.vec::<u8>("rows").insert(99, 0));
    cluster.pass(SECOND);
    cluster.wait(store.counter("requests").add(1)).expect("another collection");
    cluster.wait(store.transact().then(&store.counter("requests"), 1).commit()).expect("the same");
    cluster.wait(handler.vec::<u8>("rows").push_back(0)).expect("another caller");
    let last = store.transact().then(&store.vec::<u8>("rows"), 0).commit();
    assert_reported(&cluster.wait(last));
}

#[test]
fn a_transaction_that_cannot_be_encoded_is_reported_by_its_handle() {
    let (mut cluster, _network, store) = server();
    let values = store.vec::<serde_json::Value>("values");
    drop(store.transact().then(&values, true.into()).commit());
    cluster.wait(store.counter("requests").add(1)).expect("another collection");
    assert_reported(&cluster.wait(values.clear()));
}
