//! Hosts with data directories, each running one map.

use std::{
    fs,
    ops::Range,
    path::{Path, PathBuf},
};

use futures::{StreamExt, future::join_all};
use mosaik::{
    Network, NetworkId,
    backup::{self, RestoreOptions},
    collections::{Change, Changes, Map, Version},
    groups::Notice,
};
use mosaik_testkit::{TempDir, eventually, soon};

use crate::{common::retry_sync, support::files_below};

/// A network id and a temporary directory for its data directories and backups.
pub(super) struct Deployment {
    pub(super) id: NetworkId,
    scratch: TempDir,
}

pub(super) struct Host {
    pub(super) node: Network,
    pub(super) map: Map<u32, String>,
}

impl Deployment {
    pub(super) fn new() -> Self {
        Self { id: NetworkId::random(), scratch: TempDir::new() }
    }

    /// A deployment with the stopped host `old` and its backup `file`, which hold keys 0 and 1.
    pub(super) async fn with_backup() -> Self {
        let site = Self::new();
        let host = site.start("old").await;
        host.insert(0..2).await;
        host.stop().await;
        backup::save(site.path("old"), site.path("file"), |_| {}).expect("a backup");
        site
    }

    /// Returns the last index in the backup.
    pub(super) fn saved_index(&self) -> u64 {
        backup::verify(self.path("file"), |_| {}).expect("intact").groups[0].last.0
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.scratch.path().join(name)
    }

    pub(super) async fn start(&self, name: &str) -> Host {
        let node = Network::builder(self.id).with_data_dir(self.path(name)).build().await;
        let node = node.expect("a node");
        Host { map: Map::new(&node, "config"), node }
    }

    /// Starts three hosts, writes `keys`, and waits until all vote and have them.
    pub(super) async fn cluster(&self, names: [&str; 3], keys: Range<u32>) -> Vec<Host> {
        let hosts = join_all(names.map(|name| self.start(name))).await;
        hosts[0].insert(keys).await;
        for host in &hosts {
            soon(host.map.admin().redundant()).await;
            host.sync().await;
        }
        hosts
    }

    pub(super) async fn reader(&self) -> (Network, mosaik::collections::MapReader<u32, String>) {
        let node = Network::new(self.id).await.expect("a node");
        let reader = Map::<u32, String>::reader(&node, "config");
        (node, reader)
    }

    pub(super) fn restore(&self, name: &str) {
        let options = RestoreOptions::default().with_network(self.id);
        backup::restore(self.path("file"), self.path(name), &options, |_| {}).expect("restored");
    }

    pub(super) fn copy(&self, from: &str, to: &str) {
        for (path, bytes) in files(&self.path(from)) {
            let path = self.path(to).join(path);
            fs::create_dir_all(path.parent().expect("a parent")).expect("a directory");
            fs::write(path, bytes).expect("a copy");
        }
    }
}

impl Host {
    pub(super) async fn insert(&self, keys: Range<u32>) -> Version {
        soon(self.map.when().online()).await;
        for key in keys {
            soon(self.map.insert(key, String::new())).await.expect("acknowledged");
        }
        self.map.version()
    }

    /// Returns the map's keys after a linearizable read.
    pub(super) async fn sync(&self) -> Vec<u32> {
        soon(self.map.when().online()).await;
        retry_sync(|| self.map.admin().sync()).await;
        self.map.keys().collect()
    }

    pub(super) async fn reaches(&self, keys: &[u32]) {
        eventually(|| self.map.try_keys().flatten().eq(keys.iter().copied())).await;
    }

    /// The index in the `Restored` notice, if one was raised.
    pub(super) fn restored(&self) -> Option<u64> {
        let mut notices = self.map.admin().notices().with_history();
        std::iter::from_fn(|| notices.try_recv().ok()?).find_map(|notice| match notice {
            Notice::Restored { through } => Some(through.0),
            _ => None,
        })
    }

    pub(super) async fn stop(self) {
        soon(self.node.shutdown()).await;
    }
}

/// Waits for the next change, which must be a reset, and returns its keys.
pub(super) async fn reset(changes: &mut Changes<u32, String>) -> Vec<u32> {
    match soon(changes.next()).await {
        Some(Change::Reset { entries, .. }) => entries.into_iter().map(|(key, _)| key).collect(),
        other => panic!("expected a reset, got {other:?}"),
    }
}

/// All files below a directory, by relative path.
pub(super) fn files(dir: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let relative = |path: &Path| path.strip_prefix(dir).expect("below the directory").to_owned();
    let read = |path: PathBuf| (relative(&path), fs::read(path).expect("a file"));
    let mut all: Vec<_> = files_below(dir).into_iter().map(read).collect();
    all.sort();
    all
}
