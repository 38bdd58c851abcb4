//! A client's TCP connection.

use std::{
    io::{self, IoSlice},
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use socket2::SockRef;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
    time::{Instant, Sleep, sleep},
};

/// How often a blocked write is tried within the stall timeout.
const STALL_CHECKS: u32 = 16;

/// A connection whose writes fail if the client stops reading.
pub(super) struct Tcp {
    stream: TcpStream,
    stall_timeout: Duration,
    /// When a write was first blocked, and the timer of its next attempt.
    stall: Option<(Instant, Pin<Box<Sleep>>)>,
}

impl Tcp {
    pub(super) fn new(stream: TcpStream, stall_timeout: Duration) -> Self {
        // This fails only if the connection is already lost.
        _ = stream.set_nodelay(true);
        Self { stream, stall_timeout, stall: None }
    }

    /// Returns the next byte without consuming it, or `None` at the end of the input.
    pub(super) fn poll_peek(&self, cx: &mut Context<'_>) -> Poll<io::Result<Option<u8>>> {
        let mut byte = [0];
        let count = ready!(self.stream.poll_peek(cx, &mut ReadBuf::new(&mut byte)))?;
        Poll::Ready(Ok((count > 0).then_some(byte[0])))
    }
}

impl AsyncRead for Tcp {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for Tcp {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(buf)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(cx, bufs);
        if written.is_ready() {
            self.stall = None;
            return written;
        }
        let limit = self.stall_timeout;
        let interval = limit / STALL_CHECKS;
        let Self { stream, stall, .. } = &mut *self;
        let (since, timer) =
            stall.get_or_insert_with(|| (Instant::now(), Box::pin(sleep(interval))));
        // The kernel reports room only once much of its buffer is free, which takes a slow reader
        // minutes. It accepts bytes as soon as the client has read any.
        let written = loop {
            ready!(timer.as_mut().poll(cx));
            match SockRef::from(&*stream).send_vectored(bufs) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                written => break written,
            }
            if since.elapsed() >= limit {
                break Err(io::ErrorKind::TimedOut.into());
            }
            timer.as_mut().reset(Instant::now() + interval);
        };
        *stall = None;
        Poll::Ready(written)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
