//! The program of `docs/guides/changing-types.md`, word for word.

use mosaik::{driver::Network, futures::StreamExt, prelude::*};

#[derive(Clone, serde::Serialize, serde::Deserialize)]
pub(crate) struct Item {
    pub(crate) cents: u64,
    pub(crate) count: u32,
}

pub(crate) type Maps = (Map<String, Item>, Map<String, Cbor<Item>>);

pub(crate) async fn migrate(network: &Network, copies: bool) -> anyhow::Result<Maps> {
    let old = Map::<String, Item>::new(network, "stock");
    let new = Map::<String, Cbor<Item>>::new(network, "stock-v2");
    println!("the old map is the group {}", old.group_id());
    old.when().online().await;
    new.when().online().await;
    old.transact().await?; // an empty write, which follows all writes of a run that crashed

    if copies {
        for entry in old.try_iter() {
            let (key, item) = entry?;
            new.insert(key, Cbor(item)).await?;
        }
        old.clear().await?; // tells all hosts that the copy is complete
    }
    let mut changes = old.changes();
    while !old.is_empty() && changes.next().await.is_some() {}
    new.sync().await?;
    Ok((old, new))
}
