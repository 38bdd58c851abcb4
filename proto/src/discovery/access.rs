//! Access: the ways to a peer besides dialling its addresses (REACH-04).

use alloc::vec::Vec;
use core::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::{ids::PeerId, limits, wire};

/// The part of an entry that tells of NATs and relays. The default, a node on a plain host, takes no room in it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Access {
    /// True if the peer is behind a NAT.
    pub nat: bool,
    /// True if strangers cannot dial the peer from outside its local network.
    pub closed: bool,
    /// True if the peer's operator has it relay for nobody.
    pub no_relay: bool,
    /// Addresses of the peer's NAT, which are dialled only while the peer dials too.
    pub public: Vec<SocketAddr>,
    /// Members that pass calls on to the peer.
    pub via: Vec<PeerId>,
}

impl Access {
    /// True if the peer can be dialled and is willing to relay.
    #[must_use]
    pub const fn relays(&self) -> bool {
        !self.closed && !self.no_relay
    }

    /// Reads the fields that this version knows; later ones may follow them. Nonsense counts as the default.
    pub(super) fn read(bytes: &[u8]) -> Self {
        let mut access: Self =
            wire::decode_first(bytes).map(|(access, _)| access).unwrap_or_default();
        access.public.truncate(limits::PUBLIC_ADDRS);
        access.via.truncate(limits::VIA_PEERS);
        access
    }
}
