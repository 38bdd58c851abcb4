//! Waits for a UDP socket to become readable or writable on `async-io`.

use std::{
    io,
    net::UdpSocket,
    sync::atomic::{AtomicBool, Ordering},
    task::{Context, Poll},
};

use async_io::Async;
use mosaik_driver::quic::udp::{Readiness, Received, SockRef};

/// A socket that tries to receive first, and uses the reactor only if that would block.
///
/// In `async-io` every wait for readiness is a system call, which may have to be repeated if
/// another thread is in the reactor. Most receives find a packet at once.
#[derive(Debug)]
pub(crate) struct Socket {
    io: Async<UdpSocket>,
    /// True if the last receive found a single packet, so that the next one would probably block.
    lone: AtomicBool,
}

impl Socket {
    pub(crate) fn new(socket: UdpSocket) -> io::Result<Self> {
        Ok(Self { io: Async::new(socket)?, lone: AtomicBool::new(false) })
    }
}

impl Readiness for Socket {
    fn socket(&self) -> SockRef<'_> {
        self.io.get_ref().into()
    }

    fn poll_read(
        &self,
        cx: &mut Context<'_>,
        mut read: impl FnMut() -> io::Result<Received>,
    ) -> Poll<io::Result<usize>> {
        if !self.lone.swap(false, Ordering::Relaxed) {
            let result = read();
            if !result.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock) {
                let Received { count, emptied } = result?;
                self.lone.store(emptied && count == 1, Ordering::Relaxed);
                return Poll::Ready(Ok(count));
            }
        }
        // Readiness may refer to a packet that was just received. Polling until `Pending` starts a
        // new wait, which also sees packets that arrive meanwhile.
        while let Poll::Ready(seen) = self.io.poll_readable(cx) {
            seen?;
        }
        Poll::Pending
    }

    async fn writable(&self) -> io::Result<()> {
        self.io.writable().await
    }
}
