//! A node's access to the network, apart from the I/O of its links.

use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

use futures_util::future::BoxFuture;
use mosaik_proto::{
    PeerId,
    ids::Side,
    internal::{Transports, address::Address},
    links::{DialError, LinkLimits},
    wire::CloseCode,
};

use super::{
    Refused, Transport,
    links::{link_task, registry::Registry},
};
use crate::{runtime::DynRuntime, transport::quic::LocalEndpoint};

/// What the event loop and the node's tasks need from either kind of transport.
pub(crate) enum Endpoint {
    /// The default transport. The event loop owns its sockets, and accepts and closes its links.
    Polled(Arc<LocalEndpoint>),
    /// A [`Transport`], whose links and channels each have tasks.
    Tasks(Box<dyn TaskTransport>),
}

impl Endpoint {
    /// Makes the default transport dial only this host (REACH-34).
    pub(crate) fn confine(&self) {
        if let Self::Polled(local) = self {
            local.confine();
        }
    }

    /// Warns and returns true if a seed has addresses, and the node may dial none of them.
    pub(crate) fn warn_if_skipped<'a>(
        &self,
        seed: &dyn std::fmt::Display,
        mut addrs: impl ExactSizeIterator<Item = &'a SocketAddr>,
    ) -> bool {
        let Self::Polled(local) = self else { return false };
        let is_skipped = addrs.len() > 0 && !addrs.any(|addr| local.may_dial(addr.ip()));
        if is_skipped {
            tracing::warn!(
                %seed,
                "the seed is skipped: it is on another host, and this node is bound to loopback; bind another address with `with_addresses` (`--listen`)"
            );
        }
        is_skipped
    }

    pub(crate) fn on_tasks(runtime: &DynRuntime, transport: impl Transport) -> Self {
        let runtime = runtime.clone();
        Self::Tasks(Box::new(OnRuntime { runtime, transport: Arc::new(transport) }))
    }

    /// Dials a peer. The event loop gets the link, through `registry` if it has tasks. The default
    /// transport also reports a later failure there.
    pub(crate) async fn dial(
        &self,
        registry: &Arc<Registry>,
        peer: PeerId,
        addrs: Vec<Address>,
        urgent: bool,
        transports: Transports,
    ) -> Result<(), DialError> {
        match self {
            Self::Polled(local) => local.dial(peer, addrs, urgent, transports),
            Self::Tasks(transport) => {
                let udp = addrs.into_iter().filter_map(Address::udp).collect();
                transport.dial(registry, peer, udp).await
            }
        }
    }

    /// Returns the authenticated id of the peer at an address, without keeping a connection. On the
    /// default transport, the next dial of the peer also tries the TCP address or the new flow at which
    /// it has answered.
    pub(crate) async fn identify(&self, addr: Address, flow: Flow) -> Result<PeerId, DialError> {
        match self {
            Self::Polled(local) => local.identify(addr, flow).await,
            Self::Tasks(transport) => transport.identify(addr).await,
        }
    }

    /// Returns the UDP addresses at which other nodes can reach this one.
    pub(crate) fn local_addrs(&self) -> BTreeSet<SocketAddr> {
        match self {
            Self::Polled(local) => local.local_addrs(),
            Self::Tasks(transport) => transport.local_addrs(),
        }
    }

    /// Returns the IP addresses of the host as of the last [`local_addrs`](Self::local_addrs), that
    /// of the default route first. Only TCP listeners need them.
    pub(crate) fn host_ips(&self) -> Vec<IpAddr> {
        match self {
            Self::Polled(local) => local.host_ips(),
            Self::Tasks(_) => Vec::new(),
        }
    }

    pub(crate) fn set_limits(&self, limits: LinkLimits) {
        match self {
            Self::Polled(local) => local.set_limits(limits),
            Self::Tasks(transport) => transport.set_limits(limits),
        }
    }

    pub(crate) fn on_refused(&self, callback: Refused) {
        match self {
            Self::Polled(local) => local.on_refused(callback),
            Self::Tasks(transport) => transport.on_refused(callback),
        }
    }
}

/// The flow in which a probe is sent. A load balancer chooses one backend for each flow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flow {
    /// The UDP socket or TCP connection that dials use.
    Usual,
    /// A UDP socket or TCP connection of its own.
    New,
}

/// A [`Transport`] and the runtime of its tasks, without their types.
pub(crate) trait TaskTransport: Send + Sync {
    /// Spawns the task that accepts links until the transport is closed.
    fn accept(&self, registry: Arc<Registry>);

    fn dial<'a>(
        &'a self,
        registry: &'a Arc<Registry>,
        peer: PeerId,
        addrs: Vec<SocketAddr>,
    ) -> BoxFuture<'a, Result<(), DialError>>;

    fn identify(&self, addr: Address) -> BoxFuture<'_, Result<PeerId, DialError>>;

    fn local_addrs(&self) -> BTreeSet<SocketAddr>;

    fn set_limits(&self, limits: LinkLimits);

    fn on_refused(&self, callback: Refused);

    /// Closes all links, and resolves when their peers have been notified.
    fn shutdown(&self) -> BoxFuture<'_, ()>;
}

struct OnRuntime<T> {
    runtime: DynRuntime,
    transport: Arc<T>,
}

impl<T: Transport> TaskTransport for OnRuntime<T> {
    fn accept(&self, registry: Arc<Registry>) {
        let runtime = self.runtime.clone();
        self.runtime.spawn(link_task::accept(runtime, Arc::clone(&self.transport), registry));
    }

    fn dial<'a>(
        &'a self,
        registry: &'a Arc<Registry>,
        peer: PeerId,
        addrs: Vec<SocketAddr>,
    ) -> BoxFuture<'a, Result<(), DialError>> {
        Box::pin(async move {
            let link = self.transport.dial(peer, addrs).await?;
            link_task::start(&self.runtime, registry, link, Side::Dialer);
            Ok(())
        })
    }

    fn identify(&self, addr: Address) -> BoxFuture<'_, Result<PeerId, DialError>> {
        match addr {
            Address::Udp(addr) => Box::pin(self.transport.identify(addr)),
            Address::Tcp(_) => Box::pin(std::future::ready(Err(DialError::Transport))),
        }
    }

    fn local_addrs(&self) -> BTreeSet<SocketAddr> {
        self.transport.local_addrs()
    }

    fn set_limits(&self, limits: LinkLimits) {
        self.transport.set_limits(limits);
    }

    fn on_refused(&self, callback: Refused) {
        self.transport.on_refused(callback);
    }

    fn shutdown(&self) -> BoxFuture<'_, ()> {
        self.transport.close(CloseCode::GRACEFUL_SHUTDOWN);
        Box::pin(self.transport.drained())
    }
}
