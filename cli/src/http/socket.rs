//! A client's connection, with or without TLS.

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

use tokio::{
    io::{AsyncBufRead as _, AsyncRead, AsyncWrite, AsyncWriteExt as _, ReadBuf},
    sync::Notify,
    time::timeout,
};
use tokio_rustls::server::TlsStream;

use super::tcp::Tcp;

/// How long the rest of a refused request is read before the connection is closed.
pub(super) const LINGER: Duration = Duration::from_secs(5);

/// A connection that is ready for HTTP.
pub(super) struct Socket {
    stream: Box<dyn Stream>,
    pub(super) shared: Arc<Shared>,
}

/// What a connection shares with its responses.
#[derive(Default)]
pub(super) struct Shared {
    /// Notified whenever everything that hyper and TLS had buffered is written.
    pub(super) flushed: Notify,
    /// True if the end of the client's input cancels its current request.
    pub(super) ends_with_input: AtomicBool,
}

/// TCP, or TLS over it.
pub(super) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {
    /// Returns true at the end of the input, and false if there is more. Consumes nothing.
    fn poll_end(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<bool>>;
}

impl Socket {
    pub(super) fn new(stream: impl Stream + 'static) -> Self {
        Self { stream: Box::new(stream), shared: Arc::default() }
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
        match ready!(Pin::new(&mut self.stream).poll_read(cx, buf)) {
            // Many clients send no `close_notify`. HTTP itself detects an incomplete request.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Poll::Ready(Ok(())),
            read => Poll::Ready(read),
        }
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(Pin::new(&mut self.stream).poll_flush(cx))?;
        self.shared.flushed.notify_waiters();
        // hyper does not read during a response, but it flushes whenever it is polled.
        if self.shared.ends_with_input.load(Ordering::Relaxed)
            && let Poll::Ready(has_ended) = self.stream.poll_end(cx)
            && has_ended?
        {
            return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
        }
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

impl Stream for Tcp {
    fn poll_end(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<bool>> {
        self.poll_peek(cx).map_ok(|byte| byte.is_none())
    }
}

impl Stream for TlsStream<Tcp> {
    fn poll_end(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<bool>> {
        // To TCP, a `close_notify` looks like more input.
        Pin::new(self).poll_fill_buf(cx).map_ok(<[u8]>::is_empty)
    }
}
