//! The table of transports over which a test can run unchanged.

use std::net::{Ipv4Addr, SocketAddr};

use super::{Host, NetworkBuilder, World, proxy};

/// What carries the links of the nodes that [`Host::network`] configures. Peers are given the same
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

    pub(super) fn configure(self, host: &Host, builder: NetworkBuilder) -> NetworkBuilder {
        let public = host.addr();
        match self {
            Self::Udp => builder,
            Self::TcpOnly => builder.with_tcp_only(true).with_tcp_address(public),
            Self::TcpProxy => {
                let private = SocketAddr::new(Ipv4Addr::LOCALHOST.into(), public.port() + 1);
                proxy::spawn_sidecar(host, public, private);
                builder.with_tcp_only(true).with_tcp_address(private).with_external_tcp_addr(public)
            }
        }
    }
}

impl World {
    /// Selects the carrier of the nodes that start from now on. They must
    /// [use QUIC](Self::speak_quic).
    #[doc(hidden)]
    pub fn use_carrier(&mut self, carrier: Carrier) {
        self.kernel().with(|state| state.tcp.carrier = carrier);
    }
}
