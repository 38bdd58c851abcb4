//! The interface to a runtime's TCP sockets.

use std::{
    fmt, io,
    net::{SocketAddr, TcpListener, TcpStream},
    pin::Pin,
    task::{Context, Poll},
};

use bytes::BytesMut;
pub use socket2::SockRef;
use socket2::{Domain, Protocol, Socket, Type};

/// The connections that the OS queues until they are accepted.
const BACKLOG: i32 = 1_024;

/// Marks a failure to bind as one of TCP, for which the CLI has another option. Not a stable API.
#[doc(hidden)]
#[derive(Debug, thiserror::Error)]
#[error("TCP {0}")]
pub struct TcpProblem(pub(crate) String);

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
    fn connect(&self, addr: SocketAddr, options: ConnectOptions) -> Connecting;
}

/// What must be set on a socket before it connects.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct ConnectOptions {
    /// The local address, with port 0. Without one, the OS chooses by its routes.
    pub source: Option<SocketAddr>,
    /// The maximum segment size in bytes. The handshake announces it, so it limits both directions.
    /// Only Unix systems apply it.
    pub max_segment: Option<u16>,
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

/// Starts to connect a non-blocking socket. It becomes writable when the attempt has ended, and
/// then has the error, if any ([`TcpStream::take_error`]).
///
/// # Errors
/// Fails if the source cannot be bound, or if the attempt fails at once.
pub fn start_connect(addr: SocketAddr, options: ConnectOptions) -> io::Result<TcpStream> {
    let socket = Socket::new(Domain::for_address(addr), Type::STREAM, Some(Protocol::TCP))?;
    socket.set_nonblocking(true)?;
    if let Some(source) = options.source {
        socket.bind(&source.into())?;
    }
    #[cfg(unix)]
    if let Some(bytes) = options.max_segment
        && let Err(error) = socket.set_tcp_mss(bytes.into())
    {
        tracing::debug!(%addr, %error, "failed to limit the size of TCP segments");
    }
    match socket.connect(&addr.into()) {
        Err(error) if !is_in_progress(&error) => Err(error),
        _ => Ok(socket.into()),
    }
}

#[cfg(unix)]
fn is_in_progress(error: &io::Error) -> bool {
    error.raw_os_error() == Some(rustix::io::Errno::INPROGRESS.raw_os_error())
}

#[cfg(not(unix))]
fn is_in_progress(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::WouldBlock
}
