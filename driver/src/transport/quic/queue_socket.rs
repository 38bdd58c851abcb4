//! A UDP socket that is made of two queues. Its owner moves the packets.

use std::{
    collections::VecDeque,
    io::{self, IoSliceMut},
    net::SocketAddr,
    pin::Pin,
    sync::{Arc, Mutex},
    task::{Context, Poll, Waker},
};

use bytes::Bytes;
use quinn::{
    AsyncUdpSocket, UdpPoller,
    udp::{RecvMeta, Transmit},
};

use super::packet_queue::PacketQueue;
use crate::sync::watch::lock;

/// The maximum number of received packets that wait for QUIC. Further packets are dropped.
pub(crate) const RECEIVE_PACKETS: usize = 4_096;

/// A socket whose owner delivers the packets that arrive, and takes those that QUIC sends.
#[derive(Debug)]
pub(crate) struct QueueSocket {
    addr: SocketAddr,
    arrived: Mutex<PacketQueue>,
    outgoing: Mutex<Outgoing>,
    send_limit: usize,
}

impl QueueSocket {
    /// Creates a socket that is not writable while `send_limit` packets have not been taken.
    pub(crate) fn new(addr: SocketAddr, send_limit: usize) -> Self {
        let arrived = Mutex::new(PacketQueue::new(RECEIVE_PACKETS));
        Self { addr, arrived, outgoing: Mutex::default(), send_limit }
    }

    pub(crate) const fn addr(&self) -> SocketAddr {
        self.addr
    }

    /// Queues a packet for QUIC to receive.
    pub(crate) fn deliver(&self, from: SocketAddr, data: Bytes) {
        let reader = lock(&self.arrived).push(from, None, data);
        if let Some(reader) = reader {
            reader.wake();
        }
    }

    /// Takes the oldest packet that QUIC sent, with its destination.
    pub(crate) fn take_sent(&self) -> Option<(SocketAddr, Bytes)> {
        let mut outgoing = lock(&self.outgoing);
        let packet = outgoing.packets.pop_front();
        let writer = outgoing.writer.take();
        drop(outgoing);
        if let Some(writer) = writer {
            writer.wake();
        }
        packet
    }

    /// Returns true if [`take_sent`](Self::take_sent) has a packet.
    pub(crate) fn has_sent(&self) -> bool {
        !lock(&self.outgoing).packets.is_empty()
    }
}

impl AsyncUdpSocket for QueueSocket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(RoomPoller(self))
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        let mut outgoing = lock(&self.outgoing);
        (outgoing.packets.len() < self.send_limit).ok_or(io::ErrorKind::WouldBlock)?;
        let data = Bytes::copy_from_slice(transmit.contents);
        outgoing.packets.push_back((transmit.destination, data));
        Ok(())
    }

    fn poll_recv(
        &self,
        cx: &mut Context<'_>,
        bufs: &mut [IoSliceMut<'_>],
        metas: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        lock(&self.arrived).poll_recv(cx, bufs, metas).map(Ok)
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.addr)
    }
}

#[derive(Debug, Default)]
struct Outgoing {
    packets: VecDeque<(SocketAddr, Bytes)>,
    /// The task that waits for room.
    writer: Option<Waker>,
}

/// Polls for room in a socket's queue of outgoing packets.
#[derive(Debug)]
struct RoomPoller(Arc<QueueSocket>);

impl UdpPoller for RoomPoller {
    fn poll_writable(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut outgoing = lock(&self.0.outgoing);
        if outgoing.packets.len() < self.0.send_limit {
            return Poll::Ready(Ok(()));
        }
        outgoing.writer = Some(cx.waker().clone());
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ADDR: SocketAddr =
        SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 1);

    #[test]
    fn packets_beyond_the_receive_limit_are_dropped() {
        let socket = QueueSocket::new(ADDR, 1);
        for _ in 0..RECEIVE_PACKETS + 10 {
            socket.deliver(ADDR, Bytes::from_static(b"packet"));
        }
        let mut cx = Context::from_waker(Waker::noop());
        let mut buffer = [0; 4];
        let mut bufs = [IoSliceMut::new(&mut buffer)];
        let mut received = 0;
        while socket.poll_recv(&mut cx, &mut bufs, &mut [RecvMeta::default()]).is_ready() {
            received += 1;
        }
        assert_eq!(received, RECEIVE_PACKETS);
        assert_eq!(&buffer, b"pack");
    }

    #[test]
    fn a_full_socket_is_writable_again_when_a_packet_is_taken() {
        let socket = Arc::new(QueueSocket::new(ADDR, 1));
        let transmit = Transmit {
            destination: ADDR,
            ecn: None,
            contents: b"packet",
            segment_size: None,
            src_ip: None,
        };
        socket.try_send(&transmit).unwrap();
        assert_eq!(socket.try_send(&transmit).unwrap_err().kind(), io::ErrorKind::WouldBlock);

        let ready = crate::runtime::ready_queue::Ready::default();
        let waker = ready.waker(crate::runtime::ready_queue::TaskId(0)).waker();
        let mut cx = Context::from_waker(&waker);
        let mut poller = Arc::clone(&socket).create_io_poller();
        assert!(poller.as_mut().poll_writable(&mut cx).is_pending());
        assert!(ready.take(|_| 0).is_none());
        assert_eq!(socket.take_sent(), Some((ADDR, Bytes::from_static(b"packet"))));
        assert!(ready.take(|_| 0).is_some(), "the writer is woken");
        assert!(poller.as_mut().poll_writable(&mut cx).is_ready());
    }
}
