//! Simulated hosts with small logs, and checks of their maps.

use std::time::Duration;

use futures::StreamExt;
use mosaik::{
    collections::{Change, Changes, Error, Map, ReadError, SyncError},
    driver::Network,
    groups::Blocked,
};
use mosaik_sim::{Cluster, HostId, Role};

use crate::common::simulated_nodes::{Nodes, modelled};

pub(crate) type Numbers = Map<u32, u32>;

pub(crate) fn start_hosts(seed: u64, count: usize, role: Role) -> Cluster {
    let mut cluster = modelled(seed);
    for _ in 0..count {
        let host = cluster.add_node(role, move |builder| match role {
            Role::Server => builder.with_log_bytes(8_000, 0),
            _ => builder,
        });
        cluster.start(host);
    }
    cluster.pass(Duration::from_secs(1));
    cluster
}

/// Starts a server with the runbook's two founders.
pub(crate) fn add_server(cluster: &mut Cluster) -> HostId {
    let host = cluster.add_node(Role::Server, |builder| builder.with_founders(2));
    cluster.start(host);
    cluster.pass(Duration::from_millis(300));
    host
}

pub(crate) fn three_servers(seed: u64) -> Cluster {
    let mut cluster = modelled(seed);
    for _ in 0..3 {
        add_server(&mut cluster);
    }
    cluster
}

/// Opens the map "job" on the first three hosts.
pub(crate) fn open_job(cluster: &Cluster) -> [Numbers; 3] {
    [0, 1, 2].map(|at| Numbers::new(&cluster.node_at(at), "job"))
}

/// Returns the last index of each store in a host's data directory.
pub(crate) fn stored(cluster: &mut Cluster, at: usize) -> Vec<u64> {
    let list = cluster.world().run_on(HostId(at), async { mosaik::backup::list("/data") });
    list.expect("the host runs").expect("readable").iter().map(|group| group.last.0).collect()
}

pub(crate) trait Hosts {
    fn node_at(&self, at: usize) -> Network;

    /// Writes `1 => 1`, and waits until all three maps have it and vote.
    fn fill(&mut self, maps: &[Numbers; 3]);

    /// Returns the keys after a linearizable read.
    fn keys(&mut self, map: &Numbers) -> Vec<u32>;

    #[track_caller]
    fn delete(&mut self, map: &Numbers);

    /// Waits for a handle to learn of the deletion, and checks everything that it reports then.
    #[track_caller]
    fn assert_deleted(&mut self, map: &Numbers);

    /// Checks that a watch ends with an empty reset and an error.
    #[track_caller]
    fn assert_ends(&mut self, changes: Changes<u32, u32>);
}

impl Hosts for Cluster {
    fn node_at(&self, at: usize) -> Network {
        self.network(HostId(at)).expect("the host runs")
    }

    fn fill(&mut self, maps: &[Numbers; 3]) {
        self.wait(maps[0].insert(1, 1)).expect("committed");
        for map in maps {
            self.wait(map.admin().redundant());
            assert_eq!(self.keys(map), [1]);
        }
    }

    fn keys(&mut self, map: &Numbers) -> Vec<u32> {
        self.wait(map.when().online());
        while let Err(error) = self.wait(map.sync()) {
            assert_ne!(error, SyncError::Unavailable(Blocked::Deleted));
        }
        map.keys().collect()
    }

    fn delete(&mut self, map: &Numbers) {
        self.wait(map.delete()).expect("deleted");
    }

    fn assert_deleted(&mut self, map: &Numbers) {
        self.wait(map.when().deleted());
        self.wait(map.when().offline());
        assert!(map.is_empty() && !map.is_online());
        assert_eq!(map.try_get(&1), Err(ReadError::Unavailable(Blocked::Deleted)));
        assert_eq!(self.wait(map.sync()), Err(SyncError::Unavailable(Blocked::Deleted)));
        assert!(matches!(self.wait(map.insert(9, 9)), Err(Error::Deleted((9, 9)))));
        let exchanged = self.wait(map.compare_exchange(9, None, Some(9)));
        assert!(matches!(exchanged, Err(Error::Deleted(_))), "{exchanged:?}");
        self.delete(map);
    }

    fn assert_ends(&mut self, mut changes: Changes<u32, u32>) {
        let (all, error) =
            self.wait(async move { ((&mut changes).collect::<Vec<_>>().await, changes.error()) });
        assert!(
            matches!(&all[..], [Change::Reset { entries, .. }] if entries.is_empty()),
            "{all:?}"
        );
        assert_eq!(error, Some(ReadError::Unavailable(Blocked::Deleted)));
    }
}
