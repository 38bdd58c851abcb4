//! Tests that a watch receives every change, or else a reset with the full contents.

use futures::StreamExt;
use mosaik::{
    collections::{Change, Changes, Counter, Map, PriorityQueue, Set, Step, Vec, Version},
    *,
};
use mosaik_testkit::soon;

use crate::common::{nodes, when_online};

async fn next<K, V>(changes: &mut Changes<K, V>) -> Change<K, V> {
    soon(changes.next()).await.expect("the node runs")
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_arrive_in_order_with_previous_values() -> anyhow::Result<()> {
    let [n0, n1] = nodes().await;
    let (map, reader) = (Map::<String, u64>::new(&n0, "m"), Map::<String, u64>::reader(&n1, "m"));
    soon(map.when().online()).await;
    soon(reader.when().online()).await;
    let mut changes = reader.changes();
    let key = String::from("alice");
    let first = soon(map.insert(key.clone(), 1)).await?;
    soon(map.insert(key.clone(), 1)).await?;
    let second = soon(map.insert(key.clone(), 2)).await?;
    let third = soon(map.remove(&key)).await?;
    let expected = [
        Change::Inserted { key: key.clone(), value: 1, version: first },
        Change::Updated { key: key.clone(), from: 1, to: 2, version: second },
        Change::Removed { key: key.clone(), value: 2, version: third },
    ];
    for expected in &expected {
        assert_eq!(next(&mut changes).await, *expected, "a write without effect yields no change");
    }
    // An interrupted watch can resume from its last version, on any node.
    for map in [reader.changes_since(first), map.changes_since(first)] {
        assert_eq!(soon(map.take(2).collect::<std::vec::Vec<_>>()).await, expected[1..]);
    }
    // A watch outlives its handle, and ends when the node shuts down.
    drop(reader);
    soon(n1.shutdown()).await;
    assert_eq!(soon(changes.next()).await, None);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lagging_watcher_receives_a_reset() -> anyhow::Result<()> {
    let [n0, n1] = nodes().await;
    let set = when_online!(Set::<u64>::new(&n0, "s"));
    let mut slow = set.changes();
    for from in [0, 10_000, 20_000] {
        soon(set.extend(from..from + 10_000)).await?;
    }
    let version = soon(set.remove(&7)).await?;
    let Change::Reset { entries, version: at } = next(&mut slow).await else {
        panic!("expected a reset after the journal overflowed")
    };
    assert!(at == version && entries.into_iter().map(|(key, ())| key).eq(set.iter()));
    let version = soon(set.insert(7)).await?;
    assert_eq!(next(&mut slow).await, Change::Inserted { key: 7, value: (), version });

    // A version from another cluster, such as one from before all writers restarted, causes a
    // reset.
    let never = Version(set.version().0.next().next());
    let late = Set::<u64>::reader(&n1, "s");
    let Change::Reset { version: at, .. } = next(&mut late.changes_since(never)).await else {
        panic!("expected a reset for an unknown version")
    };
    assert_eq!(at, version);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn every_kind_of_collection_reports_its_changes() -> anyhow::Result<()> {
    let nodes = nodes::<2>().await;
    let [row, _other] = nodes.each_ref().map(|node| Vec::<char>::new(node, "v"));
    soon(row.when().online()).await;
    let mut changes = row.changes();
    soon(row.extend(['a', 'b', 'c'])).await?;
    soon(row.remove(1)).await?;
    soon(row.swap(0, 1)).await?;
    let mut copy = std::vec::Vec::new();
    for _ in 0..6 {
        match next(&mut changes).await {
            Change::Inserted { key, value, .. } => copy.insert(key as usize, value),
            Change::Removed { key, value, .. } => assert_eq!(copy.remove(key as usize), value),
            Change::Updated { key, from, to, .. } => {
                assert_eq!(std::mem::replace(&mut copy[key as usize], to), from);
            }
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(copy, ['c', 'a']);

    let [counter, _other] = nodes.each_ref().map(|node| Counter::new(node, "c"));
    soon(counter.when().online()).await;
    let mut changes = counter.changes();
    let (version, _) = soon(counter.add(3)).await?;
    assert_eq!(next(&mut changes).await, Change::Updated { key: (), from: 0, to: 3, version });

    let [queue, _other] =
        nodes.each_ref().map(|node| PriorityQueue::<u8, char, ()>::new(node, "q"));
    soon(queue.when().online()).await;
    let version = soon(queue.insert(1, 'a', ())).await?;
    let mut changes = queue.changes_since(Version::default());
    assert_eq!(next(&mut changes).await, Change::Inserted { key: 'a', value: (1, ()), version });
    let version = soon(queue.pop_min()).await?.version;
    assert_eq!(next(&mut changes).await, Change::Removed { key: 'a', value: (1, ()), version });
    Ok(())
}

/// The changes of one write can be read together. A watch that resumed between them would miss the
/// second.
#[tokio::test(flavor = "multi_thread")]
async fn changes_of_one_write_can_be_read_together() -> anyhow::Result<()> {
    let [node, _] = nodes().await;
    let map = when_online!(Map::<u8, u8>::new(&node, "m"));
    let mut changes = map.changes();
    let both = map.transact().then(Step::Insert(1, 10)).then(Step::Insert(2, 20));
    let first = soon(both.commit()).await?.version();
    let second = soon(map.insert(3, 30)).await?;
    let new = |key, version| Change::Inserted { key, value: key * 10, version };
    assert_eq!(next(&mut changes).await, new(1, first));
    let rest: std::vec::Vec<_> = soon(changes.by_version().take(2).collect()).await;
    assert_eq!(rest, [[new(2, first)], [new(3, second)]]);
    let mut changes = map.changes_since(Version::default()).by_version();
    let together = soon(changes.next()).await.expect("the node runs");
    assert_eq!(together, [new(1, first), new(2, first)]);
    let mut all = std::vec::Vec::new();
    for (key, value) in &map {
        all.push((key, value));
    }
    assert_eq!(all, [(1, 10), (2, 20), (3, 30)]);
    Ok(())
}
