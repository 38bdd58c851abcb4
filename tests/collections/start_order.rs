//! A program that opens a store's queue or log before the other hosts run.

use std::time::Duration;

use futures::future::try_join;
use mosaik::{
    collections::{OpenError, Store},
    groups::SyncError,
};
use mosaik_sim::{Cluster, HostId, Role};

use crate::common::simulated_nodes::{Nodes, modelled};

/// Longer than the timeout of a write.
const HEAD_START: Duration = Duration::from_secs(45);

fn add_hosts(nodes: &mut Cluster) -> [HostId; 3] {
    [(); 3].map(|()| nodes.add_node(Role::Server, |builder| builder.with_founders(2)))
}

#[test]
fn que_20_the_first_host_waits_for_the_others() {
    let mut nodes = modelled(1);
    let hosts = add_hosts(&mut nodes);
    // The first start lacks the founders. The second, with new names, lacks the quorum.
    for run in 0..2 {
        let first = Store::new(&nodes.start(hosts[0]), "shop");
        let queue = first.queue::<u32>(format!("jobs-{run}"));
        let mut opening = Box::pin(try_join(queue, first.log::<u32>(format!("events-{run}"))));
        nodes.assert_pending(HEAD_START, &mut opening);
        let _second = Store::new(&nodes.start(hosts[1]), "shop");
        nodes.within(Duration::from_secs(5), first.when().online()).expect("a quorum");
        let _third = Store::new(&nodes.start(hosts[2]), "shop");
        let (queue, _log) = nodes.wait(opening).expect("opened");
        nodes.wait(queue.push(run)).expect("committed");
        nodes.wait(first.admin().redundant());
        for host in hosts {
            nodes.crash(host);
        }
    }
}

#[test]
fn que_20_a_shutdown_ends_the_wait() {
    let mut nodes = modelled(2);
    let [host, ..] = add_hosts(&mut nodes);
    let store = Store::new(&nodes.start(host), "shop");
    let mut opening = Box::pin(store.queue::<u32>("jobs"));
    nodes.assert_pending(Duration::from_secs(5), &mut opening);
    nodes.stop(host);
    assert!(nodes.wait(opening).is_err());
}

#[test]
fn que_20_a_store_that_has_lost_its_quorum_reports_it() {
    let mut nodes = modelled(3);
    let hosts = add_hosts(&mut nodes);
    let stores = hosts.map(|host| Store::new(&nodes.start(host), "shop"));
    nodes.wait(stores[0].queue::<u32>("jobs")).expect("opened");
    nodes.wait(stores[0].admin().redundant());
    nodes.crash(hosts[1]);
    nodes.crash(hosts[2]);
    let opened = nodes.wait(stores[0].queue::<u32>("mails"));
    assert!(matches!(opened, Err(OpenError::Unavailable(SyncError::Unavailable(_)))));
}
