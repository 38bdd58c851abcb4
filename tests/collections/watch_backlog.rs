//! Tests of how far a watcher may fall behind before it gets a reset.

use anyhow::Result;
use futures::{FutureExt, Stream, StreamExt};
use mosaik::{
    Bytes,
    collections::{Change, Map, Set, Store, Version, eventual},
};
use mosaik_testkit::soon;

use crate::common::nodes;

const MIB: usize = 1024 * 1024;

fn value(fill: u8, bytes: usize) -> Bytes {
    vec![fill; bytes].into()
}

/// Returns whether each of the next `count` items is a reset.
async fn resets<T>(changes: &mut (impl Stream<Item = T> + Unpin), count: usize) -> Vec<bool>
where
    T: IsReset,
{
    soon(changes.take(count).map(|change| change.is_reset()).collect()).await
}

trait IsReset {
    fn is_reset(&self) -> bool;
}

impl<K, V> IsReset for Change<K, V> {
    fn is_reset(&self) -> bool {
        matches!(self, Self::Reset { .. })
    }
}

impl<K, V> IsReset for eventual::Change<K, V> {
    fn is_reset(&self) -> bool {
        matches!(self, Self::Reset { .. })
    }
}

/// Defines the tests for one family of maps.
macro_rules! backlog_tests {
    ($family:ident, $map:ty) => {
        mod $family {
            use super::*;

            /// Makes six changes, which retain 6 MiB.
            async fn write(map: &$map, round: u8) -> Result<()> {
                for key in 0..6 {
                    soon(map.insert(round * 6 + key, value(round, MIB))).await?;
                }
                Ok(())
            }

            #[tokio::test]
            async fn a_slow_watcher_returns_to_single_changes_after_a_reset() -> Result<()> {
                let [node] = nodes().await;
                let map = <$map>::new(&node, "m");
                soon(map.insert(99, value(0, 1))).await?;
                let mut changes = map.changes();
                write(&map, 0).await?;
                assert_eq!(resets(&mut changes, 1).await, [true]);
                for round in 1..3 {
                    write(&map, round).await?;
                    assert_eq!(resets(&mut changes, 6).await, [false; 6]);
                }
                // Once it is up to date, the default backlog applies again.
                assert!(changes.next().now_or_never().is_none());
                soon(map.insert(99, value(1, 1))).await?;
                assert_eq!(resets(&mut changes, 1).await, [false]);
                write(&map, 3).await?;
                assert_eq!(resets(&mut changes, 1).await, [true]);
                Ok(())
            }

            #[tokio::test]
            async fn each_watcher_has_its_own_backlog() -> Result<()> {
                let [node] = nodes().await;
                let map = <$map>::new(&node, "m");
                soon(map.insert(99, value(0, 1))).await?;
                let mut short = map.changes().with_backlog(7 * MIB);
                write(&map, 0).await?;
                let mut long = map.changes().with_backlog(13 * MIB);
                write(&map, 1).await?;
                write(&map, 2).await?;
                assert_eq!(resets(&mut short, 1).await, [true]);
                assert_eq!(resets(&mut long, 12).await, [false; 12]);
                Ok(())
            }

            #[tokio::test]
            async fn a_large_write_does_not_reset_a_waiting_watcher() -> Result<()> {
                let [node] = nodes().await;
                let map = <$map>::new(&node, "m");
                soon(map.insert(0, value(0, 2_200_000))).await?;
                let mut changes = map.changes();
                assert!(changes.next().now_or_never().is_none());
                soon(map.insert(0, value(1, 2_200_000))).await?;
                assert_eq!(resets(&mut changes, 1).await, [false]);
                Ok(())
            }
        }
    };
}

backlog_tests!(raft_map, Map<u8, Bytes>);
backlog_tests!(eventual_map, eventual::Map<u8, Bytes>);

#[tokio::test]
async fn keys_count_towards_the_history() -> Result<()> {
    let [node] = nodes().await;
    let set = Set::<String>::new(&node, "s");
    for key in ["a", "b", "c", "d", "e"] {
        soon(set.insert(key.repeat(MIB))).await?;
    }
    assert_eq!(resets(&mut set.changes_since(Version::default()), 1).await, [true]);
    Ok(())
}

#[tokio::test]
async fn a_store_bounds_its_histories_but_not_its_watchers() -> Result<()> {
    let [node] = nodes().await;
    let store = <Store>::new(&node, "store");
    let maps: Vec<_> = (0..10).map(|n| store.map::<u8, Bytes>(format!("{n}").as_str())).collect();
    soon(store.when().online()).await;
    let mut watcher = maps[1].changes();
    for map in &maps {
        soon(map.insert(0, value(0, 100_000))).await?;
    }
    assert_eq!(resets(&mut watcher, 1).await, [false]);
    for (n, map) in maps.iter().enumerate() {
        assert_eq!(resets(&mut map.changes_since(Version::default()), 1).await, [n < 2], "{n}");
    }
    Ok(())
}
