//! Clusters that start from a backup or a copy.

use std::time::Duration;

use futures::{StreamExt, future::join_all};
use mosaik::{backup, collections::Change, groups::Index};
use mosaik_testkit::{eventually, soon};

use super::test_hosts::{Deployment, reset};

#[tokio::test]
async fn store_27_versions_rise_across_restores_and_watchers_are_reset() {
    let site = Deployment::with_backup().await;
    let host = site.start("old").await;
    let mut versions = vec![host.insert(0..0).await, host.insert(10..15).await];
    host.stop().await;
    for name in ["first", "second"] {
        site.restore(name);
        let host = site.start(name).await;
        let version = host.insert(20..21).await;
        assert_eq!(host.restored(), Some(site.saved_index()));
        assert!(host.map.admin().status().committed < Index(1 << 53));
        for old in &versions {
            assert!(version > *old);
            assert_eq!(reset(&mut host.map.changes_since(*old)).await, [0, 1, 20]);
        }
        versions.push(host.insert(21..22).await);
        host.stop().await;

        let host = site.start(name).await;
        assert_eq!((host.sync().await, host.restored()), (vec![0, 1, 20, 21], None));
        let next = soon(host.map.changes_since(version).next()).await;
        assert!(matches!(next, Some(Change::Inserted { key: 21, .. })), "{next:?}");
        host.stop().await;
    }
}

/// The command that expires an entry names the index at which it was inserted.
#[tokio::test]
async fn store_26_replayed_commands_keep_their_effect() -> anyhow::Result<()> {
    let site = Deployment::new();
    let host = site.start("old").await;
    host.insert(0..1).await;
    soon(host.map.insert_for(1, String::new(), Duration::from_millis(1))).await?;
    host.reaches(&[0]).await;
    soon(host.map.compare_exchange(1, None, Some("after the expiry".into()))).await?;
    host.node.backup(site.path("file")).await?;
    host.stop().await;
    site.restore("new");
    let host = site.start("new").await;
    host.sync().await;
    assert_eq!(host.map.get(&1).as_deref(), Some("after the expiry"));
    Ok(())
}

#[tokio::test]
async fn a_running_reader_follows_a_restored_backup_or_copy() {
    for copy in [false, true] {
        let site = Deployment::with_backup().await;
        if copy {
            site.copy("old", "new")
        } else {
            site.restore("new")
        }
        let (_node, reader) = site.reader().await;
        let host = site.start("old").await;
        let lost = host.insert(10..13).await;
        eventually(|| reader.version() == lost).await;
        let mut changes = reader.changes();
        host.stop().await;
        let host = site.start("new").await;
        assert_eq!(reset(&mut changes).await, [0, 1], "copy: {copy}");
        assert_eq!(host.sync().await, [0, 1]);
    }
}

#[cfg(unix)]
#[tokio::test]
async fn store_22_a_watch_from_a_version_beyond_the_restored_copy_is_reset() {
    let site = Deployment::with_backup().await;
    site.copy("old", "copy");
    let host = site.start("old").await;
    let (shared, lost) = (host.insert(0..0).await, host.insert(10..11).await);
    host.stop().await;
    for notice in [Some(site.saved_index()), None] {
        let host = site.start("copy").await;
        host.insert(20..22).await;
        assert_eq!(host.restored(), notice);
        let mut changes = host.map.changes_since(lost);
        assert_eq!(reset(&mut changes).await, [0, 1, 20, 21]);
        soon(host.map.remove(&21)).await.expect("acknowledged");
        assert!(matches!(soon(changes.next()).await, Some(Change::Removed { key: 21, .. })));
        let next = soon(host.map.changes_since(shared).next()).await;
        assert!(matches!(next, Some(Change::Inserted { key: 20, .. })), "{next:?}");
        host.stop().await;
    }
}

#[tokio::test]
async fn survivors_follow_a_forced_new_cluster() -> anyhow::Result<()> {
    let site = Deployment::new();
    let hosts = site.cluster(["a", "b", "c"], 0..2).await;
    join_all(hosts.into_iter().map(|host| host.stop())).await;
    let forced = backup::force_new_cluster(site.path("a"), None, |_| {})?;
    assert_eq!(backup::list(forced.kept.expect("old files"))?, forced.groups);
    assert_eq!(backup::list(site.path("a"))?[0].voters, [forced.peer]);
    let host = site.start("a").await;
    host.insert(2..3).await;
    site.start("b").await.reaches(&[0, 1, 2]).await;
    Ok(())
}

/// In a group without snapshots, new members replay a restore's jump in indexes from the log.
#[tokio::test]
async fn store_27_members_of_a_plain_group_agree_on_indexes() -> anyhow::Result<()> {
    let site = Deployment::new();
    let key = mosaik::groups::GroupKey::from_secret("plain");
    let old = site.start("old").await;
    let group = old.node.groups().with_key(key).join();
    soon(group.when().online()).await;
    soon(group.execute(())).await?;
    old.node.backup(site.path("file")).await?;
    let lost = soon(group.execute(())).await?;
    old.stop().await;
    site.restore("a");
    let hosts = [site.start("a").await, site.start("b").await];
    let [a, b] = hosts.each_ref().map(|host| host.node.groups().with_key(key).join());
    soon(b.when().online()).await;
    let index = soon(b.execute(())).await?;
    assert!(index > lost);
    assert_eq!(soon(a.execute(())).await?, index.next());
    Ok(())
}

#[tokio::test]
async fn store_30_the_first_start_compacts_the_restored_log() -> anyhow::Result<()> {
    let site = Deployment::new();
    let host = site.start("old").await;
    soon(host.map.insert(0, "x".repeat(10_000))).await?;
    host.insert(0..1).await;
    host.node.backup(site.path("file")).await?;
    host.stop().await;
    site.restore("new");
    let bytes = || backup::list(site.path("new")).expect("readable")[0].bytes;
    assert!(bytes() > 10_000);
    let _host = site.start("new").await;
    eventually(|| bytes() < 10_000).await;
    Ok(())
}

#[tokio::test]
async fn col_10_entry_versions_survive_a_restore() -> anyhow::Result<()> {
    let site = Deployment::new();
    let host = site.start("old").await;
    host.insert(0..1).await;
    soon(host.map.enable_versions()).await?;
    host.insert(1..2).await;
    let saved = [host.map.get_versioned(&0)?, host.map.get_versioned(&1)?];
    host.node.backup(site.path("file")).await?;
    let lost = host.insert(1..2).await;
    host.stop().await;
    site.restore("new");
    let host = site.start("new").await;
    host.sync().await;
    assert_eq!([host.map.get_versioned(&0)?, host.map.get_versioned(&1)?], saved);
    host.insert(1..2).await;
    assert!(!soon(host.map.compare_exchange_version(1, Some(lost), None)).await?.matched());
    Ok(())
}
