//! What the address sources hand to the dial loop (DISC-65).

use alloc::collections::BTreeSet;
use core::net::SocketAddr;

use super::EndpointAddr;
use crate::{ids::PeerId, support::address::Address};

/// A place where a node of this network may listen, according to an address source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    pub(super) peer: Option<PeerId>,
    pub(super) addrs: BTreeSet<Address>,
}

impl Candidate {
    /// A peer whose key the source knows.
    #[must_use]
    pub fn peer(peer: EndpointAddr) -> Self {
        Self { peer: Some(peer.id), addrs: peer.addrs.into_iter().map(Address::Udp).collect() }
    }

    /// A UDP address without a key. The node asks who listens there before it dials.
    #[must_use]
    pub fn address(addr: SocketAddr) -> Self {
        Self { peer: None, addrs: [Address::Udp(addr)].into() }
    }

    /// Adds the TCP addresses of a saved peer.
    #[must_use]
    pub fn with_tcp(mut self, addrs: &[SocketAddr]) -> Self {
        self.addrs.extend(addrs.iter().copied().map(Address::Tcp));
        self
    }
}

/// An address source that supplies [`Candidate`]s.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum CandidateSource {
    /// The address books of the process and the host, and mDNS.
    Books,
    /// The peers that the node has saved in its data directory.
    Saved,
    /// The Mainline DHT.
    Dht,
}

impl CandidateSource {
    pub(super) const ALL: [Self; 3] = [Self::Books, Self::Saved, Self::Dht];
}

/// A request to find out which key listens at an address, without keeping a connection. The driver
/// answers with [`SearchEvent::Identified`](super::SearchEvent::Identified).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Probe(pub(super) Address);

impl Probe {
    /// Returns the address to connect to.
    #[must_use]
    pub const fn addr(&self) -> SocketAddr {
        self.0.socket()
    }

    /// Returns true if that is a TCP address.
    #[must_use]
    pub const fn is_tcp(&self) -> bool {
        self.0.is_tcp()
    }
}
