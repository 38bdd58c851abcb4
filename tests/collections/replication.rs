//! Tests that all nodes see the same contents: writers, readers, late joiners and multiple handles.

use futures::future::{join_all, try_join_all};
use mosaik::{
    collections::{CollectionDef, Counter, Map, ReaderDef, Set},
    declare::collection,
    *,
};
use mosaik_testkit::soon;

use crate::common::{discover_all, no_auto_bootstrap, node, nodes};

collection!(
    /// Points of each player.
    pub(crate) Scores = Map<String, u64>, "scores"
);
collection!(reader Ages = Map<String, u8>, id!("ages"));
const NAMES: CollectionDef<Set<String>> = CollectionDef::new(id!("names"));

#[tokio::test(flavor = "multi_thread")]
async fn writes_replicate_to_all_nodes() -> anyhow::Result<()> {
    let [n0, n1, n2] = nodes().await;
    let map = Map::<String, u64>::new(&n0, "points");
    let other = Map::<String, u64>::writer(&n1, "points");
    let reader = Map::<String, u64>::reader(&n2, "points");
    soon(map.when().online()).await;
    let inserted = soon(map.insert("alice".into(), 100)).await?;
    assert_eq!(map.get("alice"), Some(100));
    soon(reader.when().reaches(inserted)).await;
    assert_eq!(reader.get(&String::from("alice")), Some(100));
    // Both expect the same old value, so only one of them can succeed.
    let (a, b) = futures::join!(
        soon(map.compare_exchange("alice".into(), Some(100), Some(1))),
        soon(other.compare_exchange("alice".into(), Some(100), Some(2))),
    );
    let (a, b) = (a?, b?);
    assert_ne!(a.matched(), b.matched());
    let last = a.version().max(b.version());
    soon(reader.when().reaches(last)).await;
    assert_eq!(reader.get("alice"), Some(if a.matched() { 1 } else { 2 }));
    assert_eq!(reader.version(), last);
    assert_eq!(map.group_id(), reader.group_id());
    // Another type under the same name is another collection.
    assert_ne!(Map::<String, i64>::reader(&n2, "points").group_id(), reader.group_id());
    Ok(())
}

/// A late reader receives all entries, and a second handle shares the first one's replica.
#[tokio::test(flavor = "multi_thread")]
async fn a_late_reader_receives_all_entries() -> anyhow::Result<()> {
    let id = NetworkId::random();
    let mut all = join_all((0..2).map(|_| node(id, no_auto_bootstrap()))).await;
    discover_all(&all).await;
    let map = soon(Scores::online_writer(&all[0])).await;
    let _other = Scores::writer(&all[1]);
    let written = soon(map.extend((0..1_000).map(|n| (format!("player {n:04}"), n)))).await?;
    all.push(node(id, no_auto_bootstrap()).await);
    discover_all(&all).await;
    let reader = soon(Scores::online_reader(&all[2])).await;
    soon(reader.when().reaches(written)).await;
    let second = Scores::reader(&all[2]);
    for reader in [&reader, &second] {
        assert_eq!(reader.len(), 1_000);
        assert!(reader.values().eq(0..1_000), "in the order of the keys");
        assert!(reader.iter().zip(map.iter()).all(|(a, b)| a == b));
    }
    Ok(())
}

/// A counter never returns the same number twice, whichever node increments it.
#[tokio::test(flavor = "multi_thread")]
async fn a_counter_returns_unique_numbers() -> anyhow::Result<()> {
    let nodes = nodes::<3>().await;
    let counters = nodes.each_ref().map(|node| Counter::new(node, "tickets"));
    soon(counters[0].when().online()).await;
    let calls = (0..300).map(|n| soon(counters[n % 3].add(1)));
    let mut numbers: Vec<i64> = try_join_all(calls).await?.into_iter().map(|(_, n)| n).collect();
    numbers.sort_unstable();
    assert!(numbers.into_iter().eq(1..=300));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn definitions_open_the_same_collection() -> anyhow::Result<()> {
    let [n0, n1] = nodes().await;
    const READ: ReaderDef<Set<String>> = NAMES.as_reader();
    let (names, reader) = (NAMES.writer(&n0), READ.open(&n1));
    soon(names.when().online()).await;
    let version = soon(names.insert("alice".into())).await?;
    soon(reader.when().reaches(version)).await;
    assert!(reader.contains("alice") && reader.is_subset(&names));
    // The declaring crate can write to a collection that it exports as read-only.
    assert_eq!(Ages::writer(&n0).group_id(), Ages::reader(&n1).group_id());
    Ok(())
}
