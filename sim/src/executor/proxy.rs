//! A load balancer, which runs as the program of a host of its own.

mod udp;

use std::{
    future::poll_fn,
    net::{Ipv4Addr, SocketAddr},
    task::{Context, Poll, ready},
};

use bytes::{Buf as _, BytesMut};
use mosaik_driver::runtime::tcp::{Stream, Tcp as _};

use super::{Host, World, tcp::Proxy, tcp_sockets::SimTcp};
use crate::net::HostId;

/// The port on which every proxy listens.
const PORT: u16 = 443;
/// The bytes that a proxy holds for each direction of a connection.
const BUFFER: usize = 32 * 1024;

impl World {
    /// Adds a TCP load balancer, and returns the address at which it listens.
    ///
    /// It forwards each connection to the next backend in turn, which sees the proxy as the source.
    /// It skips backends to which it cannot connect, and closes the connection if none is left.
    ///
    /// The proxy runs on [a new host](Self::proxy_host), which is one of [`hosts`](Self::hosts) and
    /// can be cut off, frozen or restarted like the others.
    pub fn add_proxy(&mut self, backends: &[SocketAddr]) -> SocketAddr {
        let host = self.spawn_node("proxy", serve);
        self.register_proxy(host, backends)
    }

    /// Like [`add_proxy`](Self::add_proxy), for UDP. Each source address keeps its backend until it
    /// has sent nothing for 30 s, even if that backend is gone.
    pub fn add_udp_proxy(&mut self, backends: &[SocketAddr]) -> SocketAddr {
        let host = self.spawn_node("proxy", udp::serve);
        self.register_proxy(host, backends)
    }

    fn register_proxy(&mut self, host: HostId, backends: &[SocketAddr]) -> SocketAddr {
        let addr = SocketAddr::new(self.host(host).addr().ip(), PORT);
        let proxy = Proxy { addr, backends: backends.to_vec() };
        self.kernel().with(|state| state.tcp.proxies.insert(host, proxy));
        addr
    }

    /// Replaces the backends of a proxy. Established connections keep theirs.
    ///
    /// # Panics
    /// Panics if [`add_proxy`](Self::add_proxy) did not return this address.
    pub fn set_proxy_backends(&mut self, proxy: SocketAddr, backends: &[SocketAddr]) {
        let host = self.proxy_host(proxy);
        self.kernel().with(|state| {
            state.trace.note(state.now, format_args!("{proxy} forwards to {backends:?}"));
            state.tcp.proxies.insert(host, Proxy { addr: proxy, backends: backends.to_vec() });
        });
    }

    /// Returns the host on which a proxy runs.
    ///
    /// # Panics
    /// Panics if [`add_proxy`](Self::add_proxy) did not return this address.
    #[must_use]
    pub fn proxy_host(&self, proxy: SocketAddr) -> HostId {
        let host = self.kernel().with(|state| {
            let mut proxies = state.tcp.proxies.iter();
            proxies.find(|(_, known)| known.addr == proxy).map(|(host, _)| *host)
        });
        host.expect("the address must be that of a proxy")
    }
}

/// Forwards an address of a host to `backend` for as long as its process runs, unless an earlier
/// call already does.
pub(super) fn spawn_sidecar(host: &Host, addr: SocketAddr, backend: SocketAddr) {
    let tcp = SimTcp { kernel: host.kernel.clone(), host: host.id };
    let Ok(mut listener) = tcp.listen(addr) else { return };
    let acceptor = host.clone();
    host.spawn(async move {
        while let Ok((client, _)) = poll_fn(|cx| listener.poll_accept(cx)).await {
            acceptor.spawn(forward(tcp.clone(), client, backend));
        }
    });
}

/// Accepts connections until the host is asked to shut down.
async fn serve(host: Host) {
    let tcp = SimTcp { kernel: host.kernel.clone(), host: host.id };
    let listener = tcp.listen((Ipv4Addr::UNSPECIFIED, PORT).into());
    let mut listener = listener.expect("nothing else runs on this host");
    let acceptor = host.clone();
    host.spawn(async move {
        let mut turn = 0;
        while let Ok((client, _)) = poll_fn(|cx| listener.poll_accept(cx)).await {
            if let Some(backend) = next_backend(&acceptor, &mut turn, |addr| tcp.can_connect(addr))
            {
                acceptor.spawn(forward(tcp.clone(), client, backend));
            }
        }
    });
    host.stopping().await;
}

/// Returns the next backend that is up, as if health checks took no time.
fn next_backend(
    host: &Host,
    turn: &mut usize,
    is_up: impl Fn(SocketAddr) -> bool,
) -> Option<SocketAddr> {
    let backends = host.kernel.with(|state| state.tcp.proxies[&host.id].backends.clone());
    let mut indices = (*turn..*turn + backends.len()).map(|index| index % backends.len());
    let index = indices.find(|index| is_up(backends[*index]))?;
    *turn = index + 1;
    Some(backends[index])
}

/// Copies bytes in both directions until one side closes its connection.
async fn forward(tcp: SimTcp, mut client: Box<dyn Stream>, backend: SocketAddr) {
    let Ok(mut server) =
        tcp.connect(backend, mosaik_driver::runtime::tcp::ConnectOptions::default()).await
    else {
        return;
    };
    let mut requests = BytesMut::new();
    let mut responses = BytesMut::new();
    poll_fn(|cx| {
        if poll_copy(cx, &mut *client, &mut requests, &mut *server).is_ready() {
            return Poll::Ready(());
        }
        poll_copy(cx, &mut *server, &mut responses, &mut *client)
    })
    .await;
}

/// Copies bytes through `buffer`. Returns `Ready` once `from` has ended.
fn poll_copy(
    cx: &mut Context<'_>,
    from: &mut dyn Stream,
    buffer: &mut BytesMut,
    to: &mut dyn Stream,
) -> Poll<()> {
    loop {
        while !buffer.is_empty() {
            // The other direction ends the connection, after it has copied the last bytes of `to`.
            let written = ready!(to.poll_write(cx, buffer)).unwrap_or(buffer.len());
            buffer.advance(written);
        }
        if ready!(from.poll_read(cx, buffer, BUFFER)).unwrap_or(0) == 0 {
            return Poll::Ready(());
        }
    }
}
