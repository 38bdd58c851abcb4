//! Tests streamed snapshots that fail or stall half-way.

use std::{
    fs,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
        mpsc,
    },
};

use mosaik::{
    groups::{Blocked, Wal},
    *,
};
use mosaik_fixtures::hooked_store::HookedStore;
use mosaik_testkit::{TempDir, eventually, soon};

use crate::{
    common::{
        counter::{online, status_where},
        numbered_nodes,
    },
    support::generated::{Generated, snapshot_files},
};

/// Starts a member whose log begins after a snapshot.
async fn compacted(node: &Network, key: GroupKey) -> Group<Generated> {
    let group = Generated::new(10).member(node, key).join();
    Generated::fill(&group).await;
    group
}

/// GRP-104, STORE-46
#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_that_stalls_and_panics_stops_no_write_and_leaves_no_file() {
    let (nodes, dir) = (numbered_nodes(NetworkId::random(), 1).await, TempDir::new());
    let (release, released) = mpsc::channel::<()>();
    let released = Mutex::new(released);
    let mut machine = Generated::new(100);
    machine.on_write = Arc::new(move |piece| {
        if piece == 10 {
            let _ = released.lock().unwrap().recv();
            panic!("injected panic in a snapshot");
        }
    });
    let group = machine.member(&nodes[0], GroupKey::random()).with_data_dir(dir.path()).join();
    soon(group.execute("x".repeat(5_000))).await.unwrap();
    let sizes = || snapshot_files(dir.path()).into_iter().flat_map(fs::metadata).map(|it| it.len());
    eventually(|| sizes().any(|bytes| bytes > 700_000)).await;
    soon(group.execute(String::new())).await.unwrap();
    let unfinished = snapshot_files(dir.path()).remove(0);
    release.send(()).unwrap();
    eventually(|| !unfinished.exists()).await;
    soon(group.execute(String::new())).await.unwrap();
    drop(release);
    soon(group.leave()).await;
    assert!(snapshot_files(dir.path()).is_empty());
}

/// GRP-105, STORE-46
#[tokio::test(flavor = "multi_thread")]
async fn a_staged_snapshot_that_is_corrupt_does_not_replace_the_state() {
    let (nodes, key) = (numbered_nodes(NetworkId::random(), 2).await, GroupKey::random());
    let _first = compacted(&nodes[0], key).await;
    let (dir, mut machine) = (TempDir::new(), Generated::new(10));
    let path = dir.path().to_owned();
    machine.on_restore = Arc::new(move || {
        let file = snapshot_files(&path).remove(0);
        let mut bytes = fs::read(&file).unwrap();
        bytes[600_000] ^= 1;
        fs::write(file, bytes).unwrap();
    });
    let late = machine.member(&nodes[1], key).with_data_dir(dir.path()).join();
    status_where(
        &late,
        |status| matches!(&status.blocked, Some(Blocked::Snapshot(why)) if why.contains("corrupt")),
    )
    .await;
    assert_eq!(late.read(|it| it.count), 0);
    eventually(|| snapshot_files(dir.path()).is_empty()).await;
}

/// GRP-105: a store that lacks the methods of `LogStore` for streamed snapshots.
#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_cannot_open_a_staged_snapshot_installs_from_memory() {
    let (nodes, key) = (numbered_nodes(NetworkId::random(), 2).await, GroupKey::random());
    let first = compacted(&nodes[0], key).await;
    let (dir, mut machine) = (TempDir::new(), Generated::new(10));
    let restored = Arc::new(AtomicBool::new(false));
    let flag = Arc::clone(&restored);
    machine.on_restore = Arc::new(move || flag.store(true, Ordering::SeqCst));
    let store = HookedStore::around(Wal::new(dir.path()), |_| Ok(()));
    let late = machine.member(&nodes[1], key).with_log_storage(store).join();
    online(std::slice::from_ref(&late)).await;
    eventually(|| late.read(|it| it.count) == first.read(|it| it.count)).await;
    assert!(restored.load(Ordering::SeqCst));
}
