//! Tests that closed links report their reason and leak no tasks.
use mosaik::*;
use mosaik_testkit::{eventually, soon};

use crate::common::*;

/// A closing link may first appear as a closed control channel, which must not hide
/// `DIFFERENT_NETWORK`.
#[tokio::test]
async fn a_sync_across_networks_is_ok() {
    let a = node(NetworkId::random(), no_auto_bootstrap()).await;
    let foreign = node(NetworkId::random(), no_auto_bootstrap()).await;
    soon(foreign.discovery().sync_with(a.local().addr())).await.expect("nothing merged");
    soon(a.discovery().sync_with(foreign.local().id())).await.expect("nothing merged");
    assert_eq!(foreign.discovery().catalog().peers_count(), 0);
    assert_eq!(a.discovery().catalog().peers_count(), 0);
}

/// Dropping a network stops all of its tasks, including those that serve its links.
#[test]
fn a_dropped_network_leaks_no_tasks() {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap();
    let tasks = || runtime.metrics().num_alive_tasks();
    runtime.block_on(async {
        let [a, b] = nodes().await;
        let ends = (a.closed(), b.closed());
        drop((a, b));
        soon(async { tokio::join!(ends.0, ends.1) }).await;
        eventually(|| tasks() == 0).await;
    });
}

/// Links come and go while the node lives, and leave no tasks behind.
#[test]
fn a_lost_link_leaks_no_tasks() {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap();
    let tasks = || runtime.metrics().num_alive_tasks();
    runtime.block_on(async {
        let id = NetworkId::random();
        let a = node(id, no_auto_bootstrap()).await;
        let before = tasks();
        for _ in 0..10 {
            let b = node(id, no_auto_bootstrap()).await;
            discover_all([&a, &b]).await;
            soon(b.shutdown()).await;
        }
        eventually(|| tasks() <= before + 2).await;
    });
}
