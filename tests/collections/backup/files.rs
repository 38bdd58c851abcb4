//! Tests which backups and restores are refused, and how existing files are treated.

use std::fs;

use mosaik::{
    Network, SecretKey,
    backup::{self, Error, RestoreOptions},
    collections::Map,
    driver::storage::{LogStore as _, Wal},
};

use super::test_hosts::{Deployment, Host, files};

fn replace() -> RestoreOptions {
    RestoreOptions::default().with_replace(true)
}

#[tokio::test]
async fn store_25_any_truncation_or_changed_byte_is_refused() -> anyhow::Result<()> {
    let site = Deployment::with_backup().await;
    let (good, before) = (fs::read(site.path("file"))?, files(&site.path("old")));
    let refusal = |bytes: &[u8]| {
        fs::write(site.path("bad"), bytes).expect("a file");
        let restore = |dir| backup::restore(site.path("bad"), site.path(dir), &replace(), |_| {});
        restore("new").or_else(|_| restore("old")).expect_err("refused")
    };
    for at in 0..good.len() {
        assert!(matches!(refusal(&good[..at]), Error::Truncated { .. }), "{at}");
        let mut changed = good.clone();
        changed[at] ^= 1;
        refusal(&changed);
    }
    assert!(matches!(refusal(&[&good[..], b"x"].concat()), Error::Corrupt { .. }));
    assert!(matches!(refusal(b"some other file"), Error::NotABackup { .. }));
    assert!(files(&site.path("old")) == before && !site.path("new").exists());
    Ok(())
}

#[tokio::test]
async fn foreign_used_and_occupied_directories_are_refused() {
    let (site, other) = tokio::join!(Deployment::with_backup(), Deployment::with_backup());
    let (dir, before) = (site.path("old"), files(&site.path("")));
    let restore = |from: &Deployment, to, options| {
        backup::restore(from.path("file"), site.path(to), &options, |_| {})
    };
    let force = |group| backup::force_new_cluster(&dir, group, |_| {});
    assert!(matches!(restore(&other, "old", replace()), Err(Error::OtherNetwork { .. })));
    let expecting = replace().with_network(site.id);
    assert!(matches!(restore(&other, "new", expecting), Err(Error::OtherNetwork { .. })));
    assert!(matches!(
        restore(&site, "old", RestoreOptions::default()),
        Err(Error::NotEmpty { .. })
    ));
    assert!(matches!(force(Some("unknown".into())), Err(Error::NoSuchGroup { .. })));
    assert!(matches!(backup::save(&dir, dir.join("key"), |_| {}), Err(Error::NotABackup { .. })));
    let empty = backup::save(site.path(""), site.path("file"), |_| {});
    assert!(matches!(empty, Err(Error::NoGroups { .. })));
    assert!(files(&site.path("")) == before);

    let _running = site.start("old").await;
    assert!(matches!(restore(&site, "old", replace()), Err(Error::InUse { .. })));
    assert!(matches!(force(None), Err(Error::InUse { .. })));
}

#[tokio::test]
async fn store_28_replacing_keeps_the_key_and_the_old_files() -> anyhow::Result<()> {
    let site = Deployment::with_backup().await;
    let host = site.start("old").await;
    let peer = host.node.local().id();
    host.insert(2..3).await;
    Map::<u8, u8>::new(&host.node, "not in the backup").insert(1, 1).await?;
    host.stop().await;
    let before = backup::list(site.path("old"))?;
    let restored = backup::restore(site.path("file"), site.path("old"), &replace(), |_| {})?;
    assert_eq!(backup::list(restored.kept.expect("old files"))?, before);
    assert_eq!((restored.peer, backup::list(site.path("old"))?.len()), (peer, 1));
    assert_eq!(site.start("old").await.sync().await, [0, 1]);
    Ok(())
}

#[tokio::test]
async fn store_28_the_next_start_finishes_an_interrupted_restore() -> anyhow::Result<()> {
    let site = Deployment::with_backup().await;
    site.restore("new");
    let group = backup::list(site.path("new"))?[0].id.to_string();
    let ready = site.path("new/restore.ready");
    fs::create_dir(&ready)?;
    for name in [&group, "key"] {
        fs::rename(site.path("new").join(name), ready.join(name))?;
    }
    assert_eq!(site.start("new").await.sync().await, [0, 1]);
    Ok(())
}

#[tokio::test]
async fn a_node_with_an_external_key_is_restored_by_its_id() -> anyhow::Result<()> {
    let site = Deployment::with_backup().await;
    let key = SecretKey::load_or_create(site.path("key"))?;
    let options = replace().with_peer(key.public());
    let restore = |dir| backup::restore(site.path("file"), site.path(dir), &options, |_| {});
    assert!(matches!(restore("old"), Err(Error::Identity { .. })));
    restore("new")?;
    let node = Network::builder(site.id)
        .with_data_dir(site.path("new"))
        .with_secret_key(key)
        .build()
        .await?;
    assert_eq!(Host { map: Map::new(&node, "config"), node }.sync().await, [0, 1]);
    Ok(())
}

#[tokio::test]
async fn store_91_no_node_starts_empty_after_an_interrupted_restore() -> anyhow::Result<()> {
    let site = Deployment::with_backup().await;
    let options = RestoreOptions::default();
    // Each copy is what a process leaves that is killed at that point.
    let mut copies = Vec::new();
    backup::restore(site.path("file"), site.path("new"), &options, |_| {
        let name = format!("killed-{}", copies.len());
        site.copy("new", &name);
        copies.push(name);
    })?;
    assert!(copies.len() >= 2 && !site.path("new/restore.begun").exists());
    for name in &copies {
        let dir = site.path(name);
        fs::write(dir.join("holder.0123456789abcdef.new"), "")?;
        assert!(backup::restore(site.path("missing"), &dir, &options, |_| {}).is_err());
        let Err(error) = Network::builder(site.id).with_data_dir(&dir).build().await else {
            panic!("{name} has started");
        };
        assert!(error.to_string().contains("repeat `mosaik restore`"), "{error}");
        site.restore(name);
    }
    assert_eq!(site.start(&copies[0]).await.sync().await, [0, 1]);
    Ok(())
}

#[tokio::test]
async fn store_91_a_node_with_data_starts_after_an_interrupted_command() -> anyhow::Result<()> {
    let site = Deployment::with_backup().await;
    fs::create_dir(site.path("old/restore.tmp"))?;
    assert_eq!(site.start("old").await.sync().await, [0, 1]);
    Ok(())
}

#[tokio::test]
async fn store_91_a_command_can_be_repeated_after_its_commit() -> anyhow::Result<()> {
    let site = Deployment::with_backup().await;
    site.restore("new");
    let dir = site.path("new");
    let group = backup::list(&dir)?[0].id.to_string();
    let interrupt = || {
        fs::create_dir(dir.join("restore.ready"))?;
        fs::rename(dir.join(&group), dir.join("restore.ready").join(&group))
    };
    interrupt()?;
    let saved = backup::save(&dir, site.path("partial"), |_| {});
    assert!(matches!(saved, Err(Error::Interrupted { .. })));
    backup::force_new_cluster(&dir, None, |_| {})?;
    interrupt()?;
    site.restore("new");
    assert_eq!(site.start("new").await.sync().await, [0, 1]);
    Ok(())
}

#[tokio::test]
async fn store_92_a_recovery_continues_from_intact_files_that_were_set_aside() -> anyhow::Result<()>
{
    let site = Deployment::with_backup().await;
    let dir = site.path("old");
    let mut store = Wal::new(dir.join(backup::list(&dir)?[0].id.to_string()));
    for _ in 0..4 {
        store.load()?;
        store.set_aside()?;
    }
    drop(store);
    let recovered = backup::force_new_cluster(&dir, None, |_| {})?;
    assert!(recovered.prefixes[0].damage.contains("intact"));
    assert_eq!(site.start("old").await.sync().await, [0, 1]);
    Ok(())
}
