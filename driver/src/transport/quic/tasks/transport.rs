//! The task-based QUIC transport, built on quinn's endpoints.

use std::{
    collections::BTreeSet,
    io,
    net::SocketAddr,
    sync::{Arc, OnceLock},
};

use mosaik_proto::{
    PeerId,
    crypto::SecretKey,
    links::{DialError, LinkLimits},
    wire::CloseCode,
};
use quinn::{Endpoint, Runtime};

use super::{accept::AcceptQueue, dial::Dialer, link::QuicLink, listener::Listener};
use crate::transport::{
    Refused, Transport,
    quic::{
        addrs::{self, InterfaceCache},
        close_reason::var_int,
        config,
        handshake_limit::Handshakes,
        socket::{self, ResilientSocket},
    },
};

/// A QUIC transport driven by quinn's tasks. Dropping it closes all links with
/// [`CloseCode::CANCELLED`].
#[derive(Debug)]
pub struct QuicTransport {
    ports: Vec<Arc<Listener>>,
    host: InterfaceCache,
    dialer: Dialer,
    incoming: Arc<AcceptQueue>,
    closing: Arc<OnceLock<CloseCode>>,
}

impl QuicTransport {
    /// Binds a socket to each of `addrs`; port 0 picks a free port. If `addrs` is empty, listens on
    /// all interfaces, with one random port for IPv4 and, if available, one for IPv6.
    ///
    /// # Errors
    /// Fails if one of `addrs` cannot be bound or, if `addrs` is empty, if neither family can.
    pub fn bind(
        runtime: Arc<dyn Runtime>,
        key: &SecretKey,
        addrs: &BTreeSet<SocketAddr>,
    ) -> io::Result<Self> {
        let mut sockets = Vec::new();
        for socket in socket::bind_all(addrs)? {
            sockets.push(Arc::new(ResilientSocket::new(runtime.wrap_udp_socket(socket)?)));
        }
        Self::over(runtime, key, sockets, Arc::default())
    }

    /// Starts the transport on bound sockets. `handshakes` limits its incoming connections.
    pub(in crate::transport::quic) fn over(
        runtime: Arc<dyn Runtime>,
        key: &SecretKey,
        sockets: Vec<Arc<ResilientSocket>>,
        handshakes: Arc<Handshakes>,
    ) -> io::Result<Self> {
        let server = config::server(key, config::Profile::TASKS)?;
        let open = |socket| Listener::open(&runtime, socket, (*server.other).clone());
        let ports = sockets.into_iter().map(open).collect::<io::Result<Vec<_>>>()?;
        let closing = Arc::new(OnceLock::new());
        let listeners: Vec<Endpoint> = ports.iter().map(|port| port.endpoint.clone()).collect();
        let incoming =
            AcceptQueue::open(runtime.clone(), server, closing.clone(), handshakes, &listeners);
        let dialer = Dialer {
            runtime,
            configs: config::client(key, config::Profile::TASKS)?,
            closing: closing.clone(),
        };
        Ok(Self { ports, host: InterfaceCache::default(), dialer, incoming, closing })
    }

    /// Returns the endpoint that has a route to `remote`.
    fn endpoint_for(&self, remote: SocketAddr) -> Option<(&Endpoint, SocketAddr)> {
        let port = addrs::select_socket(self.ports.iter().map(|port| port.addr()), remote)?;
        Some((&self.ports[port].endpoint, remote))
    }
}

impl Transport for QuicTransport {
    type Link = QuicLink;

    async fn dial(&self, peer: PeerId, addrs: Vec<SocketAddr>) -> Result<QuicLink, DialError> {
        let addrs = self.host.in_dial_order(addrs);
        if addrs.is_empty() {
            return Err(DialError::NoAddress);
        }
        let targets = addrs.into_iter().filter_map(|addr| self.endpoint_for(addr)).collect();
        self.dialer.race(peer, targets).await
    }

    async fn identify(&self, addr: SocketAddr) -> Result<PeerId, DialError> {
        let (endpoint, addr) = self.endpoint_for(addr).ok_or(DialError::NoAddress)?;
        self.dialer.identify(endpoint, addr).await
    }

    async fn accept(&self) -> Option<QuicLink> {
        self.incoming.next().await
    }

    /// Queries the OS on every call, because interfaces can change.
    fn local_addrs(&self) -> BTreeSet<SocketAddr> {
        let bound: Vec<SocketAddr> = self.ports.iter().map(|port| port.addr()).collect();
        self.host.reachable(&bound)
    }

    fn set_limits(&self, limits: LinkLimits) {
        self.incoming.handshakes().set_limits(limits);
    }

    fn on_refused(&self, callback: Refused) {
        self.incoming.handshakes().on_refused(callback);
    }

    fn close(&self, code: CloseCode) {
        let code = *self.closing.get_or_init(|| code);
        for port in &self.ports {
            port.endpoint.close(var_int(code), code.name().unwrap_or_default().as_bytes());
            port.stop_supervising();
        }
        self.incoming.close();
    }

    async fn drained(&self) {
        for port in &self.ports {
            port.endpoint.wait_idle().await;
        }
        for port in &self.ports {
            port.release().await;
        }
    }
}

impl Drop for QuicTransport {
    fn drop(&mut self) {
        self.close(CloseCode::CANCELLED);
    }
}
