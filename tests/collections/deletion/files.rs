//! What a deletion does to data directories and backups.

use std::{fs, path::PathBuf};

use mosaik::{
    GroupId, Network, NetworkId,
    backup::{self, RestoreOptions},
    collections::Map,
};
use mosaik_testkit::{TempDir, eventually, soon};

use super::hosts::Numbers;

struct Site(NetworkId, TempDir);

impl Site {
    fn new() -> Self {
        Self(NetworkId::random(), TempDir::new())
    }

    async fn start(&self, name: &str) -> Network {
        let builder = Network::builder(self.0).with_data_dir(self.1.path().join(name));
        builder.build().await.expect("a node")
    }

    fn store(&self, name: &str, group: &GroupId) -> PathBuf {
        self.1.path().join(name).join(group.to_string())
    }
}

async fn written(node: &Network, name: &str) -> Numbers {
    let map = Map::new(node, name);
    soon(map.insert(1, 1)).await.expect("committed");
    map
}

#[tokio::test(flavor = "multi_thread")]
async fn later_backups_omit_a_collection_and_earlier_ones_restore_it() -> anyhow::Result<()> {
    let site = Site::new();
    let (node, file) = (site.start("a").await, site.1.path().join("before"));
    let (config, job) = tokio::join!(written(&node, "config"), written(&node, "job"));
    node.backup(&file).await?;
    soon(job.delete()).await?;
    assert!(!site.store("a", job.group_id()).exists());
    let saved = node.backup(site.1.path().join("after")).await?;
    assert!(saved.manifest.groups.iter().map(|it| it.id).eq([*config.group_id()]));
    assert!(saved.unconfirmed.is_empty() && saved.skipped.is_empty());

    soon(node.shutdown()).await;
    let options = RestoreOptions::default().with_replace(true);
    backup::restore(&file, site.1.path().join("a"), &options, |_| {})?;
    let node = site.start("a").await;
    let job = Numbers::new(&node, "job");
    soon(job.insert(2, 2)).await?;
    assert!(job.keys().eq([1, 2]));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn grp_118_a_store_that_is_never_opened_again_is_removed_on_the_word_of_its_voter()
-> anyhow::Result<()> {
    let site = Site::new();
    let (a, b, late) = tokio::join!(site.start("a"), site.start("b"), site.start("late"));
    let maps = tokio::join!(written(&a, "of a"), written(&b, "of b"), written(&a, "kept"));
    let (of_a, of_b, kept) = maps;
    let copies = [(&b, "of a"), (&late, "of a"), (&late, "of b"), (&late, "kept")];
    let copies = copies.map(|(node, name)| Numbers::reader(node, name));
    eventually(|| copies.iter().all(|copy| copy.try_len() == Ok(1))).await;
    soon(late.shutdown()).await;
    soon(of_a.delete()).await?;
    soon(of_b.delete()).await?;
    eventually(|| !site.store("b", of_a.group_id()).exists()).await;
    soon(a.shutdown()).await;

    // `b` sends both tombstones together, but was only a reader of the first.
    let _late = site.start("late").await;
    eventually(|| !site.store("late", of_b.group_id()).exists()).await;
    assert!(site.store("late", of_a.group_id()).exists());
    let _a = site.start("a").await;
    eventually(|| !site.store("late", of_a.group_id()).exists()).await;
    assert!(site.store("late", kept.group_id()).exists());
    Ok(())
}

/// STORE-57: the states that a power failure can leave are the whole store beside its tombstone, and a
/// renamed directory with any of its files.
#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_removal_is_finished_at_the_next_start() -> anyhow::Result<()> {
    let site = Site::new();
    let node = site.start("a").await;
    let job = written(&node, "job").await;
    let store = site.store("a", job.group_id());
    let read = |file: fs::DirEntry| Some((file.file_name(), fs::read(file.path()).ok()?));
    let files: Vec<_> = fs::read_dir(&store)?.flatten().filter_map(read).collect();
    soon(job.delete()).await?;
    soon(node.shutdown()).await;
    let renamed = store.with_extension("deleted");
    for (dir, count) in [(&store, files.len()), (&renamed, files.len() / 2), (&renamed, 0)] {
        fs::create_dir(dir)?;
        files[..count].iter().try_for_each(|(name, bytes)| fs::write(dir.join(name), bytes))?;
        let node = site.start("a").await;
        eventually(|| !store.exists() && !renamed.exists()).await;
        soon(node.shutdown()).await;
    }
    Ok(())
}
