//! Tests collection definitions, `try_` reads, and where a new watch starts.

use std::time::Duration;

use futures::StreamExt;
use mosaik::{
    collections::{
        Change, CollectionDef, Map, PriorityQueue, ReadError, Set, Store, SyncConfig, Version,
        WriterDef,
    },
    *,
};
use mosaik_testkit::soon;

use crate::common::{nodes, retry_sync, when_online};

macro_rules! version {
    ($module:ident: $($variant:ident)*) => {
        mod $module {
            #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
            #[derive(serde::Serialize, serde::Deserialize)]
            pub(super) enum Plan { $($variant),* }
        }
    };
}
version!(v1: Free Paid);
version!(v2: Free Paid Trial);

#[tokio::test(flavor = "multi_thread")]
#[expect(deprecated, reason = "the deprecated setters must keep working")]
async fn definitions_keep_their_id_and_configuration() -> anyhow::Result<()> {
    const WRITER: WriterDef<Map<u8, u8>> = WriterDef::new(id!("secret")).with_config(|| {
        let sync = SyncConfig::default().with_snapshot_ttl(Duration::ZERO);
        let sync = sync.with_snapshot_request_timeout(Duration::ZERO);
        CollectionConfig::from(sync).with_name("scores")
    });
    let [n0, n1] = nodes().await;
    let definition = CollectionDef::from_writer(&WRITER);
    let (writer, reader) = (definition.as_writer().open(&n0), definition.reader(&n1));
    soon(writer.when().online()).await;
    soon(reader.when().reaches(soon(writer.insert(1, 2)).await?)).await;
    assert_eq!(reader.get(&1), Some(2));
    for admin in [writer.admin(), reader.admin()] {
        assert!(admin.to_string().contains("scores"), "{admin}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn fallible_reads_of_a_queue_report_an_unknown_priority() -> anyhow::Result<()> {
    let [n0, n1] = nodes().await;
    let new = when_online!(PriorityQueue::<v2::Plan, u8, u8>::new(&n0, "q"));
    let version = soon(new.extend([(v2::Plan::Free, 1, 10), (v2::Plan::Trial, 2, 20)])).await?;
    let old = PriorityQueue::<v1::Plan, u8, u8>::reader(&n1, "q");
    soon(old.when().reaches(version)).await;

    assert_eq!(old.try_get_min()?, Some((v1::Plan::Free, 1, 10)));
    assert_eq!(old.try_get_priority(&1)?, Some(v1::Plan::Free));
    assert!(old.try_get_priority(&2).is_err());
    let Some(Err(ReadError::Undecodable(entry))) = old.try_iter_desc().next() else {
        panic!("the highest priority is unknown to the old version");
    };
    assert_eq!(entry.key_bytes(), Some(&2_u8.encode_ordered()?[..]));
    assert_eq!(entry.priority_bytes(), Some(&v2::Plan::Trial.encode_ordered()?[..]));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn ranges_and_batches_report_undecodable_entries() -> anyhow::Result<()> {
    let [n0, n1] = nodes().await;
    let (writer, reader) = (<Store>::new(&n0, "s"), <Store>::reader(&n1, "s"));
    let (new, old) = (writer.map::<u8, v2::Plan>("m"), reader.map::<u8, v1::Plan>("m"));
    soon(new.when().online()).await;
    soon(old.when().reaches(soon(new.insert(0, v2::Plan::Free)).await?)).await;
    let mut batches = old.changes().by_version_with_errors();
    let version = soon(new.extend([(1, v2::Plan::Paid), (2, v2::Plan::Trial)])).await?;

    let batch = soon(batches.next()).await.expect("the node runs");
    let inserted = Change::Inserted { key: 1, value: v1::Plan::Paid, version };
    assert!(matches!(&batch[..], [Ok(first), Err(_)] if *first == inserted), "{batch:?}");
    assert!(old.try_range(1..).map(|entry| entry.is_ok()).eq([true, false]));

    let set: Set<u8> = writer.set("set");
    soon(set.extend([1, 2, 3])).await?;
    assert_eq!(set.try_range(2..).collect::<Result<Vec<_>, _>>()?, [2, 3]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_yields_old_writes_unless_it_starts_after_sync() -> anyhow::Result<()> {
    let [n0, n1] = nodes().await;
    let writer = when_online!(Map::<u8, u8>::new(&n0, "m"));
    let old = soon(writer.insert(1, 1)).await?;

    let reader = Map::<u8, u8>::reader(&n1, "m");
    let mut from_start = reader.changes_since(Version::default());
    soon(reader.when().online()).await;
    retry_sync(|| reader.sync()).await;
    let mut after_sync = reader.changes();
    assert_eq!(soon(from_start.next()).await.map(|change| change.version()), Some(old));
    let new = soon(writer.insert(2, 2)).await?;
    assert_eq!(soon(after_sync.next()).await.map(|change| change.version()), Some(new));
    Ok(())
}
