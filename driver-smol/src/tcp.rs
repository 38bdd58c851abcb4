//! TCP sockets on `async-io`.

use std::{
    io::{self, Read as _, Write as _},
    net::{SocketAddr, TcpListener, TcpStream},
    task::{Context, Poll, ready},
};

use async_io::Async;
use bytes::BytesMut;
use mosaik_driver::runtime::tcp::{
    self, ConnectOptions, Connecting, Listener, SockRef, Stream, Tcp,
};

#[derive(Debug)]
pub(crate) struct SmolTcp;

/// A socket of `async-io`, wrapped to implement the driver's traits.
#[derive(Debug)]
struct Socket<S>(Async<S>);

impl Tcp for SmolTcp {
    fn listen(&self, addr: SocketAddr) -> io::Result<Box<dyn Listener>> {
        Ok(Box::new(Socket(Async::new(tcp::bind(addr)?)?)))
    }

    fn connect(&self, addr: SocketAddr, options: ConnectOptions) -> Connecting {
        Box::pin(async move {
            let stream = Async::new(tcp::start_connect(addr, options)?)?;
            stream.writable().await?;
            match stream.get_ref().take_error()? {
                Some(error) => Err(error),
                None => Ok(Box::new(Socket(stream)) as _),
            }
        })
    }
}

impl Listener for Socket<TcpListener> {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.0.get_ref().local_addr()
    }

    fn poll_accept(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<(Box<dyn Stream>, SocketAddr)>> {
        let (stream, addr) =
            ready!(retry(|| self.0.get_ref().accept(), || self.0.poll_readable(cx)))?;
        Poll::Ready(Ok((Box::new(Socket(Async::new(stream)?)), addr)))
    }
}

impl Stream for Socket<TcpStream> {
    fn poll_read(
        &mut self,
        cx: &mut Context<'_>,
        buffer: &mut BytesMut,
        limit: usize,
    ) -> Poll<io::Result<usize>> {
        let start = buffer.len();
        buffer.resize(start + limit, 0);
        let read =
            retry(|| self.0.get_ref().read(&mut buffer[start..]), || self.0.poll_readable(cx));
        buffer.truncate(if let Poll::Ready(Ok(count)) = read { start + count } else { start });
        read
    }

    fn poll_write(&mut self, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        retry(|| self.0.get_ref().write(bytes), || self.0.poll_writable(cx))
    }

    fn socket(&self) -> Option<SockRef<'_>> {
        Some(self.0.get_ref().into())
    }
}

/// Repeats a non-blocking operation until it completes or the socket is not ready.
fn retry<T>(
    mut operation: impl FnMut() -> io::Result<T>,
    mut poll_ready: impl FnMut() -> Poll<io::Result<()>>,
) -> Poll<io::Result<T>> {
    loop {
        match operation() {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => ready!(poll_ready())?,
            result => return Poll::Ready(result),
        }
    }
}
