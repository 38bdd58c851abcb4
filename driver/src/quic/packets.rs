//! Packets: how large they may be on the way to an address.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
    sync::{LazyLock, Mutex},
};

use crate::sync::cell::lock;

/// The largest MTU of a [`QuicTransport`](super::QuicTransport): quinn's tasks send up to ten segments in one system call,
/// and ten of them have to fit into 64 KiB.
pub const MTU_MAX: u16 = 6_000;

/// The largest MTU where the event loop drives QUIC, which sends as many segments as fit. Twice as much is no faster.
pub(super) const POLLED_MTU_MAX: u16 = 32_000;

/// The payload of UDP in an ordinary frame of Ethernet, and in a jumbo frame.
pub(super) const ETHERNET_MTU: u16 = 1_500 - HEADERS;
pub(super) const JUMBO_MTU: u16 = 9_000 - HEADERS;

/// Bytes of the headers of UDP and IPv6.
const HEADERS: u16 = 48;

/// The way to an address, as far as the size of packets depends on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Way {
    /// Packets do not leave this host.
    Host,
    /// The first network takes larger packets than Ethernet's; the others may not.
    Jumbo,
    /// The first network takes the packets of Ethernet; the others may not.
    Ethernet,
    /// Nothing is known that would be worth a search.
    Other,
}

/// Ways that were looked up lately, by the local address that the system takes for them.
#[derive(Debug, Default)]
pub(super) struct Ways(Mutex<Vec<(IpAddr, Way)>>);

/// Local addresses whose interface is remembered.
const KNOWN: usize = 64;

impl Ways {
    /// The way to this address.
    pub(super) fn to(&self, remote: IpAddr) -> Way {
        let remote = remote.to_canonical();
        if remote.is_loopback() {
            return Way::Host;
        }
        let Some(local) = source(remote) else { return Way::Other };
        if local == remote {
            return Way::Host;
        }
        let mut known = lock(&self.0);
        if let Some((_, way)) = known.iter().find(|(ip, _)| *ip == local) {
            return *way;
        }
        let way = match mtu_of(local) {
            Some(mtu) if mtu > ETHERNET_MTU => Way::Jumbo,
            Some(ETHERNET_MTU) => Way::Ethernet,
            _ => Way::Other,
        };
        if known.len() >= KNOWN {
            known.clear();
        }
        known.push((local, way));
        way
    }
}

/// The local address from which the system sends to a remote one. Asks the routing table and sends nothing.
fn source(remote: IpAddr) -> Option<IpAddr> {
    let any = match remote {
        IpAddr::V4(_) => IpAddr::from(Ipv4Addr::UNSPECIFIED),
        IpAddr::V6(_) => IpAddr::from(Ipv6Addr::UNSPECIFIED),
    };
    let probe = UdpSocket::bind(SocketAddr::new(any, 0)).ok()?;
    probe.connect(SocketAddr::new(remote, 9)).ok()?;
    Some(probe.local_addr().ok()?.ip())
}

/// The MTU between addresses of this host; where the system does not tell, one that every loopback interface takes.
pub(super) fn host_mtu() -> u16 {
    static MTU: LazyLock<Option<u16>> = LazyLock::new(|| mtu_of(Ipv4Addr::LOCALHOST.into()));
    MTU.unwrap_or(MTU_MAX)
}

/// The largest payload of UDP that the interface with this address sends. Only Linux has a file for it.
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
    fn our_own_addresses_are_on_this_host() {
        let ways = Ways::default();
        for ip in ["127.0.0.1", "127.9.9.9", "::1", "::ffff:127.0.0.1"] {
            assert_eq!(ways.to(ip.parse().expect("an address")), Way::Host, "{ip}");
        }
        for interface in if_addrs::get_if_addrs().expect("interfaces") {
            let ip = interface.ip();
            if !matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local()) {
                assert_eq!(ways.to(ip), Way::Host, "{ip}");
            }
        }
    }
}
