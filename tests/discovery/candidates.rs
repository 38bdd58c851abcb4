//! Nodes without a working seed keep looking for each other, and do not bootstrap meanwhile.

use std::time::Duration;

use mosaik::{
    collections::Map,
    driver::{Network, book::Books},
    groups::Blocked,
};
use mosaik_sim::{Cluster, Role};

use crate::common::{
    Pass,
    simulated_nodes::{Nodes, modelled},
};

const SECOND: Duration = Duration::from_secs(1);
const SECRETS: [&str; 2] = ["h4Kq0v9ZpX2mWc7tRb1LsE8d", "T7nw3Yb8cQ1xJf5uGz0aVk6m"];

fn open(network: &Network) -> Map<u32, u32> {
    Map::new(network, "scores")
}

fn sees(node: &Network, other: &Network) -> bool {
    node.discovery().catalog().get(&other.local().id()).is_some()
}

fn requiring(nodes: &mut Cluster, class: &'static str) -> Network {
    nodes.start_node(move |it| it.with_autopilot().require_ticket(Pass::new(class))).network
}

/// Starts a node that requires a ticket of the class "old", and has written to its map.
fn first_member(nodes: &mut Cluster) -> Map<u32, u32> {
    let node = requiring(nodes, "old");
    Pass::new("old").grant([&node]);
    let map = open(&node);
    nodes.wait(map.insert(1, 1)).expect("committed");
    map
}

fn is_refused(map: &Map<u32, u32>) -> bool {
    matches!(map.admin().status().blocked, Some(Blocked::Refused { .. }))
}

#[test]
fn disc_67_a_node_that_starts_in_a_partition_joins_after_it() {
    let mut nodes = modelled(1);
    let [a, b] = [(); 2].map(|()| nodes.start_node(|builder| builder));
    let heal = nodes.isolate(b.host);
    nodes.pass(300 * SECOND);
    assert!(!sees(&a.network, &b.network));
    nodes.world().inject(heal);
    nodes.pass(30 * SECOND);
    assert!(sees(&a.network, &b.network));
}

/// DISC-68, DISC-69
#[test]
fn grp_162_a_node_without_its_ticket_waits_and_then_joins_at_once() {
    let mut nodes = modelled(2);
    let _first = first_member(&mut nodes);
    let late = requiring(&mut nodes, "old");
    let map = open(&late);
    nodes.assert_pending(200 * SECOND, Box::pin(map.when().online()));
    assert!(is_refused(&map));
    Pass::new("old").grant([&late]);
    nodes.within(2 * SECOND, map.when().online()).expect("it joins");
    assert_eq!(map.get(&1), Some(1));
}

#[test]
fn grp_162_a_peer_with_another_issuer_delays_a_bootstrap_for_a_limited_time() {
    let mut nodes = modelled(3);
    let _first = first_member(&mut nodes);
    // That these two admit each other does not end their wait.
    let others = [(); 2].map(|()| requiring(&mut nodes, "new"));
    Pass::new("new").grant(&others);
    let maps = others.each_ref().map(open);
    nodes.pass(55 * SECOND);
    assert!(maps.iter().all(is_refused));
    nodes.within(10 * SECOND, maps[0].insert(2, 2)).expect("the wait ends").expect("committed");
}

#[test]
fn grp_162_the_first_node_that_gets_its_ticket_bootstraps() {
    let mut nodes = modelled(4);
    let all = [(); 3].map(|()| requiring(&mut nodes, "old"));
    let maps = all.each_ref().map(open);
    nodes.pass(100 * SECOND);
    for (node, map) in all.iter().zip(&maps) {
        assert!(is_refused(map));
        Pass::new("old").grant([node]);
        nodes.within(3 * SECOND, map.insert(0, 0)).expect("no wait").expect("committed");
    }
}

#[test]
fn disc_69_another_secret_delays_nothing() {
    let mut nodes = modelled(5);
    for secret in SECRETS {
        let node = nodes.start_node(move |builder| {
            builder.with_autopilot().with_secret(secret).require_ticket(Pass::new("old"))
        });
        nodes.within(SECOND, open(&node.network).when().online()).expect("it starts");
    }
}

#[test]
fn disc_70_servers_without_a_group_need_no_seed_after_a_blackout() {
    let mut nodes = Cluster::empty(6);
    let seed = nodes.start_node(|builder| builder.with_books(Books::isolated()));
    let addr = nodes.world().host(seed.host).addr();
    let hosts = [(); 2].map(|()| {
        nodes.add_node(Role::Server, move |builder| {
            builder.with_books(Books::isolated()).with_bootstrap(addr.to_string())
        })
    });
    drop(hosts.map(|host| nodes.start(host)));
    nodes.pass(5 * SECOND);
    for host in [seed.host, hosts[0], hosts[1]] {
        nodes.crash(host);
    }
    let [a, b] = hosts.map(|host| nodes.start(host));
    nodes.pass(2 * SECOND);
    assert!(sees(&a, &b));
}

#[test]
fn grp_162_a_newcomer_with_another_issuer_stops_no_unused_map() {
    let mut nodes = modelled(7);
    let servers = [(); 2].map(|()| requiring(&mut nodes, "old"));
    Pass::new("old").grant(&servers);
    let maps = servers.each_ref().map(open);
    nodes.wait_until(|| maps.iter().all(Map::is_online));
    let _stranger = open(&requiring(&mut nodes, "new"));
    nodes.pass(15 * SECOND);
    assert!(maps.iter().all(Map::is_online));
    nodes.within(SECOND, maps[0].insert(1, 1)).expect("no wait").expect("committed");
}
