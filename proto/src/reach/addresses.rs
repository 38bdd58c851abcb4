//! The node's own addresses by source: configured, interface, port-mapped and observed by peers.

use alloc::{collections::BTreeSet, vec::Vec};
use core::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use super::{
    address_votes::{Seen, Vote, is_private},
    events::Config,
    neighbours::{Neighbour, Neighbours},
    status::Way,
};
use crate::{
    limits,
    support::{address::Address, sorted::sort_by_key},
};

/// The addresses at which this node may be reached.
#[derive(Debug, Default)]
pub(super) struct Addresses {
    /// The external addresses that were configured.
    pub(super) configured: BTreeSet<Address>,
    /// The interface addresses of the UDP sockets, and the addresses of the TCP listeners, which may
    /// be unspecified.
    bound: BTreeSet<Address>,
    /// The host's IP addresses in order of preference, if the driver reports them.
    pub(super) host_ips: Vec<IpAddr>,
    pub(super) mapped: Option<SocketAddr>,
    pub(super) seen: Seen,
}

impl Addresses {
    pub(super) fn new(config: &Config, interfaces: &BTreeSet<SocketAddr>) -> Self {
        let stated = config.stated.iter().copied().map(Address::Udp);
        let mut addresses = Self {
            configured: stated.chain(config.external.iter().copied()).collect(),
            bound: config.tcp.iter().copied().map(Address::Tcp).collect(),
            host_ips: config.host_ips.clone(),
            ..Self::default()
        };
        addresses.set_interfaces(interfaces);
        addresses
    }

    pub(super) fn set_interfaces(&mut self, interfaces: &BTreeSet<SocketAddr>) {
        self.bound.retain(|addr| addr.is_tcp());
        self.bound.extend(interfaces.iter().copied().map(Address::Udp));
    }

    /// Returns the addresses of the UDP sockets on local interfaces.
    pub(super) fn interfaces(&self) -> impl Iterator<Item = SocketAddr> {
        self.bound.iter().filter_map(|addr| addr.udp())
    }

    /// Returns true if a UDP socket has this address on a local interface.
    pub(super) fn is_interface(&self, addr: SocketAddr) -> bool {
        self.bound.contains(&Address::Udp(addr))
    }

    /// Returns the configured external UDP addresses.
    pub(super) fn stated(&self) -> impl Iterator<Item = SocketAddr> {
        self.configured.iter().filter_map(|addr| addr.udp())
    }

    pub(super) fn listens_on_tcp(&self) -> bool {
        self.listeners().next().is_some()
    }

    fn listeners(&self) -> impl Iterator<Item = SocketAddr> {
        self.bound.iter().filter_map(|addr| addr.tcp())
    }

    /// Returns every address on this host at which the node listens.
    pub(super) fn local(&self) -> BTreeSet<Address> {
        let loopback = [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
        let tcp = self.listeners_at(self.local_ips().into_iter().chain(loopback));
        self.interfaces().map(Address::Udp).chain(tcp.into_iter().map(Address::Tcp)).collect()
    }

    /// Returns the addresses outside this host that are forwarded to the node. A forwarded UDP port
    /// is taken to be forwarded for TCP too if the node has one port for both, unless an external
    /// TCP address is configured.
    pub(super) fn external(&self) -> BTreeSet<Address> {
        let mut addrs = self.configured.clone();
        if !addrs.iter().any(|addr| addr.is_tcp()) {
            let shares_port = |listener: &SocketAddr| {
                !listener.ip().is_loopback()
                    && self.interfaces().any(|udp| udp.port() == listener.port())
            };
            for listener in self.listeners().filter(shares_port) {
                let stated = self.stated().filter(|addr| addr.is_ipv4() == listener.is_ipv4());
                addrs.extend(stated.map(Address::Tcp));
            }
        }
        addrs
    }

    /// Returns the TCP addresses to advertise, the most useful first (TCP-02).
    pub(super) fn dialable_over_tcp(&self) -> Vec<SocketAddr> {
        let mut ips = self.local_ips();
        if !self.configured.iter().any(|addr| addr.is_tcp()) {
            // A cloud VM's public IP address forwards every port.
            ips.splice(0..0, self.stated().map(|addr| addr.ip()));
        }
        let external = self.external().into_iter().filter_map(Address::tcp);
        let mut addrs = Vec::new();
        for addr in external.chain(self.listeners_at(ips.into_iter())) {
            if !addrs.contains(&addr) {
                addrs.push(addr);
            }
        }
        sort_by_key(&mut addrs, |addr| addr.ip().is_loopback());
        addrs.truncate(limits::TCP_ADDRS);
        addrs
    }

    /// Returns the host's IP addresses in order of preference, with duplicates.
    fn local_ips(&self) -> Vec<IpAddr> {
        let mut ips = self.host_ips.clone();
        sort_by_key(&mut ips, |ip| self.interfaces().all(|addr| addr.ip() != *ip));
        ips.extend(self.interfaces().map(|addr| addr.ip()));
        ips
    }

    /// Returns the addresses of the TCP listeners. One on all interfaces has each of `ips`.
    fn listeners_at(&self, ips: impl Iterator<Item = IpAddr>) -> Vec<SocketAddr> {
        let (everywhere, mut addrs): (Vec<_>, Vec<_>) =
            self.listeners().partition(|bound| bound.ip().is_unspecified());
        for ip in ips {
            let same_family = everywhere.iter().filter(|bound| bound.is_ipv4() == ip.is_ipv4());
            addrs.extend(same_family.map(|bound| SocketAddr::new(ip, bound.port())));
        }
        addrs
    }

    /// Returns true if the node is behind a NAT: peers observe an address that no local interface
    /// has.
    pub(super) fn is_translated(&self) -> bool {
        self.seen.varies || self.translated().next().is_some()
    }

    /// Returns the public addresses that a NAT has assigned to the node.
    pub(super) fn translated(&self) -> impl Iterator<Item = SocketAddr> {
        self.seen.public.iter().copied().filter(|addr| !self.is_interface(*addr))
    }

    /// Returns true if a neighbour is outside our local network.
    pub(super) fn is_outside(&self, neighbour: &Neighbour) -> bool {
        neighbour.observed.is_some_and(|addr| !is_private(addr.ip()) || !self.is_interface(addr))
    }

    /// Returns a neighbour's vote on our public address. Neighbours on the local network have no
    /// vote.
    pub(super) fn vote(&self, neighbour: &Neighbour) -> Option<Vote> {
        let (voter, addr) = (neighbour.external_remote()?.ip(), neighbour.observed?);
        // Hole punching between two NATs may use a port that is mapped for that peer only.
        let plain = neighbour.way == Way::Direct || !neighbour.access.nat;
        (plain && self.is_outside(neighbour)).then_some(Vote { voter, addr })
    }

    /// Recomputes the observed public addresses. Without votes the previous result is kept
    /// (REACH-02).
    pub(super) fn count(&mut self, neighbours: &Neighbours) {
        let mut votes: Vec<_> = neighbours.iter().filter_map(|(_, it)| self.vote(it)).collect();
        // Peers that connected through a forwarded port do not reveal the NAT's own mapping.
        let own = |vote: &Vote| {
            !self.configured.contains(&Address::Udp(vote.addr)) && self.mapped != Some(vote.addr)
        };
        if votes.iter().any(own) {
            votes.retain(own);
        }
        if !votes.is_empty() {
            self.seen = Seen::tally(&votes);
        }
    }

    /// Returns the address that this voter can check, which must have the IP address that it
    /// observes (REACH-03).
    pub(super) fn checkable(&self, vote: Vote) -> Option<SocketAddr> {
        let mut all = self.stated().chain(self.mapped).chain(self.seen.public.iter().copied());
        all.find(|addr| addr.ip() == vote.addr.ip())
    }

    /// Returns true if the address is still configured, mapped or observed.
    pub(super) fn has(&self, addr: &SocketAddr) -> bool {
        self.configured.contains(&Address::Udp(*addr))
            || self.mapped == Some(*addr)
            || self.seen.public.contains(addr)
    }

    /// Returns the addresses to advertise (REACH-04). A NAT's address is included only after it has
    /// passed a reachability check (INV-REACH-1).
    pub(super) fn dialable(
        &self,
        checked: impl Iterator<Item = SocketAddr>,
    ) -> BTreeSet<SocketAddr> {
        let mut addrs: BTreeSet<_> = self.stated().collect();
        for addr in checked.chain(self.interfaces()) {
            if addrs.len() < limits::ADDRS_PER_PEER {
                addrs.insert(addr);
            }
        }
        addrs
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::{String, ToString as _};

    use super::*;

    /// Returns the advertised TCP addresses of a node with a listener on all IPv4 interfaces.
    fn advertised(port: u16, udp: &[&str], host: &[&str], external: &[&str]) -> Vec<String> {
        let config = Config {
            tcp: [(Ipv4Addr::UNSPECIFIED, port).into()].into(),
            external: external.iter().map(|addr| addr.parse().unwrap()).collect(),
            host_ips: host.iter().map(|ip| ip.parse().unwrap()).collect(),
            ..Config::default()
        };
        let interfaces = udp.iter().map(|addr| addr.parse().unwrap()).collect();
        config.first_advert(&interfaces).access.tcp.iter().map(SocketAddr::to_string).collect()
    }

    #[test]
    fn tcp_02_a_listener_has_the_interfaces_of_the_host_in_order_of_preference() {
        let addrs = advertised(1, &["127.0.0.1:1"], &["192.168.0.9", "172.17.0.1"], &[]);
        assert_eq!(addrs, ["192.168.0.9:1", "172.17.0.1:1", "127.0.0.1:1"]);
    }

    #[test]
    fn tcp_02_external_addresses_come_first() {
        let with = |port, external| advertised(port, &["10.0.0.2:1"], &["10.0.0.2"], external);
        assert_eq!(with(1, &["8.8.8.8:7"]), ["8.8.8.8:7", "8.8.8.8:1", "10.0.0.2:1"]);
        assert_eq!(with(2, &["8.8.8.8:7"]), ["8.8.8.8:2", "10.0.0.2:2"]);
        assert_eq!(with(1, &["8.8.8.8:7", "tcp://9.9.9.9:443"]), ["9.9.9.9:443", "10.0.0.2:1"]);
    }
}
