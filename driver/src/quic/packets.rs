//! Packets: how large they may be on the way to an address.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
    sync::Mutex,
};

use crate::sync::cell::lock;

/// The largest MTU that we use: quinn sends up to ten segments in one system call, and ten
/// of them have to fit into 64 KiB; at 7,000 the throughput collapses.
pub const MTU_MAX: u16 = 6_000;

/// Bytes of the headers of UDP and IPv6.
const HEADERS: u32 = 48;

/// The way to an address, as far as the size of packets depends on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Way {
    /// Packets do not leave this host.
    Host,
    /// The first network takes larger packets than Ethernet's; the others may not.
    Jumbo,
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
        let large = mtu_of(local).is_some_and(|mtu| mtu >= u32::from(MTU_MAX) + HEADERS);
        let way = if large { Way::Jumbo } else { Way::Other };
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

/// The largest packet that the interface with this address sends. Only Linux has a file for it.
fn mtu_of(local: IpAddr) -> Option<u32> {
    let interface = if_addrs::get_if_addrs().ok()?.into_iter().find(|one| one.ip() == local)?;
    let file = format!("/sys/class/net/{}/mtu", interface.name);
    std::fs::read_to_string(file).ok()?.trim().parse().ok()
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
