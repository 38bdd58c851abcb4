//! Three servers that expose a store to the holders of rights.

use std::time::Duration;

use mosaik_collections::{Queue, Store};
use mosaik_driver::Network;
use mosaik_json::{Api, Audience, Client};
use mosaik_proto::{ids::UniqueId, rng::Rng, time::UnixMillis};

use super::{
    Flow, SECOND,
    name::Name,
    tickets::{Issuer, Rights},
};
use crate::{
    Cluster,
    executor::{Host, NetworkBuilder},
    product::servers::{STORE, Servers},
};

/// The default timeout of the CLI and of `mosaik http`.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct Service {
    pub(super) servers: Servers,
    pub(super) issuer: Issuer,
}

pub(super) struct ClientNode {
    pub(super) host: Host,
    pub(super) network: Network,
    pub(super) client: Client,
}

impl Service {
    pub(super) fn start(cluster: Cluster, rng: &mut Rng) -> Flow<Self> {
        let issuer = Issuer::default();
        let validator = issuer.clone();
        let program = move |host, node| serve(host, node, validator.clone());
        Ok(Self { servers: Servers::start(cluster, "clients", rng, program)?, issuer })
    }

    pub(super) fn add_client(&mut self, rng: &mut Rng) -> ClientNode {
        let (host, network) = self.servers.add_client(rng, |node| node);
        let client = Client::new(&network).refusing_surrogates().with_timeout(REQUEST_TIMEOUT);
        ClientNode { host, network, client }
    }

    /// Replaces the ticket of a node, and waits until all servers have the new one.
    pub(super) fn grant(
        &mut self,
        node: &ClientNode,
        rights: &Rights,
        lifetime: Option<Duration>,
    ) -> Flow<UniqueId> {
        let servers = &mut self.servers;
        // The ticket has to expire in time on the server whose clock is behind.
        let clocks = servers.hosts.map(|server| servers.cluster.world().host(server).now().wall.0);
        let until = lifetime.zip(clocks.into_iter().min());
        let until = until.map(|(lifetime, now)| UnixMillis(now + lifetime.as_millis() as u64));
        let ticket = self.issuer.issue(&node.network, rights, until);
        for server in servers.hosts {
            let network = servers.cluster.start(server);
            servers.wait_until("the spread of a ticket", || {
                let catalog = network.discovery().catalog();
                catalog.peers().any(|peer| peer.tickets().contains_key(&ticket))
            })?;
        }
        Ok(ticket)
    }
}

async fn serve(host: Host, builder: NetworkBuilder, issuer: Issuer) -> Result<(), String> {
    let builder = builder.with_founders(2);
    let network = builder.build().await.map_err(|error| error.to_string())?;
    let store = <Store>::new(&network, STORE);
    let api = Api::new(&network)
        .readers(Audience::anybody())
        .writers(Audience::anybody())
        .rights(issuer)
        .with(Name::Total.text(), store.counter("total"))
        .with(Name::List.text(), store.vec::<u64>("list"))
        .with(Name::Jobs.text(), open_queue(&host, &store, "jobs").await)
        .with(Name::Tasks.text(), open_queue(&host, &store, "tasks").await);
    host.spawn(api.serve().map_err(|error| error.to_string())?);
    host.stopping().await;
    network.shutdown().await;
    Ok(())
}

async fn open_queue(host: &Host, store: &Store, name: &str) -> Queue<u64> {
    loop {
        match store.queue(name).await {
            Ok(queue) => return queue,
            Err(_) => host.sleep(SECOND).await,
        }
    }
}
