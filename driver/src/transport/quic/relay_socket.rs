//! A virtual UDP socket that carries QUIC end to end through relay tunnels.
//!
//! A tunnel's address is its id within the IPv6 discard prefix (RFC 6666), so no lookup table is
//! needed.

use std::{
    io,
    net::{IpAddr, Ipv6Addr, SocketAddr},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use bytes::Bytes;
use mosaik_proto::{ids::ChannelId, limits};
use quinn::UdpPoller;

use super::queue_socket::QueueSocket;

/// The prefix of tunnel addresses, `100::/64`.
const PREFIX: u128 = 0x0100 << 48;

/// The address of a tunnel.
pub(super) fn addr(tunnel: ChannelId) -> SocketAddr {
    (Ipv6Addr::from_bits(PREFIX << 64 | u128::from(tunnel.0)), 1).into()
}

/// Returns the tunnel id if `ip` is a tunnel address.
pub(super) fn at(ip: IpAddr) -> Option<ChannelId> {
    let IpAddr::V6(ip) = ip else { return None };
    (ip.to_bits() >> 64 == PREFIX).then(|| ChannelId(ip.to_bits() as u64))
}

/// The virtual socket that all tunnels of a node share.
#[derive(Debug)]
pub(super) struct Tunnels(pub(super) Arc<QueueSocket>);

impl Tunnels {
    pub(super) fn new() -> Self {
        // Every flush empties the socket, and a full tunnel must not block the others.
        Self(Arc::new(QueueSocket::new(addr(ChannelId(u64::MAX)), usize::MAX)))
    }

    /// Queues a packet that arrived through a tunnel for QUIC to receive.
    pub(super) fn deliver(&self, tunnel: ChannelId, packet: Bytes) {
        self.0.deliver(addr(tunnel), packet);
    }

    /// Takes the packets that QUIC sent.
    pub(super) fn take_sent(&self) -> impl Iterator<Item = (ChannelId, Bytes)> {
        std::iter::from_fn(|| self.0.take_sent())
            .filter(|(_, packet)| packet.len() <= limits::TUNNEL_PACKET as usize)
            .filter_map(|(to, packet)| Some((at(to.ip())?, packet)))
    }
}

/// A poller that is always writable. A virtual socket drops the packets of a full tunnel or
/// connection, so that the others can still send.
#[derive(Debug)]
pub(super) struct Writable;

impl UdpPoller for Writable {
    fn poll_writable(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
