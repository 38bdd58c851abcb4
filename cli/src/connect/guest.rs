//! A guest in one network, for the commands that use a service's data.

use std::{
    collections::BTreeSet,
    thread,
    time::{Duration, Instant},
};

use mosaik::{__private::driver::book::HostBook, Network, NetworkId, PeerId};
use tokio::runtime::Handle;

use super::{
    key_pool::Stay,
    options::{Identity, Options},
};
use crate::{
    format, input,
    process::{Failure, Fallible, NO_ANSWER},
};

/// The interval between scans of the host's registry while no network is known.
const SEARCH_INTERVAL: Duration = Duration::from_millis(50);
/// The interval between later scans, which find nodes that have started or restarted.
const SCAN_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of unknown local nodes dialed per scan. Gossip reveals the rest.
const MAX_DIALS: usize = 8;
/// The time for sending the leave message. A full shutdown also lets QUIC connections drain, which
/// takes longer than a whole request. If the message is lost, nodes notice as after a crash.
const LEAVE_TIME: Duration = Duration::from_millis(10);

/// A node that has joined a network as a guest. Dropping it blocks while the node leaves.
pub(crate) struct Guest {
    pub(crate) network: Network,
    pub(super) runtime: Handle,
    identity: Identity,
    tickets: input::OwnTickets,
}

impl Guest {
    /// Joins the network that the options name, or else the only one on this host. Does not wait
    /// for a connection. Blocks, so it must be called outside the runtime.
    pub(crate) fn join(runtime: &Handle, options: &Options, stay: Stay) -> Fallible<Self> {
        let tickets = input::OwnTickets::read(&options.ticket)?;
        let id = match &options.network[..] {
            [] => only_local_network(options)?,
            [name] => name.into(),
            _ => return Err("this command uses one network; pass --network once".into()),
        };
        let mut identity = options.identity(stay)?;
        let mut builder = tickets.apply(options.builder(id, &identity));
        // Another host with a copy of the key would replace the connections that renew the lease.
        if matches!(stay, Stay::UnderLock(_)) && options.has_key() {
            let (key, ticket) = identity.delegate(&id);
            builder = builder.with_secret_key(key).with_ticket(ticket);
        }
        let network = runtime.block_on(builder.build())?;
        let guest = Self { network, runtime: runtime.clone(), identity, tickets };
        guest.spawn_tasks(options)?;
        Ok(guest)
    }

    /// Returns the id under which nodes authorize this guest.
    pub(crate) fn id(&self) -> PeerId {
        self.identity.key.public()
    }

    /// Returns true if the node has a key of its own, and acts for that of `--key` (LINK-45).
    pub(crate) fn is_delegate(&self) -> bool {
        self.network.local().id() != self.id()
    }

    /// Replaces a delegate with a node that has the key of `--key`.
    pub(crate) fn rejoin_as_principal(&mut self, options: &Options) -> Fallible<()> {
        self.leave();
        let builder = options.builder(*self.network.network_id(), &self.identity);
        self.network = self.runtime.block_on(self.tickets.apply(builder).build())?;
        self.spawn_tasks(options)
    }

    fn spawn_tasks(&self, options: &Options) -> Fallible<()> {
        for file in self.tickets.files(&self.network)? {
            self.runtime.spawn(file.watch(&self.network));
        }
        if options.network.is_empty() {
            self.runtime.spawn(dial_local_nodes(self.network.clone()));
        }
        Ok(())
    }

    fn leave(&self) {
        // Every request that matters has been answered.
        let stopped = self.network.shutdown_within(Duration::ZERO);
        _ = self.runtime.block_on(async { tokio::time::timeout(LEAVE_TIME, stopped).await });
    }
}

impl Drop for Guest {
    fn drop(&mut self) {
        self.leave();
    }
}

/// Waits for a node on this host, and returns its network. A write must not go to a guessed
/// network, so several are an error.
fn only_local_network(options: &Options) -> Fallible<NetworkId> {
    let begun = Instant::now();
    loop {
        let nodes = HostBook::standard().nodes();
        let mut networks: BTreeSet<_> = nodes.into_iter().map(|(network, _)| network).collect();
        if networks.len() > 1 {
            let text = format!(
                "this host runs nodes of several networks; choose one with --network NAME or \
                 MOSAIK_NETWORK. Their ids are {}",
                format::list(networks)
            );
            return Err(text.into());
        }
        if let Some(network) = networks.pop_first() {
            return Ok(network);
        }
        if begun.elapsed() >= options.timeout() {
            return Err(Failure::new(NO_ANSWER, options.no_nodes_hint()).into());
        }
        thread::sleep(SEARCH_INTERVAL);
    }
}

/// Dials the network's nodes on this host that are not in the catalog, until the guest stops.
async fn dial_local_nodes(network: Network) {
    loop {
        let scan = tokio::task::spawn_blocking(|| HostBook::standard().nodes());
        let nodes = scan.await.unwrap_or_default();
        let catalog = network.discovery().catalog();
        let unknown = nodes
            .into_iter()
            .filter(|(id, node)| id == network.network_id() && catalog.get(&node.id).is_none());
        for (_, node) in unknown.take(MAX_DIALS) {
            tokio::spawn(network.discovery().sync_with(node));
        }
        if tokio::time::timeout(SCAN_INTERVAL, network.closed()).await.is_ok() {
            return;
        }
    }
}
