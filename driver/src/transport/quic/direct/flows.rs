//! Separate flows: UDP sockets and TCP connections besides the usual ones, for which a load balancer
//! chooses a backend again (DISC-64).

use std::{collections::VecDeque, sync::Arc, time::Duration};

use mosaik_proto::time::Instant;

use super::{
    dial::{Carrier, DialTarget},
    engine::Engine,
    flow_id::FlowId,
    local_endpoint::LocalEndpoint,
};
use crate::transport::quic::{relay_socket::Tunnels, socket::ResilientSocket};

/// The maximum number of UDP sockets. A probe that gets none uses the usual one.
const SOCKETS: usize = 64;
/// How long a UDP socket waits for a dial, and the interval at which its use is checked after that.
const LINGER: Duration = Duration::from_secs(3);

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
                let inert = ResilientSocket::new(Tunnels::new().0);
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
