//! Simulated nodes whose handles a test uses from outside, in virtual time.

use std::{sync::mpsc, time::Duration};

use mosaik::{
    collections::{CollectionConfig, Map},
    discovery::EndpointAddr,
};
use mosaik_sim::{
    HostId,
    level2::{Network, NetworkBuilder, World},
};

/// The virtual time after which a wait fails.
const LIMIT: Duration = Duration::from_secs(60);

pub(crate) struct Nodes(pub(crate) World);

/// A running node and its host.
pub(crate) struct Node {
    pub(crate) host: HostId,
    pub(crate) network: Network,
}

impl Nodes {
    pub(crate) fn new(seed: u64) -> Self {
        Self(World::new(seed))
    }

    pub(crate) fn start(
        &mut self,
        configure: impl Fn(NetworkBuilder) -> NetworkBuilder + 'static,
    ) -> Node {
        let ((started, networks), name) = (mpsc::channel(), format!("n{}", self.0.hosts().count()));
        let host = self.0.spawn_node(&name, move |host| {
            let (builder, started) = (configure(host.network("simulated")), started.clone());
            async move {
                let network = builder.build().await.expect("a node");
                started.send(network.clone()).expect("a node is started once");
                // The process continues after a shutdown, until the node's last tasks have ended.
                std::future::pending::<()>().await;
            }
        });
        self.0.run_for(Duration::from_millis(10)).expect("no violation");
        Node { host, network: networks.try_recv().expect("started") }
    }

    /// Starts three nodes that are the voters of the map "config".
    pub(crate) fn voters(
        &mut self,
        configure: fn(NetworkBuilder) -> NetworkBuilder,
    ) -> [(Node, Map<u32, u32>); 3] {
        let voters = [(); 3].map(|()| {
            let node = self.start(configure);
            let config = CollectionConfig::default().with_founders(3);
            let map = Map::new_with_config(&node.network, "config", config);
            (node, map)
        });
        self.wait(voters[0].1.when().online());
        self.wait(voters[0].1.insert(0, 0)).expect("committed");
        voters.iter().for_each(|(_, map)| self.wait(map.admin().redundant()));
        voters
    }

    #[track_caller]
    pub(crate) fn wait<T: Send + 'static>(
        &mut self,
        future: impl Future<Output = T> + Send + 'static,
    ) -> T {
        self.0.block_on(self.0.now() + LIMIT, future).expect("the future resolves")
    }

    #[track_caller]
    pub(crate) fn until(&mut self, mut holds: impl FnMut() -> bool) {
        let check = |_: &World| holds().then_some(()).ok_or_else(|| "still false".to_owned());
        self.0.run_until_holds(self.0.now() + LIMIT, check).expect("the condition holds");
    }
}

impl Node {
    pub(crate) fn addr(&self) -> EndpointAddr {
        self.network.local().addr()
    }
}
