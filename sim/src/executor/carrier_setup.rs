//! Configures nodes for a [`Carrier`].

use std::net::{Ipv4Addr, SocketAddr};

use super::{Host, NetworkBuilder, World, carrier::Carrier, proxy};

impl Carrier {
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
