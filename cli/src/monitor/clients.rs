//! Joins real networks as a monitoring client: those that the user names, or all that have a node
//! on this host.

use std::{
    collections::BTreeMap,
    error::Error,
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use mosaik::{
    __private::driver::book::HostBook,
    NetworkBuilder, NetworkId, PeerId,
    discovery::EndpointAddr,
    futures::future::join_all,
    proto::time::{self, Now},
    tickets::Ticket,
};
use tokio::runtime::Handle;

use super::{
    poller::Poller,
    reports::{NetworkReports, NodeRecord},
};
use crate::{
    connect::{Identity, Options, Stay},
    input,
};

/// The maximum number of local networks that are monitored at once.
const MAX_NETWORKS: usize = 32;
/// The interval between scans of the host's registry of local nodes.
const SCAN_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of unknown local nodes dialed per network and scan. Gossip reveals the rest.
const MAX_DIALS: usize = 8;
/// The delay before redialing a local node that has never been reached, and may refuse this client.
const REDIAL: Duration = Duration::from_secs(10);
/// The minimum time to monitor a network before diagnosing it.
const MIN_OBSERVATION: Duration = Duration::from_millis(1_500);
/// How long to wait for all reports after the first node is found.
const REPORTS_TIMEOUT: Duration = Duration::from_secs(30);

/// One monitoring client for each network. Dropping this shuts them down gracefully.
pub(crate) struct Clients {
    runtime: Handle,
    options: Options,
    identity: Identity,
    tickets: Vec<Ticket>,
    pollers: BTreeMap<NetworkId, Arc<Poller>>,
    dialled: BTreeMap<(NetworkId, PeerId), Instant>,
    next_scan: Instant,
}

impl Clients {
    /// Joins the networks that the options name.
    pub(crate) fn join(runtime: &Handle, options: &Options) -> Result<Self, Box<dyn Error>> {
        let tickets = input::tickets(&options.ticket)?;
        let mut clients = Self {
            runtime: runtime.clone(),
            options: options.clone(),
            identity: options.identity(Stay::Long)?,
            tickets,
            pollers: BTreeMap::new(),
            dialled: BTreeMap::new(),
            next_scan: Instant::now(),
        };
        for name in &options.network {
            clients.start_client(name.into(), Some(name))?;
        }
        Ok(clients)
    }

    /// Returns the data collected so far, one entry for each network.
    pub(crate) fn surveys(&mut self) -> Result<Vec<NetworkReports>, Box<dyn Error>> {
        if self.next_scan <= Instant::now() {
            let begun = Instant::now();
            let nodes = HostBook::standard().nodes();
            // A large registry is slow to read, and its nodes are also discovered by gossip.
            self.next_scan = begun + SCAN_INTERVAL * (1 + nodes.len() as u32 / 50);
            if self.options.bootstrap.is_empty() {
                self.dial_local_nodes(nodes)?;
            }
            self.read_keys();
        }
        let surveys = self.pollers.values().map(|poller| poller.survey());
        Ok(surveys.filter(|survey| !survey.is_empty()).collect())
    }

    /// Waits until every node has reported enough for a diagnosis or has timed out, then returns
    /// the data.
    pub(crate) fn settled(&mut self) -> Result<Vec<NetworkReports>, Box<dyn Error>> {
        let (begun, mut found) = (Instant::now(), None);
        loop {
            let surveys = self.surveys()?;
            if !surveys.is_empty() {
                found.get_or_insert_with(Instant::now);
            }
            let done = match found.map(|at| at.elapsed()) {
                Some(time) => {
                    time >= REPORTS_TIMEOUT
                        || time >= MIN_OBSERVATION && surveys.iter().all(NetworkReports::is_settled)
                }
                None => begun.elapsed() >= self.options.timeout(),
            };
            if done {
                return Ok(surveys);
            }
            thread::sleep(Duration::from_millis(100));
        }
    }

    /// Dials the nodes on this host. Without `--network`, also joins their networks and leaves
    /// empty ones.
    fn dial_local_nodes(
        &mut self,
        nodes: Vec<(NetworkId, EndpointAddr)>,
    ) -> Result<(), Box<dyn Error>> {
        let mut networks = BTreeMap::<_, Vec<_>>::new();
        let me = self.identity.key.public();
        for (network, node) in nodes.into_iter().filter(|(_, node)| node.id != me) {
            networks.entry(network).or_default().push(node);
        }
        let all = self.options.network.is_empty();
        let has_room = self.pollers.len() < MAX_NETWORKS;
        self.pollers.retain(|network, poller| {
            // A network that is down keeps its problems, unless a running one needs its place.
            let is_listed = |node: &NodeRecord| has_room || node.gone.is_none();
            let stays = !all
                || networks.contains_key(network)
                || poller.survey().nodes.values().any(is_listed);
            if !stays {
                self.runtime.spawn(poller.network.shutdown());
            }
            stays
        });
        self.dialled.retain(|_, at| at.elapsed() < REDIAL);
        for (network, mut nodes) in networks {
            if all && self.pollers.len() < MAX_NETWORKS {
                self.start_client(network, None)?;
            }
            let Some(poller) = self.pollers.get(&network) else { continue };
            let discovery = poller.network.discovery();
            // A known node that does not respond may have restarted at another address.
            nodes.retain(|node| match poller.state(&node.id) {
                Some(state) => !state.is_present(),
                None => !self.dialled.contains_key(&(network, node.id)),
            });
            for node in nodes.into_iter().take(MAX_DIALS) {
                self.dialled.insert((network, node.id), Instant::now());
                self.runtime.spawn(discovery.sync_with(node));
            }
        }
        Ok(())
    }

    /// Gives each poller the keys with which it may inspect its network's nodes on this host.
    fn read_keys(&self) {
        let keys = HostBook::standard().inspection_keys();
        for (id, poller) in &self.pollers {
            let own = keys.iter().filter(|(network, ..)| network == id);
            poller.set_keys(own.map(|&(_, peer, key)| (peer, key)).collect());
        }
    }

    /// Starts a monitoring client for a network, unless one is running.
    fn start_client(&mut self, id: NetworkId, name: Option<&String>) -> Result<(), Box<dyn Error>> {
        if self.pollers.contains_key(&id) {
            return Ok(());
        }
        let builder = self.options.builder(id, &self.identity);
        let builder = self.tickets.iter().cloned().fold(builder, NetworkBuilder::with_ticket);
        let network = self.runtime.block_on(builder.build())?;
        let begun = Instant::now();
        let clock = move || Now {
            mono: time::Instant::ZERO + begun.elapsed(),
            wall: mosaik_tickets::now(),
        };
        let poller = Poller::new(&network, name.cloned(), clock);
        self.runtime.spawn(Arc::clone(&poller).run());
        self.pollers.insert(id, poller);
        Ok(())
    }
}

impl Drop for Clients {
    fn drop(&mut self) {
        let ends = self.pollers.values().map(|poller| poller.network.shutdown());
        self.runtime.block_on(join_all(ends));
    }
}
