//! The sockets of the default transport, from their binding until the event loop starts.

use std::{collections::BTreeSet, io, net::SocketAddr, sync::Arc};

use mosaik_proto::crypto::SecretKey;

use super::{
    fault_injection::FaultInjector, local_endpoint::LocalEndpoint, system::System,
    tcp_links::TcpSetup, tcp_source::BoundTcp,
};
use crate::{
    runtime::tcp::Tcp,
    transport::{
        Endpoint,
        quic::{config::Settings, socket::ResilientSocket},
    },
};

/// The bound sockets of the default transport. Connections are accepted once an event loop polls
/// them.
#[derive(Debug)]
pub struct Sockets {
    pub(super) local: Arc<LocalEndpoint>,
    pub(super) sockets: Vec<Arc<ResilientSocket>>,
    pub(super) tcp: Option<TcpSetup>,
    pub(super) faults: FaultInjector,
}

impl Sockets {
    /// Binds a UDP socket to each of `addrs`; port 0 picks a free port. If `addrs` is empty, listens
    /// on all interfaces, with one random port for IPv4 and, if available, one for IPv6.
    pub(crate) fn bind(
        system: System,
        key: &SecretKey,
        addrs: &BTreeSet<SocketAddr>,
        settings: &Settings,
    ) -> io::Result<Self> {
        let (local, sockets) = LocalEndpoint::bind(system, key, addrs, settings)?;
        let waker = Arc::clone(&local.dial_requests).into();
        let faults = FaultInjector(local.system.simulated().map(|host| host.link_hook(waker)));
        Ok(Self { local, sockets, tcp: None, faults })
    }

    pub(crate) fn endpoint(&self) -> Endpoint {
        Endpoint::Polled(Arc::clone(&self.local))
    }

    /// Adds the runtime's TCP sockets and listens on `addrs`. Returns the bound addresses. With
    /// `bulk`, bulk data may use TCP.
    pub(crate) fn add_tcp(
        &mut self,
        tcp: Arc<dyn Tcp>,
        addrs: &BTreeSet<SocketAddr>,
        bulk: bool,
    ) -> io::Result<BTreeSet<SocketAddr>> {
        let tcp = Arc::new(BoundTcp::new(tcp, &self.local, addrs));
        let (setup, bound) = TcpSetup::bind(tcp, addrs, bulk)?;
        self.tcp = Some(setup);
        self.local.set_tcp_listeners(&bound);
        Ok(bound)
    }

    /// Makes the node drop the UDP packets of other hosts (TCP-26).
    pub(crate) const fn ignore_udp(&mut self) {
        if let Some(tcp) = &mut self.tcp {
            tcp.is_only = true;
        }
    }
}

#[cfg(feature = "conformance")]
impl Sockets {
    /// Installs a test hook that can disconnect links. `hook` builds it from the event loop's
    /// waker.
    pub(crate) fn with_link_hook<H: super::fault_injection::LinkHook + 'static>(
        mut self,
        hook: impl FnOnce(std::task::Waker) -> H,
    ) -> Self {
        let waker = Arc::clone(&self.local.dial_requests).into();
        self.faults = FaultInjector(Some(Box::new(hook(waker))));
        self
    }
}
