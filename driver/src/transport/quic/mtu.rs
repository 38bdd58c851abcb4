//! Classifies the path to a remote address by the packet size that it may support.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
    sync::LazyLock,
};

/// The MTU that is assumed between addresses of this host if the OS does not report one. Ten
/// segments of this size fit into the 64 KiB of one system call.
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
/// The same for an Ethernet frame with up to 100 bytes of encapsulation, such as VXLAN or WireGuard.
pub(super) const OVERLAY_MTU: u16 = 1_400 - HEADERS;

/// The combined size of the UDP and IPv6 headers.
const HEADERS: u16 = 48;

/// The kind of path to a remote address, which determines the packet size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PathKind {
    /// The address belongs to this host.
    Host,
    /// The route supports jumbo frames. The rest of the path may not.
    Jumbo,
    /// The route has Ethernet's MTU, or an unknown one. The rest of the path may support less.
    Ethernet,
    /// The route has a little less, as in many clouds, container networks and VPNs.
    Overlay,
    /// The route has a smaller MTU or there is none, so MTU discovery is skipped.
    Other,
}

impl PathKind {
    /// Returns the kind of path to `remote`.
    pub(super) fn to(remote: IpAddr) -> Self {
        let remote = remote.to_canonical();
        if remote.is_loopback() {
            return Self::Host;
        }
        match route(remote) {
            Some(socket) if socket.local_addr().is_ok_and(|local| local.ip() == remote) => {
                Self::Host
            }
            Some(socket) => Self::for_route(payload_max(&socket)),
            None => Self::Other,
        }
    }

    /// Classifies a path by the maximum UDP payload of its route. If that is unknown, Ethernet is
    /// assumed: the link probes that size before it uses it.
    const fn for_route(mtu: Option<u16>) -> Self {
        match mtu {
            Some(mtu) if mtu > ETHERNET_MTU => Self::Jumbo,
            Some(ETHERNET_MTU) | None => Self::Ethernet,
            Some(mtu) if mtu >= OVERLAY_MTU => Self::Overlay,
            Some(_) => Self::Other,
        }
    }
}

/// Returns the source address that the OS selects for `remote`.
pub(super) fn source(remote: IpAddr) -> Option<IpAddr> {
    Some(route(remote)?.local_addr().ok()?.ip())
}

/// Returns the MTU between addresses of this host, or a safe default if the OS does not report it.
pub(super) fn host_mtu() -> u16 {
    static MTU: LazyLock<Option<u16>> =
        LazyLock::new(|| payload_max(&route(Ipv4Addr::LOCALHOST.into())?));
    MTU.unwrap_or(MTU_MAX)
}

/// Returns a socket for which the OS has chosen a route to `remote`. No packet is sent.
fn route(remote: IpAddr) -> Option<UdpSocket> {
    let any = match remote {
        IpAddr::V4(_) => IpAddr::from(Ipv4Addr::UNSPECIFIED),
        IpAddr::V6(_) => IpAddr::from(Ipv6Addr::UNSPECIFIED),
    };
    let socket = UdpSocket::bind(SocketAddr::new(any, 0)).ok()?;
    socket.connect(SocketAddr::new(remote, 9)).ok()?;
    Some(socket)
}

/// Returns the maximum UDP payload of a connected socket's route. `/sys/class/net` cannot tell,
/// because it may show the interfaces of another network namespace.
#[cfg(target_os = "linux")]
fn payload_max(socket: &UdpSocket) -> Option<u16> {
    use rustix::net::sockopt::{ip_mtu, ipv6_mtu};

    let mtu = if socket.local_addr().ok()?.is_ipv4() { ip_mtu(socket) } else { ipv6_mtu(socket) };
    u16::try_from(mtu.ok()?).unwrap_or(u16::MAX).checked_sub(HEADERS)
}

#[cfg(not(target_os = "linux"))]
const fn payload_max(_: &UdpSocket) -> Option<u16> {
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_classified_by_the_mtu_of_its_route() {
        assert_eq!(PathKind::for_route(None), PathKind::Ethernet);
        for (mtu, path_kind) in [
            (9_000, PathKind::Jumbo),
            (1_500, PathKind::Ethernet),
            (1_499, PathKind::Overlay),
            (1_400, PathKind::Overlay),
            (1_399, PathKind::Other),
        ] {
            assert_eq!(PathKind::for_route(Some(mtu - HEADERS)), path_kind, "{mtu}");
        }
    }

    /// The namespace keeps the `/sys` of the machine, whose `eth0` is another interface.
    #[test]
    #[cfg(target_os = "linux")]
    fn the_mtu_is_that_of_the_route_in_this_namespace() {
        let test = "the_mtu_is_that_of_the_route_in_this_namespace";
        let setup = "ip link add eth0 mtu 9000 up type veth peer name other && ip link set other up \
                     && ip address add 192.0.2.1/24 dev eth0 \
                     && ip route add 192.0.2.3 dev eth0 mtu 1500 \
                     && ip route add 192.0.2.4 dev eth0 mtu 1420";
        if !mosaik_testkit::alone::in_own_namespace(module_path!(), test, setup) {
            return;
        }
        let path_kinds = [2, 3, 4].map(|host| PathKind::to([192, 0, 2, host].into()));
        assert_eq!(path_kinds, [PathKind::Jumbo, PathKind::Ethernet, PathKind::Overlay]);
    }

    #[test]
    fn our_own_addresses_are_on_this_host() {
        for ip in ["127.0.0.1", "127.9.9.9", "::1", "::ffff:127.0.0.1"] {
            assert_eq!(PathKind::to(ip.parse().expect("an address")), PathKind::Host, "{ip}");
        }
        for interface in if_addrs::get_if_addrs().expect("interfaces") {
            let ip = interface.ip();
            if !matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local()) {
                assert_eq!(PathKind::to(ip), PathKind::Host, "{ip}");
            }
        }
    }
}
