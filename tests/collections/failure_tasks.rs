//! The task that made a write learns of its failure, whichever handle it uses (GRP-153, GRP-155).

use futures::FutureExt as _;
use mosaik::collections::{Error, Store, eventual};
use mosaik_testkit::soon;

use super::failure_scopes::{SECOND, assert_reported, in_task, server};
use crate::common::{nodes, simulated_nodes::Nodes as _, when_online};

#[test]
fn grp_153_no_report_clears_another() {
    let (mut cluster, _network, store) = server();
    let rows = store.vec::<u8>("rows");
    drop(rows.clone().insert(9, 0));
    cluster.pass(SECOND);
    let handler = rows.clone();
    assert_reported(&in_task(&mut cluster, move || handler.push_back(0)));
    assert_reported(&cluster.wait(rows.clone().push_back(0)));

    drop(rows.insert(9, 0));
    cluster.pass(SECOND);
    assert_reported(&cluster.wait(store.counter("requests").add(1)));
    // GRP-157
    assert!(matches!(cluster.wait(rows.insert(9, 0)), Err(Error::OutOfRange(_))));
    assert_reported(&cluster.wait(rows.push_back(0)));
    cluster.wait(rows.push_back(0)).expect("all have reported");
}

#[test]
fn grp_157_a_kept_future_does_not_stand_in_for_the_failure_of_a_dropped_insertion() {
    let (mut cluster, _network, store) = server();
    let rows = store.vec::<u8>("rows");
    let kept = rows.insert(9, 0);
    assert!(matches!(cluster.wait(store.counter("requests").add(1)), Err(Error::Unknown(_))));
    assert!(matches!(cluster.wait(rows.insert(9, 0)), Err(Error::OutOfRange(_))));
    drop(rows.insert(9, 0));
    cluster.pass(SECOND);
    assert!(matches!(cluster.wait(kept), Err(Error::OutOfRange(_))));
    assert_reported(&cluster.wait(store.counter("requests").add(1)));
    assert_reported(&cluster.wait(rows.push_back(0)));
    cluster.wait(rows.push_back(0)).expect("all have reported");
}

#[test]
fn grp_157_an_inherited_failure_does_not_stand_in_for_that_of_a_dropped_insertion() {
    let (mut cluster, _network, store) = server();
    let rows = store.vec::<u8>("rows");
    drop(rows.clone().insert(9, 0));
    cluster.pass(SECOND);
    assert_reported(&cluster.wait(store.counter("requests").add(1)));
    let heir = rows.clone();
    drop(heir.insert(9, 0));
    cluster.pass(SECOND);
    assert_reported(&cluster.wait(rows.push_back(0)));
    assert_reported(&cluster.wait(heir.push_back(0)));
    cluster.wait(heir.push_back(0)).expect("all have reported");
}

#[test]
fn grp_153_an_empty_last_write_reports_too() {
    let (mut cluster, _network, store) = server();
    let rows = store.vec::<u8>("rows");
    drop(rows.insert(9, 0));
    assert!(matches!(cluster.wait(rows.extend([0; 0])), Err(Error::Unknown(_))));
    cluster.wait(rows.extend([0; 0])).expect("reported");
}

#[test]
fn grp_158_an_empty_append_is_sent_only_if_it_may_have_to_report() {
    let (mut cluster, _network, store) = server();
    let rows = store.vec::<u8>("rows");
    let log = cluster.wait(store.log::<u8>("events")).expect("opened");
    assert!(rows.push_back(0).now_or_never().is_none());
    assert!(matches!(log.extend([]).now_or_never(), Some(Ok(_))), "that write was polled");
    drop(log.append(0));
    assert_eq!(cluster.wait(log.extend([])).expect("committed"), 0..0);
    drop(rows.insert(9, 0));
    assert!(matches!(cluster.wait(log.extend([])), Err(Error::Unknown(_))));
    cluster.wait(log.extend([])).expect("reported");
}

/// Checks a vector of bytes.
macro_rules! check_kept_futures {
    ($cluster:ident, $rows:expr) => {{
        let rows = $rows;
        let [kept, last] = [99, 0].map(|index| rows.insert(index, 0));
        assert!(matches!($cluster.wait(last), Err(Error::Unknown(_))));
        $cluster.wait(rows.push_back(0)).expect("reported once");
        assert!(matches!($cluster.wait(kept), Err(Error::OutOfRange(_))));

        let in_order = [0, 99, 0].map(|index| rows.insert(index, 0));
        $cluster.pass(SECOND);
        assert_eq!(in_order.map(|write| $cluster.wait(write).is_ok()), [true, false, true]);

        let [first, failing, other] = [0, 99, 0].map(|index| rows.insert(index, 0));
        let branch = async { first.await.is_ok() && failing.await.is_err() };
        assert!(matches!($cluster.wait(futures::future::join(other, branch)), (Ok(_), true)));

        let [dropped_late, last] = [99, 0].map(|index| rows.insert(index, 0));
        $cluster.pass(SECOND);
        drop(dropped_late);
        assert!(matches!($cluster.wait(last), Err(Error::Unknown(_))));

        drop(rows.insert(99, 0));
        let attempt = || futures::future::try_join_all([1, 2].map(|row| rows.push_back(row)));
        assert_reported(&$cluster.wait(attempt()));
        $cluster.wait(attempt()).expect("the writes that were given up leave no failure");
    }};
}

#[test]
fn grp_155_the_failure_of_a_kept_future_is_reported() {
    let (mut cluster, network, store) = server();
    check_kept_futures!(cluster, store.vec::<u8>("rows"));
    check_kept_futures!(cluster, eventual::Vec::<u8>::new(&network, "notes"));
    let _unsent = store.vec::<serde_json::Value>("values").push_back(true.into());
    assert!(matches!(cluster.wait(store.counter("loads").add(1)), Err(Error::Unknown(_))));
}

#[test]
fn grp_153_a_task_that_never_awaits_recovers_from_a_failure() {
    let (mut cluster, _network, store) = server();
    let [first, second] = ["first", "second"].map(|name| store.vec::<u8>(name));
    lose_a_write(&store);
    for row in 0..5 {
        let _first = first.push_back(row);
        let _second = second.push_back(row);
    }
    cluster.pass(SECOND);
    assert!(first.iter().eq(0..5) && second.iter().eq(0..5));

    let earlier = second.push_back(0);
    lose_a_write(&store);
    assert!(cluster.wait(earlier).is_err());
    assert!(cluster.wait(second.push_back(0)).is_err(), "the later loss is reported too");
    cluster.wait(second.push_back(0)).expect("the task has reported");
    cluster.wait(first.push_back(0)).expect("no write of this handle has failed");
}

/// Drops a write that cannot be encoded.
fn lose_a_write(store: &Store) {
    drop(store.vec::<serde_json::Value>("values").push_back(true.into()));
}

#[tokio::test]
async fn grp_153_tokio_tells_tasks_and_threads_apart() {
    let [node] = nodes().await;
    let store = when_online!(<Store>::new(&node, "shop"));
    lose_a_write(&store);
    for _ in 0..2 {
        let store = store.clone();
        let task = tokio::spawn(async move {
            store.counter("requests").add(1).await.expect("another task");
            lose_a_write(&store);
        });
        soon(task).await.expect("no panic");
    }
    let requests = store.counter("requests");
    let write = std::thread::spawn(move || requests.add(1)).join().expect("no panic");
    soon(write).await.expect("another thread");
    assert_reported(&soon(store.counter("loads").add(1)).await);
}

#[cfg(feature = "smol")]
#[tokio::test]
async fn grp_153_on_smol_the_store_reports() {
    let node = soon(mosaik::smol::Network::new(mosaik::NetworkId::random())).await.expect("a node");
    let store = when_online!(<Store>::new(&node, "shop"));
    lose_a_write(&store);
    assert_reported(&soon(store.counter("loads").add(1)).await);
    soon(store.counter("loads").add(1)).await.expect("reported once");
}
