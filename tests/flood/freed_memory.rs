//! A node recovers once its program has freed memory, although glibc keeps the pages (MEM-37).

use mosaik::{
    Bytes, Network,
    collections::{CollectionConfig, Error, Map},
    groups::Rejection,
};
use mosaik_testkit::{
    TempDir, alone::in_own_process, eventually_async, memory::Memory, soon, unique,
};

use super::MIB;
use crate::common::no_auto_bootstrap;

const LIMIT: usize = 128 * MIB;

async fn start(name: &str, limit: u64, dir: Option<&TempDir>) -> Network {
    let builder = Network::builder(name).with_discovery(no_auto_bootstrap());
    let builder = dir.into_iter().fold(builder, |builder, dir| builder.with_data_dir(dir.path()));
    builder.with_memory_limit(limit).build().await.expect("a node")
}

/// Takes more than the limit in small blocks.
fn fill_heap() -> Vec<Vec<u8>> {
    let rows = vec![vec![1; 1_024]; LIMIT / 1_024];
    assert!(Memory::now().resident > LIMIT);
    rows
}

/// Frees all but a few blocks, which keep the heap from shrinking.
fn free_most(rows: Vec<Vec<u8>>) -> Vec<Vec<u8>> {
    let mut kept = Vec::with_capacity(rows.len() / 500 + 1);
    kept.extend(rows.into_iter().step_by(500));
    kept
}

/// Waits until a new entry is refused, or until one is accepted.
async fn await_insert(map: &Map<u64, Bytes>, is_accepted: bool) {
    eventually_async(async || {
        match map.insert(map.try_len().unwrap_or(0) as u64, vec![7; 100_000].into()).await {
            Ok(_) if is_accepted => Ok(()),
            Err(Error::Refused(_, Rejection::MemoryFull)) if !is_accepted => Ok(()),
            other => Err(format!("{:?}", other.map_err(|error| error.to_string()))),
        }
    })
    .await;
}

#[tokio::test]
async fn mem_37_a_voter_accepts_writes_again() {
    if !in_own_process(module_path!(), "mem_37_a_voter_accepts_writes_again") {
        return;
    }
    let dir = TempDir::new();
    let node = start(&unique("freed"), LIMIT as u64, Some(&dir)).await;
    let map = Map::new(&node, "orders");
    await_insert(&map, true).await;
    let rows = fill_heap();
    await_insert(&map, false).await;
    outlast_trims().await;
    let _kept = free_most(rows);
    await_insert(&map, true).await;
}

#[tokio::test]
async fn mem_37_a_halted_member_catches_up() {
    if !in_own_process(module_path!(), "mem_37_a_halted_member_catches_up") {
        return;
    }
    let (name, dir) = (unique("freed"), TempDir::new());
    let server = start(&name, u64::MAX, Some(&dir)).await;
    let client = start(&name, LIMIT as u64, None).await;
    client.discovery().dial(server.local().addr()).await;
    let map = Map::new(&server, "orders");
    let config = CollectionConfig::default().non_voting();
    let replica = Map::<u64, Bytes>::new_with_config(&client, "orders", config);
    await_insert(&map, true).await;
    soon(replica.when().online()).await;
    let rows = fill_heap();
    eventually_async(async || {
        await_insert(&map, true).await;
        map.admin().behind_for_memory().first().map(drop).ok_or("the member still follows")
    })
    .await;
    outlast_trims().await;
    let _kept = free_most(rows);
    soon(replica.when().reaches(map.version())).await;
}

/// Lets the trims pass that earlier writes have caused. They would return the memory by chance.
async fn outlast_trims() {
    tokio::time::sleep(std::time::Duration::from_secs(3)).await;
}
