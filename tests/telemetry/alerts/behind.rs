//! The gauges of a member that lacks the memory for the writes of others.

use std::time::Duration;

use mosaik::{
    Bytes,
    collections::{Map, eventual},
};
use mosaik_sim::{Cluster, Role};

use super::recorder::NodeRecorder;
use crate::common::simulated_nodes::{Nodes, modelled};

pub(super) const GROUPS: &str = "mosaik_groups_behind_for_memory";
pub(super) const EVENTUAL: &str = "mosaik_eventual_behind_for_memory";

/// Returns the value of a gauge, once the nodes have settled.
fn settled(nodes: &mut Cluster, recorder: &NodeRecorder, name: &str) -> Option<f64> {
    nodes.pass(Duration::from_secs(30));
    let scrape = recorder.scrape(0);
    scrape.into_iter().find(|((metric, _), _)| metric == name).map(|(_, value)| value)
}

#[test]
fn a_gauge_appears_when_a_member_first_falls_behind() {
    // Only the small node falls behind, so the nodes need not be told apart.
    let recorder = NodeRecorder::new(|| 0);
    let _installed = metrics::set_default_local_recorder(&recorder);
    let nodes = &mut modelled(1);
    let large = nodes.add_node(Role::Server, |builder| builder);
    let small = nodes.add_node(Role::Client, |builder| builder.with_memory_limit(4_000_000));
    let (server, client) = (nodes.start(large), nodes.start(small));
    let entries = || (0..50).map(|key| (key, Bytes::from(vec![7; 100_000])));

    let map = Map::<u32, Bytes>::new(&server, "raft");
    nodes.wait(map.when().online());
    let reader = Map::<u32, Bytes>::reader(&client, "raft");
    nodes.wait(reader.when().online());
    assert_eq!(settled(nodes, &recorder, GROUPS), None);
    for (key, value) in entries() {
        nodes.wait(map.insert(key, value)).expect("the server has room");
    }
    assert_eq!(settled(nodes, &recorder, GROUPS), Some(1.0));
    nodes.wait(map.clear()).expect("cleared");
    assert_eq!(settled(nodes, &recorder, GROUPS), Some(0.0));

    let map = eventual::Map::<u32, Bytes>::new(&server, "eventual");
    let reader = eventual::Map::<u32, Bytes>::reader(&client, "eventual");
    nodes.wait(reader.when().synced());
    assert_eq!(settled(nodes, &recorder, EVENTUAL), None);
    for (key, value) in entries() {
        nodes.wait(map.insert(key, value)).expect("the server has room");
    }
    assert_eq!(settled(nodes, &recorder, EVENTUAL), Some(1.0));
    nodes.wait(map.clear()).expect("cleared");
    assert_eq!(settled(nodes, &recorder, EVENTUAL), Some(0.0));
}
