//! Tests writes that are conditional on the version of a map entry.

use std::sync::Mutex;

use mosaik::{
    collections::{Error, Map, Step, Store, VersionError, Versioned},
    *,
};
use mosaik_testkit::soon;

use crate::{collections::leases::across_a_restart, common::nodes};

#[tokio::test(flavor = "multi_thread")]
async fn col_10_a_version_detects_every_write_of_its_key() -> anyhow::Result<()> {
    let [n0, n1] = nodes().await;
    let (map, reader) = (Map::<u8, u8>::new(&n0, "m"), Map::<u8, u8>::reader(&n1, "m"));
    soon(map.when().online()).await;
    let inserted = soon(map.insert(1, 10)).await?;
    assert!(matches!(map.get_versioned(&1), Err(VersionError::NotEnabled)));
    let refused = soon(map.compare_exchange_version(1, Some(inserted), None)).await;
    assert!(matches!(refused, Err(Error::Encoding((1, None), _))), "{refused:?}");

    soon(map.enable_versions()).await?;
    let first = map.get_versioned(&1)?.expect("present").version;
    assert_eq!(first, map.version());
    soon(map.insert(1, 11)).await?;
    let version = soon(map.insert(1, 10)).await?;
    soon(map.insert(2, 20)).await?;
    soon(reader.when().reaches(version)).await;
    assert_eq!(reader.get_versioned(&1)?, Some(Versioned { value: 10, version }));

    let exchange = async |expected| soon(map.compare_exchange_version(1, expected, None)).await;
    assert!(!exchange(Some(first)).await?.matched(), "the value was changed and changed back");
    assert!(!exchange(None).await?.matched());
    assert!(exchange(Some(version)).await?.matched());
    let create = map.transact().when_version(1, None).then(Step::Insert(1, 12));
    assert!(soon(create.commit()).await?.matched());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn col_10_versions_in_a_store_survive_a_snapshot_and_a_restart() {
    let saved = Mutex::new(std::collections::BTreeMap::new());
    let before = async |node: &driver::Network| {
        let store = <Store>::new(node, "store");
        let map = store.map::<u8, String>("map");
        store.when().online().await;
        map.insert(0, "old".into()).await?;
        map.enable_versions().await?;
        map.insert(1, "new".into()).await?;
        for _ in 0..10 {
            map.insert(2, "x".repeat(1 << 20)).await?;
        }
        let entries = [map.get_versioned(&0)?, map.get_versioned(&1)?];
        saved.lock().expect("no panic").insert(node.local().id(), entries);
        Ok(())
    };
    let after = async |node: &driver::Network| {
        let store = <Store>::new(node, "store");
        let (map, count) = (store.map::<u8, String>("map"), store.counter("count"));
        store.when().online().await;
        let entries = [map.get_versioned(&0)?, map.get_versioned(&1)?];
        assert_eq!(saved.lock().expect("no panic")[&node.local().id()], entries);
        for matches in [true, false] {
            let version = entries[1].as_ref().map(|entry| entry.version);
            let rewrite = store.transact().when_version(&map, 1, version).then(&count, 1);
            let rewrite = rewrite.then(&map, Step::Insert(1, "new".into()));
            assert_eq!(rewrite.await?.matched(), matches);
        }
        assert_eq!(count.get(), 1);
        Ok(())
    };
    across_a_restart(before, after).await;
}
