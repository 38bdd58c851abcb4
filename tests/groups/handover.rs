//! What a graceful shutdown hands over, and what it reports.

use std::time::Duration;

use mosaik::collections::Map;
use mosaik_sim::{Cluster, HostId, Role, level2::Bottleneck};

use crate::common::{
    log,
    simulated_nodes::{Nodes as _, modelled},
};

const SECOND: Duration = Duration::from_secs(1);

/// The transfer takes 10 s, twice the time of a default shutdown.
#[test]
fn node_02_a_successor_gets_the_time_of_the_shutdown_even_if_the_network_is_dropped() {
    let mut cluster = Cluster::empty(1);
    let old = cluster.droppable();
    let host = cluster.add_node(Role::Client, |builder| builder);
    let slow = Bottleneck { bits_per_second: 2_000_000, queue: SECOND / 20 };
    cluster.world().limit_link(HostId(0), host, slow);
    let map = Map::<u8, String>::new(&old, "map");
    for key in 0..100 {
        cluster.wait(map.insert(key, "x".repeat(25_000))).expect("committed");
    }
    let successor = Map::<u8, String>::new(&cluster.start(host), "map");
    cluster.wait_until(|| successor.admin().status().leader == Some(old.local().id()));
    let stopped = old.shutdown_within(40 * SECOND);
    drop(old);
    cluster.wait(stopped);
    cluster.wait(successor.when().online());
    assert_eq!(successor.len(), 100);
}

#[test]
fn node_06_the_preset_reports_closed_stores_that_need_the_node() {
    let mut cluster = modelled(2);
    let host = cluster.add_node(Role::Server, |builder| builder);
    let network = cluster.start(host);
    let [open, closed] = ["node-06-open", "node-06-closed"].map(|name| {
        let map = Map::<u8, u8>::new(&network, name);
        cluster.wait(map.insert(1, 1)).expect("committed");
        map
    });
    drop(closed);
    cluster.pass(5 * SECOND);
    cluster.wait(network.shutdown());
    let log = log::warnings();
    let reports = |name: &str| {
        log.lines().any(|line| line.contains("closed store was not") && line.contains(name))
    };
    assert!(reports("node-06-closed") && !reports("node-06-open"), "{log}");
    drop(open);
}
