//! Registers a UDP socket with tokio on systems without file descriptors.

use std::{
    io,
    task::{Context, Poll},
};

use tokio::{io::Interest, net::UdpSocket};

#[derive(Debug)]
pub(crate) struct Registered(UdpSocket);

impl Registered {
    pub(crate) fn new(socket: std::net::UdpSocket) -> io::Result<Self> {
        UdpSocket::from_std(socket).map(Self)
    }

    pub(super) fn inner(&self) -> &UdpSocket {
        &self.0
    }

    pub(super) fn poll_readable(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.0.poll_recv_ready(cx)
    }

    pub(super) fn try_read<T>(&self, read: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        self.0.try_io(Interest::READABLE, read)
    }

    pub(super) async fn wait_writable(&self) -> io::Result<()> {
        self.0.writable().await
    }
}
