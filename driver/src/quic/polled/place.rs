//! The place of a node in the network: its sockets' addresses and configurations. Tasks beside the loop use it too.

use std::{
    collections::{BTreeSet, VecDeque},
    fmt, io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    sync::{Arc, Mutex},
};

use mosaik_proto::{PeerId, crypto::SecretKey, links::DialError};
use quinn::{AsyncUdpSocket as _, ClientConfig, Runtime, ServerConfig};

use super::{
    dials::{Goal, Way},
    orders::Orders,
};
use crate::{
    quic::{
        addrs::{self, Host},
        config::{self, ByWay},
        engine::{Engine, Helpers},
        handshakes::Handshakes,
        packets::POLLED_MTU_MAX,
        socket::{self, Tolerant},
        tunnel,
    },
    sync::cell::{Watched, lock},
};

/// The part of a polled transport that does not belong to the loop. It holds no socket.
pub(crate) struct Place {
    /// The system that knows the ways to others. `None` in a simulator, where the only socket reaches everybody.
    system: Option<Arc<dyn Runtime>>,
    simulated: Option<Simulated>,
    pub(super) orders: Arc<Orders>,
    pub(super) handshakes: Arc<Handshakes>,
    server: ByWay<Arc<ServerConfig>>,
    client: ByWay<ClientConfig>,
    host: Host,
    /// Where each socket was bound first, and where it is now.
    home: Vec<SocketAddr>,
    bound: Mutex<Vec<SocketAddr>>,
}

/// The parts of a simulated host that stand in for a system.
struct Simulated {
    /// All the chance that there is, but for the keys of links.
    seed: [u8; 32],
    /// The socket for checks. Its host is that of the node, wherever that moves.
    spare: Arc<dyn quinn::AsyncUdpSocket>,
}

impl Place {
    /// Binds sockets as [`QuicTransport::bind`](crate::quic::QuicTransport::bind) does.
    pub(super) fn bind(
        runtime: Arc<dyn Runtime>,
        key: &SecretKey,
        addrs: &BTreeSet<SocketAddr>,
    ) -> io::Result<(Arc<Self>, Vec<Arc<Tolerant>>)> {
        let sockets = socket::bind_all(addrs)?.into_iter();
        let wrap = |socket| Ok(Arc::new(Tolerant::new(runtime.wrap_udp_socket(socket)?)));
        let sockets = sockets.map(wrap).collect::<io::Result<Vec<_>>>()?;
        let place = Self::at(&sockets, key)?;
        Ok((Arc::new(Self { system: Some(runtime), ..place }), sockets))
    }

    /// A place in a simulated network.
    #[cfg(feature = "conformance")]
    pub(super) fn simulated(
        socket: Arc<dyn quinn::AsyncUdpSocket>,
        spare: Arc<dyn quinn::AsyncUdpSocket>,
        key: &SecretKey,
        seed: [u8; 32],
    ) -> io::Result<(Arc<Self>, Vec<Arc<Tolerant>>)> {
        let sockets = vec![Arc::new(Tolerant::new(socket))];
        let place = Self::at(&sockets, key)?;
        Ok((Arc::new(Self { simulated: Some(Simulated { seed, spare }), ..place }), sockets))
    }

    fn at(sockets: &[Arc<Tolerant>], key: &SecretKey) -> io::Result<Self> {
        let home =
            sockets.iter().map(|socket| socket.local_addr()).collect::<io::Result<Vec<_>>>()?;
        Ok(Self {
            system: None,
            simulated: None,
            orders: Arc::new(Orders::open()),
            handshakes: Arc::default(),
            server: config::server(key, POLLED_MTU_MAX)?,
            client: config::client(key, POLLED_MTU_MAX)?,
            host: Host::default(),
            bound: Mutex::new(home.clone()),
            home,
        })
    }

    /// An engine over the sockets of this place.
    pub(super) fn engine(&self, sockets: Vec<Arc<Tolerant>>) -> Engine {
        let mut endpoint = config::endpoint(POLLED_MTU_MAX);
        endpoint.rng_seed(self.simulated.as_ref().map(|simulated| simulated.seed));
        let mut engine =
            Engine::new(sockets, &Arc::new(endpoint), &self.server.other, &self.orders.owner);
        if let Some(helpers) = self.system.clone().and_then(Helpers::on) {
            engine.set_helpers(helpers);
        }
        engine
    }

    /// The addresses under which others can reach the node.
    pub(super) fn local_addrs(&self) -> BTreeSet<SocketAddr> {
        if let Some(Simulated { spare, .. }) = &self.simulated {
            let here =
                spare.local_addr().map(|spare| SocketAddr::new(spare.ip(), self.home[0].port()));
            return here.into_iter().collect();
        }
        self.host.reachable(&lock(&self.bound))
    }

    /// The configuration for a connection that somebody at this address begins.
    pub(super) fn server_for(&self, ip: IpAddr) -> Arc<ServerConfig> {
        if tunnel::at(ip).is_some() {
            return Arc::clone(&self.server.tunnel);
        }
        let known = self.system.is_some();
        Arc::clone(if known { self.server.of(ip) } else { self.server.unknown() })
    }

    // --- dials -----------------------------------------------------------------------------

    /// Has the loop dial a peer. It is the loop that tells the node what came of it.
    ///
    /// # Errors
    /// If there is no address to dial, or no loop any more.
    pub(crate) fn dial(
        &self,
        peer: PeerId,
        addrs: Vec<SocketAddr>,
        urgent: bool,
    ) -> Result<(), DialError> {
        let addrs = self.host.in_dial_order(addrs);
        if addrs.is_empty() {
            return Err(DialError::NoAddress);
        }
        let ways = addrs.into_iter().filter_map(|addr| self.way(addr)).collect();
        self.orders.add(Goal::Link { peer, urgent }, ways).map_err(|_| DialError::Transport)
    }

    /// Has the loop ask who answers at an address.
    pub(super) async fn identify(&self, addr: SocketAddr) -> Result<PeerId, DialError> {
        let way = self.way(addr).ok_or(DialError::NoAddress)?;
        let answer = Arc::new(Watched::new(None));
        let goal = Goal::Name(Arc::clone(&answer));
        self.orders.add(goal, VecDeque::from([way])).map_err(|_| DialError::Transport)?;
        answer.until(Option::take).await
    }

    /// The ways to those of these addresses that have one.
    pub(super) fn ways(&self, addrs: Vec<SocketAddr>) -> VecDeque<Way> {
        self.host.in_dial_order(addrs).into_iter().filter_map(|addr| self.way(addr)).collect()
    }

    /// The way to an address from a socket that was added to the engine.
    pub(super) fn way_from(&self, port: usize, addr: SocketAddr) -> Way {
        let config =
            if tunnel::at(addr.ip()).is_some() { &self.client.tunnel } else { &self.client.other };
        Way { port, addr, config: config.clone() }
    }

    fn way(&self, addr: SocketAddr) -> Option<Way> {
        if self.system.is_none() {
            return Some(Way { port: 0, addr, config: self.client.unknown().clone() });
        }
        let port = addrs::way(lock(&self.bound).iter().copied(), addr)?;
        Some(Way { port, addr, config: self.client.of(addr.ip()).clone() })
    }

    // --- sockets ---------------------------------------------------------------------------

    /// True for the sockets that the node began with.
    pub(super) fn listens_at(&self, port: usize) -> bool {
        port < self.home.len()
    }

    /// Binds a socket for checks of peers in the family of this address.
    pub(super) fn bind_spare(&self, remote: SocketAddr) -> Option<Arc<Tolerant>> {
        let any: IpAddr = if remote.is_ipv4() {
            Ipv4Addr::UNSPECIFIED.into()
        } else {
            Ipv6Addr::UNSPECIFIED.into()
        };
        let socket = match &self.system {
            Some(system) => system.wrap_udp_socket(socket::bind((any, 0).into()).ok()?).ok()?,
            None => Arc::clone(&self.simulated.as_ref()?.spare),
        };
        Some(Arc::new(Tolerant::new(socket)))
    }

    /// Gives an engine one more socket, at which others may begin connections if it `listens`.
    pub(super) fn add_port(
        &self,
        engine: &mut Engine,
        socket: Arc<Tolerant>,
        listens: bool,
    ) -> usize {
        engine.add_port(socket, &self.server.other, listens, &self.orders.owner)
    }

    /// Where a socket was bound first.
    pub(super) fn home(&self, port: usize) -> SocketAddr {
        self.home[port]
    }

    /// Binds a socket anew, at home or at any port.
    pub(super) fn bind_anew(&self, port: usize, at_home: bool) -> io::Result<Arc<Tolerant>> {
        let mut addr = self.home[port];
        if !at_home {
            addr.set_port(0);
        }
        let system = self.system.as_ref().ok_or(io::ErrorKind::Unsupported)?;
        let socket = system.wrap_udp_socket(socket::bind(addr)?)?;
        lock(&self.bound)[port] = socket.local_addr()?;
        Ok(Arc::new(Tolerant::new(socket)))
    }
}

impl fmt::Debug for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Place").field("bound", &lock(&self.bound)).finish_non_exhaustive()
    }
}
