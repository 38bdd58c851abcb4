//! Watches yield each change in order, or a reset with the whole content.

use futures::StreamExt;
use mosaik::{
    collections::eventual::{Change, Counter, Map, Vec as List},
    proto::limits,
};
use mosaik_testkit::soon;

use crate::common::nodes;

#[tokio::test]
async fn a_watch_yields_changes_until_the_node_shuts_down() -> anyhow::Result<()> {
    let [a, b] = nodes().await;
    let map = Map::<u8, char>::new(&a, "map");
    let mut changes = Map::<u8, char>::reader(&b, "map").changes();
    soon(map.insert(1, 'a')).await?;
    assert_eq!(soon(changes.next()).await, Some(Change::Inserted { key: 1, value: 'a' }));
    soon(map.insert(1, 'b')).await?;
    assert_eq!(soon(changes.next()).await, Some(Change::Updated { key: 1, from: 'a', to: 'b' }));
    soon(map.remove(&1)).await?;
    assert_eq!(soon(changes.next()).await, Some(Change::Removed { key: 1, value: 'b' }));
    soon(b.shutdown()).await;
    assert_eq!(soon(changes.next()).await, None);
    Ok(())
}

#[tokio::test]
async fn the_changes_of_a_vector_and_a_counter_rebuild_them() -> anyhow::Result<()> {
    let [a, b] = nodes().await;
    let lists = [&a, &b].map(|node| List::<u8>::new(node, "list"));
    let (mut changes, mut copy) = (lists[0].changes(), Vec::new());
    for (list, base) in lists.iter().zip([0, 10]) {
        drop((list.extend(base..base + 4), list.push_front(base + 4), list.insert(2, base + 5)));
        let dot = soon(list.remove(3)).await?;
        soon(lists[0].when().reaches(dot)).await;
    }
    soon(lists[0].push_back(99)).await?;
    while copy.last() != Some(&99) {
        match soon(changes.next()).await.expect("a change") {
            Change::Inserted { key, value } => copy.insert(key as usize, value),
            Change::Removed { key, value } => assert_eq!(copy.remove(key as usize), value),
            other => panic!("unexpected {other:?}"),
        }
    }
    assert!(lists[0].iter().eq(copy));

    let counters = [&a, &b].map(|node| <Counter>::new(node, "counter"));
    soon(counters[0].add(5)).await?;
    let mut changes = counters[0].changes();
    soon(counters[1].add(-2)).await?;
    assert_eq!(soon(changes.next()).await, Some(Change::Updated { key: (), from: 5, to: 3 }));
    Ok(())
}

#[tokio::test]
async fn a_slow_watcher_gets_a_reset() -> anyhow::Result<()> {
    let [node] = nodes().await;
    let map = Map::<u8, mosaik::Bytes>::new(&node, "map");
    let (mut changes, large) = (map.changes(), vec![0; limits::JOURNAL_BYTES]);
    soon(map.insert(1, large.into())).await?;
    soon(map.insert(1, "small".into())).await?;
    assert_eq!(
        soon(changes.next()).await,
        Some(Change::Reset { entries: vec![(1, "small".into())] })
    );
    Ok(())
}
