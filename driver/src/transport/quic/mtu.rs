//! Classifies the path to a remote address by the packet size that it may support.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
    sync::{LazyLock, Mutex},
};

use crate::sync::watch::lock;

/// The largest MTU of a [`QuicTransport`](super::QuicTransport). quinn sends up to ten segments per
/// system call, and together they must fit into 64 KiB.
pub const MTU_MAX: u16 = 6_000;

/// The largest MTU of the polled transport, which sends as many segments as fit. Doubling it does
/// not improve throughput.
pub(super) const POLLED_MTU_MAX: u16 = 32_000;

/// The largest packet that a node accepts through the program's own socket. Peers learn it in the
/// handshake, so a buffer for one Ethernet frame is enough even on loopback.
pub(crate) const QUEUED_MTU_MAX: u16 = ETHERNET_MTU;

/// The maximum UDP payload of a standard Ethernet frame and of a jumbo frame.
pub(super) const ETHERNET_MTU: u16 = 1_500 - HEADERS;
pub(super) const JUMBO_MTU: u16 = 9_000 - HEADERS;

/// The combined size of the UDP and IPv6 headers.
const HEADERS: u16 = 48;

/// The kind of path to a remote address, which determines the packet size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PathKind {
    /// The address belongs to this host.
    Host,
    /// The local interface supports jumbo frames. The rest of the path may not.
    Jumbo,
    /// The local interface has Ethernet's MTU, or an unknown one. The rest of the path may support
    /// less.
    Ethernet,
    /// The local interface has a smaller MTU or there is no route, so MTU discovery is skipped.
    Other,
}

impl PathKind {
    /// Classifies a path by the maximum UDP payload of its local interface. If that is unknown,
    /// Ethernet is assumed: the link probes that size before it uses it.
    const fn for_interface(mtu: Option<u16>) -> Self {
        match mtu {
            Some(mtu) if mtu > ETHERNET_MTU => Self::Jumbo,
            Some(ETHERNET_MTU) | None => Self::Ethernet,
            Some(_) => Self::Other,
        }
    }
}

/// A cache of path kinds, keyed by local source address.
#[derive(Debug, Default)]
pub(super) struct PathKindCache(Mutex<Vec<(IpAddr, PathKind)>>);

/// The maximum number of cached source addresses.
const CACHE_SIZE: usize = 64;

impl PathKindCache {
    /// Returns the kind of path to `remote`.
    pub(super) fn to(&self, remote: IpAddr) -> PathKind {
        let remote = remote.to_canonical();
        if remote.is_loopback() {
            return PathKind::Host;
        }
        let Some(local) = source(remote) else { return PathKind::Other };
        if local == remote {
            return PathKind::Host;
        }
        let mut known = lock(&self.0);
        if let Some((_, path_kind)) = known.iter().find(|(ip, _)| *ip == local) {
            return *path_kind;
        }
        let path_kind = PathKind::for_interface(mtu_of(local));
        if known.len() >= CACHE_SIZE {
            known.clear();
        }
        known.push((local, path_kind));
        path_kind
    }
}

/// Returns the source address that the OS selects for `remote`. No packet is sent.
pub(super) fn source(remote: IpAddr) -> Option<IpAddr> {
    let any = match remote {
        IpAddr::V4(_) => IpAddr::from(Ipv4Addr::UNSPECIFIED),
        IpAddr::V6(_) => IpAddr::from(Ipv6Addr::UNSPECIFIED),
    };
    let probe = UdpSocket::bind(SocketAddr::new(any, 0)).ok()?;
    probe.connect(SocketAddr::new(remote, 9)).ok()?;
    Some(probe.local_addr().ok()?.ip())
}

/// Returns the MTU between addresses of this host, or a safe default if the OS does not report it.
pub(super) fn host_mtu() -> u16 {
    static MTU: LazyLock<Option<u16>> = LazyLock::new(|| mtu_of(Ipv4Addr::LOCALHOST.into()));
    MTU.unwrap_or(MTU_MAX)
}

/// Returns the maximum UDP payload of the interface with this address. Returns `None` except on
/// Linux.
fn mtu_of(local: IpAddr) -> Option<u16> {
    let interface = if_addrs::get_if_addrs().ok()?.into_iter().find(|one| one.ip() == local)?;
    let file = format!("/sys/class/net/{}/mtu", interface.name);
    let mtu: u32 = std::fs::read_to_string(file).ok()?.trim().parse().ok()?;
    u16::try_from(mtu).unwrap_or(u16::MAX).checked_sub(HEADERS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interface_with_an_unknown_mtu_is_probed_like_ethernet() {
        let path_kinds = [None, Some(1_452), Some(8_952), Some(1_372)].map(PathKind::for_interface);
        assert_eq!(
            path_kinds,
            [PathKind::Ethernet, PathKind::Ethernet, PathKind::Jumbo, PathKind::Other]
        );
    }

    #[test]
    fn our_own_addresses_are_on_this_host() {
        let path_kinds = PathKindCache::default();
        for ip in ["127.0.0.1", "127.9.9.9", "::1", "::ffff:127.0.0.1"] {
            assert_eq!(path_kinds.to(ip.parse().expect("an address")), PathKind::Host, "{ip}");
        }
        for interface in if_addrs::get_if_addrs().expect("interfaces") {
            let ip = interface.ip();
            if !matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local()) {
                assert_eq!(path_kinds.to(ip), PathKind::Host, "{ip}");
            }
        }
    }
}
