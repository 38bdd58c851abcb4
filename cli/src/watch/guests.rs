//! Guests in real networks: those that the user names, or all that have nodes on this host.

use std::{
    collections::BTreeMap,
    error::Error,
    path::PathBuf,
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use clap::Args;
use mosaik::{
    Network, NetworkId, PeerId, SecretKey,
    discovery::{Config, EndpointAddr},
    driver::book::{Books, HostBook},
    futures::future::join_all,
    inspect::{self, Inspection},
    network::RelayMode,
    proto::time::{self, Now},
    tickets::Ticket,
};
use tokio::runtime::Handle;

use super::{survey::Survey, watcher::Watcher};
use crate::input::{self, Span};

/// Networks of this host that are watched at once.
const NETWORKS: usize = 32;
/// The pause between two looks into the host's address book.
const LOOK: Duration = Duration::from_secs(1);
/// Unknown nodes of one network on this host that are dialled in one look; they tell of the others.
const DIALS: usize = 8;
/// The pause before a node of this host that stayed unknown is dialled again.
const REDIAL: Duration = Duration::from_secs(10);
/// The least time for which a network is watched before it is judged.
const SETTLE: Duration = Duration::from_millis(1_500);
/// The time that nodes have to answer once the first was found.
const ANSWERS: Duration = Duration::from_secs(30);

/// Where to watch, and as whom.
#[derive(Args, Clone)]
#[command(next_help_heading = "Joining")]
pub(crate) struct Options {
    /// The name or id of the network; may be repeated [default: all with nodes on this host]
    #[arg(short, long, env = "MOSAIK_NETWORK", value_name = "NAME", value_parser = input::name)]
    network: Vec<String>,
    /// A node to begin with: HOST:PORT or PEER@ADDRESS:PORT; may be repeated
    #[arg(short, long, env = "MOSAIK_BOOTSTRAP", value_name = "NODE")]
    #[arg(value_delimiter = ',', requires = "network")]
    bootstrap: Vec<String>,
    /// The file with the guest's key, made if it is missing [default: a new key each time]
    #[arg(long, env = "MOSAIK_GUEST_KEY", value_name = "FILE")]
    key: Option<PathBuf>,
    /// A JWT ticket for that key, or a file that holds it; may be repeated
    #[arg(long, env = "MOSAIK_GUEST_TICKET", value_delimiter = ',')]
    ticket: Vec<String>,
    /// How long a single answer waits for the first node
    #[arg(long, env = "MOSAIK_TIMEOUT", value_name = "SPAN", default_value = "5s")]
    timeout: Span,
}

/// One guest for each watched network. Dropping this says their farewells.
pub(crate) struct Guests {
    runtime: Handle,
    options: Options,
    key: SecretKey,
    tickets: Vec<Ticket>,
    watchers: BTreeMap<NetworkId, Arc<Watcher>>,
    dialled: BTreeMap<(NetworkId, PeerId), Instant>,
    next_look: Instant,
}

impl Options {
    /// Where no node was found, and what to try.
    pub(crate) fn nobody(&self) -> String {
        let networks = self.network.join(", ");
        match (&self.network[..], &self.bootstrap[..]) {
            ([], _) => {
                "No node of this user runs on this host. For nodes elsewhere give --network NAME \
                        and --bootstrap HOST:PORT; `mosaik top --demo` needs none."
                    .into()
            }
            (_, []) => format!(
                "No node of the network {networks} was found nearby. Check the name, or give --bootstrap \
                 HOST:PORT; without --network all networks of this host are shown."
            ),
            (_, seeds) => format!(
                "No node of the network {networks} answers at {}. Check the names of network and host, \
                 and that UDP gets through to that port.",
                seeds.join(", ")
            ),
        }
    }
}

impl Guests {
    /// Joins the networks that the options name.
    pub(crate) fn join(runtime: &Handle, options: &Options) -> Result<Self, Box<dyn Error>> {
        let key = options.key.as_ref().map(SecretKey::load_or_create).transpose()?;
        let tickets = input::tickets(&options.ticket)?;
        let mut guests = Self {
            runtime: runtime.clone(),
            options: options.clone(),
            key: key.unwrap_or_else(SecretKey::generate),
            tickets,
            watchers: BTreeMap::new(),
            dialled: BTreeMap::new(),
            next_look: Instant::now(),
        };
        for name in &options.network {
            guests.enter(name.into(), Some(name))?;
        }
        Ok(guests)
    }

    /// The findings so far.
    pub(crate) fn surveys(&mut self) -> Result<Vec<Survey>, Box<dyn Error>> {
        if self.options.bootstrap.is_empty() && self.next_look <= Instant::now() {
            let begun = Instant::now();
            let nodes = HostBook::standard().nodes();
            // A book of many nodes takes long to read, and they tell of each other anyway.
            self.next_look = begun + LOOK * (1 + nodes.len() as u32 / 50);
            self.meet(nodes)?;
        }
        let surveys = self.watchers.values().map(|watcher| watcher.survey());
        Ok(surveys.filter(|survey| !survey.is_empty()).collect())
    }

    /// The findings once all nodes have told enough for a single answer, or had their time.
    pub(crate) fn settled(&mut self) -> Result<Vec<Survey>, Box<dyn Error>> {
        let (begun, mut found) = (Instant::now(), None);
        loop {
            let surveys = self.surveys()?;
            if !surveys.is_empty() {
                found.get_or_insert_with(Instant::now);
            }
            let done = match found.map(|at| at.elapsed()) {
                Some(time) => {
                    time >= ANSWERS || time >= SETTLE && surveys.iter().all(Survey::is_settled)
                }
                None => begun.elapsed() >= self.options.timeout.0,
            };
            if done {
                return Ok(surveys);
            }
            thread::sleep(Duration::from_millis(100));
        }
    }

    /// Dials the nodes of this host. Without named networks it enters theirs, and leaves those that have ended.
    fn meet(&mut self, nodes: Vec<(NetworkId, EndpointAddr)>) -> Result<(), Box<dyn Error>> {
        let mut networks = BTreeMap::<_, Vec<_>>::new();
        for (network, node) in nodes.into_iter().filter(|(_, node)| node.id != self.key.public()) {
            networks.entry(network).or_default().push(node);
        }
        let all = self.options.network.is_empty();
        self.watchers.retain(|network, watcher| {
            let stays =
                !all || networks.contains_key(network) || !watcher.survey().nodes.is_empty();
            if !stays {
                self.runtime.spawn(watcher.network.shutdown());
            }
            stays
        });
        self.dialled.retain(|_, at| at.elapsed() < REDIAL);
        for (network, mut nodes) in networks {
            if all && self.watchers.len() < NETWORKS {
                self.enter(network, None)?;
            }
            let Some(watcher) = self.watchers.get(&network) else { continue };
            let discovery = watcher.network.discovery();
            let catalog = discovery.catalog();
            nodes.retain(|node| {
                catalog.get(&node.id).is_none() && !self.dialled.contains_key(&(network, node.id))
            });
            for node in nodes.into_iter().take(DIALS) {
                self.dialled.insert((network, node.id), Instant::now());
                self.runtime.spawn(discovery.sync_with(node));
            }
        }
        Ok(())
    }

    /// Starts the guest of a network, unless there is one.
    fn enter(&mut self, id: NetworkId, name: Option<&String>) -> Result<(), Box<dyn Error>> {
        if self.watchers.contains_key(&id) {
            return Ok(());
        }
        let discovery = match name {
            Some(_) if self.options.bootstrap.is_empty() => {
                Config::builder().with_local_discovery(true)
            }
            _ => Config::builder().no_auto_bootstrap(),
        };
        let mut builder = Network::builder(id)
            .with_secret_key(self.key.clone())
            .with_relay_mode(RelayMode::Client)
            .with_port_mapping(false)
            .with_tags(inspect::GUEST)
            .with_inspection(Inspection::nobody())
            .with_discovery(discovery)
            .with_bootstrap(&self.options.bootstrap);
        if name.is_none() {
            // A guest in the host's book would keep its network there for other guests.
            builder = builder.with_books(Books::isolated());
        }
        let network = self.runtime.block_on(builder.build())?;
        for ticket in &self.tickets {
            network.discovery().add_ticket(ticket.clone())?;
        }
        let begun = Instant::now();
        let clock = move || Now {
            mono: time::Instant::ZERO + begun.elapsed(),
            wall: mosaik_tickets::now(),
        };
        let watcher = Watcher::new(&network, name.cloned(), clock);
        self.runtime.spawn(Arc::clone(&watcher).run());
        self.watchers.insert(id, watcher);
        Ok(())
    }
}

impl Drop for Guests {
    fn drop(&mut self) {
        let ends = self.watchers.values().map(|watcher| watcher.network.shutdown());
        self.runtime.block_on(join_all(ends));
    }
}
