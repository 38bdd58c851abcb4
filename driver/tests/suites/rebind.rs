//! Tests that the transport replaces a failed socket, as after an application was suspended.

use std::{
    fmt,
    future::Future,
    io::{self, IoSliceMut},
    net::{Ipv4Addr, SocketAddr, UdpSocket},
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    task::{Context, Poll},
    time::Instant,
};

use mosaik_driver::{
    Config, Error, Launch, Network, NetworkBuilder, conformance::StandaloneTransport, quic,
    transport::Transport,
};
use mosaik_proto::crypto::SecretKey;
use mosaik_testkit::reserved_addr;
use quinn::{
    AsyncTimer, AsyncUdpSocket, UdpPoller,
    udp::{RecvMeta, Transmit},
};

use crate::on;

/// A wrapper of the runtime under test whose sockets can be made to fail.
#[derive(Debug)]
struct FaultyRuntime {
    inner: Arc<dyn quinn::Runtime>,
    /// The failure flag of the newest socket. Each socket gets its own flag.
    broken: std::sync::Mutex<Arc<AtomicBool>>,
}

impl FaultyRuntime {
    fn new() -> Arc<Self> {
        Arc::new(Self { inner: on::quinn(), broken: std::sync::Mutex::default() })
    }

    /// Makes the newest socket fail.
    fn break_socket(&self) {
        self.broken.lock().expect("no panic").store(true, SeqCst);
    }
}

impl quinn::Runtime for FaultyRuntime {
    fn new_timer(&self, at: Instant) -> Pin<Box<dyn AsyncTimer>> {
        self.inner.new_timer(at)
    }

    fn spawn(&self, future: Pin<Box<dyn Future<Output = ()> + Send>>) {
        self.inner.spawn(future);
    }

    fn wrap_udp_socket(&self, socket: UdpSocket) -> io::Result<Arc<dyn AsyncUdpSocket>> {
        let inner = self.inner.wrap_udp_socket(socket)?;
        let broken = Arc::<AtomicBool>::default();
        *self.broken.lock().expect("no panic") = Arc::clone(&broken);
        Ok(Arc::new(Breakable { inner, broken }))
    }

    fn now(&self) -> Instant {
        self.inner.now()
    }
}

struct Breakable {
    inner: Arc<dyn AsyncUdpSocket>,
    broken: Arc<AtomicBool>,
}

impl AsyncUdpSocket for Breakable {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Arc::clone(&self.inner).create_io_poller()
    }

    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        match self.broken.load(SeqCst) {
            true => Err(io::ErrorKind::NotConnected.into()),
            false => self.inner.try_send(transmit),
        }
    }

    fn poll_recv(
        &self,
        cx: &mut Context<'_>,
        bufs: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        match self.broken.load(SeqCst) {
            true => Poll::Ready(Err(io::ErrorKind::NotConnected.into())),
            false => self.inner.poll_recv(cx, bufs, meta),
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.inner.local_addr()
    }

    fn max_transmit_segments(&self) -> usize {
        self.inner.max_transmit_segments()
    }

    fn max_receive_segments(&self) -> usize {
        self.inner.max_receive_segments()
    }

    fn may_fragment(&self) -> bool {
        self.inner.may_fragment()
    }
}

impl fmt::Debug for Breakable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}

/// Starts nodes whose sockets can be made to fail.
struct OnFaultyRuntime(Arc<FaultyRuntime>);

impl Default for OnFaultyRuntime {
    fn default() -> Self {
        Self(FaultyRuntime::new())
    }
}

impl Launch for OnFaultyRuntime {
    fn launch(self, config: Config) -> Result<Network, Error> {
        quic::start(on::runtime(), self.0, config)
    }
}

/// A socket that only returns errors is replaced by a new one on the same port, repeatedly, even
/// while its links are idle.
async fn a_failed_socket_is_replaced() {
    let runtime = FaultyRuntime::new();
    let key = SecretKey::from_bytes(&[2; 32]);
    let home = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let builder =
        NetworkBuilder::new("a dead socket").with_runtime(OnFaultyRuntime(Arc::clone(&runtime)));
    // The port is unbound for a moment, in which the system could give an ephemeral one away.
    let builder = builder.with_secret_key(key.clone()).with_addresses(reserved_addr());
    let b = builder.build().await.expect("a node");
    let at = b.local().addr().addrs;
    let a = StandaloneTransport::bind(on::runtime(), &on::quinn(), &[1; 32].into(), &[home].into())
        .expect("bound");
    for _ in 0..3 {
        runtime.break_socket();
        while a.dial(key.public(), at.iter().copied().collect()).await.is_err() {}
        assert_eq!(b.local().addr().addrs, at);
    }
    b.shutdown().await;
}

tests! { both: a_failed_socket_is_replaced }
