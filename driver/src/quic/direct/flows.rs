//! Separate flows: UDP sockets and TCP connections besides the usual ones, for which a load balancer
//! chooses its backend anew (DISC-64).

use std::{
    collections::VecDeque,
    net::{IpAddr, SocketAddr, SocketAddrV6},
    num::NonZeroU32,
    sync::Arc,
    time::Duration,
};

use mosaik_proto::time::Instant;

use super::{
    dial::{Carrier, DialTarget},
    engine::Engine,
    local_endpoint::LocalEndpoint,
};
use crate::quic::{relay_socket::Tunnels, socket::ResilientSocket};

/// The maximum number of UDP sockets. A probe that gets none uses the usual one.
const SOCKETS: usize = 64;
/// How long a UDP socket waits for a dial, and the interval at which its use is checked after that.
const LINGER: Duration = Duration::from_secs(3);

/// The name of a separate flow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FlowId(NonZeroU32);

impl FlowId {
    pub(super) const fn next(self) -> Self {
        match self.0.checked_add(1) {
            Some(next) => Self(next),
            None => Self(NonZeroU32::MIN),
        }
    }

    /// Returns the address under which QUIC knows this TCP connection. The TCP socket has one
    /// connection for each remote address, so the id becomes part of it, as the IPv6 flow label.
    fn label(self, addr: SocketAddr) -> SocketAddr {
        let (ip, scope) = match addr {
            SocketAddr::V4(addr) => (addr.ip().to_ipv6_mapped(), 0),
            SocketAddr::V6(addr) => (*addr.ip(), addr.scope_id()),
        };
        SocketAddrV6::new(ip, addr.port(), self.0.get(), scope).into()
    }
}

impl Default for FlowId {
    fn default() -> Self {
        Self(NonZeroU32::MIN)
    }
}

/// Returns the real remote address of a connection, which may be a separate flow over TCP.
pub(in crate::quic) fn without_label(addr: SocketAddr) -> SocketAddr {
    match (addr, addr.ip().to_canonical()) {
        (SocketAddr::V6(v6), _) if v6.flowinfo() == 0 => addr,
        (SocketAddr::V6(v6), IpAddr::V6(ip)) => {
            SocketAddrV6::new(ip, v6.port(), 0, v6.scope_id()).into()
        }
        (_, ip) => SocketAddr::new(ip, addr.port()),
    }
}

/// The UDP sockets of separate flows. TCP connections close by themselves when they are silent.
#[derive(Debug, Default)]
pub(super) struct Flows {
    open: Vec<OpenFlow>,
    /// The engine's indices of closed sockets, which are used again.
    free: Vec<usize>,
}

#[derive(Debug)]
struct OpenFlow {
    id: FlowId,
    port: usize,
    next_check: Instant,
}

impl Flows {
    /// Directs the targets that have a separate flow to its socket or connection.
    pub(super) fn assign(
        &mut self,
        targets: &mut VecDeque<DialTarget>,
        engine: &mut Engine,
        local: &LocalEndpoint,
        now: Instant,
    ) {
        for target in targets {
            let Some(id) = target.flow else { continue };
            match &mut target.carrier {
                Carrier::Tcp => target.addr = id.label(target.addr),
                Carrier::Port(port) => {
                    *port = self.socket_of(id, *port, engine, local, now).unwrap_or(*port);
                }
            }
        }
    }

    /// Closes the sockets that have no connection.
    pub(super) fn expire(&mut self, engine: &mut Engine, now: Instant) {
        self.open.retain_mut(|flow| {
            if now < flow.next_check {
                return true;
            }
            flow.next_check = now + LINGER;
            let is_used = engine.has_connection_at(flow.port);
            if !is_used {
                // The engine's indices are permanent, so a socket that receives nothing stands in.
                let inert = ResilientSocket::new(Arc::new(Tunnels::default()));
                engine.rebind(flow.port, Arc::new(inert));
                self.free.push(flow.port);
            }
            is_used
        });
    }

    /// Returns the time at which [`expire`](Self::expire) must be called.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.open.iter().map(|flow| flow.next_check).min()
    }

    /// Returns true if the engine's socket with this index belongs to a separate flow.
    pub(super) fn has_port(&self, port: usize) -> bool {
        self.open.iter().any(|flow| flow.port == port)
    }

    /// Returns the index of a flow's socket, which is bound to the IP address of the `usual` one.
    fn socket_of(
        &mut self,
        id: FlowId,
        usual: usize,
        engine: &mut Engine,
        local: &LocalEndpoint,
        now: Instant,
    ) -> Option<usize> {
        if let Some(flow) = self.open.iter_mut().find(|flow| flow.id == id) {
            flow.next_check = now + LINGER;
            return Some(flow.port);
        }
        if self.open.len() >= SOCKETS {
            return None;
        }
        let socket = local.system.bind((local.original_addr(usual).ip(), 0).into()).ok()?;
        let port = match self.free.pop() {
            Some(port) => {
                engine.rebind(port, socket);
                local.dial_requests.owner.wake();
                port
            }
            None => local.add_port(engine, socket, false),
        };
        self.open.push(OpenFlow { id, port, next_check: now + LINGER });
        Some(port)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_tell_flows_apart_and_keep_the_address() {
        for text in ["10.0.0.1:443", "[2001:db8::1]:443", "[fe80::1%7]:443"] {
            let addr: SocketAddr = text.parse().unwrap();
            let first = FlowId::default();
            assert_ne!(first.label(addr), addr);
            assert_ne!(first.label(addr), first.next().label(addr));
            assert_eq!(without_label(first.label(addr)), addr);
            assert_eq!(without_label(addr), addr);
        }
    }
}
