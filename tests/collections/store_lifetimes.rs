//! A store's collections that no member, or only some members, have open.

use std::time::Duration;

use mosaik::{collections::Store, driver::Network};
use mosaik_sim::{Cluster, HostId, Role};

use crate::common::simulated_nodes::{Nodes, modelled};

struct Server {
    host: HostId,
    network: Network,
    store: Store,
}

impl Server {
    fn add(nodes: &mut Cluster) -> Self {
        let host = nodes.add_node(Role::Server, |builder| builder.with_founders(2));
        Self::start(nodes, host)
    }

    fn start(nodes: &mut Cluster, host: HostId) -> Self {
        let network = nodes.start(host);
        Self { host, store: Store::new(&network, "sales"), network }
    }
}

/// Starts three servers, and leaves a map and a queue that none has open.
fn servers_with_closed_collections(nodes: &mut Cluster) -> [Server; 3] {
    let servers = [(); 3].map(|()| Server::add(nodes));
    let store = &servers[0].store;
    let refunds = nodes.wait(store.queue::<u32>("refunds")).expect("opened");
    nodes.wait(refunds.push(7)).expect("committed");
    nodes.wait(store.map::<u32, u32>("month-10").insert(1, 10)).expect("committed");
    nodes.wait(store.admin().redundant());
    servers
}

fn replace_all(nodes: &mut Cluster, servers: [Server; 3]) -> [Server; 3] {
    servers.map(|old| {
        nodes.wait(old.network.retire()).expect("retired");
        nodes.stop(old.host);
        let new = Server::add(nodes);
        nodes.wait(new.store.admin().redundant());
        new
    })
}

#[test]
fn they_survive_the_replacement_of_all_hosts() {
    let mut nodes = modelled(1);
    let servers = servers_with_closed_collections(&mut nodes);
    let on_one_host = servers[2].store.map::<u32, u32>("month-11");
    nodes.wait(on_one_host.insert(1, 11)).expect("committed");
    // The new hosts then get the collections from a snapshot.
    nodes.wait(servers[0].store.compact()).expect("compacted");

    for Server { store, .. } in &replace_all(&mut nodes, servers) {
        nodes.wait(store.sync()).expect("a quorum");
        assert_eq!(store.map::<u32, u32>("month-10").get(&1), Some(10));
        assert_eq!(store.map::<u32, u32>("month-11").get(&1), Some(11));
        assert_eq!(nodes.wait(store.queue::<u32>("refunds")).expect("opened").len(), 1);
    }
}

#[test]
fn a_host_that_never_opened_them_deletes_them_by_name() {
    let mut nodes = modelled(2);
    let servers = servers_with_closed_collections(&mut nodes);
    let servers = replace_all(&mut nodes, servers);
    nodes.stop(servers[2].host);
    nodes.pass(Duration::from_secs(5));
    for name in ["month-10", "refunds"] {
        assert!(nodes.wait(servers[0].store.delete_collection(name)).expect("deleted"));
        assert!(!nodes.wait(servers[1].store.delete_collection(name)).expect("a quorum"));
    }

    let returned = Server::start(&mut nodes, servers[2].host).store;
    nodes.wait(returned.when().online());
    assert!(returned.map::<u32, u32>("month-10").is_empty());
    assert_eq!(nodes.wait(returned.queue::<u32>("refunds")).expect("opened").len(), 0);
}
