//! A node's local addresses and QUIC configurations, shared between the event loop and other tasks.

use std::{
    collections::{BTreeSet, VecDeque},
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use mosaik_proto::{
    PeerId,
    crypto::SecretKey,
    internal::{Transports, address::Address, tcp::bulk::admission},
    links::{DialError, LinkLimits},
    reach::Route,
};
use quinn::{AsyncUdpSocket as _, ClientConfig, ServerConfig};

use super::{
    dial::{Carrier, DialPurpose, DialTarget},
    dial_requests::DialRequests,
    responders::Responders,
    system::{SimulatedHost, System, unspecified},
};
use crate::{
    sync::watch::{Watched, lock},
    transport::{
        Flow, Refused,
        quic::{
            addrs::InterfaceCache,
            config::{self, PerPath, Settings},
            crypto,
            direct::engine::{Engine, WorkerPool},
            handshake_limit::Handshakes,
            relay_socket,
            socket::ResilientSocket,
            tcp_socket::TcpSocket,
        },
    },
};

/// The part of the polled transport that is shared with tasks outside the event loop. It does not
/// keep the node's sockets open.
#[derive(derive_more::Debug)]
#[debug("LocalEndpoint({:?})", lock(bound))]
pub(crate) struct LocalEndpoint {
    pub(super) system: System,
    /// False for a simulated node without configured addresses, which has only its host's address.
    advertises_loopback: bool,
    /// True if only this host is dialled. It is set before the event loop starts.
    is_confined: AtomicBool,
    pub(super) dial_requests: Arc<DialRequests>,
    pub(super) handshakes: Arc<Handshakes>,
    server: PerPath<Arc<ServerConfig>>,
    client: PerPath<ClientConfig>,
    pub(super) suite: rustls::quic::Suite,
    /// The memory budget of the whole node, in bytes.
    pub(super) memory_budget: u64,
    host: InterfaceCache,
    /// The original address of each socket. `bound` holds the current ones.
    original_addrs: Vec<SocketAddr>,
    bound: Mutex<Vec<SocketAddr>>,
    tcp_listeners: Mutex<Vec<SocketAddr>>,
    responders: Mutex<Responders>,
}

impl LocalEndpoint {
    /// Binds sockets as [`Sockets::bind`](super::Sockets::bind) describes.
    pub(super) fn bind(
        system: System,
        key: &SecretKey,
        addrs: &BTreeSet<SocketAddr>,
        settings: &Settings,
    ) -> io::Result<(Arc<Self>, Vec<Arc<ResilientSocket>>)> {
        let sockets = system.bind_all(addrs)?;
        let profile = system.profile(settings);
        let original_addrs =
            sockets.iter().map(|socket| socket.local_addr()).collect::<io::Result<Vec<_>>>()?;
        let this = Self {
            advertises_loopback: system.simulated().is_none() || !addrs.is_empty(),
            is_confined: AtomicBool::new(false),
            system,
            dial_requests: Arc::new(DialRequests::open()),
            handshakes: Arc::default(),
            server: config::server(key, profile)?,
            client: config::client(key, profile)?,
            suite: crypto::record_suite(settings.provider.as_deref()).map_err(io::Error::other)?,
            memory_budget: settings.memory_budget,
            host: InterfaceCache::default(),
            bound: Mutex::new(original_addrs.clone()),
            original_addrs,
            tcp_listeners: Mutex::default(),
            responders: Mutex::default(),
        };
        Ok((Arc::new(this), sockets))
    }

    /// Returns the address from which the OS sends to another host now, if that is known.
    pub(super) fn source_for(&self, route: Route) -> Option<IpAddr> {
        let Route::Direct { remote, .. } = route else { return None };
        let remote = remote.ip().to_canonical();
        if remote.is_loopback() { None } else { self.system.source(remote) }
    }

    /// Returns the local IP address of a connection, or the unspecified one if it is unknown.
    /// `source` is that of the route to the peer.
    pub(super) fn ip_of(&self, conn: &quinn_proto::Connection, source: Option<IpAddr>) -> IpAddr {
        let remote = conn.remote_address();
        // A link that we dialled uses the first socket with a route to the peer.
        let dialled_from = || {
            let port = self.system.select_socket(&self.original_addrs, remote)?;
            Some(self.original_addrs[port].ip()).filter(|ip| !ip.is_unspecified())
        };
        conn.local_ip().or_else(dialled_from).or(source).unwrap_or_else(|| unspecified(remote.ip()))
    }

    /// Returns the port of the TCP address that takes bulk connections to `ip`, if there is one.
    pub(super) fn bulk_port(&self, ip: IpAddr) -> Option<u16> {
        admission::own_port(ip, &lock(&self.tcp_listeners), &self.original_addrs)
    }

    /// Creates the QUIC engine that drives these sockets.
    pub(super) fn engine(&self, sockets: Vec<Arc<ResilientSocket>>) -> Engine {
        let mut endpoint = config::endpoint(self.system.mtu_max());
        endpoint.rng_seed(self.system.simulated().map(SimulatedHost::seed));
        let mut engine = Engine::new(
            sockets,
            &Arc::new(endpoint),
            &self.server.other,
            &self.dial_requests.owner,
        );
        if let System::Real(runtime) = &self.system
            && let Some(workers) = WorkerPool::on(Arc::clone(runtime))
        {
            engine.set_workers(workers);
        }
        engine
    }

    /// Returns the addresses at which peers can reach the node.
    pub(crate) fn local_addrs(&self) -> BTreeSet<SocketAddr> {
        let mut addrs = self.system.reachable(&self.host, &lock(&self.bound));
        addrs.retain(|addr| self.advertises_loopback || !addr.ip().is_loopback());
        addrs
    }

    pub(crate) fn host_ips(&self) -> Vec<IpAddr> {
        self.host.ips()
    }

    pub(crate) fn set_limits(&self, limits: LinkLimits) {
        self.handshakes.set_limits(limits);
    }

    pub(crate) fn on_refused(&self, callback: Refused) {
        self.handshakes.on_refused(callback);
    }

    /// Returns the configuration for an incoming connection from this address.
    pub(super) fn server_for(&self, ip: IpAddr, over_tcp: bool) -> Arc<ServerConfig> {
        if over_tcp {
            return Arc::clone(&self.server.tcp);
        }
        if relay_socket::at(ip).is_some() {
            return Arc::clone(&self.server.tunnel);
        }
        Arc::clone(self.system.for_path(&self.server, ip))
    }

    // --- dials -----------------------------------------------------------------------------

    pub(crate) fn confine(&self) {
        self.is_confined.store(true, Relaxed);
    }

    /// Returns false if the node is confined, and this is the address of another host.
    pub(crate) fn may_dial(&self, ip: IpAddr) -> bool {
        let ip = ip.to_canonical();
        !self.is_confined.load(Relaxed)
            || ip.is_loopback()
            || ip.is_unspecified()
            || self.host.ips().contains(&ip)
    }

    /// Asks the event loop to dial a peer at these addresses. The loop reports the outcome
    /// to the node.
    ///
    /// # Errors
    /// Fails if there is no address to dial or the event loop has stopped.
    pub(crate) fn dial(
        &self,
        peer: PeerId,
        mut addrs: Vec<Address>,
        urgent: bool,
        transports: Transports,
    ) -> Result<(), DialError> {
        if transports == Transports::TcpOrHost {
            let host = self.host.ips();
            let is_on_host = |ip: IpAddr| ip.is_loopback() || host.contains(&ip);
            // An address that the application gives has no transport (TCP-26).
            for addr in addrs.iter_mut().filter(|addr| !is_on_host(addr.socket().ip())) {
                *addr = Address::Tcp(addr.socket());
            }
        }
        let flows = lock(&self.responders).take(peer, &mut addrs);
        let mut addrs = self.in_dial_order(&addrs);
        if addrs.is_empty() && flows.is_empty() {
            return Err(DialError::NoAddress);
        }
        addrs.retain(|addr| !self.is_own(*addr));
        if addrs.is_empty() && flows.is_empty() {
            return Err(DialError::WrongPeer);
        }
        if self.system.simulated().is_some_and(SimulatedHost::fails_dial) {
            return Err(DialError::Transport);
        }
        let mut targets: VecDeque<_> =
            addrs.into_iter().filter_map(|addr| self.target(addr)).collect();
        for (addr, flow) in flows {
            targets
                .extend(self.target(addr).map(|target| DialTarget { flow: Some(flow), ..target }));
        }
        self.dial_requests
            .add(DialPurpose::Link { peer, urgent, transports }, targets)
            .map_err(|_| DialError::Transport)
    }

    /// Asks the event loop for the id of the peer that listens at an address, and remembers how that
    /// peer was reached.
    pub(crate) async fn identify(&self, addr: Address, flow: Flow) -> Result<PeerId, DialError> {
        let flow = (flow == Flow::New).then(|| lock(&self.responders).new_flow());
        let target = DialTarget { flow, ..self.target(addr).ok_or(DialError::NoAddress)? };
        let answer = Arc::new(Watched::new(None));
        let purpose = DialPurpose::Identify(Arc::clone(&answer));
        self.dial_requests
            .add(purpose, VecDeque::from([target]))
            .map_err(|_| DialError::Transport)?;
        let peer = answer.until(Option::take).await?;
        lock(&self.responders).record(peer, addr, flow);
        Ok(peer)
    }

    /// Sorts UDP addresses for dialling and selects a socket for each. Unroutable addresses are
    /// omitted.
    pub(super) fn targets(
        &self,
        addrs: Vec<SocketAddr>,
        over: fn(SocketAddr) -> Address,
    ) -> VecDeque<DialTarget> {
        let addrs = self.host.in_dial_order(addrs).into_iter().map(over);
        addrs.filter(|addr| !self.is_own(*addr)).filter_map(|addr| self.target(addr)).collect()
    }

    /// REACH-05: returns true if this node listens at the address. Peers on other hosts advertise
    /// the same loopback and bridge addresses, and dialling one would count as a refused handshake.
    fn is_own(&self, address: Address) -> bool {
        let addr = address.socket();
        let is_on_host = || {
            addr.ip() == Ipv4Addr::LOCALHOST
                || addr.ip() == Ipv6Addr::LOCALHOST
                || self.host.ips().contains(&addr.ip())
        };
        let receives = |own: &SocketAddr| {
            let is_wildcard = own.ip() == unspecified(addr.ip());
            own.port() == addr.port() && (own.ip() == addr.ip() || is_wildcard && is_on_host())
        };
        let sockets = if address.is_tcp() { &self.tcp_listeners } else { &self.bound };
        lock(sockets).iter().any(receives)
    }

    /// Sorts addresses for dialling, those for UDP first. Each transport has its own limit.
    fn in_dial_order(&self, addrs: &[Address]) -> Vec<Address> {
        let udp = self.host.in_dial_order(addrs.iter().filter_map(|addr| addr.udp()).collect());
        let tcp = self.host.in_dial_order(addrs.iter().filter_map(|addr| addr.tcp()).collect());
        udp.into_iter().map(Address::Udp).chain(tcp.into_iter().map(Address::Tcp)).collect()
    }

    /// Returns the parameters for dialling an address from a socket that was added after startup.
    pub(super) fn target_from(&self, port: usize, addr: SocketAddr) -> DialTarget {
        let config = if relay_socket::at(addr.ip()).is_some() {
            &self.client.tunnel
        } else {
            &self.client.other
        };
        DialTarget { carrier: Carrier::Port(port), addr, config: config.clone(), flow: None }
    }

    /// Returns the parameters for dialling an address, or `None` if the node may not dial it or no
    /// UDP socket has a route to it.
    fn target(&self, address: Address) -> Option<DialTarget> {
        if !self.may_dial(address.socket().ip()) {
            return None;
        }
        let (carrier, config) = match address {
            Address::Udp(addr) => {
                let port = self.system.select_socket(&lock(&self.bound), addr)?;
                (Carrier::Port(port), self.system.for_path(&self.client, addr.ip()))
            }
            Address::Tcp(_) => (Carrier::Tcp, &self.client.tcp),
        };
        Some(DialTarget { carrier, addr: address.socket(), config: config.clone(), flow: None })
    }

    // --- sockets ---------------------------------------------------------------------------

    pub(super) fn set_tcp_listeners(&self, addrs: &BTreeSet<SocketAddr>) {
        *lock(&self.tcp_listeners) = addrs.iter().copied().collect();
    }

    /// Returns true if `port` is the index of a socket that was bound at startup.
    pub(super) fn listens_at(&self, port: usize) -> bool {
        port < self.original_addrs.len()
    }

    /// Binds a socket for reachability checks, in the address family of `remote`.
    pub(super) fn bind_spare(&self, remote: SocketAddr) -> Option<Arc<ResilientSocket>> {
        self.system.bind((unspecified(remote.ip()), 0).into()).ok()
    }

    /// Adds a socket to the engine and returns its index. It accepts connections if `listens` is
    /// true.
    pub(super) fn add_port(
        &self,
        engine: &mut Engine,
        socket: Arc<ResilientSocket>,
        listens: bool,
    ) -> usize {
        engine.add_port(socket, &self.server.other, listens, &self.dial_requests.owner)
    }

    /// Adds a socket whose packets TCP carries to the engine.
    pub(super) fn add_tcp_port(&self, engine: &mut Engine, socket: &Arc<TcpSocket>, listens: bool) {
        let socket = Arc::new(ResilientSocket::new(Arc::clone(socket) as _));
        let port = self.add_port(engine, socket, listens);
        engine.set_tcp_port(port, listens);
    }

    /// Returns the addresses to which the sockets were originally bound.
    pub(super) fn original_addrs(&self) -> &[SocketAddr] {
        &self.original_addrs
    }

    /// Returns the address to which a socket was originally bound.
    pub(super) fn original_addr(&self, port: usize) -> SocketAddr {
        self.original_addrs[port]
    }

    /// Binds a replacement socket: to the original port if `original_port` is true, or else to any
    /// port.
    pub(super) fn bind_replacement(
        &self,
        port: usize,
        original_port: bool,
    ) -> io::Result<Arc<ResilientSocket>> {
        let mut addr = self.original_addrs[port];
        if !original_port {
            addr.set_port(0);
        }
        let socket = self.system.bind(addr)?;
        lock(&self.bound)[port] = socket.local_addr()?;
        Ok(socket)
    }
}
