//! Several collections in one store.

use futures::StreamExt;
use mosaik::{
    collections::{Change, Condition, Error, Map, Step, Store},
    declare::collection,
    *,
};
use mosaik_testkit::soon;

use crate::common::{discover_all, no_auto_bootstrap, node, nodes};

collection!(Shop = Store, "shop");

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_changes_several_collections() -> anyhow::Result<()> {
    let [n0, n1] = nodes().await;
    let (shop, other) = (Shop::writer(&n0), Shop::writer(&n1));
    let (stock, orders) = (shop.map::<String, u64>("stock"), shop.vec::<String>("orders"));
    let (sold, last) = (shop.counter("sold"), shop.cell::<String>("last"));
    soon(shop.when().online()).await;
    soon(stock.insert("apples".into(), 2)).await?;
    let sell = |left: u64| {
        shop.transact()
            .when(&stock, Condition::Is("apples".into(), left))
            .then(&stock, Step::Insert("apples".into(), left - 1))
            .then(&orders, format!("apple {left}"))
            .then(&sold, 1)
            .then(&last, Some("apple".into()))
            .or_else(&orders, "nothing".into())
    };
    assert!(soon(sell(2).commit()).await?.matched());
    let refused = soon(sell(2).commit()).await?;
    assert!(!refused.matched());
    assert_eq!((stock.get("apples"), sold.get(), last.get()), (Some(1), 1, Some("apple".into())));
    assert!(orders.iter().eq(["apple 2", "nothing"]));

    // The other node replicates these collections although it has not opened them.
    soon(other.when().reaches(refused)).await;
    let orders = other.vec::<String>("orders");
    assert!(orders.iter().eq(["apple 2", "nothing"]) && other.group_id() == shop.group_id());
    assert!(other.vec::<u64>("orders").try_front().is_err(), "the name has data of another type");
    let mut changes = orders.changes();
    let version = soon(orders.pop_back()).await?.version;
    let popped = Change::Removed { key: 1, value: "nothing".into(), version };
    assert_eq!(soon(changes.next()).await, Some(popped));

    let names = shop.set::<String>("names");
    let first = || {
        let first = shop.transact().when(&names, Condition::Absent("alice".into()));
        first.then(&names, Step::Insert("alice".into(), ()))
    };
    assert!(soon(first().commit()).await?.matched() && !soon(first().commit()).await?.matched());

    // A transaction with a collection from outside the store is refused, and returned in the error.
    let alone = Map::<u8, u8>::new(&n0, "alone");
    let wrong = soon(shop.transact().then(&alone, Step::Insert(1, 1)).commit()).await;
    assert!(matches!(&wrong, Err(Error::Encoding(..))), "{wrong:?}");
    Ok(())
}

/// A late member receives the whole store in a snapshot, including collections that it has not
/// opened.
#[tokio::test(flavor = "multi_thread")]
async fn a_late_reader_has_the_whole_store() -> anyhow::Result<()> {
    let id = NetworkId::random();
    let mut all = vec![node(id, no_auto_bootstrap()).await, node(id, no_auto_bootstrap()).await];
    discover_all(&all).await;
    let (shop, _other) = (Shop::writer(&all[0]), Shop::writer(&all[1]));
    soon(shop.when().online()).await;
    let (set, queue) = (shop.set::<u64>("set"), shop.priority_queue::<u8, char, ()>("queue"));
    soon(set.extend(0..1_000)).await?;
    soon(shop.once::<u8>("once").write(7)).await?;
    let version = soon(queue.insert(1, 'a', ())).await?;
    all.push(node(id, no_auto_bootstrap()).await);
    discover_all(&all).await;
    let late = soon(Shop::online_reader(&all[2])).await;
    soon(late.when().reaches(version)).await;
    assert!(late.set::<u64>("set").iter().eq(0..1_000));
    assert_eq!(late.priority_queue::<u8, char, ()>("queue").get_min(), Some((1, 'a', ())));
    assert_eq!(late.once::<u8>("once").get(), Some(7));
    Ok(())
}
