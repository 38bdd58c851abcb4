//! Binds a TCP listener and a node's UDP socket to the same port number.

use std::{
    error::Error,
    io,
    net::{SocketAddr, TcpListener},
};

use mosaik::network::Error as StartError;

use crate::process::Fallible;

/// The number of ports to try if the OS chooses the port.
const MAX_ATTEMPTS: usize = 8;

/// Listens on `addr` for TCP, and calls `start_node` with the address that was bound.
///
/// For port 0 the OS chooses a port that is free for TCP, but it may be in use for UDP. Only that
/// error leads to another attempt.
pub(super) async fn bind<T>(
    addr: SocketAddr,
    mut start_node: impl AsyncFnMut(SocketAddr) -> Fallible<T>,
) -> Fallible<(TcpListener, T)> {
    // These stay open, so that the OS does not choose their ports again.
    let mut rejected = Vec::new();
    loop {
        let listener =
            TcpListener::bind(addr).map_err(|error| format!("cannot listen on {addr}: {error}"))?;
        let may_retry = addr.port() == 0 && rejected.len() + 1 < MAX_ATTEMPTS;
        match start_node(listener.local_addr()?).await {
            Ok(node) => return Ok((listener, node)),
            Err(error) if may_retry && is_port_in_use(&*error) => rejected.push(listener),
            Err(error) => return Err(error),
        }
    }
}

fn is_port_in_use(error: &(dyn Error + 'static)) -> bool {
    matches!(error.downcast_ref(), Some(StartError::Bind(cause)) if cause.kind() == io::ErrorKind::AddrInUse)
}

#[cfg(test)]
mod tests {
    use std::{
        collections::BTreeSet,
        net::{IpAddr, Ipv4Addr, UdpSocket},
    };

    use mosaik::{Network, driver::book::Books};

    use super::*;

    const ANY_PORT: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

    /// Returns the number of ports that are tried if each attempt fails, and checks the error.
    async fn ports_tried(failure: fn() -> StartError) -> usize {
        let mut ports = BTreeSet::new();
        let bound = bind::<()>(ANY_PORT, async |addr| {
            assert!(ports.insert(addr.port()), "{addr} is tried twice");
            Err(failure().into())
        });
        assert_eq!(bound.await.expect_err("no node starts").to_string(), failure().to_string());
        ports.len()
    }

    #[tokio::test]
    async fn a_port_that_is_in_use_for_udp_is_replaced() {
        let taken = UdpSocket::bind(ANY_PORT).unwrap();
        let mut collision = Some(taken.local_addr().unwrap());
        let bound = bind(ANY_PORT, async |addr| {
            let builder = Network::builder("pair").with_books(Books::isolated());
            Ok(builder.with_addresses(collision.take().unwrap_or(addr)).build().await?)
        });
        let (listener, node) = bound.await.unwrap();
        assert!(node.local().addr().addrs.contains(&listener.local_addr().unwrap()));
    }

    #[tokio::test]
    async fn other_errors_are_reported_at_once() {
        assert_eq!(ports_tried(|| StartError::SecretFile(io::ErrorKind::NotFound.into())).await, 1);
        assert_eq!(ports_tried(|| StartError::Bind(io::ErrorKind::Unsupported.into())).await, 1);
    }

    #[tokio::test]
    async fn the_attempts_are_limited() {
        let tried = ports_tried(|| StartError::Bind(io::ErrorKind::AddrInUse.into())).await;
        assert_eq!(tried, MAX_ATTEMPTS);
    }
}
