//! The methods of the seed finder that only the other crates of the workspace need.

use core::net::SocketAddr;

use super::SeedFinder;
use crate::support::address::{Address, TCP_PREFIX};

/// The internal methods of [`SeedFinder`].
pub trait SeedFinderExt {
    /// Makes the finder look for several peers at one address (DISC-64), for which the driver must
    /// execute [`Operation::IdentifyInNewFlow`](super::Operation::IdentifyInNewFlow).
    #[must_use]
    fn with_new_flows(self) -> Self;

    /// Returns an address of the seed with its transport.
    #[must_use]
    fn address(&self, addr: SocketAddr) -> Address;
}

impl SeedFinderExt for SeedFinder {
    fn with_new_flows(mut self) -> Self {
        self.has_new_flows = true;
        self
    }

    fn address(&self, addr: SocketAddr) -> Address {
        if self.seed.name.contains(TCP_PREFIX) { Address::Tcp(addr) } else { Address::Udp(addr) }
    }
}
