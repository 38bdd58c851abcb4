//! Tests that clones of a collection or store are handles to the same replica.

use mosaik::collections::{
    Cell, Counter, Map, MapReader, Once, PriorityQueue, Set, Store, StoreReader, Vec,
};
use mosaik_testkit::soon;

use crate::common::nodes;

const fn is_clone<T: Clone>() {}

const _: () = {
    is_clone::<MapReader<u8, u8>>();
    is_clone::<(Set<u8>, Vec<u8>, Cell<u8>, Once<u8>, Counter, PriorityQueue<u8, u8, u8>)>();
    is_clone::<StoreReader>();
};

#[tokio::test(flavor = "multi_thread")]
async fn a_clone_works_after_the_original_is_dropped() -> anyhow::Result<()> {
    let [node] = nodes().await;
    let map = Map::<u8, u8>::new(&node, "map");
    let store = Store::new(&node, "store");
    soon(map.insert(1, 1)).await?;
    soon(store.map::<u8, u8>("part").insert(1, 1)).await?;

    let clones = [map.clone(), store.clone().map("part")];
    drop((map, store));
    for clone in clones {
        soon(clone.insert(2, 2)).await?;
        assert!(clone.keys().eq([1, 2]));
    }
    Ok(())
}
