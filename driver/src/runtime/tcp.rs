//! The interface to a runtime's TCP sockets.

use std::{
    fmt, io,
    net::{SocketAddr, TcpListener},
    pin::Pin,
    task::{Context, Poll},
};

use bytes::BytesMut;
pub use socket2::SockRef;
use socket2::{Domain, Protocol, Socket, Type};

/// The connections that the OS queues until they are accepted.
const BACKLOG: i32 = 1_024;

/// An outgoing connection that is being established.
pub type Connecting = Pin<Box<dyn Future<Output = io::Result<Box<dyn Stream>>> + Send>>;

/// Opens TCP sockets.
pub trait Tcp: fmt::Debug + Send + Sync + 'static {
    /// Listens on an address.
    ///
    /// # Errors
    /// Fails if the address cannot be bound.
    fn listen(&self, addr: SocketAddr) -> io::Result<Box<dyn Listener>>;

    /// Connects to an address.
    fn connect(&self, addr: SocketAddr) -> Connecting;
}

/// A listening socket.
pub trait Listener: fmt::Debug + Send + 'static {
    /// Returns the bound address.
    ///
    /// # Errors
    /// Returns the error of the OS.
    fn local_addr(&self) -> io::Result<SocketAddr>;

    /// Accepts a connection, and returns it with its remote address.
    fn poll_accept(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<(Box<dyn Stream>, SocketAddr)>>;
}

/// A connection. Dropping it closes it.
pub trait Stream: Send + 'static {
    /// Appends up to `limit` bytes to `buffer`, which has the capacity for them. Returns their
    /// number, which is zero once the peer has closed the connection.
    fn poll_read(
        &mut self,
        cx: &mut Context<'_>,
        buffer: &mut BytesMut,
        limit: usize,
    ) -> Poll<io::Result<usize>>;

    /// Writes some of `bytes`, and returns how many.
    fn poll_write(&mut self, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>>;

    /// Returns the socket of the OS, to set its options. A simulated connection has none.
    fn socket(&self) -> Option<SockRef<'_>>;
}

/// Binds a non-blocking listener for a single address family.
///
/// # Errors
/// Fails if the address cannot be bound.
pub fn bind(addr: SocketAddr) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(addr), Type::STREAM, Some(Protocol::TCP))?;
    if addr.is_ipv6() {
        socket.set_only_v6(true)?;
    }
    // A restarted node must not wait for its old connections to expire. On Windows it need not,
    // and the option would let other processes take the port.
    socket.set_reuse_address(!cfg!(windows))?;
    socket.set_nonblocking(true)?;
    socket.bind(&addr.into())?;
    socket.listen(BACKLOG)?;
    Ok(socket.into())
}
