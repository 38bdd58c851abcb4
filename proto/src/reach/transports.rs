//! The order in which a dial tries UDP and TCP.

use alloc::vec::Vec;

/// The transports that a dial uses, and their order (TCP-03).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transports {
    /// TCP is tried when UDP has failed or had its head start.
    UdpFirst,
    /// UDP is tried when TCP has failed or had its head start.
    TcpFirst,
    /// UDP is not tried.
    TcpOnly,
    /// Like `TcpFirst`, but UDP is tried only at addresses of this host from its address books
    /// (TCP-26).
    TcpOrHost,
}

impl Transports {
    /// Returns the addresses that are tried first, and those to fall back to.
    #[must_use]
    pub fn order<A>(self, udp: Vec<A>, tcp: Vec<A>) -> (Vec<A>, Vec<A>) {
        match self {
            Self::TcpOnly => (tcp, Vec::new()),
            Self::TcpFirst | Self::TcpOrHost if !tcp.is_empty() => (tcp, udp),
            Self::TcpFirst | Self::TcpOrHost | Self::UdpFirst => (udp, tcp),
        }
    }
}
