//! Tests transactions, which apply several writes atomically.

use futures::future::try_join_all;
use mosaik::{
    collections::{Condition, Error, Map, Step},
    *,
};
use mosaik_testkit::soon;

use crate::common::nodes;

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_applies_all_steps_or_none() -> anyhow::Result<()> {
    let [n0, n1] = nodes().await;
    let maps = [&n0, &n1].map(|node| Map::<u8, i64>::new(node, "money"));
    soon(maps[0].when().online()).await;
    soon(maps[1].when().online()).await;
    let filled = soon(maps[0].extend((0..4).map(|name| (name, 100)))).await?;
    soon(maps[1].when().reaches(filled)).await;
    // Each transfer is conditional on the balances that it read.
    let pay = async |map: &Map<u8, i64>, from: u8, to: u8| {
        loop {
            let (Some(a), Some(b)) = (map.get(&from), map.get(&to)) else {
                panic!("both entries exist")
            };
            let paid = map
                .transact()
                .when(Condition::Is(from, a))
                .when(Condition::Is(to, b))
                .then(Step::Insert(from, a - 1))
                .then(Step::Insert(to, b + 1));
            let paid = soon(paid.commit()).await?;
            if paid.matched() {
                return Ok::<_, Error<_>>(());
            }
            soon(map.when().reaches(paid)).await;
        }
    };
    let pairs = (0..4).flat_map(|from| (0..4).map(move |to| (from, to))).filter(|(a, b)| a != b);
    let pays = pairs.map(|(from, to)| pay(&maps[usize::from(from % 2)], from, to));
    try_join_all(pays).await.map_err(|error| anyhow::anyhow!("{error}"))?;
    soon(maps[0].when().reaches(maps[1].version())).await;
    assert!(maps[0].values().eq([100; 4]), "{:?}", maps[0].iter().collect::<Vec<_>>());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn or_else_runs_if_a_condition_fails() -> anyhow::Result<()> {
    let nodes = nodes::<2>().await;
    let [map, _other] = nodes.each_ref().map(|node| Map::<u8, u8>::new(node, "m"));
    soon(map.when().online()).await;
    let once = || {
        let first = map.transact().when(Condition::Absent(1)).then(Step::Insert(1, 1));
        first.or_else(Step::Remove(1)).or_else(Step::Insert(2, 2))
    };
    assert!(once().await?.matched() && map.iter().eq([(1, 1)]));
    assert!(!once().await?.matched() && map.iter().eq([(2, 2)]));
    // A transaction fails and changes nothing once the node has shut down.
    soon(nodes[0].clone().shutdown()).await;
    assert!(once().await.is_err() && map.range(..=1).next().is_none());
    #[expect(clippy::reversed_empty_ranges, reason = "a program may compute a reversed range")]
    let reversed = map.range(9..2);
    assert_eq!(reversed.count(), 0);
    Ok(())
}
