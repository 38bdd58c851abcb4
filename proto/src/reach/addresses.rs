//! The node's own addresses, by where each comes from.

use alloc::{collections::BTreeSet, vec::Vec};
use core::net::SocketAddr;

use super::{
    neighbours::{Neighbour, Neighbours},
    status::Way,
    votes::{Seen, Vote, is_private},
};
use crate::limits;

/// The addresses at which this node may be reached.
#[derive(Debug, Default)]
pub(super) struct Addresses {
    pub(super) stated: BTreeSet<SocketAddr>,
    pub(super) interfaces: BTreeSet<SocketAddr>,
    pub(super) mapped: Option<SocketAddr>,
    pub(super) seen: Seen,
}

impl Addresses {
    pub(super) fn new(stated: BTreeSet<SocketAddr>, interfaces: BTreeSet<SocketAddr>) -> Self {
        Self { stated, interfaces, ..Self::default() }
    }

    /// True if peers see the node at an address that no interface has.
    pub(super) fn is_translated(&self) -> bool {
        self.seen.varies || self.translated().next().is_some()
    }

    /// The public addresses that a NAT gives the node.
    pub(super) fn translated(&self) -> impl Iterator<Item = SocketAddr> {
        self.seen.public.iter().copied().filter(|addr| !self.interfaces.contains(addr))
    }

    /// True for a neighbour beyond our local network.
    pub(super) fn is_outside(&self, neighbour: &Neighbour) -> bool {
        neighbour
            .sees
            .is_some_and(|addr| !is_private(addr.ip()) || !self.interfaces.contains(&addr))
    }

    /// The vote of a neighbour. One on our own network knows nothing of the outside.
    pub(super) fn vote(&self, neighbour: &Neighbour) -> Option<Vote> {
        let (voter, addr) = (neighbour.elsewhere()?.ip(), neighbour.sees?);
        // A round between two NATs may have left from a port that the gateway gave to it alone.
        let plain = neighbour.way == Way::Direct || !neighbour.access.nat;
        (plain && self.is_outside(neighbour)).then_some(Vote { voter, addr })
    }

    /// REACH-02: counts the votes. Without any the last result stands.
    pub(super) fn count(&mut self, neighbours: &Neighbours) {
        let mut votes: Vec<_> = neighbours.iter().filter_map(|(_, it)| self.vote(it)).collect();
        // Peers that came through a forwarded port do not show what the NAT does by itself.
        let own = |vote: &Vote| !self.stated.contains(&vote.addr) && self.mapped != Some(vote.addr);
        if votes.iter().any(own) {
            votes.retain(own);
        }
        if !votes.is_empty() {
            self.seen = Seen::tally(&votes);
        }
    }

    /// REACH-03: the address that a peer with this vote can check, which is on the host at which it sees us.
    pub(super) fn checkable(&self, vote: Vote) -> Option<SocketAddr> {
        let all = self.stated.iter().chain(&self.mapped).chain(&self.seen.public);
        all.copied().find(|addr| addr.ip() == vote.addr.ip())
    }

    /// True while the node has a reason to take this address for its own.
    pub(super) fn has(&self, addr: &SocketAddr) -> bool {
        self.stated.contains(addr) || self.mapped == Some(*addr) || self.seen.public.contains(addr)
    }

    /// REACH-04: the addresses for the entry. One of a NAT is among them only once it passed a check (INV-REACH-1).
    pub(super) fn dialable(
        &self,
        checked: impl Iterator<Item = SocketAddr>,
    ) -> BTreeSet<SocketAddr> {
        let mut addrs = self.stated.clone();
        for addr in checked.chain(self.interfaces.iter().copied()) {
            if addrs.len() < limits::ADDRS_PER_PEER {
                addrs.insert(addr);
            }
        }
        addrs
    }
}
