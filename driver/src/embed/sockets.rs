//! Presents the program's socket to the transport, which has one socket for each address family.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
};

use bytes::Bytes;

use crate::transport::quic::{QUEUED_MTU_MAX, queue_socket::QueueSocket};

/// The number of datagrams of one address family that can wait for the program to send them.
const SEND_PACKETS: usize = 1_024;

/// A UDP datagram that the program must send.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Packet {
    /// The destination, in the address family of the program's socket.
    pub to: SocketAddr,
    /// The payload.
    pub data: Bytes,
}

/// The queues behind the program's socket: two if it is dual-stack, or else one.
pub(super) struct Sockets {
    pub(super) local_addr: SocketAddr,
    pub(super) queues: Vec<Arc<QueueSocket>>,
    /// True if the node has no credentials, so that it must not answer other hosts.
    pub(super) is_private: AtomicBool,
}

impl Sockets {
    pub(super) fn new(local_addr: SocketAddr) -> Self {
        let is_dual_stack = local_addr.ip() == Ipv6Addr::UNSPECIFIED;
        let ipv4 = is_dual_stack.then(|| (Ipv4Addr::UNSPECIFIED, local_addr.port()).into());
        let addrs = ipv4.into_iter().chain([unmapped(local_addr)]);
        let queues = addrs.map(|addr| Arc::new(QueueSocket::new(addr, SEND_PACKETS))).collect();
        Self { local_addr, queues, is_private: AtomicBool::new(false) }
    }

    pub(super) fn deliver(&self, from: SocketAddr, datagram: &[u8]) {
        let from = unmapped(from);
        let queue = self.queues.iter().find(|queue| queue.addr().is_ipv4() == from.is_ipv4());
        if let Some(queue) = queue
            && datagram.len() <= usize::from(QUEUED_MTU_MAX)
            && (from.ip().is_loopback() || !self.is_private.load(SeqCst))
        {
            queue.deliver(from, Bytes::copy_from_slice(datagram));
        }
    }

    pub(super) fn take_sent(&self) -> Option<Packet> {
        let (mut to, data) = self.queues.iter().find_map(|queue| queue.take_sent())?;
        if let IpAddr::V4(ip) = to.ip()
            && self.local_addr.is_ipv6()
        {
            to.set_ip(ip.to_ipv6_mapped().into());
        }
        Some(Packet { to, data })
    }

    pub(super) fn has_sent(&self) -> bool {
        self.queues.iter().any(|queue| queue.has_sent())
    }
}

/// Converts an IPv4-mapped address to IPv4. Other IPv6 addresses keep their scope.
fn unmapped(mut addr: SocketAddr) -> SocketAddr {
    addr.set_ip(addr.ip().to_canonical());
    addr
}
