//! The [`Transport`] handle of the polled QUIC transport, which hands its sockets to the event
//! loop.

use std::{
    collections::BTreeSet,
    io,
    net::{IpAddr, SocketAddr},
    sync::{Arc, Mutex},
};

use mosaik_proto::{
    PeerId,
    address::Address,
    crypto::SecretKey,
    links::{DialError, LinkLimits},
    wire::CloseCode,
};
use quinn::Runtime;

use super::{
    fault_injection::FaultInjector, local_endpoint::LocalEndpoint, system::System,
    tcp_links::TcpSetup,
};
use crate::{
    quic::{QuicLink, config::Settings, socket::ResilientSocket},
    runtime::tcp::Tcp,
    sync::watch::lock,
    transport::{Flow, Refused, Transport},
};

/// The default QUIC transport. The event loop takes its sockets and drives them directly, so its
/// links are not accessible from outside the loop.
///
/// It is wire-compatible with [`QuicTransport`](crate::quic::QuicTransport).
#[derive(Debug)]
pub struct PolledTransport {
    local: Arc<LocalEndpoint>,
    sockets: Mutex<Option<Sockets>>,
}

/// The bound sockets of a [`PolledTransport`], which an event loop takes over.
#[derive(Debug)]
pub struct Sockets {
    pub(super) local: Arc<LocalEndpoint>,
    pub(super) sockets: Vec<Arc<ResilientSocket>>,
    pub(super) tcp: Option<TcpSetup>,
    pub(super) faults: FaultInjector,
}

impl Sockets {
    /// Adds the runtime's TCP sockets and listens on `addrs`. Returns the bound addresses. With
    /// `bulk`, bulk data may use TCP.
    pub(crate) fn add_tcp(
        &mut self,
        tcp: Arc<dyn Tcp>,
        addrs: &BTreeSet<SocketAddr>,
        bulk: bool,
    ) -> io::Result<BTreeSet<SocketAddr>> {
        let (setup, bound) = TcpSetup::bind(tcp, addrs, bulk)?;
        self.tcp = Some(setup);
        Ok(bound)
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

impl PolledTransport {
    /// Binds sockets like [`QuicTransport::bind`](crate::quic::QuicTransport::bind). Connections
    /// are accepted once the event loop starts.
    ///
    /// # Errors
    /// Fails if one of `addrs` cannot be bound or, if `addrs` is empty, if neither family can.
    pub fn bind(
        runtime: Arc<dyn Runtime>,
        key: &SecretKey,
        addrs: &BTreeSet<SocketAddr>,
    ) -> io::Result<Self> {
        Self::bind_with(System::Real(runtime), key, addrs, &Settings::default())
    }

    /// Like [`bind`](Self::bind), on any system and with the settings of a node.
    pub(crate) fn bind_with(
        system: System,
        key: &SecretKey,
        addrs: &BTreeSet<SocketAddr>,
        settings: &Settings,
    ) -> io::Result<Self> {
        let (local, sockets) = LocalEndpoint::bind(system, key, addrs, settings)?;
        let waker = Arc::clone(&local.dial_requests).into();
        let faults = FaultInjector(local.system.simulated().map(|host| host.link_hook(waker)));
        let sockets = Sockets { local: Arc::clone(&local), sockets, tcp: None, faults };
        Ok(Self { local, sockets: Mutex::new(Some(sockets)) })
    }
}

impl Transport for PolledTransport {
    type Link = QuicLink;

    /// Always fails, because the event loop dials directly.
    async fn dial(&self, _: PeerId, _: Vec<SocketAddr>) -> Result<QuicLink, DialError> {
        Err(DialError::Transport)
    }

    async fn identify(&self, addr: SocketAddr) -> Result<PeerId, DialError> {
        self.local.identify(Address::Udp(addr), Flow::Usual).await
    }

    async fn identify_at(&self, addr: Address, flow: Flow) -> Result<PeerId, DialError> {
        self.local.identify(addr, flow).await
    }

    /// Always returns `None`, because the event loop accepts links directly.
    async fn accept(&self) -> Option<QuicLink> {
        None
    }

    fn local_addrs(&self) -> BTreeSet<SocketAddr> {
        self.local.local_addrs()
    }

    fn host_ips(&self) -> Vec<IpAddr> {
        self.local.host_ips()
    }

    fn set_limits(&self, limits: LinkLimits) {
        self.local.handshakes.set_limits(limits);
    }

    fn on_refused(&self, callback: Refused) {
        self.local.handshakes.on_refused(callback);
    }

    /// Closes the sockets if no event loop has taken them. An event loop closes its own links.
    fn close(&self, _: CloseCode) {
        drop(lock(&self.sockets).take());
    }

    async fn drained(&self) {}

    fn polled(&self) -> Option<Sockets> {
        lock(&self.sockets).take()
    }
}
