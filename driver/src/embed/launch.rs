//! Starts a node on a driver, and refuses the settings that the driver cannot provide.

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
};

use mosaik_os::internal::allocator;
use mosaik_proto::NetworkId;

use super::{
    runtime::{LoopRuntime, Threads},
    sockets::Sockets,
};
use crate::{
    bootstrap::address_book::Books,
    network::{self, builder, config::Config, error::Error, launch::Launch, network_on::NetworkOn},
    quic::start::start_on,
    runtime::{DynRuntime, Runtime as _},
    transport::quic::System,
};

/// The lowest port that Linux, macOS or Windows assigns by default to a socket that asks for none.
const FIRST_EPHEMERAL_PORT: u16 = 32_768;

/// A running node on a [`Driver`](super::Driver).
pub type Network = NetworkOn<Embedded>;

/// Configures a node on a [`Driver`](super::Driver), whose `builder` method returns it.
pub type NetworkBuilder = builder::NetworkBuilder<Embedded>;

/// Starts nodes on a [`Driver`](super::Driver). The default value has no driver, so `build` fails
/// with it.
#[derive(derive_more::Debug, Default)]
#[debug("Embedded {{ .. }}")]
pub struct Embedded(Option<Arc<Host>>);

impl Embedded {
    pub(super) fn builder(host: &Arc<Host>, network: NetworkId) -> NetworkBuilder {
        let launch = Self(Some(Arc::clone(host)));
        let has_threads = launch.has_threads();
        let builder = NetworkBuilder::new(network).with_runtime(launch);
        // Programs bind all interfaces out of habit, so a node without credentials accepts such a
        // socket, and ignores other hosts. One interface is a choice, as with `with_addresses`.
        let chosen = Some(host.sockets.local_addr).filter(|addr| !addr.ip().is_unspecified());
        let builder = builder.with_addresses(Vec::from_iter(chosen));
        if has_threads { builder } else { builder.with_mdns(false) }
    }
}

impl Launch for Embedded {
    const BINDS_REAL_PORTS: bool = false;

    fn launch(self, config: Config) -> Result<network::Network, Error> {
        let host = self.0.ok_or_else(|| unsupported("it has no driver; use `Driver::builder`"))?;
        if host.has_node.swap(true, SeqCst) {
            return Err(unsupported("its driver has already started a node; create another one"));
        }
        host.start(config).inspect_err(|_| host.has_node.store(false, SeqCst))
    }

    fn has_threads(&self) -> bool {
        self.0.as_ref().is_none_or(|host| host.runtime.threads == Threads::Pool)
    }
}

/// What a driver shares with the builder of its node.
pub(super) struct Host {
    pub(super) runtime: LoopRuntime,
    pub(super) sockets: Sockets,
    has_node: AtomicBool,
    has_stopped: AtomicBool,
}

impl Host {
    pub(super) fn new(local_addr: SocketAddr, runtime: LoopRuntime) -> Self {
        Self {
            runtime,
            sockets: Sockets::new(local_addr),
            has_node: AtomicBool::new(false),
            has_stopped: AtomicBool::new(false),
        }
    }

    /// Returns true if the node was started, and has shut down.
    pub(super) fn has_stopped(&self) -> bool {
        self.has_stopped.load(SeqCst)
    }

    fn start(self: &Arc<Self>, mut config: Config) -> Result<network::Network, Error> {
        self.use_socket(&mut config)?;
        if self.runtime.threads == Threads::None {
            forbid_threads(&mut config)?;
        }
        // As a leader, this node would add its ticks to the writes of every member.
        config.member_options.avoids_leadership = true;
        let system = System::Queued(self.sockets.queues.clone());
        let network = start_on(DynRuntime::new(self.runtime.clone()), system, config)?;
        let closed = network.closed();
        let host = Arc::clone(self);
        self.runtime.spawn(async move {
            closed.await;
            host.has_stopped.store(true, SeqCst);
        });
        Ok(network)
    }

    /// Makes the program's socket the node's only address.
    fn use_socket(&self, config: &mut Config) -> Result<(), Error> {
        let local_addr = self.sockets.local_addr;
        if local_addr.port() == 0 {
            return Err(unsupported(
                "its port is 0; pass the socket's `local_addr()` to the driver",
            ));
        }
        let mut chosen = config.addrs.iter().filter(|_| !config.has_default_addrs);
        if let Some(other) = chosen.find(|addr| **addr != local_addr) {
            return Err(Error::Unsupported(format!(
                "its driver has only the socket at {local_addr}; remove {other} from `with_addresses`"
            )));
        }
        config.addrs = self.sockets.queues.iter().map(|queue| queue.addr()).collect();
        config.has_ephemeral_port = local_addr.port() >= FIRST_EPHEMERAL_PORT;
        self.sockets.is_private.store(config.access.is_private, SeqCst);
        Ok(())
    }
}

/// Turns off the defaults that need a thread. Fails if the program has asked for such a feature.
fn forbid_threads(config: &mut Config) -> Result<(), Error> {
    let sources = &mut config.peer_sources;
    let requested = [
        (sources.mdns, "mDNS"),
        (sources.port_mapping == Some(true), "port mapping"),
        (sources.books.as_ref().is_some_and(Books::needs_threads), "the host's address book"),
        #[cfg(feature = "dht")]
        (sources.dht.is_some(), "the DHT"),
        (config.prometheus.is_some(), "the Prometheus endpoint"),
    ];
    if let Some((_, feature)) = requested.iter().find(|(is_requested, _)| *is_requested) {
        return Err(Error::Unsupported(format!(
            "{feature} needs a thread; turn it off, or use `Threads::Pool`"
        )));
    }
    sources.port_mapping = Some(false);
    sources.books.get_or_insert_with(Books::of_process);
    allocator::disable();
    Ok(())
}

fn unsupported(reason: &str) -> Error {
    Error::Unsupported(reason.to_owned())
}
