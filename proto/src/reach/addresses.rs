//! The node's own addresses by source: configured, interface, port-mapped and observed by peers.

use alloc::{collections::BTreeSet, vec::Vec};
use core::net::SocketAddr;

use super::{
    address_votes::{Seen, Vote, is_private},
    events::Config,
    neighbours::{Neighbour, Neighbours},
    status::Way,
};
use crate::limits;

/// The addresses at which this node may be reached.
#[derive(Debug, Default)]
pub(super) struct Addresses {
    pub(super) configured: BTreeSet<SocketAddr>,
    pub(super) interfaces: BTreeSet<SocketAddr>,
    /// The addresses to which TCP listeners are bound.
    pub(super) tcp: BTreeSet<SocketAddr>,
    pub(super) mapped: Option<SocketAddr>,
    pub(super) seen: Seen,
}

impl Addresses {
    pub(super) fn new(config: &Config, interfaces: BTreeSet<SocketAddr>) -> Self {
        let (configured, tcp) = (config.stated.clone(), config.tcp.clone());
        Self { configured, interfaces, tcp, ..Self::default() }
    }

    /// Returns the TCP addresses to advertise (TCP-02). A listener on all interfaces is advertised
    /// with the IP address of each configured address and each interface, loopback last.
    pub(super) fn dialable_over_tcp(&self) -> Vec<SocketAddr> {
        let (everywhere, mut addrs): (Vec<SocketAddr>, Vec<_>) =
            self.tcp.iter().partition(|bound| bound.ip().is_unspecified());
        for ours in self.configured.iter().chain(&self.interfaces) {
            for bound in everywhere.iter().filter(|bound| bound.is_ipv4() == ours.is_ipv4()) {
                let addr = SocketAddr::new(ours.ip(), bound.port());
                if !addrs.contains(&addr) {
                    addrs.push(addr);
                }
            }
        }
        addrs.sort_by_key(|addr| addr.ip().is_loopback());
        addrs.truncate(limits::TCP_ADDRS);
        addrs
    }

    /// Returns true if the node is behind a NAT: peers observe an address that no local interface
    /// has.
    pub(super) fn is_translated(&self) -> bool {
        self.seen.varies || self.translated().next().is_some()
    }

    /// Returns the public addresses that a NAT has assigned to the node.
    pub(super) fn translated(&self) -> impl Iterator<Item = SocketAddr> {
        self.seen.public.iter().copied().filter(|addr| !self.interfaces.contains(addr))
    }

    /// Returns true if a neighbour is outside our local network.
    pub(super) fn is_outside(&self, neighbour: &Neighbour) -> bool {
        neighbour
            .observed
            .is_some_and(|addr| !is_private(addr.ip()) || !self.interfaces.contains(&addr))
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
        let own =
            |vote: &Vote| !self.configured.contains(&vote.addr) && self.mapped != Some(vote.addr);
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
        let all = self.configured.iter().chain(&self.mapped).chain(&self.seen.public);
        all.copied().find(|addr| addr.ip() == vote.addr.ip())
    }

    /// Returns true if the address is still configured, mapped or observed.
    pub(super) fn has(&self, addr: &SocketAddr) -> bool {
        self.configured.contains(addr)
            || self.mapped == Some(*addr)
            || self.seen.public.contains(addr)
    }

    /// Returns the addresses to advertise (REACH-04). A NAT's address is included only after it has
    /// passed a reachability check (INV-REACH-1).
    pub(super) fn dialable(
        &self,
        checked: impl Iterator<Item = SocketAddr>,
    ) -> BTreeSet<SocketAddr> {
        let mut addrs = self.configured.clone();
        for addr in checked.chain(self.interfaces.iter().copied()) {
            if addrs.len() < limits::ADDRS_PER_PEER {
                addrs.insert(addr);
            }
        }
        addrs
    }
}
