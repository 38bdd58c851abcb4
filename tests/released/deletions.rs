//! Data directories with tombstones and streamed snapshots, and a member that has missed both.
//!
//! ```text
//! deletions write          built at the released commit: writes them into this directory
//! deletions check FILE     built now: unpacks them here, and checks that the member catches up
//! ```

mod timeout;

use std::{error::Error, fs, net::SocketAddr, path::Path, process::Command, time::Duration};

use futures::future::try_join_all;
use mosaik::{
    backup::{self, RestoreOptions},
    collections::{Map, Store},
    discovery::Config,
    *,
};

type Result<T = ()> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

/// The directory of the member that is down during the deletions.
const ABSENT: &str = "absent";
const MEMBERS: [&str; 3] = ["first", "second", ABSENT];
const BACKUP: &str = "first.backup";

/// Enough content for a snapshot of several chunks.
fn entries() -> impl Iterator<Item = (u8, String)> {
    (0..20).map(|key| (key, format!("{key:04}").repeat(16 * 1024)))
}

async fn start(dirs: &[&str]) -> Result<Vec<Network>> {
    let nodes = dirs.iter().map(|dir| {
        Network::builder("deletions")
            .with_data_dir(dir)
            .with_addresses([SocketAddr::from(([127, 0, 0, 1], 0))])
            .with_discovery(Config::builder().no_auto_bootstrap())
            .build()
    });
    let nodes = try_join_all(nodes).await?;
    for node in &nodes[1..] {
        node.discovery().dial(nodes[0].local().addr()).await;
    }
    Ok(nodes)
}

async fn until(done: impl Fn() -> bool) {
    while !done() {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

async fn write() -> Result {
    let nodes = start(&MEMBERS).await?;
    let stores = Vec::from_iter(nodes.iter().map(|node| <Store>::new(node, "store")));
    let maps = Vec::from_iter(nodes.iter().map(|node| Map::<u8, u8>::new(node, "deleted")));
    for map in [maps[2].clone(), stores[2].map("deleted")] {
        map.when().online().await;
        map.insert(1, 1).await?;
        until(|| map.admin().status().voters.len() == MEMBERS.len()).await;
    }
    nodes[2].shutdown().await;

    maps[0].delete().await?;
    maps[1].when().deleted().await;
    stores[0].map::<u8, String>("large").extend(entries()).await?;
    assert!(stores[0].delete_collection("deleted").await?);
    try_join_all(stores[..2].iter().map(|store| store.compact())).await?;
    let saved = nodes[0].backup(BACKUP).await?;
    assert!(saved.unconfirmed.is_empty() && saved.skipped.is_empty());
    assert!(Path::new("first/tombstones").exists());
    // Without a shutdown, in which members would give up their votes.
    std::process::exit(0)
}

async fn check() -> Result {
    let mut deleted = Vec::new();
    for entry in fs::read_dir(ABSENT)? {
        let entry = entry?;
        if entry.path().is_dir() && !Path::new("first").join(entry.file_name()).exists() {
            deleted.push(entry.path());
        }
    }
    assert_eq!(deleted.len(), 1, "only the absent member has the standalone map");
    let nodes = start(&MEMBERS).await?;
    // No node opens that map, so only a stored tombstone can remove it.
    until(|| !deleted[0].exists()).await;
    let stores = Vec::from_iter(nodes.iter().map(|node| <Store>::new(node, "store")));
    try_join_all(stores.iter().map(check_store)).await?;
    for node in nodes {
        node.shutdown().await;
    }

    backup::restore(BACKUP, "restored", &RestoreOptions::default(), |_| {})?;
    assert_eq!(backup::list("restored")?.len(), 1, "the backup has only the store");
    let restored = start(&["restored"]).await?;
    check_store(&<Store>::new(&restored[0], "store")).await
}

async fn check_store(store: &Store) -> Result {
    store.when().online().await;
    store.counter("writes").add(1).await?;
    assert!(store.map::<u8, String>("large").iter().eq(entries()));
    assert!(store.map::<u8, u8>("deleted").is_empty());
    Ok(())
}

#[tokio::main]
async fn main() -> Result {
    match &std::env::args().skip(1).collect::<Vec<_>>()[..] {
        [mode] if mode == "write" => write().await,
        [mode, archive] if mode == "check" => {
            assert!(Command::new("tar").args(["-xzf", archive]).status()?.success());
            tokio::time::timeout(*timeout::TIMEOUT, check()).await??;
            println!("all are intact");
            Ok(())
        }
        _ => Err("usage: deletions write | deletions check FILE".into()),
    }
}
