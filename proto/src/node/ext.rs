//! The methods of the node that only the other crates of the workspace need.

use alloc::vec::Vec;

use super::NodeCore;
use crate::{discovery, ids::PeerId, reach, support::address::Address};

/// The internal methods of [`NodeCore`].
pub trait NodeCoreExt {
    /// Replaces the signature check of gossiped records, so that simulated nodes can share results.
    #[must_use]
    fn with_verifier(self, verify: discovery::Verifier) -> Self;

    /// Returns the last known addresses of a peer, which may have left the catalog.
    #[must_use]
    fn last_addresses(&self, peer: &PeerId) -> Vec<Address>;

    /// Returns the peers to save besides the [members](NodeCore::members) (DISC-70).
    #[must_use]
    fn peers_to_save(&self) -> Vec<PeerId>;

    /// Returns a counter that advances when those peers or the members have new addresses.
    #[must_use]
    fn saved_version(&self) -> u64;

    /// Returns the transports over which an [`Action::Dial`](super::Action::Dial) of this peer is to be made.
    #[must_use]
    fn transports(&self, peer: &PeerId) -> reach::transports::Transports;
}

impl NodeCoreExt for NodeCore {
    fn with_verifier(mut self, verify: discovery::Verifier) -> Self {
        self.discovery = self.discovery.with_verifier(verify);
        self
    }

    fn last_addresses(&self, peer: &PeerId) -> Vec<Address> {
        let mut addrs = self.catalog().last_addrs(peer);
        if addrs.is_empty() {
            addrs.extend(self.links.members().get(peer).into_iter().flatten());
        }
        addrs
    }

    fn peers_to_save(&self) -> Vec<PeerId> {
        self.discovery.saved_peers().ids()
    }

    #[inline]
    fn saved_version(&self) -> u64 {
        self.members_version() + self.discovery.saved_peers().version()
    }

    fn transports(&self, peer: &PeerId) -> reach::transports::Transports {
        self.reach.transports(peer)
    }
}
