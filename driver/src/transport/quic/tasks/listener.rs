//! A listening UDP port of the task-based transport. It replaces a failed socket and releases the
//! port at shutdown.

use std::{
    io::{self, IoSliceMut},
    net::SocketAddr,
    pin::Pin,
    sync::{Arc, Mutex},
    task::{Context, Poll},
    time::Duration,
};

use futures_util::future::{Either, select};
use quinn::{
    AsyncUdpSocket, Endpoint, Runtime, ServerConfig, UdpPoller,
    udp::{RecvMeta, Transmit},
};

use super::timer::{Timer, timeout};
use crate::{
    sync::watch::{Watched, lock},
    transport::quic::{
        config,
        socket::{self, Health, ResilientSocket},
    },
};

/// The interval between attempts to rebind a port.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// How long shutdown waits for the socket to close. A link handle that is still held keeps it open.
const RELEASE_TIMEOUT: Duration = Duration::from_millis(300);

/// A UDP port and its quinn endpoint. The endpoint and its connections survive a replacement of the
/// socket.
#[derive(Debug)]
pub(super) struct Listener {
    pub(super) endpoint: Endpoint,
    runtime: Arc<dyn Runtime>,
    /// The address of the first socket, which replacement sockets are bound to.
    wanted: SocketAddr,
    /// The current socket, or `None` once the port has been released.
    socket: Mutex<Option<Arc<ResilientSocket>>>,
    stopped: Watched<bool>,
}

impl Listener {
    /// Creates an endpoint on this socket and spawns the task that replaces the socket if it fails.
    pub(super) fn open(
        runtime: &Arc<dyn Runtime>,
        socket: Arc<ResilientSocket>,
        server: ServerConfig,
    ) -> io::Result<Arc<Self>> {
        let wanted = socket.local_addr()?;
        let endpoint = Endpoint::new_with_abstract_socket(
            config::endpoint(config::LOOPBACK_MTU),
            Some(server),
            Arc::clone(&socket) as Arc<dyn AsyncUdpSocket>,
            Arc::clone(runtime),
        )?;
        let port = Arc::new(Self {
            endpoint,
            runtime: Arc::clone(runtime),
            wanted,
            socket: Mutex::new(Some(socket)),
            stopped: Watched::default(),
        });
        runtime.spawn(Box::pin(Arc::clone(&port).supervise()));
        Ok(port)
    }

    /// Returns the address of the current socket.
    pub(super) fn addr(&self) -> SocketAddr {
        self.endpoint.local_addr().unwrap_or(self.wanted)
    }

    /// Stops replacing failed sockets.
    pub(super) fn stop_supervising(&self) {
        self.stopped.change(|stopped| *stopped = true);
    }

    /// Releases the socket, and resolves when the last connection has dropped it or after a
    /// timeout.
    pub(super) async fn release(&self) {
        let Some(socket) = lock(&self.socket).take() else { return };
        let health = socket.health();
        drop(socket);
        if self.switch_socket(&(Arc::new(NullSocket(self.addr())) as _)).is_err() {
            return;
        }
        let closed = health.until(|health| (*health == Health::Closed).then_some(()));
        let _ = timeout(&self.runtime, RELEASE_TIMEOUT, closed).await;
    }

    /// Replaces the socket whenever it fails, until [`stop_supervising`](Self::stop_supervising) is
    /// called.
    async fn supervise(self: Arc<Self>) {
        loop {
            let Some(health) = lock(&self.socket).as_ref().map(|socket| socket.health()) else {
                return;
            };
            let died = health.until(|health| (*health != Health::Healthy).then_some(()));
            let stopped = self.stopped.until(|stopped| stopped.then_some(()));
            if let Either::Right(_) = select(Box::pin(stopped), Box::pin(died)).await {
                self.rebind_failed().await;
            } else {
                return;
            }
        }
    }

    async fn rebind_failed(&self) {
        let mut failed = false;
        while !self.stopped.read(|stopped| *stopped) {
            let error = match self.bind(self.wanted) {
                Ok(()) => {
                    return tracing::warn!(addr = %self.wanted, "replaced a failed UDP socket");
                }
                Err(error) => error,
            };
            if !std::mem::replace(&mut failed, true) {
                // The failed socket may hold the port until the connections have switched to a new
                // one.
                let mut other = self.wanted;
                other.set_port(0);
                let elsewhere = self.bind(other).is_ok();
                tracing::error!(
                    addr = %self.wanted, %error, elsewhere,
                    "a UDP socket failed and its port cannot be rebound; retrying, but peers may be unable to reach this node"
                );
            }
            Timer::after(&self.runtime, RETRY_INTERVAL).await;
        }
    }

    fn bind(&self, addr: SocketAddr) -> io::Result<()> {
        let socket = self.runtime.wrap_udp_socket(socket::bind(addr)?)?;
        let socket = Arc::new(ResilientSocket::new(socket));
        let mut current = lock(&self.socket);
        if current.is_none() {
            return Ok(());
        }
        self.switch_socket(&(Arc::clone(&socket) as _))?;
        *current = Some(socket);
        Ok(())
    }

    /// Switches the endpoint to a new socket. quinn keeps listening on the previous socket, so the
    /// endpoint is rebound twice.
    fn switch_socket(&self, socket: &Arc<dyn AsyncUdpSocket>) -> io::Result<()> {
        self.endpoint.rebind_abstract(Arc::clone(socket))?;
        self.endpoint.rebind_abstract(Arc::clone(socket))
    }
}

/// A placeholder for a released socket. It receives nothing and drops all packets.
#[derive(Debug)]
struct NullSocket(SocketAddr);

impl AsyncUdpSocket for NullSocket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(AlwaysWritable)
    }

    fn try_send(&self, _: &Transmit<'_>) -> io::Result<()> {
        Ok(())
    }

    fn poll_recv(
        &self,
        _: &mut Context<'_>,
        _: &mut [IoSliceMut<'_>],
        _: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        Poll::Pending
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.0)
    }
}

#[derive(Debug)]
struct AlwaysWritable;

impl UdpPoller for AlwaysWritable {
    fn poll_writable(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
