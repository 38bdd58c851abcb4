//! Simulated hosts that can lose power and restart, and whose handles a test uses from outside.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use futures::StreamExt;
use mosaik::{
    GroupId,
    collections::{Change, Changes, Error, Map, ReadError, SyncError},
    driver::{
        conformance::Stores,
        storage::{LogStore, Wal, disk::Disk},
    },
    groups::Blocked,
};
use mosaik_sim::{
    Fault, HostId,
    level2::{Host, Network},
};

use crate::common::simulated_nodes::Nodes;

pub(crate) type Numbers = Map<u32, u32>;

pub(crate) struct Hosts {
    running: Arc<Mutex<BTreeMap<HostId, Network>>>,
    pub(crate) nodes: Nodes,
}

#[derive(Debug)]
struct Disks(Host);

impl Stores for Disks {
    fn store(&self, group: &GroupId) -> Box<dyn LogStore> {
        Box::new(Wal::on(Box::new(self.0.disk(&group.to_string()))))
    }

    fn tombstones(&self) -> Option<Box<dyn Disk>> {
        Some(Box::new(self.0.disk("data")))
    }

    fn log_bytes(&self) -> (u64, u64) {
        (8_000, 0)
    }
}

impl Hosts {
    pub(crate) fn new(seed: u64, count: usize, durable: bool) -> Self {
        let mut hosts = Self { running: Arc::default(), nodes: Nodes::new(seed) };
        for number in 0..count {
            let running = Arc::clone(&hosts.running);
            hosts.nodes.0.spawn_node(&format!("n{number}"), move |host| {
                let (builder, running) = (host.network("deletion"), Arc::clone(&running));
                let disks = Arc::new(Disks(host.clone()));
                let builder = if durable { builder.with_stores(disks) } else { builder };
                async move {
                    let network = builder.build().await.expect("a node");
                    running.lock().expect("no panic").insert(host.id(), network);
                    std::future::pending::<()>().await;
                }
            });
        }
        hosts.run(Duration::from_secs(1));
        hosts
    }

    pub(crate) fn node(&self, at: usize) -> Network {
        self.running.lock().expect("no panic")[&HostId(at)].clone()
    }

    pub(crate) fn run(&mut self, time: Duration) {
        self.nodes.0.run_for(time).expect("no violation");
    }

    pub(crate) fn crash(&mut self, at: usize) {
        self.nodes.0.inject(Fault::Crash(HostId(at)));
        let network = self.running.lock().expect("no panic").remove(&HostId(at));
        drop(network);
    }

    pub(crate) fn restart(&mut self, at: usize) -> Network {
        self.nodes.0.inject(Fault::Start(HostId(at)));
        let running = Arc::clone(&self.running);
        self.nodes.until(|| running.lock().expect("no panic").contains_key(&HostId(at)));
        self.node(at)
    }

    pub(crate) fn isolate(&mut self, at: usize) {
        let others = self.nodes.0.hosts().filter(|host| host.0 != at);
        let paths = others.flat_map(|other| [(HostId(at), other), (other, HostId(at))]).collect();
        self.nodes.0.inject(Fault::Cut(paths));
    }

    pub(crate) fn heal(&mut self) {
        self.nodes.0.inject(Fault::Calm);
    }

    /// Writes `1 => 1`, and waits until all three maps have it and vote.
    pub(crate) fn fill(&mut self, maps: &[Numbers; 3]) {
        self.nodes.wait(maps[0].insert(1, 1)).expect("committed");
        for map in maps {
            self.nodes.wait(map.admin().redundant());
            assert_eq!(self.keys(map), [1]);
        }
    }

    /// Returns the keys after a linearizable read.
    pub(crate) fn keys(&mut self, map: &Numbers) -> Vec<u32> {
        self.nodes.wait(map.when().online());
        while let Err(error) = self.nodes.wait(map.sync()) {
            assert_ne!(error, SyncError::Unavailable(Blocked::Deleted));
        }
        map.keys().collect()
    }

    #[track_caller]
    pub(crate) fn delete(&mut self, map: &Numbers) {
        self.nodes.wait(map.delete()).expect("deleted");
    }

    /// Waits for a handle to learn of the deletion, and checks everything that it reports then.
    #[track_caller]
    pub(crate) fn assert_deleted(&mut self, map: &Numbers) {
        self.nodes.wait(map.when().deleted());
        self.nodes.wait(map.when().offline());
        assert!(map.is_empty() && !map.is_online());
        assert_eq!(map.try_get(&1), Err(ReadError::Unavailable(Blocked::Deleted)));
        assert_eq!(self.nodes.wait(map.sync()), Err(SyncError::Unavailable(Blocked::Deleted)));
        assert!(matches!(self.nodes.wait(map.insert(9, 9)), Err(Error::Deleted((9, 9)))));
        let exchanged = self.nodes.wait(map.compare_exchange(9, None, Some(9)));
        assert!(matches!(exchanged, Err(Error::Deleted(_))), "{exchanged:?}");
        self.delete(map);
    }

    /// Checks that a watch ends with an empty reset and an error.
    #[track_caller]
    pub(crate) fn assert_ends(&mut self, mut changes: Changes<u32, u32>) {
        let (all, error) = self
            .nodes
            .wait(async move { ((&mut changes).collect::<Vec<_>>().await, changes.error()) });
        assert!(
            matches!(&all[..], [Change::Reset { entries, .. }] if entries.is_empty()),
            "{all:?}"
        );
        assert_eq!(error, Some(ReadError::Unavailable(Blocked::Deleted)));
    }
}
