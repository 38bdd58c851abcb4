//! A simulated cluster whose stores are real files.

use std::{path::PathBuf, sync::Arc};

use mosaik::{
    GroupId,
    discovery::ConfigBuilder,
    driver::{
        Network,
        storage::{LogStore, Wal},
    },
};
use mosaik_driver::conformance::Stores;
use mosaik_sim::{
    Cluster, HostId, Role,
    level2::{NetworkBuilder, World},
};
use mosaik_testkit::TempDir;

pub(super) struct Site {
    pub(super) cluster: Cluster,
    /// The stores of durable nodes. A simulated volume would count as heap, and hide small leaks.
    pub(super) dir: TempDir,
}

#[derive(Debug)]
struct Directory(PathBuf);

impl Stores for Directory {
    fn store(&self, group: &GroupId) -> Box<dyn LogStore> {
        Box::new(Wal::new(self.0.join(group.to_string())))
    }

    fn log_bytes(&self) -> (u64, u64) {
        (2_048, 512)
    }
}

impl Site {
    pub(super) fn new() -> Self {
        let mut world = World::new(1);
        world.stop_observing();
        Self { cluster: Cluster::with_world(world), dir: TempDir::new() }
    }

    /// Adds a host whose node has a new key at each start.
    pub(super) fn client_host(&mut self) -> HostId {
        self.cluster.add_node(Role::Client, with_short_backlog)
    }

    /// Starts a node without stores.
    pub(super) fn node(&mut self) -> Network {
        let host = self.client_host();
        self.cluster.start(host)
    }

    /// Starts a node whose groups are durable and take a snapshot every few commands.
    pub(super) fn durable_node(&mut self) -> Network {
        let dir = self.dir.join(self.cluster.world().hosts().count().to_string());
        let host = self.cluster.add_node(Role::Client, move |builder| {
            with_short_backlog(builder).with_stores(Arc::new(Directory(dir.clone())))
        });
        self.cluster.start(host)
    }
}

fn with_short_backlog(builder: NetworkBuilder) -> NetworkBuilder {
    builder.with_discovery(ConfigBuilder::default().with_events_backlog(2))
}
