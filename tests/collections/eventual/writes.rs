//! The order, limits and errors of writes, and the reads of each type.

use mosaik::{
    collections::eventual::{Cell, Error, Map, Set, Vec as List},
    proto::limits,
    *,
};
use mosaik_testkit::soon;

use crate::common::{is_ready, nodes};

#[tokio::test]
async fn unawaited_writes_happen_in_order() -> anyhow::Result<()> {
    let [node] = nodes().await;
    let list = List::<u32>::new(&node, "rows");
    // These fill several batches.
    (0..5_000).for_each(|row| drop(list.push_back(row)));
    soon(list.push_back(5_000)).await?;
    assert!(list.iter().eq(0..=5_000));
    Ok(())
}

#[tokio::test]
async fn an_unawaited_failure_is_reported_by_the_next_awaited_write() {
    let [node] = nodes().await;
    let map = Map::<u32, Bytes>::new(&node, "blobs");
    let large = || Bytes::from(vec![0; limits::COMMAND_BYTES]);
    assert!(matches!(soon(map.insert(1, large())).await, Err(Error::TooLarge((1, _), _))));
    drop(map.insert(1, large()));
    drop(map.insert(2, Bytes::new()));
    let next = soon(map.insert(3, Bytes::new())).await;
    assert!(matches!(next, Err(Error::Unknown(_))), "{next:?}");
    soon(map.insert(4, Bytes::new())).await.expect("the failure is reported once");
    assert!(map.keys().eq([2, 3, 4]));

    let values = List::<serde_json::Value>::new(&node, "values");
    assert!(matches!(soon(values.push_back(true.into())).await, Err(Error::Encoding(..))));
    drop(values.push_back(true.into()));
    let next = soon(values.clear()).await;
    assert!(matches!(next, Err(Error::Unknown(_))), "{next:?}");

    // This failure is known only when the write is applied.
    let list = List::<u8>::new(&node, "list");
    drop(list.insert(1, 1));
    let next = soon(list.push_back(2)).await;
    assert!(matches!(next, Err(Error::Unknown(2))), "{next:?}");
}

#[tokio::test]
async fn a_full_collection_refuses_inserts_but_not_removals() -> anyhow::Result<()> {
    let [node] = nodes().await;
    let config = CollectionConfig::default().with_max_bytes(1_500);
    let map = Map::<u8, Vec<u8>>::new_with_config(&node, "small", config);
    soon(map.insert(1, vec![0; 1_000])).await?;
    let full = soon(map.insert(2, vec![0; 1_000])).await;
    assert!(matches!(&full, Err(error @ Error::Full(..)) if error.to_string().contains("1500")));
    soon(map.remove(&1)).await?;
    soon(map.insert(2, vec![0; 1_000])).await?;
    Ok(())
}

#[tokio::test]
async fn reads_mirror_the_raft_collections() -> anyhow::Result<()> {
    let [node] = nodes().await;
    let list = List::<char>::new(&node, "list");
    assert!(matches!(soon(list.insert(1, 'x')).await, Err(Error::OutOfRange('x'))));
    drop((list.extend(['b', 'd', 'e', 'f']), list.push_front('a'), list.insert(2, 'c')));
    drop((list.truncate(5), list.remove(9)));
    soon(list.remove(3)).await?;
    assert_eq!(String::from_iter(&list), "abce");
    assert_eq!(
        [list.front(), list.get(2), list.back(), list.get(4)],
        [Some('a'), Some('c'), Some('e'), None]
    );
    assert_eq!(
        (list.index_of(&'c'), list.try_back()?, list.contains(&'d')),
        (Some(2), Some('e'), false)
    );

    let (set, larger) = (Set::<Bytes>::new(&node, "set"), Set::<Bytes>::new(&node, "larger"));
    soon(set.insert("a".into())).await?;
    soon(larger.extend(["a".into(), "b".into()])).await?;
    assert!(set.contains(&b"a"[..]) && set.is_subset(&larger) && !larger.is_subset(&set));
    assert_eq!(larger.range(Bytes::from("b")..Bytes::from("a")).count(), 0);

    let cell = Cell::<u8>::new(&node, "cell");
    let updated = cell.when().updated();
    soon(cell.write(1)).await?;
    assert!(is_ready(updated) && !is_ready(cell.when().updated()));
    assert_eq!(Cell::<u8>::reader(&node, "cell").get(), Some(1), "handles share a replica");
    soon(cell.clear()).await?;
    assert!(cell.is_none() && cell.try_get()?.is_none());

    soon(node.shutdown()).await;
    assert!(matches!(soon(cell.write(2)).await, Err(Error::NetworkDown)));
    assert!(matches!(soon(Cell::new(&node, "late").write(2)).await, Err(Error::NetworkDown)));
    assert!(is_ready(cell.when().offline()) && list.len() == 4);
    Ok(())
}
