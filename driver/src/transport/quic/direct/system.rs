//! The host on which the polled transport runs: its UDP sockets, interfaces and routes.

use std::{
    collections::BTreeSet,
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    sync::Arc,
    task::Waker,
};

use quinn::{AsyncUdpSocket, Runtime};

use super::fault_injection::LinkHook;
use crate::transport::quic::{
    addrs::{self, InterfaceCache},
    config::{PerPath, Profile, Settings},
    mtu::{self, PathKind},
    queue_socket::QueueSocket,
    socket::{self, ResilientSocket},
};

/// A simulator's replacement for the network stack of the OS. The host has one interface, besides
/// IPv4 loopback.
pub trait SimulatedHost: Send + Sync + 'static {
    /// Binds a UDP socket.
    ///
    /// # Errors
    /// Fails if the address is in use, or belongs to another host.
    fn bind(&self, addr: SocketAddr) -> io::Result<Arc<dyn AsyncUdpSocket>>;

    /// Returns the current address of the interface.
    fn ip(&self) -> IpAddr;

    /// Returns the port of a node that is configured without addresses.
    fn default_port(&self) -> u16;

    /// Returns true if the interface supports jumbo frames.
    fn has_jumbo_frames(&self) -> bool;

    /// Returns true if the node may move bulk data to TCP.
    fn allows_bulk_over_tcp(&self) -> bool;

    /// Returns the seed for all of QUIC's randomness except the TLS keys.
    fn seed(&self) -> [u8; 32];

    /// Decides whether the next dial of a peer fails at once.
    fn fails_dial(&self) -> bool;

    /// Creates the hook through which the simulator breaks links. `waker` wakes the event loop.
    fn link_hook(&self, waker: Waker) -> Box<dyn LinkHook>;
}

/// A real or a simulated host.
pub(crate) enum System {
    /// The OS, whose sockets this runtime polls.
    Real(Arc<dyn Runtime>),
    /// The interfaces and routes of the OS, with only these sockets, which the program serves.
    Queued(Vec<Arc<QueueSocket>>),
    Simulated(Box<dyn SimulatedHost>),
}

impl System {
    /// Returns the QUIC parameters for a node with these settings.
    pub(crate) fn profile<'a>(&self, settings: &'a Settings) -> Profile<'a> {
        let mut profile = Profile::new(settings.congestion, settings.provider.as_deref());
        profile.catches_up = matches!(self, Self::Queued(_));
        profile.host_mtu = self.simulated().map(|_| mtu::ETHERNET_MTU);
        profile
    }

    /// Returns the size of the largest packet that the node accepts.
    pub(super) const fn mtu_max(&self) -> u16 {
        match self {
            Self::Real(_) | Self::Simulated(_) => mtu::POLLED_MTU_MAX,
            Self::Queued(_) => mtu::QUEUED_MTU_MAX,
        }
    }

    /// Binds these addresses, or the default addresses if the set is empty.
    pub(super) fn bind_all(
        &self,
        addrs: &BTreeSet<SocketAddr>,
    ) -> io::Result<Vec<Arc<ResilientSocket>>> {
        match self {
            Self::Real(runtime) => {
                socket::bind_all(addrs)?.into_iter().map(|socket| wrap(runtime, socket)).collect()
            }
            Self::Queued(sockets) => Ok(sockets
                .iter()
                .map(|socket| Arc::new(ResilientSocket::without_loopback(Arc::clone(socket) as _)))
                .collect()),
            Self::Simulated(host) if addrs.is_empty() => {
                Ok(vec![self.bind((unspecified(host.ip()), host.default_port()).into())?])
            }
            Self::Simulated(_) => addrs.iter().map(|addr| self.bind(*addr)).collect(),
        }
    }

    pub(super) fn bind(&self, addr: SocketAddr) -> io::Result<Arc<ResilientSocket>> {
        match self {
            Self::Real(runtime) => wrap(runtime, socket::bind(addr)?),
            Self::Queued(_) => Err(io::ErrorKind::Unsupported.into()),
            Self::Simulated(host) => {
                Ok(Arc::new(ResilientSocket::without_loopback(host.bind(addr)?)))
            }
        }
    }

    /// Returns the addresses at which sockets bound to `bound` are reachable, and updates `cache`.
    pub(super) fn reachable(
        &self,
        cache: &InterfaceCache,
        bound: &[SocketAddr],
    ) -> BTreeSet<SocketAddr> {
        match self {
            Self::Real(_) | Self::Queued(_) => cache.reachable(bound),
            Self::Simulated(host) => cache.reachable_through(host.ip(), bound),
        }
    }

    /// Returns the index of the first bound address that has a route to `remote`.
    pub(super) fn select_socket(&self, bound: &[SocketAddr], remote: SocketAddr) -> Option<usize> {
        let Self::Simulated(host) = self else {
            return addrs::select_socket(bound.iter().copied(), remote);
        };
        let has_route = |local: IpAddr| match remote.ip().is_loopback() {
            true => remote.is_ipv4(),
            false => !local.is_loopback() && host.ip().is_ipv4() == remote.is_ipv4(),
        };
        bound.iter().position(|local| local.is_ipv4() == remote.is_ipv4() && has_route(local.ip()))
    }

    /// Returns the address from which the host sends to another host.
    pub(super) fn source(&self, remote: IpAddr) -> Option<IpAddr> {
        match self {
            Self::Real(_) | Self::Queued(_) => mtu::source(remote),
            Self::Simulated(host) => Some(host.ip()),
        }
    }

    /// Returns the configuration for the path to a remote address.
    pub(super) fn for_path<'a, C>(&self, configs: &'a PerPath<C>, remote: IpAddr) -> &'a C {
        match self {
            Self::Real(_) => configs.on(PathKind::to(remote)),
            // The socket may fragment, which would defeat MTU discovery.
            Self::Queued(_) => configs.on(PathKind::Other),
            Self::Simulated(host) if host.has_jumbo_frames() => configs.on(PathKind::Jumbo),
            Self::Simulated(_) => configs.on(PathKind::Ethernet),
        }
    }

    pub(crate) fn simulated(&self) -> Option<&dyn SimulatedHost> {
        match self {
            Self::Real(_) | Self::Queued(_) => None,
            Self::Simulated(host) => Some(&**host),
        }
    }
}

fn wrap(
    runtime: &Arc<dyn Runtime>,
    socket: std::net::UdpSocket,
) -> io::Result<Arc<ResilientSocket>> {
    Ok(Arc::new(ResilientSocket::new(runtime.wrap_udp_socket(socket)?)))
}

/// Returns the unspecified address of the family of `ip`.
pub(super) fn unspecified(ip: IpAddr) -> IpAddr {
    if ip.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() }
}
