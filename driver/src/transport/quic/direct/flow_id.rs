//! The names of separate flows, and how they become part of a TCP address.

use std::{
    net::{IpAddr, SocketAddr, SocketAddrV6},
    num::NonZeroU32,
};

/// The name of a separate flow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FlowId(NonZeroU32);

impl FlowId {
    pub(super) const fn next(self) -> Self {
        match self.0.checked_add(1) {
            Some(next) => Self(next),
            None => Self(NonZeroU32::MIN),
        }
    }

    /// Returns the address under which QUIC knows this TCP connection. The TCP socket has one
    /// connection for each remote address, so the id becomes part of it, as the IPv6 flow label.
    pub(super) fn label(self, addr: SocketAddr) -> SocketAddr {
        let (ip, scope) = match addr {
            SocketAddr::V4(addr) => (addr.ip().to_ipv6_mapped(), 0),
            SocketAddr::V6(addr) => (*addr.ip(), addr.scope_id()),
        };
        SocketAddrV6::new(ip, addr.port(), self.0.get(), scope).into()
    }
}

impl Default for FlowId {
    fn default() -> Self {
        Self(NonZeroU32::MIN)
    }
}

/// Returns the real remote address of a connection, which may be a separate flow over TCP.
pub(in crate::transport::quic) fn without_label(addr: SocketAddr) -> SocketAddr {
    match (addr, addr.ip().to_canonical()) {
        (SocketAddr::V6(v6), _) if v6.flowinfo() == 0 => addr,
        (SocketAddr::V6(v6), IpAddr::V6(ip)) => {
            SocketAddrV6::new(ip, v6.port(), 0, v6.scope_id()).into()
        }
        (_, ip) => SocketAddr::new(ip, addr.port()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_tell_flows_apart_and_keep_the_address() {
        for text in ["10.0.0.1:443", "[2001:db8::1]:443", "[fe80::1%7]:443"] {
            let addr: SocketAddr = text.parse().unwrap();
            let first = FlowId::default();
            assert_ne!(first.label(addr), addr);
            assert_ne!(first.label(addr), first.next().label(addr));
            assert_eq!(without_label(first.label(addr)), addr);
            assert_eq!(without_label(addr), addr);
        }
    }
}
