//! Gives outgoing TCP connections the source address that the node's UDP packets have (TCP-32).

use std::{collections::BTreeSet, io, net::SocketAddr, sync::Arc};

use super::local_endpoint::LocalEndpoint;
use crate::runtime::tcp::{ConnectOptions, Connecting, Listener, Tcp};

/// A runtime's TCP sockets, which connect from the addresses that the node is bound to.
#[derive(Debug)]
pub(super) struct BoundTcp {
    tcp: Arc<dyn Tcp>,
    local: Arc<LocalEndpoint>,
    /// The addresses of the UDP sockets, then those of the TCP listeners.
    bound: Vec<SocketAddr>,
}

impl BoundTcp {
    pub(super) fn new(
        tcp: Arc<dyn Tcp>,
        local: &Arc<LocalEndpoint>,
        listeners: &BTreeSet<SocketAddr>,
    ) -> Self {
        let bound = local.original_addrs().iter().chain(listeners).copied().collect();
        Self { tcp, local: Arc::clone(local), bound }
    }

    /// Returns the first bound address with a route to `remote`, unless that is unspecified.
    fn source_for(&self, remote: SocketAddr) -> Option<SocketAddr> {
        let mut source = self.bound[self.local.system.select_socket(&self.bound, remote)?];
        source.set_port(0);
        // Not every OS connects to loopback, as for a forwarded port, from another interface.
        let fits = source.ip().is_loopback() == remote.ip().is_loopback();
        (fits && !source.ip().is_unspecified()).then_some(source)
    }
}

impl Tcp for BoundTcp {
    fn listen(&self, addr: SocketAddr) -> io::Result<Box<dyn Listener>> {
        self.tcp.listen(addr)
    }

    fn connect(&self, addr: SocketAddr, mut options: ConnectOptions) -> Connecting {
        options.source = options.source.or_else(|| self.source_for(addr));
        self.tcp.connect(addr, options)
    }
}
