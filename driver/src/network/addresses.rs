//! The values that name the addresses which a node binds.

use std::{collections::BTreeSet, net::SocketAddr};

use crate::shared::one_or_many::Variant;

/// One or more addresses to bind, as accepted by
/// [`NetworkBuilder::with_addresses`](crate::NetworkBuilder::with_addresses). The parameter `V`
/// distinguishes the implementations and is inferred.
pub trait Addresses<V> {
    /// Converts the value into a set of socket addresses.
    fn into_addresses(self) -> BTreeSet<SocketAddr>;
}

impl<T: Into<BTreeSet<SocketAddr>>> Addresses<Variant<0>> for T {
    fn into_addresses(self) -> BTreeSet<SocketAddr> {
        self.into()
    }
}

impl Addresses<Variant<1>> for SocketAddr {
    fn into_addresses(self) -> BTreeSet<SocketAddr> {
        [self].into()
    }
}

impl<I: Into<std::net::IpAddr>> Addresses<Variant<1>> for (I, u16) {
    fn into_addresses(self) -> BTreeSet<SocketAddr> {
        [self.into()].into()
    }
}

impl Addresses<Variant<1>> for Vec<SocketAddr> {
    fn into_addresses(self) -> BTreeSet<SocketAddr> {
        self.into_iter().collect()
    }
}

impl Addresses<Variant<1>> for &[SocketAddr] {
    fn into_addresses(self) -> BTreeSet<SocketAddr> {
        self.iter().copied().collect()
    }
}
