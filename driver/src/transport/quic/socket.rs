//! Binds UDP sockets, and wraps them so that transient errors do not close connections.

use std::{
    collections::BTreeSet,
    io::{self, IoSliceMut},
    net::{Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    task::{Context, Poll},
};

use quinn::{
    AsyncUdpSocket, UdpPoller,
    udp::{RecvMeta, Transmit},
};
use socket2::{Domain, Protocol, Socket, Type};

use super::{
    config::SOCKET_BUFFER,
    loopback::{self, Mailbox},
    mtu::MTU_MAX,
};

/// Binds these addresses, or the default addresses if the set is empty.
pub(super) fn bind_all(addrs: &BTreeSet<SocketAddr>) -> io::Result<Vec<UdpSocket>> {
    match addrs.is_empty() {
        true => bind_default(),
        false => addrs.iter().map(|addr| bind(*addr)).collect(),
    }
}

/// Binds the default addresses: every IPv4 address and, where the host has IPv6, every IPv6
/// address, on random ports.
fn bind_default() -> io::Result<Vec<UdpSocket>> {
    let v4 = bind((Ipv4Addr::UNSPECIFIED, 0).into());
    let v6 = bind((Ipv6Addr::UNSPECIFIED, 0).into());
    match (v4, v6) {
        (Ok(v4), Ok(v6)) => Ok(vec![v4, v6]),
        (Ok(only), Err(_)) | (Err(_), Ok(only)) => Ok(vec![only]),
        (Err(error), Err(_)) => Err(error),
    }
}

/// Binds a socket for a single address family. A dual-stack node binds two.
pub(super) fn bind(addr: SocketAddr) -> io::Result<UdpSocket> {
    let socket = Socket::new(Domain::for_address(addr), Type::DGRAM, Some(Protocol::UDP))?;
    if addr.is_ipv6() {
        socket.set_only_v6(true)?;
    }
    // A smaller buffer only means more loss under load.
    set_largest_buffer(|size| socket.set_recv_buffer_size(size));
    set_largest_buffer(|size| socket.set_send_buffer_size(size));
    socket.bind(&addr.into())?;
    Ok(socket.into())
}

/// Sets a socket buffer's size, halving the request until the OS accepts it. Some systems cap a
/// large request, and others reject it.
fn set_largest_buffer(ask: impl Fn(usize) -> io::Result<()>) {
    let halves = std::iter::successors(Some(SOCKET_BUFFER), |size| Some(size / 2));
    let _ = halves.take_while(|size| *size >= SMALL_BUFFER).find(|size| ask(*size).is_ok());
}

/// The smallest buffer size to request. Every OS has a larger default.
const SMALL_BUFFER: usize = 32 * 1024;

/// The number of consecutive receive errors after which a socket is considered dead.
const RECV_ERRORS_MAX: u32 = 1_000;

/// A socket that treats its errors as lost packets.
///
/// Network outages are often temporary, and QUIC retransmits. Most runtimes hide send errors, but
/// we do not rely on that.
#[derive(derive_more::Debug)]
#[debug("{inner:?}")]
pub(super) struct ResilientSocket {
    inner: Arc<dyn AsyncUdpSocket>,
    recv_errors: AtomicU32,
    /// The in-memory loopback queue, used if the host's loopback interface is down.
    loopback: Option<Arc<Mailbox>>,
}

impl ResilientSocket {
    pub(super) fn new(inner: Arc<dyn AsyncUdpSocket>) -> Self {
        let loopback = inner.local_addr().ok().and_then(loopback::mailbox);
        Self { loopback, ..Self::without_loopback(inner) }
    }

    /// Wraps a socket in memory, for which the state of the real loopback interface is irrelevant.
    pub(super) fn without_loopback(inner: Arc<dyn AsyncUdpSocket>) -> Self {
        Self { inner, recv_errors: AtomicU32::new(0), loopback: None }
    }

    /// Returns true if the socket has exceeded the limit on consecutive receive errors.
    pub(super) fn is_dead(&self) -> bool {
        self.recv_errors.load(Ordering::Relaxed) > RECV_ERRORS_MAX
    }
}

impl AsyncUdpSocket for ResilientSocket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Arc::clone(&self.inner).create_io_poller()
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        if self.loopback.as_ref().is_some_and(|loopback| loopback.send(transmit)) {
            return Ok(());
        }
        match self.inner.try_send(transmit) {
            Err(error) if error.kind() != io::ErrorKind::WouldBlock => Ok(()),
            result => result,
        }
    }

    fn poll_recv(
        &self,
        cx: &mut Context<'_>,
        bufs: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        if let Some(loopback) = &self.loopback
            && let Poll::Ready(packets) = loopback.poll_recv(cx, bufs, meta)
        {
            return Poll::Ready(Ok(packets));
        }
        match self.inner.poll_recv(cx, bufs, meta) {
            Poll::Ready(Err(error)) => {
                if self.recv_errors.fetch_add(1, Ordering::Relaxed) < RECV_ERRORS_MAX {
                    // The error may persist, so let other tasks run before retrying.
                    cx.waker().wake_by_ref();
                } else {
                    // Stay pending until the event loop replaces the socket.
                    tracing::debug!(%error, "a UDP socket keeps failing and will be replaced");
                }
                Poll::Pending
            }
            ready_or_pending => {
                if self.recv_errors.load(Ordering::Relaxed) != 0 {
                    self.recv_errors.store(0, Ordering::Relaxed);
                }
                ready_or_pending
            }
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.inner.local_addr()
    }

    fn max_transmit_segments(&self) -> usize {
        self.inner.max_transmit_segments()
    }

    /// Caps the segment count, because the OS coalesces at most 64 KiB. Buffers for the full count
    /// at the largest MTU would be six times that size.
    fn max_receive_segments(&self) -> usize {
        let enough = (64 * 1024usize).div_ceil(usize::from(MTU_MAX));
        self.inner.max_receive_segments().min(enough)
    }

    fn may_fragment(&self) -> bool {
        self.inner.may_fragment()
    }
}
