//! Commands on blocked nodes that have no data directory.

use std::path::Path;

use mosaik::{Network, collections::Map, discovery::Config, groups::Blocked};
use mosaik_testkit::{eventually, eventually_async, reserved_addr, soon};

use crate::host::Host;

/// Starts a node whose map waits for a seed that never starts.
async fn blocked(host: &Host, name: &str) -> (Network, Map<u8, u8>) {
    let builder = host.builder(name).with_discovery(Config::builder());
    let node: Network =
        builder.with_bootstrap(reserved_addr().to_string()).build().await.expect("a node");
    let map = Map::<u8, u8>::new(&node, name);
    eventually(|| matches!(map.admin().status().blocked, Some(Blocked::AwaitingSeeds(_)))).await;
    (node, map)
}

/// ADM-11
#[tokio::test]
async fn adm_12_commands_find_the_blocked_nodes_of_this_host() {
    let host = Host::new();
    host.assert_refused("recover --yes", "DATA_DIR").await;
    let (node, orders) = blocked(&host, "orders").await;
    let _other = blocked(&host, "stock").await;
    let listed = eventually_async(async || {
        let ran = host.run("groups").await;
        if ran.code == 2 && ran.err.contains("several nodes") { Ok(ran.err) } else { Err(ran.err) }
    })
    .await;
    let command = listed.lines().skip_while(|line| !line.contains("orders#")).nth(1).unwrap();
    let dir = command.strip_prefix("  mosaik groups ").unwrap();
    host.expect_output(&format!("groups {dir}"), 0, &["orders#", "waiting"]).await;
    host.expect_output("members -g orders", 0, &[&node.local().id().to_string(), "self"]).await;
    host.assert_refused("yield -g orders --yes", "no read-only group").await;

    host.expect_output("recover -g orders --yes", 0, &["is not saved", "recovered"]).await;
    soon(orders.when().online()).await;
    soon(orders.insert(1, 1)).await.unwrap();
    host.expect_output("groups", 0, &["stock#"]).await;
    eventually(|| !Path::new(dir).exists()).await;
}
