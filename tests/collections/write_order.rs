//! Writes happen in call order, awaited or not, and a node replicates all collections that it opens.

use futures::future::join_all;
use mosaik::{
    collections::{Error, Map, Vec as List},
    groups::{Blocked, Rejection},
    proto::limits,
    *,
};
use mosaik_testkit::{soon, timeout};

use crate::{
    collections::cluster::Cluster,
    common::{discover_all, nodes, when_online},
};

/// A number of writes that exceeds the limit on commands in flight.
const MANY: u32 = 3 * limits::COMMANDS_IN_FLIGHT as u32;

async fn unawaited_writes_happen_in_order(node: &driver::Network) {
    let list = List::<u32>::new(node, "rows");
    list.when().online().await;
    (0..MANY).for_each(|row| drop(list.push_back(row)));
    list.push_back(MANY).await.expect("committed");
    assert!(list.iter().eq(0..=MANY), "{} of {MANY}", list.len());
}

#[tokio::test]
async fn unawaited_writes_happen_in_order_on_tokio() {
    let [node] = nodes().await;
    soon(unawaited_writes_happen_in_order(&node)).await;
}

#[cfg(feature = "smol")]
#[tokio::test]
async fn unawaited_writes_happen_in_order_on_smol() {
    let node = soon(smol::Network::new(NetworkId::random())).await.expect("a node");
    soon(unawaited_writes_happen_in_order(&node)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn large_writes_do_not_overtake_each_other() {
    let [node] = nodes().await;
    let list = when_online!(List::<(u8, Bytes)>::new(&node, "blobs"));
    let blob = Bytes::from(vec![0; 1 << 20]);
    let writes: Vec<_> = (0..40).map(|at| list.push_back((at, blob.clone()))).collect();
    assert!(soon(join_all(writes.into_iter().rev())).await.iter().all(Result::is_ok));
    assert!(list.iter().map(|(at, _)| at).eq(0..40));
}

#[tokio::test]
async fn shutdown_commits_queued_writes() {
    let (cluster, [host]) = Cluster::with_hosts(["a"]).await;
    (1..MANY).for_each(|key| drop(host.map.insert(key, key)));
    soon(host.node.shutdown_within(timeout())).await;
    drop(host);
    assert_eq!(cluster.start("a", &[]).await.keys().await.len(), MANY as usize);
}

#[tokio::test]
async fn an_unawaited_failure_is_reported_by_the_next_awaited_write() {
    let [node] = nodes().await;
    let map = when_online!(Map::<u32, Bytes>::new(&node, "blobs"));
    drop(map.insert(1, vec![0; limits::COMMAND_BYTES].into()));
    drop(map.insert(2, Bytes::new()));
    let next = soon(map.insert(3, Bytes::new())).await;
    assert!(matches!(next, Err(Error::Unknown(_))), "{next:?}");
    soon(map.insert(4, Bytes::new())).await.expect("the failure is reported once");
    assert!(map.keys().eq([2, 3, 4]));

    // The same for a value that is refused before it becomes a command.
    let values = List::<serde_json::Value>::new(&node, "values");
    drop(values.push_back(serde_json::json!({ "unreadable": true })));
    let next = soon(values.clear()).await;
    assert!(matches!(next, Err(Error::Unknown(_))), "{next:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn collections_replicate_beyond_the_peer_records_group_limit() {
    let id = NetworkId::random();
    let [a, b] = [(); 2].map(|()| crate::common::node(id, crate::common::no_auto_bootstrap()));
    let (a, b) = (a.await, b.await);
    let open = |number| Map::<u8, u8>::new(&a, StoreId::from_usize(number));
    let maps: Vec<_> = (0..limits::ENTRY_LIST + 10).map(open).collect();
    discover_all([&a, &b]).await;
    for number in [0, maps.len() - 1] {
        soon(maps[number].when().online()).await;
        let version = soon(maps[number].insert(1, 2)).await.expect("committed");
        let reader = Map::<u8, u8>::reader(&b, StoreId::from_usize(number));
        soon(reader.when().reaches(version)).await;
        assert_eq!(reader.get(&1), Some(2));
    }
}

#[tokio::test]
async fn a_collection_that_cannot_be_advertised_is_refused() {
    let [node] = nodes().await;
    // Leaves less room in the entry than the id of one group needs.
    let mut size = limits::ENTRY_BYTES / 2;
    for class in 0.. {
        let ticket = tickets::Ticket::new(UniqueId::from_u8(class), vec![0; size].into());
        if node.discovery().add_ticket(ticket).is_err() {
            size /= 2;
        }
        if size == 0 {
            break;
        }
    }
    let maps: Vec<_> = (0..4).map(|it| Map::<u8, u8>::new(&node, StoreId::from_u8(it))).collect();
    assert_eq!(maps[3].admin().status().blocked, Some(Blocked::TooManyGroups));
    let write = soon(maps[3].insert(1, 1)).await;
    assert!(matches!(write, Err(Error::Refused(_, Rejection::TooManyGroups))), "{write:?}");
}
