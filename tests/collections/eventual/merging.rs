//! What each type does with concurrent writes, as the guide shows it.

use std::time::Duration;

use futures::future::join_all;
use mosaik::{
    collections::eventual::{Cell, Counter, Dot, Map, Set, Vec as List, When},
    declare::collection,
    driver, *,
};
use mosaik_sim::Cluster;
use mosaik_testkit::soon;

use super::{connect, diagnosed};
use crate::common::{discover_all, is_ready, isolated_nodes, simulated_nodes::Nodes};

/// One collection of each type.
struct All {
    map: Map<String, u32>,
    set: Set<char>,
    cell: Cell<u32>,
    counter: Counter,
    list: List<char>,
}

impl All {
    fn open(node: &driver::Network) -> Self {
        Self {
            map: Map::new(node, "all"),
            set: Set::new(node, "all"),
            cell: Cell::new(node, "all"),
            counter: Counter::new(node, "all"),
            list: List::new(node, "all"),
        }
    }

    /// Waits until `other` has every write of this member so far.
    async fn reach(&self, other: &Self) {
        let marks = [
            (self.map.remove_many([]).await.expect("written"), other.map.when()),
            (self.set.extend([]).await.expect("written"), other.set.when()),
            (self.counter.add(0).await.expect("written"), other.counter.when()),
            (self.list.extend([]).await.expect("written"), other.list.when()),
        ];
        join_all(marks.map(|(dot, when): (Dot, &When)| when.reaches(dot))).await;
    }
}

async fn concurrent_writes_merge(
    one: &driver::Network,
    two: &driver::Network,
) -> anyhow::Result<()> {
    let (a, b) = (All::open(one), All::open(two));
    // Every type is writable alone.
    a.map.extend(["kept", "gone"].map(|key| (key.to_owned(), 1))).await?;
    a.set.extend(['x', 'z']).await?;
    a.counter.add(10).await?;
    a.list.extend(['x', 'y']).await?;
    assert!(!is_ready(a.map.when().synced()));
    connect(one, two).await;
    a.reach(&b).await;

    one.admission().deny(two.local().id());
    diagnosed(one, "all", |why| !why.is_connected()).await;
    a.map.clear().await?;
    a.map.insert("both".into(), 1).await?;
    b.map.extend([("both".into(), 2), ("kept".into(), 2)]).await?;
    a.set.remove_many(['x', 'z']).await?;
    b.set.extend(['x', 'y']).await?;
    let cells = [a.cell.write(1).await?, b.cell.write(2).await?];
    a.counter.add(5).await?;
    b.counter.add(-2).await?;
    for (list, value) in [(&a.list, 'a'), (&b.list, 'b')] {
        list.remove(0).await?;
        list.push_back(value).await?;
    }
    assert_eq!((a.counter.get(), b.counter.get()), (15, 8));

    one.admission().forgive(two.local().id());
    connect(one, two).await;
    a.reach(&b).await;
    b.reach(&a).await;
    for all in [&a, &b] {
        join_all(cells.map(|dot| all.cell.when().reaches(dot))).await;
        assert!(all.map.keys().eq(["both", "kept"]) && all.map.get("kept") == Some(2));
        assert!(all.map.conflicts("gone").is_empty() && all.map.conflicts("kept") == [2]);
        for (shown, values) in [
            (all.map.get("both"), all.map.conflicts("both")),
            (all.cell.get(), all.cell.conflicts()),
        ] {
            assert!(
                shown == Some(values[0]) && (values == [1, 2] || values == [2, 1]),
                "{values:?}"
            );
        }
        assert!(all.set.iter().eq(['x', 'y']));
        assert_eq!(all.counter.get(), 13);
        assert!(["yab", "yba"].contains(&&*String::from_iter(&all.list)));
    }
    assert!(a.map.iter().eq(&b.map) && a.list.iter().eq(&b.list) && a.cell.get() == b.cell.get());

    // The next write resolves a conflict.
    let dot = a.cell.write(3).await?;
    a.cell.when().replicated(dot, 1).await;
    b.cell.when().reaches(dot).await;
    assert_eq!(b.cell.conflicts(), [3]);
    Ok(())
}

#[tokio::test]
async fn concurrent_writes_merge_on_tokio() -> anyhow::Result<()> {
    let [a, b] = isolated_nodes(NetworkId::random()).await;
    soon(concurrent_writes_merge(&a, &b)).await
}

#[cfg(feature = "smol")]
#[tokio::test]
async fn concurrent_writes_merge_on_smol() -> anyhow::Result<()> {
    let id = NetworkId::random();
    let start = || {
        soon(smol::Network::builder(id).with_discovery(crate::common::no_auto_bootstrap()).build())
    };
    let (a, b) = (start().await?, start().await?);
    soon(concurrent_writes_merge(&a, &b)).await
}

collection!(Scores = Map<u32, u32>, "scores");

#[tokio::test]
async fn a_new_member_is_synced_and_a_reader_passes_writes_on() -> anyhow::Result<()> {
    let [first, second, third] = isolated_nodes(NetworkId::random()).await;
    let writer = soon(Scores::online_writer(&first)).await;
    soon(writer.extend((0..3_000).map(|key| (key, key)))).await?;
    let reader = soon(Scores::online_reader(&second)).await;
    connect(&second, &first).await;
    soon(reader.when().synced()).await;
    assert!(reader.iter().eq(&writer));
    assert!(reader.range(10..=12).rev().eq([(12, 12), (11, 11), (10, 10)]));

    soon(first.shutdown()).await;
    let late = Scores::writer(&third);
    connect(&third, &second).await;
    soon(late.when().synced()).await;
    assert_eq!(late.len(), 3_000);
    Ok(())
}

#[test]
fn a_raft_collection_of_the_same_name_is_another_collection() -> anyhow::Result<()> {
    let mut sim = Cluster::empty(1);
    let [a, b] = sim.isolated();
    let (eventual, raft) =
        (Map::<u8, u8>::new(&a, "twin"), collections::Map::<u8, u8>::new(&b, "twin"));
    sim.wait(eventual.insert(1, 1))?;
    sim.wait(discover_all([&a, &b]));
    sim.assert_pending(Duration::from_secs(2), eventual.when().synced());
    assert!(sim.wait(a.why("twin")).reasons().any(|it| *it == proto::why::Reason::OtherMachine));
    assert!(raft.try_len().unwrap_or(0) == 0 && raft.group_id() != eventual.group_id());
    Ok(())
}
