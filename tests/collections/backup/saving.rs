//! Tests the contents of a member's data directory and of its backups.

use std::fs;

use futures::future::join_all;
use mosaik::{
    backup,
    collections::Map,
    groups::{GroupKey, InMemoryLogStore, Index},
};
use mosaik_testkit::{eventually, soon};

use super::test_hosts::{Deployment, files};
use crate::common::retry_sync;

#[tokio::test]
async fn store_21_a_restarted_member_serves_reads_without_a_quorum() {
    let site = Deployment::new();
    let hosts = site.cluster(["a", "b", "c"], 0..3).await;
    // A follower applies entries before its own disk has them, but stores only a durable commit point.
    let applied = retry_sync(|| hosts[1].map.admin().sync()).await;
    let stored = || backup::list(site.path("b")).is_ok_and(|groups| groups[0].committed >= applied);
    eventually(stored).await;
    join_all(hosts.into_iter().map(|host| host.stop())).await;
    let host = site.start("b").await;
    host.reaches(&[0, 1, 2]).await;
    assert!(!host.map.admin().status().online && host.restored().is_none());
    let saved = soon(host.node.backup(site.path("file"))).await.expect("a backup");
    assert_eq!(saved.unconfirmed, [*host.map.admin().id()]);
}

#[tokio::test]
async fn a_backup_is_private_and_describes_its_groups() -> anyhow::Result<()> {
    let site = Deployment::with_backup().await;
    let (dir, file, mut reports) = (site.path("old"), site.path("file"), Vec::new());
    let before = files(&dir);
    let manifest = backup::save(&dir, &file, |progress| reports.push(progress))?;
    assert!(reports.is_sorted_by_key(|progress| progress.done));
    assert!(reports.last().is_some_and(|last| last.done == last.total));
    assert_eq!(backup::verify(&file, |_| {})?, manifest);
    assert_eq!(backup::list(&dir)?, manifest.groups);
    assert!(files(&dir) == before);
    let group = &manifest.groups[0];
    assert_eq!(group.network, Some(site.id));
    assert_eq!(group.voters, manifest.peer.as_slice());
    #[cfg(unix)]
    assert_eq!(std::os::unix::fs::MetadataExt::mode(&fs::metadata(&file)?) & 0o777, 0o600);
    assert_eq!(group.name.as_deref(), Some("config"));
    let host = site.start("old").await;
    let last = host.insert(0..0).await.0;
    assert_eq!((group.last, group.committed), (last, last));
    Ok(())
}

#[tokio::test]
async fn a_backup_is_not_cut_at_the_commit_point() -> anyhow::Result<()> {
    let site = Deployment::with_backup().await;
    let group = backup::list(site.path("old"))?[0].id.to_string();
    fs::write(site.path("old").join(group).join("commit"), "torn")?;
    let manifest = backup::save(site.path("old"), site.path("file"), |_| {})?;
    assert_eq!(manifest.groups[0].committed, Index(0));
    site.restore("new");
    assert_eq!(site.start("new").await.sync().await, [0, 1]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn store_24_a_follower_under_load_saves_every_acknowledged_write() -> anyhow::Result<()> {
    let site = Deployment::new();
    let mut hosts = site.cluster(["a", "b", "c"], 0..1).await;
    hosts.sort_by_key(|host| host.map.admin().status().role != mosaik::groups::Role::Leader);
    let (leader, follower) = (&hosts[0], &hosts[2]);
    let memory = follower.node.groups().with_key(GroupKey::from_secret("memory"));
    let memory = memory.with_log_storage(InMemoryLogStore::default()).join();
    let (mut key, mut bytes) = (0, 0);
    // Continues until a backup is smaller than the one before, which shows a compaction.
    loop {
        key += 1;
        leader.insert(key..key + 1).await;
        let acknowledged = retry_sync(|| leader.map.admin().sync()).await;
        let load = Map::insert(&leader.map, 0, format!("{key:02}").repeat(500_000));
        let saved = soon(follower.node.backup(site.path("file"))).await?;
        assert!(saved.manifest.groups[0].last >= acknowledged);
        assert_eq!((saved.unconfirmed, saved.skipped), (vec![], vec![*memory.id()]));
        soon(load).await?;
        if saved.manifest.bytes < std::mem::replace(&mut bytes, saved.manifest.bytes) {
            break;
        }
        assert!(key < 100, "the log was never compacted");
    }
    join_all(hosts.into_iter().map(|host| host.stop())).await;
    site.restore("d");
    for host in &site.cluster(["d", "e", "f"], 0..0).await {
        assert_eq!(host.sync().await, Vec::from_iter(0..=key));
    }
    Ok(())
}

#[tokio::test]
async fn directories_of_released_versions_are_backed_up_and_restored() -> anyhow::Result<()> {
    let site = Deployment::new();
    for archive in ["47ab34c/stores", "9124d07/collections"] {
        let archive = format!("{}/released/{archive}.tar.gz", env!("CARGO_MANIFEST_DIR"));
        let mut tar = std::process::Command::new("tar");
        assert!(tar.args(["-xzf", &archive, "-C"]).arg(site.path("")).status()?.success());
    }
    for case in ["commands", "snapshots", "killed"] {
        let saved = backup::save(site.path(case).join("0"), site.path("file"), |_| {})?;
        let name = format!("{case}/restored");
        site.restore(&name);
        assert_eq!(backup::list(site.path(&name))?.len(), saved.groups.len());
    }
    for name in ["snapshots/restored", "killed/restored"] {
        let host = site.start(name).await;
        let store = <mosaik::collections::Store>::new(&host.node, "store");
        for map in [Map::<u8, String>::new(&host.node, "map"), store.map("map")] {
            soon(map.insert(0, "new".into())).await?;
            assert_eq!(
                Vec::from_iter(map.range(..4).map(|(_, value)| value)),
                ["new", "a", "long"]
            );
        }
        host.stop().await;
    }
    Ok(())
}

#[cfg(unix)]
#[tokio::test]
async fn store_25_a_backup_keeps_the_owner_group_and_mode_of_the_earlier_one() -> anyhow::Result<()>
{
    use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};
    let site = Deployment::with_backup().await;
    let file = site.path("file");
    let save = || -> anyhow::Result<_> {
        backup::save(site.path("old"), &file, |_| {})?;
        Ok(fs::metadata(&file).map(|it| (it.uid(), it.gid(), it.mode() & 0o777))?)
    };
    let first = save()?;
    fs::set_permissions(&file, fs::Permissions::from_mode(0o640))?;
    if chown(&file, Some(4400), Some(4401)).is_err() {
        assert_eq!(save()?, (first.0, first.1, 0o640));
        return Ok(());
    }
    assert_eq!(save()?, (4400, 4401, 0o640));
    // In a directory such as /tmp, anyone could have created the file.
    fs::set_permissions(site.path("."), fs::Permissions::from_mode(0o1777))?;
    assert_eq!(save()?, first);
    Ok(())
}
