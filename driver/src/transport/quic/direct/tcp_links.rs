//! Links over TCP: adds the TCP sockets to the engine, and checks their connections.

use std::{collections::BTreeSet, io, net::SocketAddr, sync::Arc};

use mosaik_proto::{
    internal::tcp::watchdog::{Event, WatchdogAction},
    limits::TCP_CHECK,
    time::Instant,
};

use super::{PolledDriver, engine::Engine, local_endpoint::LocalEndpoint};
use crate::{
    runtime::tcp::{Listener, Tcp, TcpProblem},
    transport::quic::tcp_socket::TcpSocket,
};

/// A runtime's TCP sockets, and the listeners that the node has bound.
#[derive(Debug)]
pub(super) struct TcpSetup {
    tcp: Arc<dyn Tcp>,
    listeners: Vec<Box<dyn Listener>>,
    /// True if bulk data may use TCP.
    bulk: bool,
    /// True if links to other hosts use no UDP.
    pub(super) is_only: bool,
}

impl TcpSetup {
    /// Binds the listeners. Returns their addresses too, which have the ports that the OS chose.
    pub(super) fn bind(
        tcp: Arc<dyn Tcp>,
        addrs: &BTreeSet<SocketAddr>,
        bulk: bool,
    ) -> io::Result<(Self, BTreeSet<SocketAddr>)> {
        let listen = |addr: &SocketAddr| {
            tcp.listen(*addr)
                .map_err(|it| io::Error::new(it.kind(), TcpProblem(format!("{addr}: {it}"))))
        };
        let listeners = addrs.iter().map(listen).collect::<io::Result<Vec<_>>>()?;
        let bound = listeners.iter().map(|it| it.local_addr()).collect::<io::Result<_>>()?;
        Ok((Self { tcp, listeners, bulk, is_only: false }, bound))
    }

    /// Returns the runtime's sockets if bulk data may use them.
    pub(super) fn for_bulk(&self) -> Option<Arc<dyn Tcp>> {
        self.bulk.then(|| Arc::clone(&self.tcp))
    }
}

/// The virtual sockets of the links over TCP.
#[derive(Debug, Default)]
pub(super) struct TcpLinks {
    /// The socket for outgoing connections and, if the node listens, the one for incoming ones.
    sockets: Vec<Arc<TcpSocket>>,
    pub(super) next_check: Option<Instant>,
}

impl TcpLinks {
    pub(super) fn new(setup: TcpSetup, engine: &mut Engine, local: &LocalEndpoint) -> Self {
        if setup.is_only {
            engine.ignore_udp();
        }
        let mut sockets = vec![Arc::new(TcpSocket::outgoing(setup.tcp))];
        local.add_tcp_port(engine, &sockets[0], false);
        if !setup.listeners.is_empty() {
            sockets.push(Arc::new(TcpSocket::incoming(setup.listeners)));
            sockets[1].strangers().follow(&local.handshakes);
            local.add_tcp_port(engine, &sockets[1], true);
        }
        Self { sockets, next_check: None }
    }

    /// Returns the socket of the node's TCP addresses, if it has any.
    pub(super) fn incoming(&self) -> Option<&TcpSocket> {
        self.sockets.get(1).map(Arc::as_ref)
    }
}

impl PolledDriver {
    /// Closes expired TCP connections, and replaces those that no longer reach their peer.
    pub(super) fn watch_tcp(&mut self) {
        if !self.engine.has_used_tcp() {
            return;
        }
        if self.tcp.next_check.take_if(|at| *at <= self.now).is_some() {
            self.expire_tcp();
        }
        let strays = self.engine.take_tcp_strays();
        self.notify_watchdogs(&strays, Event::Stray);
        self.notify_watchdogs(&self.tcp.sockets[0].take_broken(), Event::Broken);
        while let Some((id, action)) = self.engine.next_tcp_action() {
            if let Some(addr) = self.engine.tcp_remote(id) {
                self.tcp.sockets[0].execute(self.now, addr, action);
                // The peer sends on the connection from which it got the latest packet.
                self.engine.probe_path(id, self.now);
            }
        }
        // A listener is checked too, because it may be waiting for a file descriptor.
        if self.tcp.next_check.is_none() {
            let is_needed = self.tcp.sockets.len() > 1 || !self.tcp.sockets[0].is_idle();
            self.tcp.next_check = is_needed.then(|| self.now + TCP_CHECK);
        }
    }

    /// Passes an event to the watchdogs of the links to these addresses.
    fn notify_watchdogs(&mut self, addrs: &BTreeSet<SocketAddr>, event: Event) {
        if addrs.is_empty() {
            return;
        }
        for id in self.links.keys() {
            if self.engine.tcp_remote(*id).is_some_and(|addr| addrs.contains(&addr)) {
                self.engine.watch(*id, self.now, event);
            }
        }
    }

    fn expire_tcp(&mut self) {
        // TCP-22: a link that ends while it has a spare leaves both connections to the next one.
        let recovering = self.engine.recovering_addrs();
        for addr in self.tcp.sockets[0].answered_pairs().difference(&recovering) {
            self.tcp.sockets[0].execute(self.now, *addr, WatchdogAction::Settle);
        }
        let mut dialling = BTreeSet::new();
        for id in self.dials.links().collect::<Vec<_>>() {
            let Some(addr) = self.engine.tcp_remote(id) else { continue };
            dialling.insert(addr);
            if self.tcp.sockets[0].has_contact(addr) {
                self.dials.note_contact(id);
            }
        }
        let admitted = self.links.iter().filter(|(_, link)| link.is_admitted());
        let in_use = admitted.filter_map(|(id, _)| self.engine.tcp_remote(*id)).collect();
        let others = self.links.iter().filter(|(_, link)| !link.is_admitted());
        let unadmitted = others.filter_map(|(id, _)| self.engine.tcp_remote(*id)).collect();
        self.tcp.sockets[0].check_handshakes(self.now, &dialling, &unadmitted);
        let limits = self.local.handshakes.limits();
        for socket in &self.tcp.sockets {
            socket.strangers().set_limits(limits);
            socket.expire(self.now, limits.handshake_timeout, &in_use);
        }
    }
}
