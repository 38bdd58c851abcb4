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
