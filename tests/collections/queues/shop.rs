//! A simulated store with a queue, on three servers.

use std::time::Duration;

use mosaik::{
    collections::{CollectionConfig, Job, Queue, Store, Value, Worker},
    driver::Network,
};
use mosaik_sim::{Cluster, HostId, Role};

use crate::common::simulated_nodes::modelled;

pub(super) const SECOND: Duration = Duration::from_secs(1);

/// One process of the shop.
pub(super) struct Process {
    pub(super) host: HostId,
    pub(super) network: Network,
    pub(super) store: Store,
}

/// Starts three servers, which are the voters of the store.
pub(super) fn shop(seed: u64) -> (Cluster, [Process; 3]) {
    let mut cluster = modelled(seed);
    let servers = [(); 3].map(|()| {
        let host = cluster.add_node(Role::Server, |builder| builder);
        Process::open(&mut cluster, host, CollectionConfig::default().with_founders(3))
    });
    cluster.wait(servers[0].store.when().online());
    cluster.wait(servers[0].store.counter("visits").add(1)).expect("committed");
    for server in &servers {
        cluster.wait(server.store.admin().redundant());
    }
    (cluster, servers)
}

impl Process {
    fn open(cluster: &mut Cluster, host: HostId, config: CollectionConfig) -> Self {
        let network = cluster.start(host);
        let store = <Store>::writer_with_config(&network, "shop", config);
        Self { host, network, store }
    }

    /// Starts a writer that neither votes nor stores.
    pub(super) fn client(cluster: &mut Cluster) -> Self {
        let host = cluster.add_node(Role::Client, |builder| builder);
        let client = Self::open(cluster, host, CollectionConfig::default().non_voting());
        cluster.wait(client.store.when().online());
        client
    }

    /// Starts a server again, after it has stopped.
    pub(super) fn restart(&mut self, cluster: &mut Cluster) {
        *self = Self::open(cluster, self.host, CollectionConfig::default());
    }

    pub(super) fn queue<T: Value>(&self, cluster: &mut Cluster) -> Queue<T> {
        cluster.wait(self.store.queue("jobs")).expect("opened")
    }

    pub(super) fn leads(&self) -> bool {
        self.store.admin().status().leader == Some(self.network.local().id())
    }
}

#[track_caller]
pub(super) fn next<T: Value>(cluster: &mut Cluster, worker: &mut Worker<T>) -> Job<T> {
    cluster.wait(worker.next()).expect("a job")
}

/// Lets a worker of an empty queue join, and stops polling it.
#[track_caller]
pub(super) fn join<T: Value>(cluster: &mut Cluster, worker: &mut Worker<T>) {
    assert!(cluster.within(SECOND, worker.next()).is_none(), "the queue has a job");
}
