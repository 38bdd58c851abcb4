//! Tells the engine's sockets for TCP from those for UDP.

use std::net::SocketAddr;

use mosaik_proto::ids::LinkId;

use super::{Attempt, Engine};

/// The indices of the sockets whose packets TCP carries.
#[derive(Debug, Default)]
pub(super) struct TcpPorts {
    outgoing: Option<usize>,
    incoming: Option<usize>,
    has_dialled: bool,
}

impl TcpPorts {
    pub(super) fn contains(&self, port: usize) -> bool {
        [self.outgoing, self.incoming].contains(&Some(port))
    }
}

impl Engine {
    /// Records that TCP carries the packets of a socket.
    pub(in crate::quic) const fn set_tcp_port(&mut self, port: usize, listens: bool) {
        *if listens { &mut self.tcp.incoming } else { &mut self.tcp.outgoing } = Some(port);
    }

    /// Returns the socket for a dial over TCP, if the runtime has one.
    pub(in crate::quic) const fn dial_tcp(&mut self) -> Option<usize> {
        self.tcp.has_dialled = self.tcp.outgoing.is_some();
        self.tcp.outgoing
    }

    /// Returns false if the node has never listened or dialled on TCP.
    pub(in crate::quic) const fn has_used_tcp(&self) -> bool {
        self.tcp.has_dialled || self.tcp.incoming.is_some()
    }

    /// Returns the remote address of a connection that runs over TCP.
    pub(in crate::quic) fn tcp_remote(&self, id: LinkId) -> Option<SocketAddr> {
        let conn = self.conns.get(&id).filter(|conn| self.tcp.contains(conn.port))?;
        Some(conn.inner.remote_address())
    }

    pub(in crate::quic) fn is_over_tcp(&self, attempt: &Attempt) -> bool {
        self.tcp.contains(attempt.port)
    }
}
