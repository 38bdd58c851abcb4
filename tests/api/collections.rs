//! Exercises the collections API: every constructor, method and form of `collection!`.
#![allow(missing_docs, unreachable_pub, dead_code, missing_debug_implementations)]

use mosaik::{
    collections::{
        BoundedPriorityQueue, CollectionConfig, CollectionDef, ReaderDef, StoreId, SyncConfig,
        Version,
    },
    *,
};
use mosaik_testkit::soon;

use crate::common::{Pass, nodes};

const MAP: StoreId = unique_id!("api.collections.map");
const SCORES: CollectionDef<collections::Map<String, u64>> = CollectionDef::new(MAP);
const SCORES_READER: ReaderDef<collections::Map<String, u64>> = SCORES.as_reader();

mosaik::collection!(pub StringId = collections::Map<String, u64>, "api.collections.string-id");
collection!(pub ConstId = collections::Vec<u64>, MAP);
collection!(pub(crate) reader ReadOnly = collections::Set<u64>, "api.collections.read-only");
collection!(writer WriteOnly = collections::Cell<String>, "api.collections.write-only",);
collection!(
    /// A collection that requires a ticket.
    pub Ticketed = collections::Once<u64>, "api.collections.ticketed",
    require_ticket: Pass::new("a")
);
collection!(Twice = collections::Vec<u8>, "api.collections.twice",
    require_ticket: Pass::new("a"), require_ticket: Pass::new("b"));
collection!(pub Best = BoundedPriorityQueue<u64, String, u64, 10>, "api.collections.best");
collection!(pub Generic<T: collections::Value> = collections::Vec<T>, "api.collections.generic");

#[tokio::test(flavor = "multi_thread")]
#[expect(deprecated, reason = "the deprecated setters must keep working")]
async fn maps_and_vectors() -> anyhow::Result<()> {
    let [n0, n1] = nodes().await;
    let store = StoreId::random();
    let sync = SyncConfig::default().with_fetch_batch_size(100);
    let writer = collections::Map::<String, u64>::new_with_config(&n0, store, sync.clone());
    let config = CollectionConfig::default().with_sync(sync);
    let reader = collections::Map::<String, u64>::reader_with_config(&n1, store, config);
    let _second = collections::Map::<String, u64>::writer(&n1, store);
    soon(async { tokio::join!(writer.when().online(), reader.when().online()) }).await;
    assert!(writer.is_empty() && writer.group_id() == reader.group_id());

    let mut last: Version = soon(writer.insert("a".into(), 1)).await?;
    last = last.max(soon(writer.extend([("b".to_string(), 2), ("c".to_string(), 3)])).await?);
    last = last.max(soon(writer.extend((0..10).map(|n| (format!("{n}"), n)))).await?);
    last = last.max(soon(writer.remove(&"c".to_string())).await?);
    last = last.max(soon(writer.remove_many(["1".to_string(), "2".to_string()])).await?);
    assert_eq!(soon(writer.extend(Vec::new())).await?, writer.version());
    let exchanged = soon(writer.compare_exchange("a".into(), Some(1), Some(7))).await?;
    assert!(exchanged > last && exchanged == writer.version());
    // Readers are moved into tasks.
    let task = tokio::spawn(async move {
        reader.when().reaches(exchanged).await;
        let name = String::from("a");
        assert_eq!(
            (reader.get("a"), reader.get(&name), reader.get(name.as_str())),
            (Some(7), Some(7), Some(7))
        );
        assert!(reader.contains_key("b") && !reader.contains_key("c"));
        (reader.len(), reader.keys().count(), reader.values().sum::<u64>(), reader.iter().count())
    });
    assert_eq!(soon(task).await?, (10, 10, 7 + 2 + 3 + 4 + 5 + 6 + 7 + 8 + 9, 10));
    soon(writer.clear()).await?;

    let row = collections::Vec::<u64>::new(&n0, store);
    let copy = collections::Vec::<u64>::writer(&n1, store);
    soon(row.when().online()).await;
    soon(row.push_back(2)).await?;
    soon(row.push_front(1)).await?;
    soon(row.insert(2, 3)).await?;
    soon(row.extend(vec![4, 5])).await?;
    soon(row.swap(0, 4)).await?;
    let popped = soon(row.pop_back()).await?;
    println!("{popped} {}", row.version());
    soon(row.pop_front()).await?;
    soon(row.remove(0)).await?;
    let end = soon(row.truncate(1)).await?;
    soon(copy.when().reaches(end)).await;
    assert_eq!(
        (copy.front(), copy.head(), copy.back(), copy.last()),
        (Some(3), Some(3), Some(3), Some(3))
    );
    assert!(copy.contains(&3) && copy.index_of(&3) == Some(0) && copy.get(0) == Some(3));
    assert!(copy.len() == 1 && copy.iter().eq([3]) && !copy.is_empty());
    soon(copy.clear()).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn sets_cells_and_queues() -> anyhow::Result<()> {
    let [n0, n1] = nodes().await;
    let set = collections::Set::<String>::new(&n0, MAP);
    let other = collections::Set::<String>::new(&n1, MAP);
    soon(set.when().online()).await;
    soon(set.insert("a".into())).await?;
    soon(set.extend(["b", "c"].map(String::from))).await?;
    soon(set.remove(&"a".to_string())).await?;
    let version = soon(set.remove_many(vec!["b".to_string()])).await?;
    soon(other.when().reaches(version)).await;
    assert!(other.contains("c") && other.is_subset(&set) && other.len() == 1 && !other.is_empty());
    assert!(other.iter().eq(["c".to_string()]));
    soon(set.clear()).await?;

    let (cell, _other) =
        (collections::Cell::<u64>::new(&n0, MAP), collections::Cell::<u64>::new(&n1, MAP));
    soon(cell.when().online()).await;
    soon(cell.write(1)).await?;
    soon(cell.set(2)).await?;
    soon(cell.compare_exchange(Some(2), Some(3))).await?;
    assert!(cell.read() == Some(3) && cell.get() == Some(3) && cell.is_some() && !cell.is_empty());
    soon(cell.clear()).await?;

    let (once, other) =
        (collections::Once::<u64>::new(&n0, MAP), collections::Once::<u64>::new(&n1, MAP));
    soon(once.when().online()).await;
    assert!(once.is_none() && once.is_empty());
    soon(once.write(1)).await?;
    soon(once.set(2)).await?;
    assert_eq!(soon(other.await_value()).await, 1);
    assert!(once.read() == Some(1) && once.get() == Some(1) && once.is_some());

    type Queue = collections::PriorityQueue<u64, String, u64>;
    let (queue, _other) = (Queue::new(&n0, MAP), Queue::new(&n1, MAP));
    soon(queue.when().online()).await;
    let [a, b, c] = ["a", "b", "c"].map(String::from);
    soon(queue.insert(1, a.clone(), 10)).await?;
    soon(queue.extend([(2, b.clone(), 20), (3, c.clone(), 30)])).await?;
    soon(queue.update_priority(&a, 9)).await?;
    soon(queue.update_value(&a, 11)).await?;
    soon(queue.compare_exchange_value(&b, 20, Some(21))).await?;
    assert_eq!(
        (queue.get("a"), queue.get_priority("a"), queue.get(&b)),
        (Some(11), Some(9), Some(21))
    );
    assert_eq!((queue.get_min(), queue.min_priority()), (Some((2, b.clone(), 21)), Some(2)));
    assert_eq!((queue.get_max(), queue.max_priority()), (Some((9, a.clone(), 11)), Some(9)));
    assert!(
        queue.contains_key(&c) && queue.iter_asc().count() == 3 && queue.iter_desc().count() == 3
    );
    soon(queue.remove_range(..3)).await?;
    soon(queue.remove_range(4..=9)).await?;
    assert!(queue.len() == 1 && !queue.is_empty() && queue.iter().eq([(3, c.clone(), 30)]));
    soon(queue.remove(&c)).await?;
    soon(queue.remove_keys([a])).await?;
    soon(queue.clear()).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn declarations() -> anyhow::Result<()> {
    collection!(Local = collections::Map<u8, u8>, "api.collections.local");
    async fn first<C>(network: &Network) -> WriterOf<C>
    where
        C: CollectionWriter<Writer = collections::Vec<u8>>,
    {
        C::online_writer(network).await
    }

    let [n0, n1] = nodes().await;
    let (scores, reader) = (SCORES.writer(&n0), SCORES_READER.open(&n1));
    let _second = SCORES.writer(&n1);
    soon(scores.when().online()).await;
    let version = soon(scores.insert("a".into(), 1)).await?;
    soon(reader.when().reaches(version)).await;

    let (map, _other) = (StringId::writer(&n0), StringId::writer(&n1));
    let reader: ReaderOf<StringId> = soon(StringId::online_reader(&n1)).await;
    soon(map.insert("a".into(), 1)).await?;
    assert_eq!(map.group_id(), reader.group_id());

    let (_a, _b) = (Twice::writer(&n1), Generic::<u8>::writer(&n1));
    let vec = soon(first::<Generic<u8>>(&n0)).await;
    soon(vec.push_back(1)).await?;
    for network in [&n0, &n1] {
        drop((ConstId::reader(network), ReadOnly::reader(network), WriteOnly::writer(network)));
        drop((Ticketed::writer(network), Best::writer(network), Local::reader(network)));
    }
    Ok(())
}
