//! UDP sockets: binding them, and keeping them alive through errors that pass.

use std::{
    collections::BTreeSet,
    fmt,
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
    packets::MTU_MAX,
};
use crate::sync::cell::Watched;

/// Binds these addresses; without any, the default ones.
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

/// A socket of one address family only: a node that wants both binds two.
pub(super) fn bind(addr: SocketAddr) -> io::Result<UdpSocket> {
    let socket = Socket::new(Domain::for_address(addr), Type::DGRAM, Some(Protocol::UDP))?;
    if addr.is_ipv6() {
        socket.set_only_v6(true)?;
    }
    // A smaller buffer only means more loss under load.
    take_most(|size| socket.set_recv_buffer_size(size));
    take_most(|size| socket.set_send_buffer_size(size));
    socket.bind(&addr.into())?;
    Ok(socket.into())
}

/// Asks for a buffer, and for half of it as long as the system refuses. Some systems give as much
/// as they have, some give nothing if asked for too much.
fn take_most(ask: impl Fn(usize) -> io::Result<()>) {
    let halves = std::iter::successors(Some(SOCKET_BUFFER), |size| Some(size / 2));
    let _ = halves.take_while(|size| *size >= SMALL_BUFFER).find(|size| ask(*size).is_ok());
}

/// The smallest buffer to ask for: every system has more by default.
const SMALL_BUFFER: usize = 32 * 1024;

/// The state of a socket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Health {
    /// The socket works, as far as we know.
    #[default]
    Well,
    /// The socket returns nothing but errors: systems break the sockets of programs that they
    /// suspend.
    Dead,
    /// The socket is closed.
    Closed,
}

/// Errors in a row after which a socket is taken for dead.
const RECV_ERRORS_MAX: u32 = 1_000;

/// A socket that treats its errors as lost packets.
///
/// quinn ends an endpoint at its first receive error and a connection at its first send error. Most
/// runtimes hide the errors of sending, but this must not depend on them. Networks disappear and
/// come back, and QUIC retransmits.
pub(super) struct Tolerant {
    inner: Arc<dyn AsyncUdpSocket>,
    recv_errors: AtomicU32,
    /// Our own loopback, where the host has none.
    loopback: Option<Arc<Mailbox>>,
    /// Dropped after the socket, so that `Closed` is true.
    health: Obituary,
}

/// Reports that the socket is closed when it is dropped.
struct Obituary(Arc<Watched<Health>>);

impl Drop for Obituary {
    fn drop(&mut self) {
        self.0.change(|health| *health = Health::Closed);
    }
}

impl Tolerant {
    pub(super) fn new(inner: Arc<dyn AsyncUdpSocket>) -> Self {
        let loopback = inner.local_addr().ok().and_then(loopback::mailbox);
        Self { inner, recv_errors: AtomicU32::new(0), loopback, health: Obituary(Arc::default()) }
    }

    pub(super) fn health(&self) -> Arc<Watched<Health>> {
        Arc::clone(&self.health.0)
    }

    /// True if the socket returned nothing but errors for too long.
    pub(super) fn is_dead(&self) -> bool {
        self.recv_errors.load(Ordering::Relaxed) > RECV_ERRORS_MAX
    }
}

impl AsyncUdpSocket for Tolerant {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(Room { inner: self.inner.clone().create_io_poller(), _socket: self })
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
                    // The error may still be there: let other tasks run before the next attempt.
                    cx.waker().wake_by_ref();
                } else {
                    // quinn ends an endpoint whose socket fails, so the error stays here until the
                    // socket is replaced.
                    tracing::debug!(%error, "a socket died");
                    self.health.0.change(|health| *health = Health::Dead);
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

    /// The system joins packets up to 64 KiB. A buffer for as many of the largest size would be six times that.
    fn max_receive_segments(&self) -> usize {
        let enough = (64 * 1024usize).div_ceil(usize::from(MTU_MAX));
        self.inner.max_receive_segments().min(enough)
    }

    fn may_fragment(&self) -> bool {
        self.inner.may_fragment()
    }
}

/// Waits for room to send. Holds the socket, which is closed once nothing waits any more.
#[derive(Debug)]
struct Room {
    inner: Pin<Box<dyn UdpPoller>>,
    _socket: Arc<Tolerant>,
}

impl UdpPoller for Room {
    fn poll_writable(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.inner.as_mut().poll_writable(cx)
    }
}

impl fmt::Debug for Tolerant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}
