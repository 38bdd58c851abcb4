//! Tombstones are sent once, and take effect whenever their sender is admitted.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use futures::future::try_join_all;
use mosaik::GroupKey;
use mosaik_sim::{Cluster, HostId, Role};

use super::hosts::{Hosts, Numbers, three_servers};
use crate::common::simulated_nodes::Nodes;

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn grp_117_tombstones_add_nothing_to_the_idle_traffic() {
    let mut hosts = Cluster::empty(1);
    let nodes = [(); 2].map(|()| {
        let host = hosts.add_node(Role::Client, |builder| builder);
        hosts.start(host)
    });
    let settings = nodes.each_ref().map(|node| Numbers::new(node, "settings"));
    hosts.wait(settings[0].insert(1, 1)).expect("committed");
    let idle_bytes = |hosts: &mut Cluster| {
        hosts.pass(3 * SECOND);
        let before = hosts.world().wire_bytes(HostId(0));
        hosts.pass(10 * SECOND);
        hosts.world().wire_bytes(HostId(0)) - before
    };
    let before = idle_bytes(&mut hosts);
    let jobs =
        (0..40).map(|number| Numbers::new(&nodes[0], format!("job-{number}").as_str()).delete());
    hosts.wait(try_join_all(jobs)).expect("deleted");
    let after = idle_bytes(&mut hosts);
    assert!(before > 0 && after < before + 2_000, "{before} bytes before, {after} after");
}

#[test]
fn grp_118_a_claim_takes_effect_once_its_sender_is_admitted() {
    let mut hosts = three_servers(2);
    let admits = Arc::new(AtomicBool::new(true));
    let groups = [0, 1, 2].map(|at| {
        let admits = Arc::clone(&admits);
        let node = hosts.node_at(at);
        let builder = node.groups().with_key(GroupKey::from_secret("job"));
        builder.require(move |_| at != 2 || admits.load(Relaxed)).join()
    });
    hosts.wait(groups[0].execute(())).expect("committed");
    hosts.wait(groups[2].admin().redundant());
    admits.store(false, Relaxed);
    hosts.pass(10 * SECOND);
    hosts.wait(groups[0].admin().delete_group()).expect("deleted");
    hosts.assert_pending(10 * SECOND, groups[2].when().deleted());
    admits.store(true, Relaxed);
    hosts.wait(groups[2].when().deleted());
}
