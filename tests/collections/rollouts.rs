//! Readiness while a rolling deployment adds or recreates a collection.

use std::time::Duration;

use mosaik::{
    collections::{CollectionConfig, Error, Map},
    driver::Network,
    groups::{Blocked, Rejection, SyncError},
    tickets::Zone,
};
use mosaik_sim::{Cluster, HostId, Role};

use crate::common::{
    Pass,
    simulated_nodes::{Nodes, modelled},
};

type Numbers = Map<u32, u32>;

fn three_hosts(nodes: &mut Cluster, role: Role) -> [(HostId, Network); 3] {
    [(); 3].map(|()| {
        let host = nodes.add_node(role, |builder| builder.with_founders(2));
        (host, nodes.start(host))
    })
}

/// Opens a map on all hosts, and writes to it.
fn open_everywhere(
    nodes: &mut Cluster,
    hosts: &[(HostId, Network); 3],
    name: &str,
) -> [Numbers; 3] {
    let maps = hosts.each_ref().map(|(_, network)| Numbers::new(network, name));
    nodes.wait_until(|| maps.iter().all(Map::is_online));
    nodes.wait(maps[0].insert(1, 1)).expect("committed");
    nodes.wait(maps[0].admin().redundant());
    maps
}

/// Restarts the hosts with a program that opens `names`, each once the previous one is ready. The last
/// name has no data.
fn roll_out(nodes: &mut Cluster, hosts: &[(HostId, Network); 3], names: &[&str]) {
    let mut opened = Vec::new();
    for (position, (host, _)) in (0..).zip(hosts) {
        nodes.stop(*host);
        let network = nodes.start(*host);
        opened.extend(names.iter().map(|name| Numbers::new(&network, *name)));
        nodes.wait_until(|| network.readiness().is_ok());
        let added = opened.last().expect("a name");
        let written = nodes.wait(added.insert(10 + position, 0));
        if position == 0 {
            assert!(matches!(written, Err(Error::Refused(_, Rejection::Founders))), "{written:?}");
        } else {
            written.expect("two founders have it");
        }
    }
    let added = opened.last().expect("a name");
    nodes.wait(added.admin().redundant());
    assert_eq!(added.keys().collect::<Vec<_>>(), [11, 12]);
}

#[test]
fn grp_126_a_deployment_adds_a_collection() {
    // Clients have no data directory.
    for role in [Role::Server, Role::Client] {
        let mut nodes = modelled(1);
        let hosts = three_hosts(&mut nodes, role);
        let _config = open_everywhere(&mut nodes, &hosts, "config");
        roll_out(&mut nodes, &hosts, &["config", "added"]);
    }
}

#[test]
fn grp_126_a_deployment_adds_the_first_collection() {
    let mut nodes = modelled(2);
    let hosts = three_hosts(&mut nodes, Role::Server);
    roll_out(&mut nodes, &hosts, &["added"]);
}

#[test]
fn grp_126_a_deployment_recreates_the_only_collection() {
    let mut nodes = modelled(3);
    let hosts = three_hosts(&mut nodes, Role::Server);
    let maps = open_everywhere(&mut nodes, &hosts, "cache");
    nodes.wait(maps[0].delete()).expect("deleted");
    nodes.pass(Duration::from_secs(2));

    // After this run, only the tombstone shows that the service is not new.
    nodes.stop(hosts[0].0);
    let first = Numbers::new(&nodes.start(hosts[0].0), "cache");
    nodes.wait_until(|| first.admin().status().blocked == Some(Blocked::Founders));
    roll_out(&mut nodes, &hosts, &["cache"]);
}

#[test]
fn grp_38_a_minority_does_not_confirm_that_a_new_collection_is_empty() {
    for (hosts, founders) in [(3, 2), (5, 3)] {
        let mut nodes = modelled(5);
        let start = |_| {
            let host = nodes.add_node(Role::Server, move |builder| builder.with_founders(founders));
            nodes.start(host)
        };
        let networks: Vec<_> = (0..hosts).map(start).collect();
        nodes.pass(Duration::from_secs(5));
        let open = |network| Numbers::new(network, "added");
        let minority: Vec<_> = networks[founders..].iter().map(open).collect();
        nodes.pass(Duration::from_secs(10));
        for map in &minority {
            assert_eq!(nodes.wait(map.sync()), Err(SyncError::Unavailable(Blocked::Founders)));
            nodes.wait(map.admin().member().sync_unless_new()).expect("a backup proceeds");
        }
        let waiting = minority[0].sync();
        let _founder = open(&networks[0]);
        nodes.wait(waiting).expect("the founders are present");
    }
}

#[test]
fn grp_126_the_first_host_of_a_new_service_is_not_ready() {
    let mut nodes = modelled(4);
    let [(host, _), ..] = three_hosts(&mut nodes, Role::Server);
    for _ in 0..2 {
        let network = nodes.start(host);
        let _map = Numbers::new(&network, "config");
        nodes.pass(Duration::from_secs(10));
        let why = network.readiness().expect_err("one founder").to_string();
        assert!(why.contains("founders"), "{why}");
        nodes.stop(host);
    }
}

#[test]
fn grp_126_an_outsider_does_not_stall_a_deployment_but_a_missing_ticket_does() {
    let mut nodes = modelled(5);
    let hosts = three_hosts(&mut nodes, Role::Server);
    let _config = open_everywhere(&mut nodes, &hosts, "config");
    let pass = Pass::new("zone.rollout");
    let config = CollectionConfig::default().in_zone(&Zone::new("research", pass));
    let [(_, member), (_, outsider), _] = &hosts;
    pass.grant([member]);
    let _added =
        [member, outsider].map(|node| Numbers::new_with_config(node, "added", config.clone()));
    nodes.pass(Duration::from_secs(10));
    assert_eq!(member.readiness(), Ok(()));
    assert!(outsider.readiness().is_err());
}
