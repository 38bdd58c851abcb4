//! The NAT and relay information in a peer record (REACH-04).

use alloc::vec::Vec;
use core::net::SocketAddr;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::{ids::PeerId, limits, wire};

/// The NAT and relay information in a peer record. The default describes a directly reachable node
/// and adds no bytes to the record.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Access {
    /// True if the peer is behind a NAT.
    pub nat: bool,
    /// True if the peer does not accept unsolicited connections from outside its local network.
    pub closed: bool,
    /// True if the peer is configured not to relay for others.
    pub no_relay: bool,
    /// The public addresses of the peer's NAT, which are only dialled during hole punching.
    pub public: Vec<SocketAddr>,
    /// Peers that forward connection requests to this peer.
    pub via: Vec<PeerId>,
    /// The addresses at which the peer accepts TCP connections.
    // Encoded separately, after the other fields, and only if there are any (TCP-02).
    #[serde(skip)]
    pub tcp: Vec<SocketAddr>,
}

impl Access {
    /// Returns true if the peer is publicly reachable and willing to relay.
    #[must_use]
    pub const fn relays(&self) -> bool {
        !self.closed && !self.no_relay
    }

    pub(super) fn encode(&self) -> Bytes {
        if self.tcp.is_empty() { wire::encode(self) } else { wire::encode(&(self, &self.tcp)) }
    }

    /// Decodes the fields that this version knows and ignores any that follow. Malformed input
    /// yields the default.
    pub(super) fn read(bytes: &[u8]) -> Self {
        let (mut access, rest): (Self, _) = wire::decode_first(bytes).unwrap_or_default();
        access.tcp = wire::decode_first(rest).map(|(tcp, _)| tcp).unwrap_or_default();
        access.tcp.truncate(limits::TCP_ADDRS);
        access.public.truncate(limits::PUBLIC_ADDRS);
        access.via.truncate(limits::VIA_PEERS);
        access
    }
}
