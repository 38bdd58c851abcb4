//! Values that cannot be decoded are refused or reported.

use std::collections::BTreeMap;

use anyhow::Result;
use futures::{FutureExt, StreamExt};
use mosaik::{
    collections::{Change, Error, Map, ReadError, Step, Store, Undecodable},
    *,
};
use mosaik_testkit::soon;
use serde::{Deserialize, Serialize};

use crate::collections::{
    deployment_helpers::{Deployment, on_both_runtimes, v1, v2},
    unloaded_reads::panic_of,
};

on_both_runtimes!(unreadable_writes_are_refused, an_old_version_reports_new_variants);

/// A type whose second variant can be encoded but not decoded.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
enum Event {
    Started,
    Paid(Tagged),
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(tag = "type")]
enum Tagged {
    Card { cents: u64 },
}

async fn unreadable_writes_are_refused(site: Deployment) -> Result<()> {
    macro_rules! refused {
        ($($write:expr),* $(,)?) => {$(
            assert!(matches!($write.await, Err(Error::Encoding(..))), "{}", stringify!($write));
        )*};
    }
    let node = site.in_memory(&[]).await;
    let (map, store) = (Map::new(&node, "map"), <Store>::new(&node, "store"));
    soon(map.when().online()).await;
    let (good, bad) = (|| Event::Started, || Event::Paid(Tagged::Card { cents: 5 }));
    map.insert(good(), good()).await?;
    let (vec, queue) = (store.vec("vec"), store.priority_queue("queue"));
    refused!(
        map.insert(good(), bad()),
        map.insert(bad(), good()),
        map.extend([(good(), good()), (good(), bad())]),
        map.insert_ephemeral(good(), bad()),
        map.compare_exchange(good(), Some(good()), Some(bad())),
        map.transact().then(Step::Update(good(), bad())),
        store.map("json").insert(1, serde_json::json!({ "a": 1 })),
        store.set("set").insert(bad()),
        store.cell("cell").write(bad()),
        store.once("once").write(bad()),
        vec.push_back(bad()),
        store.transact().then(&vec, bad()),
        queue.insert(bad(), good(), good()),
        queue.insert(good(), bad(), good()),
        queue.insert(good(), good(), bad()),
    );
    assert!(map.iter().eq([(good(), good())]));

    let optional = store.set::<Option<BTreeMap<u8, u8>>>("optional");
    soon(store.when().online()).await;
    optional.insert(None).await?;
    assert_eq!(optional.range(Some([(1, 1)].into())..).count(), 0, "a bound is never ignored");
    Ok(())
}

fn is_trial(error: &Undecodable) -> bool {
    v2::Plan::decode(error.bytes()) == Ok(v2::Plan::Trial)
}

fn reported<T>(read: Result<T, ReadError>) -> bool {
    matches!(read, Err(ReadError::Undecodable(error)) if is_trial(&error))
}

async fn an_old_version_reports_new_variants(site: Deployment) -> Result<()> {
    let first = site.in_memory(&[]).await;
    let new = <Store>::new(&first, "store");
    soon(new.when().online()).await;
    let (trial, paid) = (v2::Plan::Trial, v2::Plan::Paid);
    new.map("map").extend([(1_u32, trial), (2, paid)]).await?;
    new.set("set").insert(trial).await?;
    new.map("tuples").extend([((1_u8, trial), ()), ((1, paid), ()), ((2, trial), ())]).await?;
    new.vec("vec").extend([trial, paid, trial]).await?;
    new.cell("cell").write(trial).await?;
    new.once("once").write(trial).await?;
    let version = new.priority_queue("queue").insert(7_u8, 1_u32, trial).await?;

    let second = site.in_memory(&[&first]).await;
    let old = <Store>::new(&second, "store");
    soon(old.when().reaches(version)).await;
    let (map, vec) = (old.map::<u32, v1::Plan>("map"), old.vec::<v1::Plan>("vec"));
    let (once, queue) =
        (old.once::<v1::Plan>("once"), old.priority_queue::<u8, u32, v1::Plan>("queue"));
    assert!(reported(map.try_get(&1)) && map.try_get(&3) == Ok(None));
    assert!(map.try_iter().map(reported).eq([true, false]));
    assert!(old.set::<v1::Plan>("set").try_iter().map(|it| it.is_err()).eq([true]));
    let tuples = old.map::<(u8, v1::Plan), ()>("tuples");
    assert!(tuples.try_prefix(&1_u8).map(|it| it.is_ok()).eq([true, false]));
    assert!(reported(vec.try_front()) && reported(vec.try_back()));
    assert!(vec.try_iter().map(reported).eq([true, false, true]));
    assert_eq!(vec.index_of(&v1::Plan::Paid), Some(1));
    assert!(reported(old.cell::<v1::Plan>("cell").try_get()));
    assert!(reported(soon(once.try_await_value()).await));
    assert!(reported(queue.try_get(&1)) && reported(queue.try_get_max()));
    assert!(queue.try_iter().map(reported).eq([true]));

    assert!(panic_of(|| map.get(&1)).contains("`try_get`") && map.get(&2) == Some(v1::Plan::Paid));
    assert!(panic_of(|| map.values().count()).contains("`try_values`") && map.keys().eq([1, 2]));
    assert!(panic_of(|| vec.iter().count()).contains("does not decode") && vec.len() == 3);
    assert!(panic_of(|| queue.get_min()).contains("`try_get_min`"));
    assert!(panic_of(|| once.await_value().now_or_never()).contains("does not decode"));

    soon(old.when().online()).await;
    assert!(matches!(vec.pop_front().await, Err(Error::Undecodable(_, job)) if is_trial(&job)));
    let Err(Error::Undecodable(_, job)) = queue.pop_min().await else {
        panic!("the undecodable entry is reported")
    };
    assert!(is_trial(&job) && (job.priority(), job.key()) == (Some(7_u8), Some(1_u32)));

    let (mut all, mut decoded) = (map.changes().with_errors(), map.changes());
    new.map("map").insert(3_u32, trial).await?;
    let version = new.map("map").insert(3_u32, paid).await?;
    let inserted = Change::Inserted { key: 3, value: v1::Plan::Paid, version };
    for _ in 0..2 {
        assert!(matches!(soon(all.next()).await, Some(Err(error)) if error.key() == Some(3_u32)));
    }
    assert_eq!(soon(all.next()).await, Some(Ok(inserted.clone())));
    for _ in 0..2 {
        assert!(matches!(soon(decoded.next()).await, Some(Change::Undecodable { .. })));
    }
    assert_eq!(soon(decoded.next()).await, Some(inserted));

    // A version from the future causes a reset, whose positions count the undecodable items.
    new.vec("vec").push_back(paid).await?;
    let future = collections::Version(groups::Index(version.0.0 + 1_000));
    let mut reset = vec.changes_since(future).with_errors();
    let Some(Ok(Change::Reset { entries, .. })) = soon(reset.next()).await else {
        panic!("a reset")
    };
    assert_eq!(entries, [(0, v1::Plan::Paid), (2, v1::Plan::Paid)]);
    assert!(matches!(soon(reset.next()).await, Some(Err(error)) if is_trial(&error)));
    Ok(())
}
