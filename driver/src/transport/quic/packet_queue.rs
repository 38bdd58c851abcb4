//! The receive queue of a socket that exists only in memory.

use std::{
    collections::VecDeque,
    io::IoSliceMut,
    net::{IpAddr, SocketAddr},
    task::{Context, Poll, Waker},
};

use bytes::Bytes;
use quinn::udp::RecvMeta;

/// The packets that have arrived at a socket, and the task that reads them.
#[derive(Debug)]
pub struct PacketQueue {
    packets: VecDeque<Arrival>,
    limit: usize,
    reader: Option<Waker>,
}

impl PacketQueue {
    /// Creates a queue for `limit` packets. Like a UDP socket, it drops further ones.
    #[must_use]
    pub const fn new(limit: usize) -> Self {
        Self { packets: VecDeque::new(), limit, reader: None }
    }

    /// Queues a packet. `to` is the local address at which it arrived, if that is known. Returns
    /// the waiting reader, which the caller wakes once it holds no lock.
    #[must_use]
    pub fn push(&mut self, from: SocketAddr, to: Option<IpAddr>, data: Bytes) -> Option<Waker> {
        if self.packets.len() < self.limit {
            self.packets.push_back(Arrival { from, to, data });
        }
        self.reader.take()
    }

    /// Moves packets into the buffers, and returns their number. One that does not fit is truncated.
    pub fn poll_recv(
        &mut self,
        cx: &Context<'_>,
        bufs: &mut [IoSliceMut<'_>],
        metas: &mut [RecvMeta],
    ) -> Poll<usize> {
        let count = self.packets.len().min(bufs.len());
        if count == 0 {
            self.reader = Some(cx.waker().clone());
            return Poll::Pending;
        }
        for ((packet, buf), meta) in self.packets.drain(..count).zip(bufs).zip(metas) {
            let len = packet.data.len().min(buf.len());
            buf[..len].copy_from_slice(&packet.data[..len]);
            *meta = RecvMeta::default();
            meta.addr = packet.from;
            meta.dst_ip = packet.to;
            meta.len = len;
            meta.stride = len;
        }
        Poll::Ready(count)
    }
}

#[derive(Debug)]
struct Arrival {
    from: SocketAddr,
    to: Option<IpAddr>,
    data: Bytes,
}
