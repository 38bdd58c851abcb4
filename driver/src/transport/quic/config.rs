//! The transport's constants, and the quinn configuration built from them.

use std::{io, sync::Arc, time::Duration};

use mosaik_proto::{crypto::SecretKey, limits, reach::race};
use quinn::{
    ClientConfig, EndpointConfig, MtuDiscoveryConfig, ServerConfig, TransportConfig, VarInt,
    congestion::{ControllerFactory, CubicConfig},
    crypto::rustls::{QuicClientConfig, QuicServerConfig},
};
use rustls::crypto::CryptoProvider;

use super::{
    CongestionControl,
    catch_up::CatchUpFactory,
    connection_ids::RandomIds,
    crypto,
    mtu::{ETHERNET_MTU, JUMBO_MTU, OVERLAY_MTU, POLLED_MTU_MAX, PathKind, host_mtu},
    tls,
};

/// The idle time after which a keep-alive packet is sent. Three intervals fit into [`IDLE_MAX`], so
/// a link survives two consecutive lost packets.
pub const KEEP_ALIVE: Duration = limits::PING_INTERVAL;

/// The idle timeout: a link that receives nothing for this long is closed. It is short so that a
/// killed process is detected within seconds. Discovery's failure detector relies on open links.
pub const IDLE_MAX: Duration = limits::LINK_TIMEOUT;

/// The idle timeout that the default transport offers in the handshake, where the lower offer wins.
/// QUIC's timers are fixed from then on, so the transport pings and times out links itself.
pub(super) const IDLE_OFFERED: Duration = Duration::from_secs(60);

/// The round-trip time assumed before the first measurement. The first retransmission follows after
/// three times this value: 0.2 s, instead of 1 s with quinn's default of 333 ms. At 5 % packet
/// loss, that lets a node join in one second instead of three.
pub const INITIAL_RTT: Duration = Duration::from_millis(70);

/// The number of later packets whose acknowledgement marks a packet as lost, between hosts. quinn's
/// default of 3 does not adapt, so a path that reorders packets would count as lossy (TCP-24).
const REORDERED_PACKETS: u32 = 64;
/// The round trips after which a packet that was overtaken is lost, as in TCP's RACK (RFC 8985).
const REORDERED_ROUND_TRIPS: f32 = 1.25;

/// Whether links run MTU discovery when the MTU of their route is below 1,400 bytes.
///
/// It is off because a search costs 12 kB per link, and most links carry only a few small frames.
/// On Ethernet and its overlays, a link probes only one size. It runs a full search only on routes
/// with a larger MTU.
pub const MTU_DISCOVERY: bool = false;

/// The minimum MTU that QUIC requires of every path.
pub(super) const MTU_MIN: u16 = 1_200;

/// The delay before a link that fell back to small packets restarts MTU discovery. A full socket
/// buffer can be mistaken for a reduced path MTU.
const MTU_SEARCH_COOLDOWN: Duration = Duration::from_secs(5);

/// The initial congestion window, in packets, between addresses of the same host.
const INITIAL_PACKETS: u64 = 4;

/// The receive window of one channel. Every channel is read at once, so only the link's window is
/// meant to limit it.
const CHANNEL_WINDOW: u32 = 1 << 29;

/// The receive window of a link, over all its channels. Only data behind a lost packet stays in
/// it. The default transport grows it on paths that need more, within the memory budget.
pub const LINK_WINDOW: u32 = 16 * 1024 * 1024;

/// The receive window of a link before the node admits it. It holds the hello message and the data
/// sent right after it. Unadmitted peers can use at most this much memory per handshake permit.
pub(crate) const STRANGER_WINDOW: u32 = 192 * 1024;

/// The number of channels that a peer may open before the node admits the link.
pub(crate) const STRANGER_CHANNELS: u32 = 16;

/// The number of channels that a peer may open once it is admitted. The limit doubles when more
/// than half are in use, up to [`CHANNELS_PER_LINK`](limits::CHANNELS_PER_LINK).
pub(crate) const LINK_CHANNELS: u32 = 32;

/// The most unacknowledged bytes that a link holds on a short path. On longer ones, the window is
/// sized to the path.
pub const SEND_WINDOW: u64 = 1024 * 1024;

/// The size requested for a socket's send and receive buffers. The OS may grant less.
pub const SOCKET_BUFFER: usize = 2 * 1024 * 1024;

/// The bytes buffered for a connection attempt until it is accepted or refused.
pub(crate) const INCOMING_BUFFER: u64 = 16 * 1024;

/// The timeout for a whole dial, across all addresses of the peer.
pub const DIAL_TIMEOUT: Duration = race::TIMEOUT;

/// The delay before a dial also tries the peer's next address.
pub const DIAL_STAGGER: Duration = race::STAGGER;

/// The part of a node's configuration that concerns the default transport.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(crate) congestion: CongestionControl,
    pub(crate) provider: Option<Arc<CryptoProvider>>,
    pub(crate) memory_budget: u64,
}

impl Default for Settings {
    fn default() -> Self {
        let congestion = CongestionControl::default();
        Self { congestion, provider: None, memory_budget: limits::MEMORY_BUDGET }
    }
}

/// The QUIC parameters that depend on the node and its host.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Profile<'a> {
    provider: Option<&'a CryptoProvider>,
    /// The MTU between addresses of this host, or `None` to ask the OS.
    pub(super) host_mtu: Option<u16>,
    /// True if the program decides when the node runs.
    pub(super) catches_up: bool,
    congestion: CongestionControl,
}

impl<'a> Profile<'a> {
    pub(crate) const fn new(
        congestion: CongestionControl,
        provider: Option<&'a CryptoProvider>,
    ) -> Self {
        Self { provider, host_mtu: None, catches_up: false, congestion }
    }

    fn controllers(self) -> Arc<dyn ControllerFactory + Send + Sync> {
        let factory = self.congestion.factory();
        if self.catches_up { Arc::new(CatchUpFactory(factory)) } else { factory }
    }
}

/// One QUIC configuration for each kind of network path.
#[derive(Clone, Debug)]
pub(crate) struct PerPath<C> {
    host: C,
    jumbo: C,
    ethernet: C,
    overlay: C,
    pub(super) other: C,
    pub(super) tunnel: C,
    pub(super) tcp: C,
}

impl<C> PerPath<C> {
    fn new(profile: Profile<'_>, make: impl Fn(Arc<TransportConfig>) -> C) -> Self {
        let of = |path_kind| make(Arc::new(transport(path_kind, profile)));
        Self {
            host: of(PathKind::Host),
            jumbo: of(PathKind::Jumbo),
            ethernet: of(PathKind::Ethernet),
            overlay: of(PathKind::Overlay),
            other: of(PathKind::Other),
            tunnel: make(tunnel(profile)),
            tcp: make(tcp(profile)),
        }
    }

    /// Returns the configuration for a kind of path.
    pub(super) const fn on(&self, path_kind: PathKind) -> &C {
        match path_kind {
            PathKind::Host => &self.host,
            PathKind::Jumbo => &self.jumbo,
            PathKind::Ethernet => &self.ethernet,
            PathKind::Overlay => &self.overlay,
            PathKind::Other => &self.other,
        }
    }
}

/// Builds the endpoint configuration. Its stateless reset key is random and not persisted.
pub(super) fn endpoint(mtu_max: u16) -> EndpointConfig {
    let mut config = EndpointConfig::default();
    config.cid_generator(|| Box::new(RandomIds));
    config.max_udp_payload_size(mtu_max).expect("the MTU is at least QUIC's minimum");
    config
}

/// Builds the configurations for outgoing connections.
pub(crate) fn client(key: &SecretKey, profile: Profile<'_>) -> io::Result<PerPath<ClientConfig>> {
    let tls = crypto::provider(profile.provider).and_then(|provider| tls::client(key, provider));
    let tls = tls.map_err(io::Error::other)?;
    let crypto = Arc::new(QuicClientConfig::try_from(tls).map_err(io::Error::other)?);
    Ok(PerPath::new(profile, |transport| {
        let mut config = ClientConfig::new(crypto.clone());
        config.transport_config(transport);
        config
    }))
}

/// Builds the configurations for incoming connections.
pub(super) fn server(
    key: &SecretKey,
    profile: Profile<'_>,
) -> io::Result<PerPath<Arc<ServerConfig>>> {
    let tls = crypto::provider(profile.provider).and_then(|provider| tls::server(key, provider));
    let tls = tls.map_err(io::Error::other)?;
    let crypto = QuicServerConfig::try_from(tls).map_err(io::Error::other)?;
    let mut config = ServerConfig::with_crypto(Arc::new(crypto));
    config
        .max_incoming(2 * limits::HANDSHAKES)
        .incoming_buffer_size(INCOMING_BUFFER)
        .incoming_buffer_size_total(INCOMING_BUFFER * limits::HANDSHAKES as u64);
    Ok(PerPath::new(profile, |transport| {
        let mut config = config.clone();
        config.transport_config(transport);
        Arc::new(config)
    }))
}

fn transport(path_kind: PathKind, profile: Profile<'_>) -> TransportConfig {
    let mut config = TransportConfig::default();
    config
        .max_concurrent_bidi_streams(VarInt::from_u32(STRANGER_CHANNELS))
        .max_concurrent_uni_streams(VarInt::from_u32(0))
        .datagram_receive_buffer_size(None)
        .stream_receive_window(VarInt::from_u32(CHANNEL_WINDOW))
        .congestion_controller_factory(profile.controllers())
        .receive_window(VarInt::from_u32(STRANGER_WINDOW))
        .send_window(SEND_WINDOW)
        .max_idle_timeout(Some(VarInt::from_u32(IDLE_OFFERED.as_millis() as u32).into()))
        .initial_rtt(INITIAL_RTT);
    if path_kind != PathKind::Host {
        config.packet_threshold(REORDERED_PACKETS).time_threshold(REORDERED_ROUND_TRIPS);
    }
    let mut search = MtuDiscoveryConfig::default();
    search.black_hole_cooldown(MTU_SEARCH_COOLDOWN);
    match path_kind {
        PathKind::Host => {
            let mtu = profile.host_mtu.unwrap_or_else(host_mtu).clamp(MTU_MIN, POLLED_MTU_MAX);
            // quinn's initial window assumes small packets and would not fit one of this size.
            let mut cubic = CubicConfig::default();
            cubic.initial_window(INITIAL_PACKETS * u64::from(mtu));
            config.initial_mtu(mtu).congestion_controller_factory(Arc::new(cubic));
            search.upper_bound(mtu)
        }
        PathKind::Jumbo => search.upper_bound(JUMBO_MTU),
        PathKind::Overlay => search.upper_bound(OVERLAY_MTU).minimum_change(OVERLAY_MTU - MTU_MIN),
        PathKind::Ethernet | PathKind::Other => {
            search.upper_bound(ETHERNET_MTU).minimum_change(ETHERNET_MTU - MTU_MIN)
        }
    };
    config.mtu_discovery_config((path_kind != PathKind::Other || MTU_DISCOVERY).then_some(search));
    config
}

/// Builds the configuration for connections inside a relay tunnel. Packets are large, and timeouts
/// are long because a tunnel closes with the links that carry it (REACH-12).
fn tunnel(profile: Profile<'_>) -> Arc<TransportConfig> {
    // The outer links repair loss, and their retransmissions would look like queueing delay.
    let congestion = CongestionControl::Cubic;
    let mut config = transport(PathKind::Other, Profile { congestion, ..profile });
    config
        .initial_mtu(limits::TUNNEL_PACKET as u16)
        // A late packet is queued in a channel, not lost. Retransmitting it early would only
        // lengthen the queue.
        .initial_rtt(4 * INITIAL_RTT)
        .keep_alive_interval(Some(2 * IDLE_MAX))
        .max_idle_timeout(Some(VarInt::from_u32(4 * IDLE_MAX.as_millis() as u32).into()));
    Arc::new(config)
}

/// Builds the configuration for connections whose packets TCP carries.
fn tcp(profile: Profile<'_>) -> Arc<TransportConfig> {
    let mut config = transport(PathKind::Other, profile);
    // A broken TCP connection loses only large packets, which looks like a reduced MTU.
    let mut search = MtuDiscoveryConfig::default();
    search.upper_bound(limits::TCP_PACKET).black_hole_cooldown(MTU_SEARCH_COOLDOWN);
    config.initial_mtu(limits::TCP_PACKET).mtu_discovery_config(Some(search));
    Arc::new(config)
}
