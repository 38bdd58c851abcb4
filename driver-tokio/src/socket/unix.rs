//! Registers a UDP socket with tokio on Unix: always for reading, and for writing only while a send
//! is blocked.
//!
//! `tokio::net::UdpSocket` always registers both interests. The kernel then reports writability
//! after every sent packet, which wakes the runtime needlessly.

use std::{
    io,
    net::UdpSocket,
    task::{Context, Poll},
};

use tokio::{
    io::{Interest, unix::AsyncFd},
    runtime::Handle,
};

#[derive(Debug)]
pub(crate) struct Registered {
    readable: AsyncFd<UdpSocket>,
    runtime: Handle,
}

impl Registered {
    pub(crate) fn new(socket: UdpSocket) -> io::Result<Self> {
        Ok(Self { readable: register(socket, Interest::READABLE)?, runtime: Handle::current() })
    }

    pub(super) fn inner(&self) -> &UdpSocket {
        self.readable.get_ref()
    }

    pub(super) fn poll_readable(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.readable.poll_read_ready(cx).map_ok(drop)
    }

    pub(super) fn try_read<T>(&self, read: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        self.readable.try_io(Interest::READABLE, |_| read())
    }

    /// Waits until the socket is writable, using a duplicate descriptor. If the process is out of
    /// descriptors, sleeps for a millisecond instead.
    pub(super) async fn wait_writable(&self) -> io::Result<()> {
        let second = {
            let _entered = self.runtime.enter();
            let second =
                self.inner().try_clone().and_then(|socket| register(socket, Interest::WRITABLE));
            second.map_err(|_| tokio::time::sleep(std::time::Duration::from_millis(1)))
        };
        match second {
            Ok(second) => drop(second.writable().await?),
            Err(moment) => moment.await,
        }
        Ok(())
    }
}

#[allow(
    deprecated,
    reason = "sound for a socket that is owned and never replaced; its successor is unsafe"
)]
fn register(socket: UdpSocket, interest: Interest) -> io::Result<AsyncFd<UdpSocket>> {
    AsyncFd::with_interest(socket, interest)
}
