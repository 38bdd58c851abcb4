//! A watch in a store fires for its own collection only.

use anyhow::Result;
use futures::{FutureExt, StreamExt};
use mosaik::collections::{Change, Store};
use mosaik_testkit::soon;

use crate::{
    collections::deployment_helpers::{Deployment, on_both_runtimes},
    common::when_online,
};

on_both_runtimes!(writes_to_other_collections_do_not_wake_a_watch);

/// Watches a map with data and an empty one while a counter is written.
async fn watch<const W: bool>(writer: &Store, watcher: &Store<W>, key: u32) -> Result<()> {
    let (config, empty) = (watcher.map::<u32, u32>("config"), watcher.map::<u32, u32>("empty"));
    let before = watcher.version();
    let (mut changes, mut none) = (config.changes(), empty.changes());
    let mut updated = config.when().updated();
    soon(watcher.when().reaches(writer.counter("visits").add(1).await?.0)).await;
    assert_eq!((changes.next().now_or_never(), none.next().now_or_never()), (None, None));
    assert_eq!((&mut updated).now_or_never(), None);

    let version = writer.map("config").insert(key, key).await?;
    let inserted = Some(Change::Inserted { key, value: key, version });
    assert_eq!(soon(changes.next()).await, inserted);
    assert_eq!(soon(config.changes_since(before).next()).await, inserted);
    assert_eq!(soon(updated).await, version);
    Ok(())
}

async fn writes_to_other_collections_do_not_wake_a_watch(site: Deployment) -> Result<()> {
    let node = site.durable(&[]).await;
    let store = when_online!(<Store>::new(&node, "app"));
    let (before, version) = (store.version(), store.map("config").insert(0_u32, 0_u32).await?);

    let other = site.in_memory(&[&node]).await;
    let reader = <Store>::reader(&other, "app");
    soon(reader.when().reaches(version)).await;
    let first = soon(reader.map::<u32, u32>("config").changes_since(before).next()).await;
    assert_eq!(first, Some(Change::Inserted { key: 0, value: 0, version }), "opened late");
    watch(&store, &reader, 1).await?;
    soon(other.shutdown()).await;

    // Enough for a snapshot, from which the node restarts.
    let pad = store.cell::<String>("pad");
    let has_snapshot = || {
        let stores = std::fs::read_dir(site.dir()).into_iter().flatten().flatten();
        let mut files = stores.flat_map(|it| it.path().read_dir().into_iter().flatten().flatten());
        files.any(|file| file.path().extension().is_some_and(|it| it == "snap"))
    };
    while !has_snapshot() {
        assert!(pad.write("x".repeat(1 << 20)).await?.0.0 < version.0.0 + 500);
    }
    soon(node.shutdown()).await;
    let node = site.durable(&[]).await;
    let store = when_online!(<Store>::new(&node, "app"));
    watch(&store, &store, 2).await
}
