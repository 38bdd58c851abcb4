//! The registration of a socket with tokio on Unix: for packets, and for room only while a send waits.
//!
//! `tokio::net::UdpSocket` always asks for both. The system then reports room behind every packet that was sent, which wakes
//! the runtime for nothing.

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

    /// Waits for room, with a second descriptor. A process that has none left waits for a moment instead.
    pub(super) async fn room(&self) -> io::Result<()> {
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
