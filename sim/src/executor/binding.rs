//! The rules for the local addresses of sockets, which UDP and TCP share.

use std::{
    io::{self, ErrorKind},
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
};

use mosaik_proto::internal::sorted::SortedMap;

use crate::net::HostId;

/// The sockets of one protocol, by their host and the address to which they are bound.
pub(super) type Bindings<T> = SortedMap<(HostId, SocketAddr), T>;

/// Adds a socket, unless another one of its host has that address.
pub(super) fn bind<T>(
    sockets: &mut Bindings<T>,
    host: HostId,
    addr: SocketAddr,
    socket: T,
) -> io::Result<()> {
    let overlaps =
        |other: &SocketAddr| *other == addr || *other == wildcard(addr) || wildcard(*other) == addr;
    if sockets.keys().any(|(of, other)| *of == host && overlaps(other)) {
        return Err(ErrorKind::AddrInUse.into());
    }
    sockets.insert((host, addr), socket);
    Ok(())
}

/// Returns the socket that receives what arrives at a local address of a host.
pub(super) fn receiver<T>(
    sockets: &mut Bindings<T>,
    host: HostId,
    to: SocketAddr,
) -> Option<&mut T> {
    let bound = if sockets.contains_key(&(host, to)) { to } else { wildcard(to) };
    sockets.get_mut(&(host, bound))
}

/// Returns the address with the same family and port on all interfaces.
fn wildcard(addr: SocketAddr) -> SocketAddr {
    let any: IpAddr =
        if addr.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    SocketAddr::new(any, addr.port())
}
