//! A virtual UDP socket that carries QUIC end to end through relay tunnels.
//!
//! A tunnel's address is its id within the IPv6 discard prefix (RFC 6666), so no lookup table is
//! needed.

use std::{
    collections::VecDeque,
    io::{self, IoSliceMut},
    net::{IpAddr, Ipv6Addr, SocketAddr},
    pin::Pin,
    sync::{Arc, Mutex},
    task::{Context, Poll},
};

use bytes::Bytes;
use futures_util::task::AtomicWaker;
use mosaik_proto::{ids::ChannelId, limits};
use quinn::{
    AsyncUdpSocket, UdpPoller,
    udp::{RecvMeta, Transmit},
};

use crate::sync::watch::lock;

/// The prefix of tunnel addresses, `100::/64`.
const PREFIX: u128 = 0x0100 << 48;
/// The maximum number of received packets queued for QUIC. Further packets are dropped.
const PACKETS: usize = 4_096;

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
#[derive(Debug, Default)]
pub(super) struct Tunnels {
    arrived: Mutex<VecDeque<(ChannelId, Bytes)>>,
    /// The packets that QUIC sent during the current flush.
    sent: Mutex<Vec<(ChannelId, Bytes)>>,
    reader: AtomicWaker,
}

impl Tunnels {
    /// Queues a packet that arrived through a tunnel for QUIC to receive.
    pub(super) fn deliver(&self, tunnel: ChannelId, packet: Bytes) {
        let mut arrived = lock(&self.arrived);
        if arrived.len() < PACKETS {
            arrived.push_back((tunnel, packet));
        }
        drop(arrived);
        self.reader.wake();
    }

    /// Takes the packets that QUIC sent.
    pub(super) fn take_sent(&self) -> Vec<(ChannelId, Bytes)> {
        std::mem::take(&mut lock(&self.sent))
    }
}

impl AsyncUdpSocket for Tunnels {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(Writable)
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        let fits = transmit.contents.len() <= limits::TUNNEL_PACKET as usize;
        if let Some(tunnel) = at(transmit.destination.ip()).filter(|_| fits) {
            lock(&self.sent).push((tunnel, Bytes::copy_from_slice(transmit.contents)));
        }
        Ok(())
    }

    fn poll_recv(
        &self,
        cx: &mut Context<'_>,
        bufs: &mut [IoSliceMut<'_>],
        metas: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        self.reader.register(cx.waker());
        let mut arrived = lock(&self.arrived);
        let count = arrived.len().min(bufs.len());
        for (((tunnel, packet), buf), meta) in arrived.drain(..count).zip(bufs).zip(metas) {
            let len = packet.len().min(buf.len());
            buf[..len].copy_from_slice(&packet[..len]);
            *meta = RecvMeta::default();
            (meta.addr, meta.len, meta.stride) = (addr(tunnel), len, len);
        }
        if count == 0 { Poll::Pending } else { Poll::Ready(Ok(count)) }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(addr(ChannelId(u64::MAX)))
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
