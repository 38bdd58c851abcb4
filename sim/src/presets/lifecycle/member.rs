//! The workload of a host: it opens the map and writes to it until it is stopped.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use mosaik_collections::{Changes, CollectionConfig, Error, Map, MapReader, Version};
use mosaik_driver::{Network, book::Books, groups::Admin};
use mosaik_proto::internal::sorted::SortedMap;

use crate::{
    cluster::{Node, Outcome, Processes, lock},
    executor::{Host, NetworkBuilder},
    net::HostId,
    presets::settings::LOG,
};

/// A running node that has opened the map.
pub(super) struct Member {
    pub(super) founders: Option<usize>,
    pub(super) admin: Admin,
    node: Node,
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
#[derive(Default)]
pub(super) struct Shared {
    pub(super) members: Processes<Member>,
    state: Mutex<State>,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) roles: SortedMap<HostId, Role>,
    /// The seeds with which nodes start from now on.
    pub(super) seeds: Vec<String>,
    /// True if nodes also find each other without seeds, as with mDNS.
    pub(super) multicast: bool,
    /// True while clients write rarely, which keeps long waits cheap.
    pub(super) slow: bool,
    /// True if snapshots are frequent. With the default size there are none.
    pub(super) snapshots: bool,
    pub(super) has_autopilot: bool,
    /// How hosts open the map at their next start, unless at once and with default settings.
    pub(super) openings: SortedMap<HostId, Opening>,
}

/// When and how a program opens the map.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Opening {
    /// The time from the node's start.
    pub(super) delay: Duration,
    pub(super) founders: Option<usize>,
}

impl Member {
    pub(super) async fn run(node: Node, shared: Arc<Shared>) {
        let host = node.host();
        let role = shared.lock().roles[&host.id()];
        let opening = shared.lock().openings.remove(&host.id());
        if let Some(opening) = opening {
            host.sleep(opening.delay).await;
        }
        let member = Self::open(node.clone(), role, opening.unwrap_or_default().founders);
        let member = shared.members.add(&node, member);
        if matches!(role, Role::Voter | Role::NonVoting) {
            node.spawn(Arc::clone(&member).client(shared));
        }
        host.stopping().await;
        member.network().shutdown().await;
    }

    /// Inserts a new key, and enters the outcome in the ledger.
    pub(super) async fn write(&self) -> Result<(), String> {
        let write = self.node.begin_write();
        let result = self.writer().insert(write.id(), write.id()).await;
        // The state machine refuses no insert, so one whose result went unheard has been applied.
        let is_applied = matches!(result, Err(Error::Unheard(_)));
        write.finish(if is_applied { Outcome::Acknowledged } else { Outcome::from(&result) });
        result.map(drop).map_err(|error| error.to_string())
    }

    pub(super) const fn network(&self) -> &Network {
        self.node.network()
    }

    pub(super) fn writer(&self) -> &Map<u64, u64> {
        let Replica::Writer(map) = &self.replica else { panic!("readers do not write") };
        map
    }

    /// Reads the local replica, which shows nothing until it has loaded.
    pub(super) fn keys(&self) -> BTreeSet<u64> {
        match &self.replica {
            Replica::Writer(map) => map.try_keys().flatten().collect(),
            Replica::Reader(map) => map.try_keys().flatten().collect(),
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

    fn open(node: Node, role: Role, founders: Option<usize>) -> Self {
        if role == Role::Reader {
            let map = Map::<u64, u64>::reader(node.network(), "map");
            return Self { founders, node, admin: map.admin(), replica: Replica::Reader(map) };
        }
        let config =
            founders.into_iter().fold(CollectionConfig::default(), CollectionConfig::with_founders);
        let config = if role == Role::NonVoting { config.non_voting() } else { config };
        let map = Map::<u64, u64>::writer_with_config(node.network(), "map", config);
        Self { founders, node, admin: map.admin(), replica: Replica::Writer(map) }
    }

    async fn client(self: Arc<Self>, shared: Arc<Shared>) {
        loop {
            // The ledger checks failed writes too.
            let _ = self.write().await;
            let seconds = if shared.lock().slow { 20 } else { 1 };
            self.node.sleep_up_to(Duration::from_secs(seconds)).await;
        }
    }
}

impl Shared {
    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    pub(super) fn configure(&self, host: &Host, durable: bool) -> NetworkBuilder {
        let state = self.lock();
        let mut builder = host.network("life cycle").with_bootstrap(state.seeds.clone());
        if state.roles[&host.id()] == Role::Foreign || !state.multicast {
            builder = builder.with_books(Books::isolated());
        }
        if !state.has_autopilot {
            builder = builder.without_autopilot();
        }
        if durable && state.snapshots { builder.with_log_bytes(LOG.0, LOG.1) } else { builder }
    }
}
