//! The readiness of a UDP socket on `async-io`.

use std::{
    io,
    net::UdpSocket,
    sync::atomic::{AtomicBool, Ordering},
    task::{Context, Poll},
};

use async_io::Async;
use mosaik_driver::quic::udp::{Readiness, Received, SockRef};

/// A socket that asks the reactor only when the system would block.
///
/// In `async-io` every wait for readiness is a system call, and one that begins while another
/// thread waits in the reactor may have to be repeated. Most receives find a packet at once.
#[derive(Debug)]
pub(crate) struct Socket {
    io: Async<UdpSocket>,
    /// Set if the last receive found a lone packet, so that the next one would most likely block.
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
        // Ready may still mean a packet that was just taken. Waiting again begins a new wait, which
        // sees packets that come while it begins.
        while let Poll::Ready(seen) = self.io.poll_readable(cx) {
            seen?;
        }
        Poll::Pending
    }

    async fn writable(&self) -> io::Result<()> {
        self.io.writable().await
    }
}
