//! The constants of the transport, each with its reason, and the quinn configuration made of them.

use std::{io, net::IpAddr, sync::Arc, time::Duration};

use mosaik_proto::{crypto::SecretKey, limits};
use quinn::{
    ClientConfig, EndpointConfig, MtuDiscoveryConfig, ServerConfig, TransportConfig, VarInt,
    congestion::CubicConfig,
    crypto::rustls::{QuicClientConfig, QuicServerConfig},
};

use super::{
    ids::RandomIds,
    packets::{ETHERNET_MTU, JUMBO_MTU, MTU_MAX, Way, Ways, host_mtu},
    tls,
};

/// Silence after which a packet is sent to keep a link alive. Three of them fit into
/// [`IDLE_MAX`], so two lost packets in a row do not end a link.
pub const KEEP_ALIVE: Duration = Duration::from_millis(1_500);

/// Silence after which a link is down. A killed process sends nothing, and its death has to be
/// noticed within seconds; discovery's own detector relies on links that still stand.
pub const IDLE_MAX: Duration = Duration::from_secs(5);

/// The round-trip time assumed before the first measurement. The first retransmission comes after
/// three times this: 0.2 s instead of 1 s with quinn's 333 ms, which under 5 % loss is the
/// difference between joining in one second and in three.
pub const INITIAL_RTT: Duration = Duration::from_millis(70);

/// Whether links search for a larger MTU than the 1,200 bytes with which QUIC starts, on ordinary networks.
///
/// Off: a search costs 12 kB per link, and most links carry a few small frames. Behind an interface of Ethernet a link tries
/// the one size that Ethernet takes; it searches only where the interface takes more.
pub const MTU_DISCOVERY: bool = false;

/// The MTU of a [`QuicTransport`](super::QuicTransport) between addresses of one host, where it needs no search. Should an
/// interface take less, quinn notices the loss and goes on with 1,200 bytes.
pub const LOOPBACK_MTU: u16 = MTU_MAX;

/// The MTU that QUIC demands of every path.
const MTU_MIN: u16 = 1_200;

/// Time after which a link that fell back to small packets tries larger ones again: a full socket buffer can look like a path
/// that has shrunk.
const SEARCH_AGAIN: Duration = Duration::from_secs(5);

/// Packets of the first congestion window between addresses of one host.
const INITIAL_PACKETS: u64 = 4;

/// Bytes that the other end may send ahead on one channel: 100 Mbit/s at 100 ms.
pub const CHANNEL_WINDOW: u32 = 1_280 * 1024;

/// Bytes that the other end may send ahead on all channels of a link together. Channels are read
/// without pause (flow control between applications is a matter of the cores), so it is never full
/// for long; it bounds what a link can make us hold.
pub const LINK_WINDOW: u32 = 16 * 1024 * 1024;

/// Bytes that the other end may send ahead on all channels before the node admitted the link: a
/// hello, and what may follow right behind it. All strangers together can make us hold this times
/// the handshakes.
pub const STRANGER_WINDOW: u32 = 192 * 1024;

/// Channels that the other end may open before the node admitted the link.
pub const STRANGER_CHANNELS: u32 = 16;

/// Channels that the other end may open once it is admitted; more when it uses half of them, up to
/// [`CHANNELS_PER_LINK`](limits::CHANNELS_PER_LINK).
pub const LINK_CHANNELS: u32 = 32;

/// Bytes of ours that are sent and not acknowledged, per link. A larger window makes small writes
/// slow.
pub const SEND_WINDOW: u64 = 1024 * 1024;

/// Bytes that we ask of the system for a socket's buffers. It may give less.
pub const SOCKET_BUFFER: usize = 2 * 1024 * 1024;

/// Bytes kept of a connection attempt that waits for our decision; a first flight is one packet.
pub const INCOMING_BUFFER: u64 = 16 * 1024;

/// Time for a dial, over all addresses of the peer.
pub const DIAL_TIMEOUT: Duration = Duration::from_secs(5);

/// Wait before the next address is tried beside those in progress.
pub const DIAL_STAGGER: Duration = Duration::from_millis(100);

/// Interval at which an urgent dial starts another handshake. QUIC doubles the pause between
/// retransmissions; with this, no pause is longer than 0.9 s.
pub(super) const DIAL_RESTART: Duration = Duration::from_secs(2);

/// Addresses of an urgent dial at which handshakes are restarted.
pub(super) const DIAL_RESTART_ADDRS: usize = 4;

/// A configuration for each way that packets may take.
#[derive(Clone, Debug)]
pub(super) struct ByWay<C> {
    host: C,
    jumbo: C,
    ethernet: C,
    pub(super) other: C,
    pub(super) tunnel: C,
    ways: Arc<Ways>,
}

impl<C> ByWay<C> {
    fn new(mtu_max: u16, make: impl Fn(Arc<TransportConfig>) -> C) -> Self {
        let of = |way| make(transport(way, mtu_max));
        let (host, jumbo, other) = (of(Way::Host), of(Way::Jumbo), of(Way::Other));
        Self {
            host,
            jumbo,
            ethernet: of(Way::Ethernet),
            other,
            tunnel: make(tunnel()),
            ways: Arc::default(),
        }
    }

    /// The configuration for a path of which nothing is known but that it may take large packets.
    pub(super) const fn unknown(&self) -> &C {
        &self.jumbo
    }

    /// The configuration for a remote address.
    pub(super) fn of(&self, remote: IpAddr) -> &C {
        self.on(self.ways.to(remote))
    }

    /// The configuration for a way.
    pub(super) const fn on(&self, way: Way) -> &C {
        match way {
            Way::Host => &self.host,
            Way::Jumbo => &self.jumbo,
            Way::Ethernet => &self.ethernet,
            Way::Other => &self.other,
        }
    }
}

/// Limits of the socket level. Tokens and resets are keyed afresh by every process.
pub(super) fn endpoint(mtu_max: u16) -> EndpointConfig {
    let mut config = EndpointConfig::default();
    config.cid_generator(|| Box::new(RandomIds));
    config.max_udp_payload_size(mtu_max).expect("larger than QUIC's least");
    config
}

/// The configuration for connections that we dial.
pub(super) fn client(key: &SecretKey, mtu_max: u16) -> io::Result<ByWay<ClientConfig>> {
    let tls = tls::client(key).map_err(io::Error::other)?;
    let crypto = Arc::new(QuicClientConfig::try_from(tls).map_err(io::Error::other)?);
    Ok(ByWay::new(mtu_max, |transport| {
        let mut config = ClientConfig::new(crypto.clone());
        config.transport_config(transport);
        config
    }))
}

/// The configuration for connections that others dial.
pub(super) fn server(key: &SecretKey, mtu_max: u16) -> io::Result<ByWay<Arc<ServerConfig>>> {
    let tls = tls::server(key).map_err(io::Error::other)?;
    let crypto = QuicServerConfig::try_from(tls).map_err(io::Error::other)?;
    let mut config = ServerConfig::with_crypto(Arc::new(crypto));
    config
        .max_incoming(2 * limits::HANDSHAKES)
        .incoming_buffer_size(INCOMING_BUFFER)
        .incoming_buffer_size_total(INCOMING_BUFFER * limits::HANDSHAKES as u64);
    Ok(ByWay::new(mtu_max, |transport| {
        let mut config = config.clone();
        config.transport_config(transport);
        Arc::new(config)
    }))
}

/// Gives a connection the window of an admitted link.
pub(super) fn widen(connection: &quinn::Connection) {
    connection.set_receive_window(VarInt::from_u32(LINK_WINDOW));
}

fn transport(way: Way, mtu_max: u16) -> Arc<TransportConfig> {
    let mut config = TransportConfig::default();
    config
        .max_concurrent_bidi_streams(VarInt::from_u32(STRANGER_CHANNELS))
        .max_concurrent_uni_streams(VarInt::from_u32(0))
        .datagram_receive_buffer_size(None)
        .stream_receive_window(VarInt::from_u32(CHANNEL_WINDOW))
        .receive_window(VarInt::from_u32(STRANGER_WINDOW))
        .send_window(SEND_WINDOW)
        .keep_alive_interval(Some(KEEP_ALIVE))
        .max_idle_timeout(Some(VarInt::from_u32(IDLE_MAX.as_millis() as u32).into()))
        .initial_rtt(INITIAL_RTT);
    let mut search = MtuDiscoveryConfig::default();
    search.black_hole_cooldown(SEARCH_AGAIN);
    match way {
        Way::Host => {
            let mtu = host_mtu().clamp(MTU_MIN, mtu_max);
            // quinn's first window is made for small packets, and would not let one of these pass.
            let mut cubic = CubicConfig::default();
            cubic.initial_window(INITIAL_PACKETS * u64::from(mtu));
            config.initial_mtu(mtu).congestion_controller_factory(Arc::new(cubic));
            search.upper_bound(mtu)
        }
        Way::Jumbo => search.upper_bound(JUMBO_MTU.min(mtu_max)),
        Way::Ethernet | Way::Other => {
            search.upper_bound(ETHERNET_MTU).minimum_change(ETHERNET_MTU - MTU_MIN)
        }
    };
    config.mtu_discovery_config((way != Way::Other || MTU_DISCOVERY).then_some(search));
    Arc::new(config)
}

/// The configuration inside a tunnel, which takes large packets, and ends with the links that carry it (REACH-12).
fn tunnel() -> Arc<TransportConfig> {
    let mut config = transport(Way::Other, MTU_MIN);
    Arc::get_mut(&mut config)
        .expect("just made")
        .initial_mtu(limits::TUNNEL_PACKET as u16)
        // A late packet waits in a channel and is not lost: repeating it early would only lengthen that queue.
        .initial_rtt(4 * INITIAL_RTT)
        .keep_alive_interval(Some(2 * IDLE_MAX))
        .max_idle_timeout(Some(VarInt::from_u32(4 * IDLE_MAX.as_millis() as u32).into()));
    config
}
