//! The failure of a write that was not awaited reaches its handle, and no other task's (GRP-70, GRP-144).

use std::{sync::Arc, time::Duration};

use mosaik::{
    collections::{Error, Store, Vec as List, eventual},
    driver::Network,
};
use mosaik_sim::{Cluster, Role};

use crate::common::simulated_nodes::{Nodes as _, modelled};

pub(super) const SECOND: Duration = Duration::from_secs(1);

pub(super) fn server() -> (Cluster, Network, Store) {
    let mut cluster = modelled(1);
    let host = cluster.add_node(Role::Server, |builder| builder);
    let network = cluster.start(host);
    let store = <Store>::new(&network, "shop");
    cluster.wait(store.when().online());
    (cluster, network, store)
}

#[track_caller]
pub(super) fn assert_reported<T: std::fmt::Debug, R: std::fmt::Debug>(
    result: &Result<R, Error<T>>,
) {
    assert!(matches!(result, Err(Error::Unknown(_))), "{result:?}");
}

/// Makes a write in a new task, and awaits it.
pub(super) fn in_task<F>(
    cluster: &mut Cluster,
    write: impl FnOnce() -> F + Send + 'static,
) -> F::Output
where
    F: Future<Output: Send> + Send + 'static,
{
    let limit = cluster.now() + 60 * SECOND;
    cluster.world().block_on(limit, async move { write().await }).expect("the task ends")
}

/// Checks the handles that `$open` returns, which must be of a vector of bytes.
macro_rules! check_handles {
    ($cluster:ident, $rows:ty, $open:expr) => {{
        let [loader, opened_before] = [$open, $open].map(Arc::new);
        let clone = || Arc::new((*loader).clone());
        let cloned_before = clone();
        // Each awaited write has its own task, so that only its handle decides.
        let mut push = |rows: &Arc<$rows>| {
            let rows = Arc::clone(rows);
            in_task(&mut $cluster, move || rows.push_back(0))
        };
        push(&loader).expect("committed");

        drop(loader.insert(99, 0));
        push(&cloned_before).expect("in flight behind the failure");
        for other in [&opened_before, &cloned_before, &clone(), &Arc::new($open)] {
            push(other).expect("another caller");
        }
        assert_reported(&push(&loader));

        // A new handle for each write: a clone, and then one that is opened again.
        drop(clone().insert(99, 0));
        push(&cloned_before).expect("another caller");
        assert_reported(&push(&loader));
        drop($open.insert(99, 0));
        push(&opened_before).expect("another caller");
        assert_reported(&push(&Arc::new($open)));
        push(&Arc::new($open)).expect("the failure is reported once");
    }};
}

#[test]
fn each_handle_of_a_collection_reports_its_own_failures() {
    let (mut cluster, network, store) = server();
    check_handles!(cluster, List<u8>, store.vec::<u8>("rows"));
    check_handles!(cluster, List<u8>, List::<u8>::new(&network, "rows"));
    check_handles!(cluster, eventual::Vec<u8>, eventual::Vec::<u8>::new(&network, "notes"));
}

#[test]
fn other_collections_and_clones_of_a_store_leave_a_failure_to_the_loader() {
    let (mut cluster, _network, store) = server();
    let handler = store.clone();
    drop(store.vec::<u8>("rows").insert(99, 0));
    cluster.pass(SECOND);
    in_task(&mut cluster, async move || {
        store.counter("requests").add(1).await.expect("another collection");
        store.transact().then(&store.counter("requests"), 1).await.expect("the same");
        handler.vec::<u8>("rows").push_back(0).await.expect("another caller");
        assert_reported(&store.transact().then(&store.vec::<u8>("rows"), 0).await);
    });
}

#[test]
fn a_transaction_that_cannot_be_encoded_is_reported_by_its_handle() {
    let (mut cluster, _network, store) = server();
    let values = store.vec::<serde_json::Value>("values");
    drop(store.transact().then(&values, true.into()).commit());
    in_task(&mut cluster, async move || {
        store.counter("requests").add(1).await.expect("another collection");
        assert_reported(&values.clear().await);
    });
}
