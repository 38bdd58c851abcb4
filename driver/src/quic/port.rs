//! Ports at which a node listens: a dead socket is replaced, and a port is free once the node has
//! left it.

use std::{
    io::{self, IoSliceMut},
    net::{SocketAddr, UdpSocket},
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

use super::{
    config,
    socket::{self, Health, Tolerant},
    timer::{Timer, timeout},
};
use crate::sync::cell::{Watched, lock};

/// Time between two attempts to bind a port again.
const AGAIN: Duration = Duration::from_secs(1);

/// Time for others to let go of a socket. A kept handle of a link keeps the port.
const PATIENCE: Duration = Duration::from_millis(300);

/// A port with its endpoint. The endpoint and its links outlive the socket.
#[derive(Debug)]
pub(super) struct Port {
    pub(super) endpoint: Endpoint,
    runtime: Arc<dyn Runtime>,
    /// The address of the first socket, to which later ones return.
    wanted: SocketAddr,
    /// `None` once the port was left.
    socket: Mutex<Option<Arc<Tolerant>>>,
    left: Watched<bool>,
}

impl Port {
    /// An endpoint on this socket.
    pub(super) fn open(
        runtime: &Arc<dyn Runtime>,
        socket: UdpSocket,
        server: ServerConfig,
    ) -> io::Result<Arc<Self>> {
        let wanted = socket.local_addr()?;
        let socket = Arc::new(Tolerant::new(runtime.wrap_udp_socket(socket)?));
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
            left: Watched::default(),
        });
        runtime.spawn(Box::pin(Arc::clone(&port).keep()));
        Ok(port)
    }

    /// The address of the present socket.
    pub(super) fn addr(&self) -> SocketAddr {
        self.endpoint.local_addr().unwrap_or(self.wanted)
    }

    /// Stops replacing the socket from now on.
    pub(super) fn leave(&self) {
        self.left.change(|left| *left = true);
    }

    /// Resolves when the port is free for others: the last link has let go of its socket.
    pub(super) async fn free(&self) {
        let Some(socket) = lock(&self.socket).take() else { return };
        let health = socket.health();
        drop(socket);
        if self.exchange(&(Arc::new(Nowhere(self.addr())) as _)).is_err() {
            return;
        }
        let closed = health.until(|health| (*health == Health::Closed).then_some(()));
        let _ = timeout(&self.runtime, PATIENCE, closed).await;
    }

    /// Replaces the socket whenever it died, until the port is left.
    async fn keep(self: Arc<Self>) {
        loop {
            let Some(health) = lock(&self.socket).as_ref().map(|socket| socket.health()) else {
                return;
            };
            let died = health.until(|health| (*health != Health::Well).then_some(()));
            let left = self.left.until(|left| left.then_some(()));
            if let Either::Right(_) = select(Box::pin(left), Box::pin(died)).await {
                self.mend().await;
            } else {
                return;
            }
        }
    }

    async fn mend(&self) {
        let mut failed = false;
        while !self.left.read(|left| *left) {
            let error = match self.bind(self.wanted) {
                Ok(()) => {
                    return tracing::warn!(addr = %self.wanted, "a socket that died is bound anew");
                }
                Err(error) => error,
            };
            if !std::mem::replace(&mut failed, true) {
                // The dead socket may hold the port until the links have another one.
                let mut other = self.wanted;
                other.set_port(0);
                let elsewhere = self.bind(other).is_ok();
                tracing::error!(
                    addr = %self.wanted, %error, elsewhere,
                    "a socket died and its port cannot be bound yet: others may not reach this node"
                );
            }
            Timer::after(&self.runtime, AGAIN).await;
        }
    }

    fn bind(&self, addr: SocketAddr) -> io::Result<()> {
        let socket = self.runtime.wrap_udp_socket(socket::bind(addr)?)?;
        let socket = Arc::new(Tolerant::new(socket));
        let mut current = lock(&self.socket);
        if current.is_none() {
            return Ok(());
        }
        self.exchange(&(Arc::clone(&socket) as _))?;
        *current = Some(socket);
        Ok(())
    }

    /// Gives the endpoint another socket. quinn goes on listening at the former one as well, so it
    /// is given two in a row.
    fn exchange(&self, socket: &Arc<dyn AsyncUdpSocket>) -> io::Result<()> {
        self.endpoint.rebind_abstract(Arc::clone(socket))?;
        self.endpoint.rebind_abstract(Arc::clone(socket))
    }
}

/// A socket without a network, in place of one that is given back: it receives nothing and drops
/// all packets.
#[derive(Debug)]
struct Nowhere(SocketAddr);

impl AsyncUdpSocket for Nowhere {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(Always)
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
struct Always;

impl UdpPoller for Always {
    fn poll_writable(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
