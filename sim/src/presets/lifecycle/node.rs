//! The program of a node: it opens the map and writes to it until it is stopped.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use mosaik_collections::{Changes, CollectionConfig, Map, MapReader, Version};
use mosaik_driver::{book::Books, groups::Admin};

use super::write_history::Ledger;
use crate::{
    executor::{Host, Network},
    net::HostId,
    presets::collections::{DATA_DIR, LOG},
    swarm::millis,
};

/// A running node.
pub(super) struct Node {
    pub(super) founders: Option<usize>,
    pub(super) network: Network,
    pub(super) admin: Admin,
    replica: Replica,
}

enum Replica {
    Writer(Map<u64, u64>),
    Reader(MapReader<u64, u64>),
}

/// How a node opens the map.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Voter,
    NonVoting,
    Reader,
    /// A voter of another cluster, without a client.
    Foreign,
}

/// State that the nodes and the operator share. It outlives all processes.
#[derive(Clone, Default)]
pub(super) struct Shared(Arc<Mutex<State>>);

#[derive(Default)]
pub(super) struct State {
    pub(super) ledger: Ledger,
    pub(super) nodes: BTreeMap<HostId, Arc<Node>>,
    /// The seeds with which nodes start from now on.
    pub(super) seeds: Vec<String>,
    /// True if nodes also find each other without seeds, as with mDNS.
    pub(super) multicast: bool,
    /// True while clients write rarely, which keeps long waits cheap.
    pub(super) slow: bool,
    /// True if snapshots are frequent. With the default size there are none.
    pub(super) snapshots: bool,
    /// How hosts open the map at their next start, unless at once and with default settings.
    pub(super) openings: BTreeMap<HostId, Opening>,
    last_key: u64,
}

/// When and how a program opens the map.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Opening {
    /// The time from the node's start.
    pub(super) delay: Duration,
    pub(super) founders: Option<usize>,
}

impl Node {
    pub(super) async fn run(host: Host, role: Role, durable: bool, shared: Shared) {
        let seeds = shared.lock().seeds.clone();
        let mut builder = host.network("life cycle").with_bootstrap(seeds);
        if role == Role::Foreign || !shared.lock().multicast {
            builder = builder.with_books(Books::isolated());
        }
        if durable {
            builder = builder.with_data_dir(DATA_DIR);
            if shared.lock().snapshots {
                builder = builder.with_log_bytes(LOG.0, LOG.1);
            }
        }
        let network = builder.build().await.expect("nothing else runs on this host");
        let opening = shared.lock().openings.remove(&host.id());
        if let Some(opening) = opening {
            host.sleep(opening.delay).await;
        }
        let node = Arc::new(Self::open(network, role, opening.unwrap_or_default().founders));
        let previous = shared.lock().nodes.insert(host.id(), Arc::clone(&node));
        drop(previous);
        if matches!(role, Role::Voter | Role::NonVoting) {
            host.spawn(Arc::clone(&node).client(host.clone(), shared));
        }
        host.stopping().await;
        node.network.shutdown().await;
    }

    /// Inserts a new key and records the outcome.
    pub(super) async fn write(&self, shared: &Shared) -> Result<(), String> {
        let key = shared.next_key();
        let outcome = self.writer().insert(key, key).await;
        shared.lock().ledger.record(key, &outcome);
        outcome.map(drop).map_err(|error| error.to_string())
    }

    pub(super) fn writer(&self) -> &Map<u64, u64> {
        let Replica::Writer(map) = &self.replica else { panic!("readers do not write") };
        map
    }

    /// Reads the local replica.
    pub(super) fn keys(&self) -> BTreeSet<u64> {
        match &self.replica {
            Replica::Writer(map) => map.keys().collect(),
            Replica::Reader(map) => map.keys().collect(),
        }
    }

    pub(super) fn changes_since(&self, version: Version) -> Changes<u64, u64> {
        match &self.replica {
            Replica::Writer(map) => map.changes_since(version),
            Replica::Reader(map) => map.changes_since(version),
        }
    }

    /// Waits until the local replica has every committed write.
    pub(super) async fn sync(&self) -> Result<(), String> {
        let synced = match &self.replica {
            Replica::Writer(map) => map.sync().await,
            Replica::Reader(map) => map.sync().await,
        };
        synced.map(drop).map_err(|error| error.to_string())
    }

    fn open(network: Network, role: Role, founders: Option<usize>) -> Self {
        if role == Role::Reader {
            let map = Map::<u64, u64>::reader(&network, "map");
            return Self { founders, network, admin: map.admin(), replica: Replica::Reader(map) };
        }
        let config =
            founders.into_iter().fold(CollectionConfig::default(), CollectionConfig::with_founders);
        let config = if role == Role::NonVoting { config.non_voting() } else { config };
        let map = Map::<u64, u64>::writer_with_config(&network, "map", config);
        Self { founders, network, admin: map.admin(), replica: Replica::Writer(map) }
    }

    async fn client(self: Arc<Self>, host: Host, shared: Shared) {
        let mut rng = host.rng("client");
        loop {
            // The ledger checks failed writes too.
            let _ = self.write(&shared).await;
            let pause = millis(&mut rng, 1, if shared.lock().slow { 20_000 } else { 1_000 });
            host.sleep(pause).await;
        }
    }
}

impl Shared {
    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn ledger(&self) -> Ledger {
        self.lock().ledger.clone()
    }

    fn next_key(&self) -> u64 {
        let mut state = self.lock();
        state.last_key += 1;
        state.last_key
    }
}
