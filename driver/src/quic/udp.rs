//! The UDP socket of the adapters, which add only the way in which their runtime waits for it.

use std::{
    fmt,
    io::{self, IoSliceMut},
    net::{IpAddr, Ipv4Addr, SocketAddr},
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, ready},
};

use quinn::{
    AsyncUdpSocket, UdpPoller,
    udp::{BATCH_SIZE, EcnCodepoint, RecvMeta, Transmit, UdpSocketState},
};
pub use socket2::SockRef;

/// True where a receive stops at the first missing packet, and a socket can mark all its packets for ECN.
const LINUX: bool = cfg!(any(target_os = "linux", target_os = "android"));

/// A socket that is registered with a runtime.
pub trait Readiness: fmt::Debug + Send + Sync + 'static {
    /// The socket itself.
    fn socket(&self) -> SockRef<'_>;

    /// Calls `read` when packets may wait, until it does not say that it would block.
    fn poll_read(
        &self,
        cx: &mut Context<'_>,
        read: impl FnMut() -> io::Result<Received>,
    ) -> Poll<io::Result<usize>>;

    /// Calls `write`, for runtimes that have to hear of a full socket.
    ///
    /// # Errors
    /// Those of `write`.
    fn try_write(&self, write: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        write()
    }

    /// Waits for room to send.
    fn writable(&self) -> impl Future<Output = io::Result<()>> + Send + Sync;
}

/// The result of one receive.
#[derive(Clone, Copy, Debug)]
pub struct Received {
    /// Buffers that were filled.
    pub count: usize,
    /// True if no packet was left, so that the system need not be asked again to learn it.
    pub emptied: bool,
}

/// A socket for quinn with as few and as cheap system calls as packets allow.
#[derive(Debug)]
pub struct Udp<R> {
    io: R,
    state: UdpSocketState,
    local: SocketAddr,
    /// True if packets without control messages are marked as capable of ECN.
    marks: bool,
    /// Set if a send would have blocked, and no room was seen since.
    full: AtomicBool,
}

impl<R: Readiness> Udp<R> {
    /// Prepares a socket for QUIC, and has it registered.
    ///
    /// # Errors
    /// Those of the system.
    pub fn wrap(
        socket: std::net::UdpSocket,
        register: impl FnOnce(std::net::UdpSocket) -> io::Result<R>,
    ) -> io::Result<Arc<dyn AsyncUdpSocket>> {
        let (state, local) = (UdpSocketState::new((&socket).into())?, socket.local_addr()?);
        let mark = || SockRef::from(&socket).set_tos_v4(EcnCodepoint::Ect0 as u32).is_ok();
        let marks = LINUX && local.is_ipv4() && mark();
        let full = AtomicBool::new(false);
        Ok(Arc::new(Self { io: register(socket)?, state, local, marks, full }))
    }

    fn send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        let socket = self.io.socket();
        // Errors are left to quinn, which knows which of them pass.
        if self.is_plain(transmit)
            && socket.send_to(transmit.contents, &transmit.destination.into()).is_ok()
        {
            return Ok(());
        }
        self.state.send((&*socket).into(), transmit)
    }

    /// True if the system sends the same packet without control messages, which it does sooner.
    fn is_plain(&self, transmit: &Transmit<'_>) -> bool {
        let source = match (self.local.ip(), transmit.destination.ip()) {
            (IpAddr::V4(Ipv4Addr::UNSPECIFIED), to @ IpAddr::V4(Ipv4Addr::LOCALHOST)) => to,
            (bound, _) => bound,
        };
        self.marks
            && transmit.ecn == Some(EcnCodepoint::Ect0)
            && transmit.segment_size.is_none()
            && transmit.src_ip.is_none_or(|wanted| wanted == source)
    }
}

impl<R: Readiness> AsyncUdpSocket for Udp<R> {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(Room { socket: self, wait: None })
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        let sent = self.io.try_write(|| self.send(transmit));
        if sent.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock) {
            self.full.store(true, Ordering::Relaxed);
        }
        sent
    }

    fn poll_recv(
        &self,
        cx: &mut Context<'_>,
        bufs: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        self.io.poll_read(cx, || {
            let count = self.state.recv((&*self.io.socket()).into(), bufs, meta)?;
            Ok(Received { count, emptied: LINUX && count < bufs.len().min(BATCH_SIZE) })
        })
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.local)
    }

    fn may_fragment(&self) -> bool {
        self.state.may_fragment()
    }

    fn max_transmit_segments(&self) -> usize {
        self.state.max_gso_segments()
    }

    fn max_receive_segments(&self) -> usize {
        self.state.gro_segments()
    }
}

/// Waits for room to send, but only after a send found none.
struct Room<R> {
    socket: Arc<Udp<R>>,
    wait: Option<Pin<Box<dyn Future<Output = io::Result<()>> + Send + Sync>>>,
}

impl<R: Readiness> UdpPoller for Room<R> {
    fn poll_writable(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = &mut *self;
        if this.wait.is_none() && !this.socket.full.load(Ordering::Relaxed) {
            return Poll::Ready(Ok(()));
        }
        let wait = this.wait.get_or_insert_with(|| {
            let socket = Arc::clone(&this.socket);
            Box::pin(async move { socket.io.writable().await })
        });
        let room = ready!(wait.as_mut().poll(cx));
        this.wait = None;
        // If another send found the socket full meanwhile, the next send finds that out.
        this.socket.full.store(false, Ordering::Relaxed);
        Poll::Ready(room)
    }
}

impl<R> fmt::Debug for Room<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Room").field("waits", &self.wait.is_some()).finish_non_exhaustive()
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::{net::UdpSocket, task::Waker};

    use super::*;

    /// A socket that blocks.
    impl Readiness for UdpSocket {
        fn socket(&self) -> SockRef<'_> {
            self.into()
        }

        fn poll_read(
            &self,
            _: &mut Context<'_>,
            mut read: impl FnMut() -> io::Result<Received>,
        ) -> Poll<io::Result<usize>> {
            self.set_nonblocking(false)?;
            Poll::Ready(read().map(|received| received.count))
        }

        async fn writable(&self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn packets_have_their_mark_and_source_with_or_without_control_messages() {
        let bind = |addr| Udp::wrap(UdpSocket::bind(addr).unwrap(), Ok).unwrap();
        let (from, to) = (bind("0.0.0.0:0"), bind("127.0.0.1:0"));
        let destination = to.local_addr().unwrap();
        for ecn in [Some(EcnCodepoint::Ect0), None] {
            for src_ip in [None, Some([127, 0, 0, 1].into()), Some([127, 0, 0, 2].into())] {
                let (contents, segment_size) = (b"packet", None);
                from.try_send(&Transmit { destination, ecn, contents, segment_size, src_ip })
                    .unwrap();
                let (mut buffer, mut meta) = ([0; 6], [RecvMeta::default()]);
                let cx = &mut Context::from_waker(Waker::noop());
                let count = to.poll_recv(cx, &mut [IoSliceMut::new(&mut buffer)], &mut meta);
                assert!(matches!(count, Poll::Ready(Ok(1))));
                let source = src_ip.unwrap_or_else(|| destination.ip());
                assert_eq!((&buffer, meta[0].ecn, meta[0].addr.ip()), (contents, ecn, source));
            }
        }
    }
}
