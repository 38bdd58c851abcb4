//! Versions of a program whose types differ share a collection, or refuse it.

use futures::StreamExt;
use mosaik::{
    backup::{self, RestoreOptions},
    collections::eventual::{Error, Map, ReadError},
    *,
};
use mosaik_testkit::{TempDir, eventually, soon};

use super::{connect, durable};
use crate::common::{is_ready, nodes};

macro_rules! version {
    ($module:ident: $name:ident { $($variant:ident)* }) => {
        mod $module {
            #[derive(Clone, Debug, PartialEq, serde::Serialize, serde::Deserialize)]
            pub(super) enum $name { $($variant),* }
        }
    };
}
version!(v1: Plan { Free Paid });
version!(appended: Plan { Free Paid Trial });
version!(reordered: Plan { Paid Free });
version!(renamed: Tariff { Free Paid });

/// Checks that a version with incompatible types serves nothing.
async fn assert_refused(node: &Network) {
    let map = Map::<u8, reordered::Plan>::new(node, "plans");
    eventually(|| map.try_get(&1).is_err_and(|why| why.to_string().contains("incompatible"))).await;
    let write = soon(map.insert(1, reordered::Plan::Paid)).await;
    assert!(
        matches!(&write, Err(Error::Unavailable(_, why)) if why.contains("incompatible")),
        "{write:?}"
    );
    assert!(map.try_len().is_err() && !is_ready(map.when().online()));
}

#[tokio::test]
async fn compatible_versions_share_a_collection_and_report_what_they_cannot_decode()
-> anyhow::Result<()> {
    let [a, b, c] = nodes().await;
    let (old, new) = (Map::<u8, v1::Plan>::new(&a, "plans"), Map::new(&b, "plans"));
    let mut changes = old.changes().with_errors();
    let dot = soon(new.extend([(1_u8, appended::Plan::Paid), (2, appended::Plan::Trial)])).await?;
    soon(old.when().reaches(dot)).await;
    assert!(old.try_iter().flatten().eq([(1, v1::Plan::Paid)]) && old.len() == 2);
    assert!(matches!(old.try_get(&2), Err(ReadError::Undecodable(it)) if it.key() == Some(2_u8)));
    assert_eq!(old.try_iter().filter(Result::is_err).count(), 1);
    assert!(soon(changes.next()).await.is_some_and(|change| change.is_ok()));
    assert!(soon(changes.next()).await.is_some_and(|change| change.is_err()));

    connect(&c, &a).await;
    assert_refused(&c).await;
    assert_refused(&a).await;
    soon(old.insert(3, v1::Plan::Free)).await?;
    Ok(())
}

#[tokio::test]
async fn stored_data_opens_only_with_compatible_types() -> anyhow::Result<()> {
    let (id, dir) = (NetworkId::random(), TempDir::new());
    let node = durable(id, dir.join("a")).await;
    soon(Map::new(&node, "plans").insert(1_u8, v1::Plan::Paid)).await?;
    assert_refused(&node).await;
    let new = Map::<u8, appended::Plan>::new(&node, "plans");
    soon(new.when().loaded()).await;
    assert_eq!(new.get(&1), Some(appended::Plan::Paid));
    drop(new);

    let unpinned = Map::<u8, renamed::Tariff>::new(&node, "plans");
    let refused = soon(unpinned.insert(1, renamed::Tariff::Free)).await.expect_err("COL-53");
    assert!(refused.to_string().contains("with_renamed_type"), "{refused}");
    let config = CollectionConfig::default().with_renamed_type::<renamed::Tariff>("Plan");
    let pinned = Map::<u8, renamed::Tariff>::new_with_config(&node, "plans", config);
    soon(pinned.when().loaded()).await;
    assert_eq!(pinned.get(&1), Some(renamed::Tariff::Paid));

    // A backup keeps the record of the types.
    soon(node.backup(dir.join("file"))).await?;
    backup::restore(dir.join("file"), dir.join("b"), &RestoreOptions::default(), |_| {})?;
    assert_refused(&durable(id, dir.join("b")).await).await;
    Ok(())
}
