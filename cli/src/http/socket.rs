//! A client's TCP connection.

use std::{
    io::{self, IoSlice},
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, ready},
    time::Duration,
};

use socket2::SockRef;
use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, ReadBuf},
    net::TcpStream,
    sync::Notify,
    time::{Instant, Sleep, sleep, timeout},
};

/// How long the rest of a refused request is read before the connection is closed.
const LINGER: Duration = Duration::from_secs(5);
/// How often a blocked write is tried within the stall timeout.
const STALL_CHECKS: u32 = 16;

/// A connection whose writes fail if the client stops reading.
pub(super) struct Socket {
    stream: TcpStream,
    stall_timeout: Duration,
    /// When a write was first blocked, and the timer of its next attempt.
    stall: Option<(Instant, Pin<Box<Sleep>>)>,
    pub(super) shared: Arc<Shared>,
}

/// What a connection shares with its responses.
#[derive(Default)]
pub(super) struct Shared {
    /// Notified whenever hyper has written everything that it had buffered.
    pub(super) flushed: Notify,
    /// True if the end of the client's input cancels its current request.
    pub(super) ends_with_input: AtomicBool,
}

impl Socket {
    pub(super) fn new(stream: TcpStream, stall_timeout: Duration) -> Self {
        // This fails only if the connection is already lost.
        _ = stream.set_nodelay(true);
        Self { stream, stall_timeout, stall: None, shared: Arc::default() }
    }

    /// Writes `last`, and discards input until the client closes its side. Closing with unread input
    /// resets the connection, so a client that is still sending would never see the response.
    pub(super) async fn close(mut self, last: &[u8]) {
        let close = async {
            self.stream.write_all(last).await?;
            self.stream.shutdown().await?;
            tokio::io::copy(&mut self.stream, &mut tokio::io::sink()).await
        };
        _ = timeout(LINGER, close).await;
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for Socket {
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

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.shared.flushed.notify_waiters();
        // hyper does not read during a response, but it flushes whenever it is polled.
        if self.shared.ends_with_input.load(Ordering::Relaxed)
            && let Poll::Ready(peeked) = self.stream.poll_peek(cx, &mut ReadBuf::new(&mut [0]))
            && peeked? == 0
        {
            return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
        }
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
