//! Members that join, catch up and leave.

use std::time::Duration;

use mosaik::{
    collections::eventual::{Counter, Map},
    *,
};
use mosaik_sim::Cluster;
use mosaik_testkit::{TempDir, eventually, soon, timeout};

use super::{connect, durable};
use crate::common::{is_ready, no_auto_bootstrap, node, simulated_nodes::Nodes};

type Blobs = Map<u32, Bytes>;

async fn with_seed(seed: &Network) -> Network {
    node(*seed.network_id(), no_auto_bootstrap().with_bootstrap(seed.local().addr())).await
}

async fn fill(map: &Blobs, entries: u32) {
    soon(map.extend((0..entries).map(|key| (key, Bytes::from(vec![7; 10_000])))))
        .await
        .expect("written");
}

#[tokio::test(flavor = "multi_thread")]
async fn members_that_start_together_are_synced_only_with_the_data() {
    let seed = node(NetworkId::random(), no_auto_bootstrap()).await;
    let data = Blobs::new(&seed, "blobs");
    fill(&data, 200).await;
    let join = async |_| {
        let node = with_seed(&seed).await;
        let map = Blobs::new(&node, "blobs");
        soon(map.when().synced()).await;
        (map.len(), node, map)
    };
    let joined = futures::future::join_all((0..4).map(join)).await;
    assert!(joined.iter().all(|(entries, ..)| *entries == 200));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_seed_with_the_collection_on_disk_is_awaited_before_it_opens_it() {
    let (id, dir) = (NetworkId::random(), TempDir::new());
    let seed = durable(id, &*dir).await;
    fill(&Blobs::new(&seed, "blobs"), 3).await;
    soon(seed.shutdown()).await;

    let seed = durable(id, &*dir).await;
    let nodes = [with_seed(&seed).await, with_seed(&seed).await];
    let maps = nodes.each_ref().map(|node| Blobs::new(node, "blobs"));
    eventually(|| !maps[0].status().neighbours.is_empty()).await;
    assert!(!maps[0].status().joined);
    let _data = Blobs::new(&seed, "blobs");
    soon(maps[0].when().synced()).await;
    assert_eq!(maps[0].len(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tool_delivers_its_write_to_a_seed_that_it_has_not_reached_yet() {
    let seed = node(NetworkId::random(), no_auto_bootstrap()).await;
    let runs = <Counter>::new(&seed, "runs");
    for run in 1..=3 {
        let tool = with_seed(&seed).await;
        let counter = <Counter>::new(&tool, "runs");
        soon(counter.add(1)).await.unwrap();
        soon(tool.shutdown()).await;
        assert_eq!(soon(counter.when().closed()).await, 0);
        eventually(|| runs.get() == run).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_content_survives_a_rolling_update_and_the_last_member_counts_its_loss() {
    let id = NetworkId::random();
    let mut old = node(id, no_auto_bootstrap()).await;
    let mut map = Blobs::new(&old, "blobs");
    fill(&map, 300).await;
    for _ in 0..2 {
        let new = node(id, no_auto_bootstrap()).await;
        let copy = Blobs::new(&new, "blobs");
        connect(&old, &new).await;
        soon(old.shutdown_within(timeout())).await;
        assert_eq!(soon(map.when().closed()).await, 0);
        (old, map) = (new, copy);
    }
    eventually(|| map.len() == 300).await;
    soon(old.shutdown()).await;
    assert_eq!(soon(map.when().closed()).await, 300);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_member_with_a_data_directory_persists_a_write() {
    let (id, dir) = (NetworkId::random(), TempDir::new());
    let job = node(id, no_auto_bootstrap()).await;
    let other = with_seed(&job).await;
    let (map, _copy) = (Blobs::new(&job, "blobs"), Blobs::new(&other, "blobs"));
    let dot = soon(map.insert(1, Bytes::new())).await.unwrap();
    soon(map.when().replicated(dot, 1)).await;
    assert!(!is_ready(map.when().persisted(dot, 1)));

    let server = durable(id, &*dir).await;
    let stored = Blobs::new(&server, "blobs");
    connect(&job, &server).await;
    soon(map.when().persisted(dot, 1)).await;
    eventually(|| stored.contains_key(&1)).await;
}

#[test]
fn members_without_a_data_directory_never_persist_a_write() {
    let mut sim = Cluster::empty(1);
    let nodes = sim.connected::<2>();
    let [map, _copy] = nodes.each_ref().map(|node| Blobs::new(node, "blobs"));
    let dot = sim.wait(map.insert(1, Bytes::new())).expect("written");
    sim.wait(map.when().replicated(dot, 1));
    sim.assert_pending(Duration::from_secs(10), map.when().persisted(dot, 1));
}
