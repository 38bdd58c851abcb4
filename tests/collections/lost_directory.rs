//! STORE-35: a data directory is deleted, moved or replaced while its node runs.

use std::fs;

use futures::FutureExt as _;
use mosaik::{
    collections::{Error, Map, eventual},
    groups::Blocked,
};
use mosaik_testkit::{eventually, soon};

use super::deployment_helpers::Deployment;

async fn reports_the_loss(map: &Map<u8, u8>) {
    let reported = |blocked: &Blocked| blocked.to_string().contains("deleted, moved or replaced");
    eventually(|| map.admin().status().blocked.as_ref().is_some_and(reported)).await;
}

#[tokio::test]
async fn no_write_is_acknowledged_into_a_deleted_directory() -> anyhow::Result<()> {
    let site = Deployment::new(false);
    let node = site.durable(&[]).await;
    let (map, tags) = (Map::<u8, u8>::new(&node, "map"), eventual::Set::<u8>::new(&node, "tags"));
    soon(map.insert(0, 0)).await?;
    soon(tags.insert(0)).await?;
    fs::remove_dir_all(site.dir())?;

    let write = map.insert(1, 1);
    assert!(matches!(soon(tags.insert(1)).await, Err(Error::Unknown { .. })));
    reports_the_loss(&map).await;
    assert!(!matches!(write.now_or_never(), Some(Ok(_))));
    assert_eq!((map.get(&0), map.get(&1)), (Some(0), None));

    // A new store would lack the node's key, without which no restart can open it.
    reports_the_loss(&Map::new(&node, "new")).await;
    assert!(soon(eventual::Set::<u8>::new(&node, "new").insert(1)).await.is_err());
    assert!(!site.dir().exists());
    Ok(())
}

#[tokio::test]
async fn writes_resume_when_a_replaced_directory_is_moved_back() -> anyhow::Result<()> {
    let site = Deployment::new(false);
    let (node, aside) = (site.durable(&[]).await, site.dir().with_extension("old"));
    let map = Map::<u8, u8>::new(&node, "map");
    soon(map.insert(0, 0)).await?;
    fs::rename(site.dir(), &aside)?;
    fs::create_dir(site.dir())?;
    let write = map.insert(1, 1);
    reports_the_loss(&map).await;

    // This fails if the node has written to the replacement.
    fs::rename(&aside, site.dir())?;
    soon(write).await?;
    soon(node.shutdown()).await;
    let node = site.durable(&[]).await;
    let map = Map::<u8, u8>::new(&node, "map");
    soon(map.when().online()).await;
    assert_eq!(Vec::from_iter(map.keys()), [0, 1]);
    Ok(())
}
