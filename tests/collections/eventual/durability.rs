//! Restarts, snapshots, backups, and disks that fail or are corrupt.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
};

use futures::StreamExt;
use mosaik::{
    backup::{self, RestoreOptions},
    collections::eventual::{Change, Error, Map},
    driver::storage::{LogStore, StoreError, Wal},
    *,
};
use mosaik_driver::conformance::Stores;
use mosaik_fixtures::hooked_store::{Call, HookedStore};
use mosaik_testkit::{TempDir, eventually, eventually_async, soon, timeout};

use super::{connect, diagnosed, durable};
use crate::{
    common::{log, no_auto_bootstrap},
    support::files_below,
};

type Blobs = Map<u32, Bytes>;

async fn loaded(node: &Network) -> Blobs {
    let map = Blobs::new(node, "blobs");
    soon(map.when().loaded()).await;
    map
}

fn files(dir: &Path, extension: &str) -> Vec<PathBuf> {
    let mut all = files_below(dir);
    all.retain(|path| path.extension().is_some_and(|it| it == extension));
    all
}

/// Overwrites one key until the log is large enough for a snapshot, and then adds the key 1.
async fn fill(map: &Blobs) -> anyhow::Result<()> {
    for round in 0..4 {
        soon(map.insert(0, vec![round; 400_000].into())).await?;
    }
    soon(map.insert(1, "after the snapshot".into())).await?;
    Ok(())
}

#[tokio::test]
async fn writes_survive_restarts_and_backups() -> anyhow::Result<()> {
    let (id, dir) = (NetworkId::random(), TempDir::new());
    let node = durable(id, dir.join("a")).await;
    let map = loaded(&node).await;
    fill(&map).await?;
    assert!(!files(&dir.join("a"), "snap").is_empty());
    let saved = soon(node.backup(dir.join("file"))).await?;
    assert!(saved.unconfirmed.is_empty() && saved.skipped.is_empty(), "{saved:?}");
    let [info] = &saved.manifest.groups[..] else { panic!("{saved:?}") };
    assert!(info.eventual && info.id == *map.group_id() && info.name.as_deref() == Some("blobs"));
    let backed_up: Vec<_> = map.iter().collect();

    // A shutdown stores the writes that were not awaited.
    drop(map.remove(&0));
    (2..2_000).for_each(|key| drop(map.insert(key, Bytes::new())));
    soon(node.shutdown_within(timeout())).await;
    let refused = backup::force_new_cluster(dir.join("a"), None, |_| {});
    assert!(matches!(refused, Err(backup::Error::NoGroups { .. })), "{refused:?}");
    let node = durable(id, dir.join("a")).await;
    let map = loaded(&node).await;
    assert!(map.keys().eq(1..2_000));

    // A restored member merges with the others, and does not bring back what they removed.
    backup::restore(dir.join("file"), dir.join("b"), &RestoreOptions::default(), |_| {})?;
    let other = durable(id, dir.join("b")).await;
    let restored = loaded(&other).await;
    assert!(restored.iter().eq(backed_up));
    let dot = soon(restored.insert(2_000, Bytes::new())).await?;
    connect(&other, &node).await;
    soon(restored.when().synced()).await;
    soon(map.when().reaches(dot)).await;
    assert!(map.keys().eq(1..=2_000) && restored.iter().eq(&map));
    Ok(())
}

#[tokio::test]
async fn a_collection_that_is_reopened_at_once_keeps_its_writes() -> anyhow::Result<()> {
    let dir = TempDir::new();
    let node = durable(NetworkId::random(), dir.path()).await;
    (0..3).for_each(|key| drop(Blobs::new(&node, "blobs").insert(key, Bytes::new())));
    let map = Blobs::new(&node, "blobs");
    let mut changes = map.changes();
    soon(map.when().loaded()).await;
    assert!(map.keys().eq(0..3));
    // The watch starts with the stored content, unless that was loaded before it began.
    soon(map.insert(3, Bytes::new())).await?;
    let first = soon(changes.next()).await;
    assert!(matches!(first, Some(Change::Reset { .. } | Change::Inserted { key: 3, .. })));
    let (id, discovery) = (*map.group_id(), node.discovery());
    drop((map, changes));
    eventually(|| !discovery.me().is_in(&id)).await;
    Ok(())
}

/// STORE-14
#[tokio::test]
async fn a_corrupt_store_is_set_aside_and_refilled() -> anyhow::Result<()> {
    let (id, dir) = (NetworkId::random(), TempDir::new());
    let (a, b) = (durable(id, dir.join("a")).await, durable(id, dir.join("b")).await);
    let (map, other) = (loaded(&a).await, loaded(&b).await);
    fill(&map).await?;
    connect(&a, &b).await;
    soon(other.when().synced()).await;
    soon(a.shutdown()).await;
    for path in files(&dir.join("a"), "snap") {
        let mut bytes = fs::read(&path)?;
        bytes[200_000] ^= 1;
        fs::write(path, bytes)?;
    }

    let a = durable(id, dir.join("a")).await;
    let map = loaded(&a).await;
    assert!(!files(&dir.join("a"), "damaged").is_empty());
    assert!(log::lines("Writes that no peer had received are lost") > 0);
    connect(&a, &b).await;
    soon(map.when().synced()).await;
    soon(futures::future::join(a.shutdown(), b.shutdown())).await;
    let a = durable(id, dir.join("a")).await;
    assert!(loaded(&a).await.iter().eq(&other) && other.len() == 2);
    Ok(())
}

/// A directory whose disk fails one kind of call.
#[derive(Debug)]
struct Faulty(PathBuf, Arc<Mutex<Option<Call>>>);

impl Stores for Faulty {
    fn store(&self, _: &GroupId) -> Box<dyn LogStore> {
        let failing = Arc::clone(&self.1);
        Box::new(HookedStore::around(Wal::new(&self.0), move |call| {
            if *failing.lock().expect("not poisoned") != Some(call) {
                return Ok(());
            }
            let error = Arc::new(io::ErrorKind::StorageFull.into());
            Err(StoreError::Full { doing: "testing", error })
        }))
    }

    fn log_bytes(&self) -> (u64, u64) {
        (10_000, 0)
    }
}

#[tokio::test]
async fn no_write_is_acknowledged_while_the_disk_fails() -> anyhow::Result<()> {
    let (dir, failing) = (TempDir::new(), Arc::new(Mutex::new(Some(Call::Load))));
    let fail = |call| *failing.lock().expect("not poisoned") = call;
    let start = || {
        let stores = Arc::new(Faulty(dir.to_path_buf(), Arc::clone(&failing)));
        soon(
            Network::builder(NetworkId::random())
                .with_discovery(no_auto_bootstrap())
                .with_stores(stores)
                .build(),
        )
    };
    let node = start().await?;
    let map = Blobs::new(&node, "blobs");
    let write = soon(map.insert(0, Bytes::new())).await;
    assert!(
        matches!(&write, Err(Error::Unavailable(_, why)) if why.contains("no space")),
        "{write:?}"
    );
    fail(None);
    soon(map.when().loaded()).await;

    fail(Some(Call::Sync));
    assert!(matches!(soon(map.insert(1, Bytes::new())).await, Err(Error::Unknown(_))));
    assert!(map.contains_key(&1) && node.why("blobs").await.to_string().contains("no space"));
    fail(None);
    diagnosed(&node, "blobs", |why| !why.to_string().contains("no space")).await;

    // The writes behind a snapshot that fails wait for the next one.
    fail(Some(Call::SnapshotChunk));
    for key in 2..6 {
        let updated = map.when().updated();
        drop(map.insert(2, vec![key; 20_000].into()));
        soon(updated).await;
    }
    diagnosed(&node, "blobs", |why| why.to_string().contains("no space")).await;
    fail(None);
    eventually_async(async || map.insert(3, Bytes::new()).await.is_ok()).await;
    soon(node.shutdown()).await;
    let node = start().await?;
    assert!(loaded(&node).await.iter().eq(&map) && map.keys().eq(1..=3));
    Ok(())
}
