//! The UDP socket that all runtime adapters share. An adapter only supplies readiness
//! notifications.

use std::{
    cell::Cell,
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

/// True on systems where a short batch means that the socket is empty, and where a socket option
/// can mark all packets for ECN.
const LINUX: bool = cfg!(any(target_os = "linux", target_os = "android"));

thread_local! {
    /// True within [`eagerly`]. The socket trait of quinn has no argument for it.
    static IS_EAGER: Cell<bool> = const { Cell::new(false) };
}

/// Calls `receive`, whose sockets are read even if the runtime has not seen them become readable.
/// A busy runtime may not look for that for milliseconds.
pub(super) fn eagerly<T>(receive: impl FnOnce() -> T) -> T {
    IS_EAGER.set(true);
    let received = receive();
    IS_EAGER.set(false);
    received
}

/// A socket that is registered with a runtime.
pub trait Readiness: fmt::Debug + Send + Sync + 'static {
    /// Returns the underlying socket.
    fn socket(&self) -> SockRef<'_>;

    /// Calls `read` whenever the socket is readable, until it returns something other than
    /// `WouldBlock`.
    fn poll_read(
        &self,
        cx: &mut Context<'_>,
        read: impl FnMut() -> io::Result<Received>,
    ) -> Poll<io::Result<usize>>;

    /// Calls `write`. Runtimes that track write readiness override this to observe `WouldBlock`.
    ///
    /// # Errors
    /// Returns the error of `write`.
    fn try_write(&self, write: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        write()
    }

    /// Waits until the socket is writable.
    fn writable(&self) -> impl Future<Output = io::Result<()>> + Send + Sync;
}

/// The result of one receive call.
#[derive(Clone, Copy, Debug)]
pub struct Received {
    /// The number of buffers that were filled.
    pub count: usize,
    /// True if the socket is known to be empty, which saves a system call.
    pub emptied: bool,
}

/// A UDP socket for quinn that minimizes the number and cost of system calls.
#[derive(Debug)]
pub struct Udp<R> {
    io: R,
    state: UdpSocketState,
    local: SocketAddr,
    /// True if the socket marks packets as ECN-capable without a control message.
    marks: bool,
    /// True from a send that would have blocked until the socket is writable again.
    full: AtomicBool,
}

impl<R: Readiness> Udp<R> {
    /// Configures a socket for QUIC, and registers it with the runtime through `register`.
    ///
    /// # Errors
    /// Fails if the OS cannot configure or register the socket.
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
        // On an error, fall back to quinn's send, which knows which errors are transient.
        if self.is_plain(transmit)
            && socket.send_to(transmit.contents, &transmit.destination.into()).is_ok()
        {
            return Ok(());
        }
        let Some(size) = transmit.segment_size else {
            return self.state.send((&*socket).into(), transmit);
        };
        match self.state.try_send((&*socket).into(), transmit) {
            // The OS refuses a whole batch if the interface's MTU has fallen. quinn notices that
            // only if the short last packet arrives while the others are lost.
            Err(error) if error.kind() != io::ErrorKind::WouldBlock => {
                transmit.contents.chunks(size).try_for_each(|contents| {
                    let packet = Transmit { contents, segment_size: None, ..*transmit };
                    self.state.send((&*socket).into(), &packet)
                })
            }
            sent => sent,
        }
    }

    /// Returns true if the packet needs no control messages, so a faster plain send is equivalent.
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
        Box::pin(WritablePoller { socket: self, wait: None })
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
        let mut read = || {
            let count = self.state.recv((&*self.io.socket()).into(), bufs, meta)?;
            Ok(Received { count, emptied: LINUX && count < bufs.len().min(BATCH_SIZE) })
        };
        if IS_EAGER.get()
            && let Ok(received) = read()
        {
            return Poll::Ready(Ok(received.count));
        }
        self.io.poll_read(cx, read)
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

/// Polls a socket for writability, but waits only after a send has returned `WouldBlock`.
#[derive(derive_more::Debug)]
#[debug("WritablePoller {{ waits: {} }}", wait.is_some())]
struct WritablePoller<R> {
    socket: Arc<Udp<R>>,
    wait: Option<Pin<Box<dyn Future<Output = io::Result<()>> + Send + Sync>>>,
}

impl<R: Readiness> UdpPoller for WritablePoller<R> {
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
        // If the socket has filled up again in the meantime, the next send detects that.
        this.socket.full.store(false, Ordering::Relaxed);
        Poll::Ready(room)
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::{net::UdpSocket, task::Waker};

    use super::*;

    /// Uses a blocking socket, so the test needs no runtime.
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

    /// A socket on a runtime that never reports it as readable.
    #[derive(Debug)]
    struct Unnoticed(UdpSocket);

    impl Readiness for Unnoticed {
        fn socket(&self) -> SockRef<'_> {
            (&self.0).into()
        }

        fn poll_read(
            &self,
            _: &mut Context<'_>,
            _: impl FnMut() -> io::Result<Received>,
        ) -> Poll<io::Result<usize>> {
            Poll::Pending
        }

        async fn writable(&self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn only_an_eager_read_does_not_wait_for_the_runtime() {
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        let own = socket.try_clone().unwrap();
        own.send_to(b"packet", own.local_addr().unwrap()).unwrap();
        own.peek(&mut [0]).unwrap();
        let socket = Udp::wrap(socket, |socket| Ok(Unnoticed(socket))).unwrap();
        let receive = || {
            let (cx, meta) = (&mut Context::from_waker(Waker::noop()), &mut [RecvMeta::default()]);
            socket.poll_recv(cx, &mut [IoSliceMut::new(&mut [0; 6])], meta).map(Result::unwrap)
        };
        assert_eq!(receive(), Poll::Pending);
        assert_eq!(eagerly(receive), Poll::Ready(1));
        assert_eq!(eagerly(receive), Poll::Pending);
        assert!(!IS_EAGER.get());
    }

    #[test]
    fn ecn_and_source_address_are_set_with_or_without_control_messages() {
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
