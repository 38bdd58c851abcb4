//! What `top --once` and `why` say of nodes that went away before they started (CLI-12).

use mosaik::{
    Network,
    collections::Map,
    discovery::{Config, EndpointAddr},
    inspect::Cause,
};
use mosaik_testkit::{CommandOutput, eventually, eventually_async, long_timeout, soon};

use super::diagnosis::shop;
use crate::host::Host;

async fn member(host: &Host, name: &str, seeds: Vec<EndpointAddr>) -> (Network, Map<u8, u8>) {
    // A node dials its saved members only with automatic bootstrap. That finds the nodes of other tests
    // in this process too, so each host has its own network.
    let builder =
        host.builder_in(&host.0.path().file_name().expect("a name").to_string_lossy(), name);
    let builder = builder.with_discovery(Config::builder());
    let builder = builder.with_data_dir(host.0.join(name)).with_founders(3);
    let node: Network = builder.with_bootstrap(seeds).build().await.expect("a node");
    let map = Map::new(&node, "stock");
    (node, map)
}

/// Waits until a node reports that its dials of some peer have failed.
async fn fails_to_dial(node: &Network) {
    eventually_async(async || {
        let obstacles = node.inspect().await.expect("a report").obstacles;
        let has_failed = obstacles.iter().any(|it| it.cause == Cause::Unreachable);
        if has_failed { Ok(()) } else { Err(format!("{obstacles:?}")) }
    })
    .await;
}

/// Starts `db-1` to `db-3`, which are the voters of the map `stock`.
async fn cluster(host: &Host) -> Vec<(Network, Map<u8, u8>)> {
    let mut members = Vec::<(Network, _)>::new();
    for name in ["db-1", "db-2", "db-3"] {
        let seeds = Vec::from_iter(members.iter().map(|(node, _)| node.local().addr()));
        members.push(member(host, name, seeds).await);
    }
    soon(members[0].1.insert(1, 1)).await.expect("committed");
    host.expect_output("groups db-1 --wait redundant", 0, &[]).await;
    host.expect_output("members db-1", 0, &["db-2", "db-3"]).await;
    members
}

#[tokio::test(flavor = "multi_thread")]
async fn cli_12_a_voter_that_has_just_shut_down_is_a_warning() {
    let host = Host::new();
    let members = cluster(&host).await;
    soon(members[2].0.shutdown()).await;
    let warning = "voter away: collection stock: it continues without db-3";
    let (top, why) = tokio::join!(host.run("top --once"), host.run("why stock"));
    assert!(top.code == 0 && top.out.contains(warning), "{top:?}");
    assert!(
        why.code == 0 && why.out.contains("`stock` works") && why.out.contains(warning),
        "{why:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn cli_12_a_seed_that_has_just_shut_down_is_no_problem() {
    let (host, seed, stock) = shop().await;
    for node in [&seed, &stock] {
        eventually(|| node.discovery().catalog().peers_count() == 1).await;
    }
    soon(seed.shutdown()).await;
    let left = stock.discovery().time_since_leave(seed.local().id()).await;
    assert!(left.is_some(), "the seed has not announced its shutdown");
    stock.discovery().dial(seed.local().addr()).await;
    fails_to_dial(&stock).await;
    let top = host.run("top --once").await;
    assert!(top.code == 0 && top.out.contains("stock"), "{top:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn cli_13_absent_voters_are_named_and_no_firewall_is_blamed() {
    let host = Host::new();
    let mut seeds = Vec::new();
    for (node, _) in cluster(&host).await.into_iter().rev() {
        seeds.push(node.local().addr());
        soon(node.shutdown()).await;
    }
    // A restarted node has no leave messages, so the others look as if they had crashed.
    let (survivor, _map) = member(&host, "db-1", seeds[..2].to_vec()).await;
    fails_to_dial(&survivor).await;
    let named = ["no quorum", "db-2 (", "db-3 (", "Start the missing voters"];
    let ran = tokio::join!(
        host.expect_output("top --once", 1, &named),
        host.expect_output("why stock", 1, &named),
        host.expect_output("why db-3", 1, &named),
    );
    assert!(ran.2.out.starts_with("`db-3` is a voter that is down"), "{}", ran.2.out);
    for CommandOutput { out, .. } in <[_; 3]>::from(ran) {
        assert!(!out.contains("unreachable:") && !out.contains("UDP"), "{out}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cli_12_a_node_that_finishes_its_work_is_stopping_and_no_problem() {
    let (host, till, stock) = shop().await;
    let (has_begun, mut begun) = tokio::sync::mpsc::unbounded_channel();
    let handler = till.functions().handler().with_function_id("price").serve(move |n: u8, _| {
        _ = has_begun.send(n);
        std::future::pending::<Result<u8, ()>>()
    });
    let _handler = handler.unwrap();
    let caller = stock.functions().caller::<u8, u8, ()>().with_function_id("price");
    let caller = caller.with_call_timeout(long_timeout()).build();
    tokio::spawn(async move { caller.call(1).await });
    soon(begun.recv()).await;
    tokio::spawn(till.shutdown_within(long_timeout()));
    let why = format!("why {}", till.local().id());
    let (_, why) = tokio::join!(
        host.expect_output("top --once --json", 0, &[r#""state":"stopping""#]),
        host.expect_output(&why, 3, &["is shutting down."]),
    );
    assert!(!why.out.contains("inspection"), "{}", why.out);
}
