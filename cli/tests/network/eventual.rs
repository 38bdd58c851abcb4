//! Eventual collections in `top`, `why` and the commands on a data directory.

use mosaik::{Network, collections::eventual::Map};
use mosaik_testkit::{eventually, soon};

use crate::host::Host;

#[tokio::test]
async fn eventual_collections_are_shown_and_backed_up() {
    let host = Host::new();
    let till: Network =
        host.builder("till").with_data_dir(host.0.join("a")).build().await.expect("a node");
    let carts = Map::<u8, u8>::new(&till, "carts");
    let dot = soon(carts.insert(1, 2)).await.expect("written");
    host.expect_output("why carts", 0, &["works", "has seen 1 write", "no peers", "on disk"]).await;
    let stock = host.node("stock", &[&till]).await;
    let copy = Map::<u8, u8>::reader(&stock, "carts");
    soon(copy.when().reaches(dot)).await;
    host.expect_output("why carts", 0, &["connected to till; in memory"]).await;
    host.expect_output("top --once", 0, &["carts", "(eventual)"]).await;

    host.expect_output("groups a", 0, &["carts#", "eventual"]).await;
    host.expect_output("backup a file", 0, &["carts#", "eventual"]).await;
    host.expect_output("restore file b --yes", 0, &["Restored"]).await;
    host.expect_output("groups b", 0, &["carts#", "eventual"]).await;
    host.assert_refused("recover b --yes", "need no quorum").await;

    soon(carts.clear()).await.expect("written");
    host.expect_output("restore file c --reinsert --yes", 0, &["Restored"]).await;
    let restored: Network =
        host.builder("restored").with_data_dir(host.0.join("c")).build().await.expect("a node");
    let _copy = Map::<u8, u8>::reader(&restored, "carts");
    soon(restored.discovery().sync_with(till.local().addr())).await.expect("connected");
    eventually(|| carts.get(&1) == Some(2)).await;
}

#[tokio::test]
async fn why_warns_of_a_key_with_many_concurrent_values() {
    let host = Host::new();
    let server = host.node("server", &[]).await;
    let reports = soon(Map::<u8, u8>::open_reader(&server, "reports")).await.expect("loaded");
    // Each job starts empty, and writes before it has synced.
    soon(async {
        while reports.conflicts(&0).len() < 16 {
            let job = host.node("job", &[&server]).await;
            let map = Map::<u8, u8>::new(&job, "reports");
            reports.when().reaches(map.insert(0, 0).await.expect("written")).await;
        }
    })
    .await;
    host.expect_output("why reports", 0, &["warning: a key has 16 concurrent values"]).await;
}
