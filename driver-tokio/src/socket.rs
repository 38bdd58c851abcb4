//! Waits for a UDP socket to become readable or writable on tokio.

#[cfg(not(unix))]
mod portable;
#[cfg(unix)]
mod unix;

use std::{
    io,
    task::{Context, Poll, ready},
};

use mosaik_driver::quic::udp::{Readiness, Received, SockRef};

#[cfg(not(unix))]
pub(crate) use self::portable::Registered;
#[cfg(unix)]
pub(crate) use self::unix::Registered;

impl Readiness for Registered {
    fn socket(&self) -> SockRef<'_> {
        self.inner().into()
    }

    fn poll_read(
        &self,
        cx: &mut Context<'_>,
        mut read: impl FnMut() -> io::Result<Received>,
    ) -> Poll<io::Result<usize>> {
        loop {
            ready!(self.poll_readable(cx))?;
            let mut last = None;
            let received = self.try_read(|| {
                let Received { count, emptied } = read()?;
                last = emptied.then_some(count);
                // `WouldBlock` clears tokio's readiness flag, unless another packet has arrived
                // since.
                if emptied { Err(io::ErrorKind::WouldBlock.into()) } else { Ok(count) }
            });
            match (received, last) {
                (_, Some(count)) => return Poll::Ready(Ok(count)),
                (Err(error), None) if error.kind() == io::ErrorKind::WouldBlock => {}
                (received, None) => return Poll::Ready(received),
            }
        }
    }

    #[cfg(not(unix))]
    fn try_write(&self, write: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        self.inner().try_io(tokio::io::Interest::WRITABLE, write)
    }

    async fn writable(&self) -> io::Result<()> {
        self.wait_writable().await
    }
}
