//! The table of transports over which a test can run unchanged.

/// What carries the links of the nodes that [`Host::network`](super::Host::network) configures. Peers are given the same
/// addresses in each case.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Carrier {
    /// The default settings.
    #[default]
    Udp,
    /// Each node uses only TCP, and listens at its host's address.
    TcpOnly,
    /// Each node uses only TCP, and listens on loopback. A proxy forwards its host's address there,
    /// and so hides the addresses of peers.
    TcpProxy,
}

impl Carrier {
    /// All carriers.
    pub const ALL: [Self; 3] = [Self::Udp, Self::TcpOnly, Self::TcpProxy];
}
