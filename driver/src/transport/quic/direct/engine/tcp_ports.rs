//! Tells the engine's sockets for TCP from those for UDP, and runs the watchdogs of the links that
//! this node has dialled over TCP.

use std::{
    collections::{BTreeSet, VecDeque},
    net::SocketAddr,
};

use mosaik_proto::{
    ids::LinkId,
    internal::tcp::watchdog::{Event, Watchdog, WatchdogAction},
    time::Instant,
};
use quinn::udp::RecvMeta;

use super::{Attempt, Engine};

/// The indices of the sockets whose packets TCP carries.
#[derive(Debug, Default)]
pub(super) struct TcpPorts {
    outgoing: Option<usize>,
    incoming: Option<usize>,
    has_dialled: bool,
    /// The number of sockets, from the first, whose packets from other hosts are dropped (TCP-26).
    ignored_udp_ports: usize,
    /// The dialled addresses from which packets of no connection have arrived.
    strays: BTreeSet<SocketAddr>,
    /// The actions of watchdogs that the owner has not executed yet.
    pub(super) actions: VecDeque<(LinkId, WatchdogAction)>,
}

impl TcpPorts {
    pub(super) fn contains(&self, port: usize) -> bool {
        [self.outgoing, self.incoming].contains(&Some(port))
    }

    pub(super) fn is_outgoing(&self, port: usize) -> bool {
        self.outgoing == Some(port)
    }

    /// Returns true if a packet has reached a node for TCP only from another host over UDP.
    pub(super) fn drops(&self, port: usize, meta: &RecvMeta) -> bool {
        if port >= self.ignored_udp_ports {
            return false;
        }
        let source = meta.addr.ip().to_canonical();
        let destination = meta.dst_ip.map(|ip| ip.to_canonical());
        !source.is_loopback() && !destination.is_some_and(|ip| ip.is_loopback() || ip == source)
    }

    pub(super) fn note_stray(&mut self, addr: SocketAddr) {
        self.strays.insert(addr);
    }
}

impl Engine {
    /// Records that TCP carries the packets of a socket.
    pub(in crate::transport::quic) const fn set_tcp_port(&mut self, port: usize, listens: bool) {
        *if listens { &mut self.tcp.incoming } else { &mut self.tcp.outgoing } = Some(port);
    }

    /// Drops the packets from other hosts at the sockets which the engine has so far.
    pub(in crate::transport::quic) const fn ignore_udp(&mut self) {
        self.tcp.ignored_udp_ports = self.ports.len();
    }

    /// Returns the socket for a dial over TCP, if the runtime has one.
    pub(in crate::transport::quic) const fn dial_tcp(&mut self) -> Option<usize> {
        self.tcp.has_dialled = self.tcp.outgoing.is_some();
        self.tcp.outgoing
    }

    /// Returns false if the node has never listened or dialled on TCP.
    pub(in crate::transport::quic) const fn has_used_tcp(&self) -> bool {
        self.tcp.has_dialled || self.tcp.incoming.is_some()
    }

    /// Returns the remote address of a connection that runs over TCP.
    pub(in crate::transport::quic) fn tcp_remote(&self, id: LinkId) -> Option<SocketAddr> {
        let conn = self.conns.get(&id).filter(|conn| self.tcp.contains(conn.port))?;
        Some(conn.inner.remote_address())
    }

    /// Starts the watchdog of a link, if this node has dialled it over TCP.
    pub(in crate::transport::quic) fn start_watchdog(&mut self, id: LinkId) {
        if let Some(conn) = self.conns.get_mut(&id)
            && self.tcp.is_outgoing(conn.port)
        {
            conn.watchdog = Some(Watchdog::new(id));
        }
    }

    /// Returns the addresses of the links whose watchdogs wait for a response on a new connection.
    pub(in crate::transport::quic) fn recovering_addrs(&self) -> BTreeSet<SocketAddr> {
        let open = self.conns.values().filter(|conn| !conn.inner.is_closed());
        open.filter(|conn| conn.watchdog.as_ref().is_some_and(Watchdog::is_recovering))
            .map(|conn| conn.inner.remote_address())
            .collect()
    }

    /// Passes an event to the watchdog of a link, if it has one.
    pub(in crate::transport::quic) fn watch(&mut self, id: LinkId, now: Instant, event: Event) {
        if let Some(action) = self.conns.get_mut(&id).and_then(|conn| conn.watch(now, event)) {
            self.tcp.actions.push_back((id, action));
        }
    }

    /// Returns the next action of a watchdog.
    pub(in crate::transport::quic) fn next_tcp_action(
        &mut self,
    ) -> Option<(LinkId, WatchdogAction)> {
        self.tcp.actions.pop_front()
    }

    /// Takes the dialled addresses from which packets of no connection have arrived.
    pub(in crate::transport::quic) fn take_tcp_strays(&mut self) -> BTreeSet<SocketAddr> {
        std::mem::take(&mut self.tcp.strays)
    }

    pub(in crate::transport::quic) fn is_over_tcp(&self, attempt: &Attempt) -> bool {
        self.tcp.contains(attempt.port)
    }
}
