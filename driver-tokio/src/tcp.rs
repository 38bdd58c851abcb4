//! TCP sockets on tokio.

use std::{
    io,
    net::SocketAddr,
    pin::{Pin, pin},
    task::{Context, Poll},
};

use bytes::{BufMut as _, BytesMut};
use mosaik_driver::runtime::tcp::{
    self, ConnectOptions, Connecting, Listener, SockRef, Stream, Tcp,
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWrite as _},
    net::{TcpListener, TcpStream},
    runtime::Handle,
};

#[derive(Debug)]
pub(crate) struct TokioTcp(pub(crate) Handle);

/// A socket of tokio, wrapped to implement the driver's traits.
#[derive(Debug)]
struct Socket<S>(S);

impl Tcp for TokioTcp {
    fn listen(&self, addr: SocketAddr) -> io::Result<Box<dyn Listener>> {
        let _entered = self.0.enter();
        Ok(Box::new(Socket(TcpListener::from_std(tcp::bind(addr)?)?)))
    }

    fn connect(&self, addr: SocketAddr, options: ConnectOptions) -> Connecting {
        Box::pin(async move {
            let stream = TcpStream::from_std(tcp::start_connect(addr, options)?)?;
            stream.writable().await?;
            match stream.take_error()? {
                Some(error) => Err(error),
                None => Ok(Box::new(Socket(stream)) as _),
            }
        })
    }
}

impl Listener for Socket<TcpListener> {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }

    fn poll_accept(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<(Box<dyn Stream>, SocketAddr)>> {
        self.0.poll_accept(cx).map_ok(|(stream, addr)| (Box::new(Socket(stream)) as _, addr))
    }
}

impl Stream for Socket<TcpStream> {
    fn poll_read(
        &mut self,
        cx: &mut Context<'_>,
        buffer: &mut BytesMut,
        limit: usize,
    ) -> Poll<io::Result<usize>> {
        pin!(self.0.read_buf(&mut buffer.limit(limit))).poll(cx)
    }

    fn poll_write(&mut self, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn socket(&self) -> Option<SockRef<'_>> {
        Some((&self.0).into())
    }
}
