//! Tests the basic operations of each kind of collection.

use std::time::Duration;

use mosaik::{
    collections::{BoundedPriorityQueue, Cell, Error, Map, Once, PriorityQueue, Set, Vec, Version},
    *,
};
use mosaik_testkit::soon;

use crate::common::nodes;

#[tokio::test(flavor = "multi_thread")]
async fn maps_and_sets() -> anyhow::Result<()> {
    let nodes = nodes::<2>().await;
    let [map, _other] = nodes.each_ref().map(|node| Map::<u64, String>::new(node, "m"));
    soon(map.when().online()).await;
    assert_eq!(soon(map.extend([])).await?, Version::default(), "nothing is written");
    soon(map.extend([(300, "c".into()), (2, "b".into()), (1, "a".into())])).await?;
    assert_eq!(
        map.iter().collect::<std::vec::Vec<_>>(),
        [(1, "a".into()), (2, "b".into()), (300, "c".into())]
    );
    soon(map.remove(&2)).await?;
    soon(map.remove_many([1, 7])).await?;
    assert!(map.keys().eq([300]) && !map.contains_key(&1) && map.len() == 1);
    let missing = soon(map.compare_exchange(300, None, Some("d".into()))).await?;
    assert!(!missing.matched() && map.get(&300) == Some("c".into()));
    soon(map.clear()).await?;
    assert!(map.is_empty());

    let [set, _other] = nodes.each_ref().map(|node| Set::<String>::new(node, "s"));
    soon(set.when().online()).await;
    soon(set.extend(["b", "a", "b"].map(String::from))).await?;
    soon(set.remove(&String::from("b"))).await?;
    assert!(set.iter().eq([String::from("a")]) && !set.contains("b"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn vectors() -> anyhow::Result<()> {
    let [n0, n1] = nodes().await;
    let (vec, other) = (Vec::<u32>::new(&n0, "v"), Vec::<u32>::new(&n1, "v"));
    soon(vec.when().online()).await;
    soon(vec.extend([1, 2, 3])).await?;
    soon(vec.push_front(0)).await?;
    soon(vec.insert(4, 4)).await?;
    assert!(vec.iter().eq(0..5) && vec.index_of(&3) == Some(3));
    let refused = soon(vec.insert(9, 9)).await;
    assert!(matches!(refused, Err(Error::OutOfRange(9))), "{refused:?}");
    soon(vec.swap(0, 4)).await?;
    assert_eq!((vec.front(), vec.back(), vec.get(9)), (Some(4), Some(0), None));
    soon(vec.truncate(2)).await?;
    // Two concurrent pops get different items and leave the list empty.
    soon(other.when().reaches(vec.version())).await;
    let (a, b) = futures::join!(soon(vec.pop_front()), soon(other.pop_front()));
    let mut taken = [a?.item, b?.item];
    taken.sort_unstable();
    assert_eq!(taken, [Some(1), Some(4)]);
    assert_eq!(soon(other.pop_back()).await?.item, None);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn cells() -> anyhow::Result<()> {
    let nodes = nodes::<2>().await;
    let [cell, _other] = nodes.each_ref().map(|node| Cell::<String>::new(node, "c"));
    soon(cell.when().online()).await;
    soon(cell.write("a".into())).await?;
    assert!(soon(cell.compare_exchange(Some("a".into()), None)).await?.matched());
    assert!(cell.is_none() && cell.read().is_none());

    let [first, second] = nodes.each_ref().map(|node| Once::<u8>::new(node, "o"));
    soon(first.when().online()).await;
    soon(second.when().online()).await;
    let (a, b) = futures::join!(soon(first.write(1)), soon(second.write(2)));
    let (a, b) = (a?, b?);
    assert_ne!(a.matched(), b.matched(), "exactly one write wins");
    let value = soon(second.await_value()).await;
    assert_eq!(value, if a.matched() { 1 } else { 2 });
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn priority_queues() -> anyhow::Result<()> {
    let nodes = nodes::<2>().await;
    let [queue, _other] =
        nodes.each_ref().map(|node| PriorityQueue::<i64, String, Duration>::new(node, "q"));
    soon(queue.when().online()).await;
    let time = Duration::from_secs;
    soon(queue.extend([(5, "e".into(), time(5)), (-1, "a".into(), time(1))])).await?;
    soon(queue.insert(2, "b".into(), time(2))).await?;
    assert_eq!((queue.min_priority(), queue.max_priority()), (Some(-1), Some(5)));
    assert!(queue.iter_desc().map(|(_, key, _)| key).eq(["e", "b", "a"].map(String::from)));
    soon(queue.update_priority(&"a".into(), 3)).await?;
    assert_eq!(soon(queue.pop_min()).await?.item, Some((2, "b".into(), time(2))));
    soon(queue.remove_range(4..)).await?;
    assert!(queue.iter().eq([(3, "a".into(), time(1))]));

    let [best, _other] =
        nodes.each_ref().map(|node| BoundedPriorityQueue::<u32, u8, (), 2>::new(node, "best"));
    soon(best.when().online()).await;
    soon(best.extend([(1, 1, ()), (3, 3, ()), (2, 2, ())])).await?;
    assert!(best.iter().map(|(_, key, ())| key).eq([2, 3]) && best.capacity() == 2);
    Ok(())
}
