//! The kinds of nodes that tests add to a simulated [`Cluster`].
//!
//! Use them where a test depends on time: an expiry, a timeout, a stable leader, or a period in which
//! nothing may happen.

use std::{array, future::pending, sync::mpsc, time::Duration};

use futures::{FutureExt as _, future::RemoteHandle};
use mosaik::{
    SecretKey,
    collections::{CollectionConfig, Map},
    discovery::{ConfigBuilder, EndpointAddr},
    driver::Network,
    proto::time::UnixMillis,
    tickets::Expiration,
};
use mosaik_sim::{
    Cluster, HostId, Role,
    level2::{Host, NetworkBuilder, World},
};

use super::{discover_all, no_auto_bootstrap};

/// The time between the starts of two nodes, whose records therefore have different dates.
const START_INTERVAL: Duration = Duration::from_millis(10);

/// A running node and its host.
pub(crate) struct Node {
    pub(crate) host: HostId,
    pub(crate) network: Network,
}

/// Creates an empty cluster with the modelled transport, which is faster than QUIC.
pub(crate) fn modelled(seed: u64) -> Cluster {
    Cluster::with_world(World::new(seed))
}

/// Shorthands for a [`Cluster`]. None of these nodes has a data directory.
pub(crate) trait Nodes {
    fn start_node(
        &mut self,
        configure: impl Fn(NetworkBuilder) -> NetworkBuilder + 'static,
    ) -> Node;

    /// Starts a node with this discovery configuration.
    fn node(&mut self, config: ConfigBuilder) -> Network {
        self.start_node(move |builder| builder.with_discovery(config.clone())).network
    }

    /// Starts a node on a new host, with the key of the [numbered node](super::numbered_node).
    fn numbered(&mut self, number: u8) -> Network {
        let key = SecretKey::from([number; 32]);
        self.start_node(move |builder| {
            builder.with_discovery(no_auto_bootstrap()).with_secret_key(key.clone())
        })
        .network
    }

    /// Starts a node that belongs to another network than all others.
    fn foreign_node(&mut self, config: ConfigBuilder) -> Network {
        self.start_node(move |_| Host::current().network("foreign").with_discovery(config.clone()))
            .network
    }

    /// Starts `N` unconnected nodes that find no peers on their own.
    fn isolated<const N: usize>(&mut self) -> [Network; N] {
        array::from_fn(|_| self.node(no_auto_bootstrap()))
    }

    /// Starts `N` nodes with default settings, without connecting them.
    fn unconnected<const N: usize>(&mut self) -> [Network; N] {
        array::from_fn(|_| self.start_node(|builder| builder).network)
    }

    /// Starts a node that ends when the result is dropped, because the cluster has no handle of it.
    fn droppable(&mut self) -> Network;

    /// Starts `N` connected nodes with default settings.
    fn connected<const N: usize>(&mut self) -> [Network; N];

    /// Starts three nodes that are the voters of the map "config".
    fn voters(
        &mut self,
        configure: fn(NetworkBuilder) -> NetworkBuilder,
    ) -> [(Node, Map<u32, u32>); 3];

    /// Reads the wall clock of the first host.
    fn wall(&mut self) -> UnixMillis;

    /// Returns the expiration of a ticket that is valid for this long.
    fn expiry_in(&mut self, lifetime: Duration) -> Expiration {
        Expiration::at(UnixMillis(self.wall().0 + lifetime.as_millis() as u64))
    }

    /// Runs a task on the first host, until it ends or its handle is dropped.
    fn spawn<T: Send + 'static>(
        &mut self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> RemoteHandle<T>;

    /// Asserts that a future does not resolve within this time.
    #[track_caller]
    fn assert_pending(&mut self, time: Duration, future: impl Future);

    /// Lets time pass, in which no check of the simulator may fail.
    #[track_caller]
    fn pass(&mut self, time: Duration);
}

impl Nodes for Cluster {
    fn start_node(
        &mut self,
        configure: impl Fn(NetworkBuilder) -> NetworkBuilder + 'static,
    ) -> Node {
        let host = self.add_node(Role::Client, configure);
        let network = self.start(host);
        self.pass(START_INTERVAL);
        Node { host, network }
    }

    fn droppable(&mut self) -> Network {
        let (started, networks) = mpsc::channel();
        self.world().spawn_node("droppable", move |host| {
            let started = started.clone();
            async move {
                let network = host.network("cluster").build().await.expect("a node");
                started.send(network).expect("a node is started once");
                // The process continues after a shutdown, until the node's last tasks have ended.
                pending::<()>().await;
            }
        });
        self.pass(START_INTERVAL);
        Network::clone(&networks.try_recv().expect("started"))
    }

    fn connected<const N: usize>(&mut self) -> [Network; N] {
        let all = self.unconnected();
        self.wait(discover_all(&all));
        all
    }

    fn voters(
        &mut self,
        configure: fn(NetworkBuilder) -> NetworkBuilder,
    ) -> [(Node, Map<u32, u32>); 3] {
        let voters = [(); 3].map(|()| {
            let node = self.start_node(configure);
            let config = CollectionConfig::default().with_founders(3);
            let map = Map::new_with_config(&node.network, "config", config);
            (node, map)
        });
        self.wait(voters[0].1.when().online());
        self.wait(voters[0].1.insert(0, 0)).expect("committed");
        for (_, map) in &voters {
            self.wait(map.admin().redundant());
        }
        voters
    }

    fn wall(&mut self) -> UnixMillis {
        self.world().host(HostId(0)).now().wall
    }

    fn spawn<T: Send + 'static>(
        &mut self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> RemoteHandle<T> {
        let (task, handle) = task.remote_handle();
        self.world().host(HostId(0)).spawn(task);
        handle
    }

    fn assert_pending(&mut self, time: Duration, future: impl Future) {
        assert!(self.within(time, future).is_none(), "the future resolved within {time:?}");
    }

    fn pass(&mut self, time: Duration) {
        self.run_for(time).expect("no violation");
    }
}

impl Node {
    pub(crate) fn addr(&self) -> EndpointAddr {
        self.network.local().addr()
    }
}
