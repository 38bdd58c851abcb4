//! Tests bootstrap: automatic local discovery, and many nodes that join through one seed node.

use std::{
    any::Any,
    time::{Duration, Instant},
};

use futures::future::join_all;
use mosaik::*;
use mosaik_sim::Cluster;
use mosaik_testkit::{eventually, reserved_addr, size::pick, soon};

use crate::common::{
    AnyNetwork, discover_all, no_auto_bootstrap, node, nodes, simulated_nodes::Nodes,
};

fn local() -> discovery::ConfigBuilder {
    discovery::Config::builder().with_local_discovery(true)
}

/// The memory of this process, in MiB.
fn memory() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find(|line| line.starts_with("VmRSS:")).unwrap_or_default();
    line.split_whitespace().nth(1).and_then(|kib| kib.parse::<u64>().ok()).unwrap_or(0) / 1024
}

fn all_discovered(all: &[impl AnyNetwork]) -> bool {
    all.iter().all(|n| n.network().discovery().catalog().peers_count() == all.len() - 1)
}

/// `sim/tests/worlds/discovery.rs` bounds the time that this takes.
#[tokio::test(flavor = "multi_thread")]
async fn nodes_join_through_one_seed() {
    // 32 nodes make 496 connections, which takes long on a busy machine (`tests/overload`).
    let count = pick(10, 32);
    let id = NetworkId::random();
    let before = memory();
    let mut all = vec![node(id, no_auto_bootstrap()).await];
    let seed = all[0].local().addr();
    let start = Instant::now();
    let joining = (1..count).map(|_| node(id, no_auto_bootstrap().with_bootstrap(seed.clone())));
    all.extend(soon(join_all(joining)).await);
    eventually(|| all_discovered(&all)).await;
    let (took, grown) = (start.elapsed(), memory().saturating_sub(before));
    println!("{count} nodes from one seed: all know all after {took:?}, {grown} MiB more in use");
}

#[test]
fn nodes_that_joined_through_one_seed_keep_knowing_each_other() {
    let mut sim = Cluster::empty(1);
    let mut all = vec![sim.node(no_auto_bootstrap())];
    let seed = all[0].local().addr();
    all.extend(
        (1..pick(10, 32)).map(|_| sim.node(no_auto_bootstrap().with_bootstrap(seed.clone()))),
    );
    sim.wait_until(|| all_discovered(&all));
    for _ in 0..100 {
        sim.pass(Duration::from_millis(20));
        assert!(all_discovered(&all));
    }
}

#[tokio::test]
async fn local_discovery_starts_at_once() -> anyhow::Result<()> {
    let id = NetworkId::random();
    let mut all = vec![node(id, local()).await, node(id, local()).await, node(id, local()).await];
    eventually(|| all_discovered(&all)).await;

    // A node without local discovery and a node of another network are not found.
    let isolated = node(id, no_auto_bootstrap()).await;
    let other = node(NetworkId::random(), local()).await;
    // A node that starts after them is found, so a search has run meanwhile.
    all.push(node(id, local()).await);
    eventually(|| all_discovered(&all)).await;
    assert_eq!(isolated.discovery().catalog().peers_count(), 0);
    assert_eq!(other.discovery().catalog().peers_count(), 0);
    assert!(all_discovered(&all));
    Ok(())
}

#[test]
fn local_discovery_never_finds_nodes_that_opt_out_or_belong_to_another_network() {
    let mut sim = Cluster::empty(1);
    let all = [(); 3].map(|()| sim.node(local()));
    let others = [sim.node(no_auto_bootstrap()), sim.foreign_node(local())];
    sim.pass(Duration::from_secs(30));
    assert_eq!(others.map(|node| node.discovery().catalog().peers_count()), [0, 0]);
    assert!(all_discovered(&all));
}

/// By default, two nodes without peers and handles start searching after eight seconds.
#[test]
fn disc_51_nodes_without_handles_search_after_eight_seconds() {
    let mut sim = Cluster::empty(1);
    let start = sim.now();
    let [a, b] = sim.unconnected();
    let met = || a.discovery().catalog().peers_count() + b.discovery().catalog().peers_count() == 2;
    sim.wait_until(met);
    let after = sim.now().since(start);
    assert!(after >= Duration::from_millis(7_700), "the nodes met after only {after:?}");
}

/// No handle is ever polled, except for the caller, for which no peer can be waiting.
#[test]
fn disc_51_creating_any_handle_starts_the_search() {
    type Open = fn(&driver::Network) -> Box<dyn Any>;
    let handles: [(&str, Open); 7] = [
        ("producer", |node| Box::new(node.streams().produce::<u8>())),
        ("consumer", |node| Box::new(node.streams().consume::<u8>())),
        ("worker", |node| Box::new(Jobs::worker(node, "workers"))),
        ("handler", |node| {
            Box::new(Echo::handler(node, |byte, _| async move { Ok(byte) }).unwrap())
        }),
        ("caller", |node| Box::new(Echo::caller(node).when().available())),
        ("map", |node| Box::new(collections::Map::<u8, u8>::new(node, "map"))),
        ("eventual map", |node| Box::new(collections::eventual::Map::<u8, u8>::new(node, "map"))),
    ];
    for (kind, open) in handles {
        let mut sim = Cluster::empty(1);
        let [a, b] = sim.unconnected();
        let isolated = sim.node(no_auto_bootstrap());
        let _handles = [open(&a), open(&b), open(&isolated)];
        let peers = || [&a, &b, &isolated].map(|node| node.discovery().catalog().peers_count());
        sim.pass(Duration::from_secs(1));
        assert_eq!(peers(), [1, 1, 0], "{kind}");
        sim.pass(Duration::from_secs(20));
        assert_eq!(peers(), [1, 1, 0], "{kind}");
    }
}

mosaik::stream!(Jobs = u8, "jobs");
mosaik::function!(Echo = u8 -> Result<u8, String>, "echo");

/// A node that has peers does not search for more.
#[test]
fn nodes_with_peers_do_not_search() {
    let mut sim = Cluster::empty(1);
    let a = sim.node(discovery::Config::builder());
    let b = sim.node(discovery::Config::builder());
    sim.wait(discover_all([&a, &b]));
    let listed = sim.node(local());
    // The searching node finds only nodes that advertise themselves. The other two do not, because
    // they have a peer.
    sim.assert_pending(Duration::from_secs(10), listed.discovery().events().recv());
    assert_eq!(listed.discovery().catalog().peers_count(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn two_hundred_networks_at_once() -> anyhow::Result<()> {
    let start = Instant::now();
    let all = soon(join_all((0..200).map(|_| Network::new(NetworkId::random())))).await;
    let took = start.elapsed();
    let all = all.into_iter().collect::<Result<Vec<_>, _>>()?;
    println!("200 networks after {took:?}, {} MiB in use", memory());
    for n in &all {
        soon(n.online()).await;
    }
    let ends: Vec<_> = all.iter().map(|n| n.closed()).collect();
    drop(all);
    soon(join_all(ends)).await;
    let [a, b] = nodes().await;
    assert_eq!(a.discovery().catalog().peers_count() + b.discovery().catalog().peers_count(), 2);
    Ok(())
}

/// A host name without a peer id works as a seed, and a dead address next to it causes no delay.
/// The seed may start later.
#[tokio::test]
async fn a_host_name_works_as_a_seed() -> anyhow::Result<()> {
    let id = NetworkId::random();
    let seed = node(id, no_auto_bootstrap()).await;
    let port = seed.local().addr().addrs.iter().find(|addr| addr.is_ipv4()).expect("one").port();
    let names =
        [format!("localhost:{}", reserved_addr().port()), format!("dns:localhost:{port}\n")];
    let by_name = Network::builder(id)
        .with_discovery(no_auto_bootstrap())
        .with_bootstrap(names)
        .build()
        .await?;
    eventually(|| by_name.discovery().catalog().rtt(&seed.local().id()).is_some()).await;

    let refused = Network::builder(id).with_bootstrap("http://seed/").build().await;
    let text = refused.expect_err("no host").to_string();
    assert!(text.contains("`http://seed/`") && text.contains("host:port"), "{text}");

    // Both nodes have no peers, and the seed starts second.
    let free = reserved_addr();
    let early = Network::builder(NetworkId::from(id.hashed())).with_discovery(no_auto_bootstrap());
    let early = early.with_bootstrap(free.to_string()).build().await?;
    let late = Network::builder(NetworkId::from(id.hashed())).with_discovery(no_auto_bootstrap());
    let late = late.with_addresses(free).build().await?;
    eventually(|| early.discovery().catalog().rtt(&late.local().id()).is_some()).await;
    Ok(())
}
