//! The settings of a node's sockets, advertised addresses, relays and connections.

use std::net::SocketAddr;

use mosaik_proto::{internal::address::Address, reach::RelayMode};

use super::{Launch, NetworkBuilder};
use crate::{network::addresses::Addresses, shared::one_or_many::OneOrMany};

impl<L: Launch> NetworkBuilder<L> {
    /// Sets one or more local addresses to bind, replacing earlier ones. Default: a free port on
    /// all interfaces, or on loopback if the node has [no credentials](Self::with_open_access).
    ///
    /// With only loopback addresses, the node connects to no other host, not even through a relay,
    /// and uses no mDNS, port mapping or public DHT. A [TCP address](Self::with_tcp_address), an
    /// [external address](Self::with_external_addr) or a `tcp://` seed beyond loopback lifts that.
    pub fn with_addresses<V>(mut self, addrs: impl Addresses<V>) -> Self {
        self.config.set_addrs(addrs.into_addresses());
        self
    }

    /// Sets the addresses to bind by default. A node without credentials takes only their port.
    #[doc(hidden)]
    pub fn with_default_addresses<V>(mut self, addrs: impl Addresses<V>) -> Self {
        self.config.addrs = addrs.into_addresses();
        self
    }

    /// Also accepts TCP connections at this local address. May be called again to add more.
    ///
    /// Links still prefer UDP. The address takes their [bulk data](Self::with_bulk_over_tcp) in both
    /// directions, so with the same port as for UDP, a firewall has to admit only that number. Peers
    /// also dial it when UDP gets no response; as a [seed](Self::with_bootstrap) it is written
    /// `tcp://host:port`. It replaces the default of [`with_env`](Self::with_env).
    pub fn with_tcp_address(mut self, addr: SocketAddr) -> Self {
        self.config.reach.tcp.insert(addr);
        self
    }

    /// Sets whether the node has the default TCP addresses of [`with_env`](Self::with_env).
    #[doc(hidden)]
    pub fn with_default_tcp(mut self, enabled: bool) -> Self {
        self.config.has_default_tcp = enabled;
        self
    }

    /// Sets whether the node's links to other hosts use only TCP, for networks in which UDP is
    /// unwanted or unreliable. Default: `false`.
    ///
    /// Such a node advertises no UDP address, and ignores UDP packets from other hosts. It dials its
    /// seeds, and the addresses that are passed to `dial` or `sync_with`, over TCP. It uses neither
    /// mDNS nor port mapping. It reaches the peers that
    /// [accept TCP](Self::with_tcp_address) directly. Others dial it if it accepts TCP itself, or
    /// else use a relay.
    pub fn with_tcp_only(mut self, enabled: bool) -> Self {
        self.config.reach.tcp_only = enabled;
        self
    }

    /// Adds addresses that the node advertises in addition to those of its interfaces, such as the
    /// address of a router or container host that forwards packets to it.
    pub fn with_announced_addresses<V>(mut self, addrs: impl OneOrMany<SocketAddr, V>) -> Self {
        self.config.reach.external.extend(addrs.into_items().map(Address::Udp));
        self
    }

    /// Adds an address at which peers can reach the node although no local interface has it, such
    /// as a forwarded port or the public address of a cloud VM.
    ///
    /// The address is advertised from the start, and a peer verifies it
    /// ([`Network::reachability`](crate::network::Network::reachability)). This is
    /// [`with_announced_addresses`](Self::with_announced_addresses) for a single address.
    pub fn with_external_addr(mut self, addr: SocketAddr) -> Self {
        self.config.reach.external.insert(Address::Udp(addr));
        self
    }

    /// Adds an address that is forwarded to the node's [TCP address](Self::with_tcp_address), such
    /// as a published port of a container. The node must listen on TCP.
    ///
    /// Without one, a node that has the same port for UDP and TCP advertises its
    /// [external addresses](Self::with_external_addr) for both.
    pub fn with_external_tcp_addr(mut self, addr: SocketAddr) -> Self {
        self.config.reach.external.insert(Address::Tcp(addr));
        self
    }

    /// Sets the node's role in NAT hole punching and relaying. Default: [`RelayMode::Auto`].
    pub fn with_relay_mode(mut self, mode: RelayMode) -> Self {
        self.config.reach.mode = mode;
        self
    }

    /// Limits the total bytes per second that the node relays for other peers. With zero it only
    /// helps them with hole punching. Default: 16 MiB per second.
    pub fn with_relay_rate(mut self, bytes_per_second: u64) -> Self {
        self.config.reach.relay_rate = bytes_per_second;
        self
    }

    /// Sets whether the node asks its gateway to forward a port, by PCP or NAT-PMP, and by UPnP
    /// with the `upnp` feature. With `true` it asks from the start, and with `false` never.
    ///
    /// By default it asks only if it has a [secret](Self::with_secret) or [requires
    /// tickets](Self::require_ticket), once peers have found it unreachable behind a NAT, and
    /// unless it has an external address or [custom address books](Self::with_books).
    ///
    /// The environment variable `MOSAIK_PORT_MAPPING=on` changes the default to `true`, and `off`
    /// disables port mapping for all nodes.
    pub fn with_port_mapping(mut self, wanted: bool) -> Self {
        self.config.peer_sources.port_mapping = Some(wanted);
        self
    }

    /// Sets the congestion control for data that this node sends to other hosts. Default:
    /// [`CongestionControl::Adaptive`](crate::quic::CongestionControl::Adaptive).
    pub fn with_congestion_control(
        mut self,
        algorithm: crate::transport::quic::CongestionControl,
    ) -> Self {
        self.config.congestion_control = algorithm;
        self
    }

    /// Sets whether bulk data to and from hosts on the LAN moves to an encrypted TCP connection
    /// while that is faster. Default: `true`. With `false`, the node neither listens nor connects
    /// for it.
    ///
    /// The connection goes to the [TCP address](Self::with_tcp_address) of either node, or else to an
    /// ephemeral port of the sender.
    pub fn with_bulk_over_tcp(mut self, enabled: bool) -> Self {
        self.config.bulk_over_tcp = enabled;
        self
    }

    /// Sets the rustls provider that encrypts this node's connections. Default: *ring*.
    ///
    /// Pass `rustls::crypto::aws_lc_rs::default_provider()` for a post-quantum key exchange. The
    /// provider must support Ed25519 and `TLS13_AES_128_GCM_SHA256`, or `build` fails. To connect
    /// to nodes with the default provider it must also offer X25519.
    pub fn with_crypto_provider(mut self, provider: rustls::crypto::CryptoProvider) -> Self {
        self.config.crypto_provider = Some(provider.into());
        self
    }
}
