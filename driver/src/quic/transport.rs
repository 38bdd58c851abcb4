//! The QUIC transport: its endpoints, and their common state.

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

use super::{
    addrs::{self, Host},
    close::var_int,
    config,
    dial::Dialer,
    incoming::Lobby,
    link::QuicLink,
    port::Port,
    socket,
};
use crate::transport::{Refused, Transport};

/// Links over QUIC. Dropping it closes everything with [`CloseCode::CANCELLED`].
#[derive(Debug)]
pub struct QuicTransport {
    ports: Vec<Arc<Port>>,
    host: Host,
    dialer: Dialer,
    lobby: Arc<Lobby>,
    closing: Arc<OnceLock<CloseCode>>,
}

impl QuicTransport {
    /// Listens at `addrs`; port 0 stands for a free one. Without any address: on all interfaces,
    /// at one random port for IPv4 and one for IPv6, if the host has IPv6.
    ///
    /// # Errors
    /// If a socket cannot be bound; without `addrs`, if none can.
    pub fn bind(
        runtime: Arc<dyn Runtime>,
        key: &SecretKey,
        addrs: &BTreeSet<SocketAddr>,
    ) -> io::Result<Self> {
        let sockets = socket::bind_all(addrs)?;
        let server = config::server(key, config::LOOPBACK_MTU)?;
        let open = |socket| Port::open(&runtime, socket, (*server.other).clone());
        let ports = sockets.into_iter().map(open).collect::<io::Result<Vec<_>>>()?;
        let closing = Arc::new(OnceLock::new());
        let listeners: Vec<Endpoint> = ports.iter().map(|port| port.endpoint.clone()).collect();
        let lobby = Lobby::open(runtime.clone(), server, closing.clone(), &listeners);
        let dialer = Dialer {
            runtime,
            configs: config::client(key, config::LOOPBACK_MTU)?,
            closing: closing.clone(),
        };
        Ok(Self { ports, host: Host::default(), dialer, lobby, closing })
    }

    /// The endpoint from which packets find a way to an address.
    fn way_to(&self, remote: SocketAddr) -> Option<(&Endpoint, SocketAddr)> {
        let port = addrs::way(self.ports.iter().map(|port| port.addr()), remote)?;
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
        let ways = addrs.into_iter().filter_map(|addr| self.way_to(addr)).collect();
        self.dialer.race(peer, ways).await
    }

    async fn identify(&self, addr: SocketAddr) -> Result<PeerId, DialError> {
        let (endpoint, addr) = self.way_to(addr).ok_or(DialError::NoAddress)?;
        self.dialer.identify(endpoint, addr).await
    }

    async fn accept(&self) -> Option<QuicLink> {
        self.lobby.next().await
    }

    /// Asks the system at every call, because interfaces come and go.
    fn local_addrs(&self) -> BTreeSet<SocketAddr> {
        let bound: Vec<SocketAddr> = self.ports.iter().map(|port| port.addr()).collect();
        self.host.reachable(&bound)
    }

    fn set_limits(&self, limits: LinkLimits) {
        self.lobby.handshakes().set_limits(limits);
    }

    fn on_refused(&self, told: Refused) {
        self.lobby.handshakes().on_refused(told);
    }

    fn close(&self, code: CloseCode) {
        let code = *self.closing.get_or_init(|| code);
        for port in &self.ports {
            port.endpoint.close(var_int(code), code.name().unwrap_or_default().as_bytes());
            port.leave();
        }
        self.lobby.close();
    }

    async fn drained(&self) {
        for port in &self.ports {
            port.endpoint.wait_idle().await;
        }
        for port in &self.ports {
            port.free().await;
        }
    }
}

impl Drop for QuicTransport {
    fn drop(&mut self) {
        self.close(CloseCode::CANCELLED);
    }
}
