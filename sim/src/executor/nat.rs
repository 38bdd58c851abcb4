//! Simulated NATs, with the mapping and filtering behaviours of RFC 4787.

use std::{
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use mosaik_proto::{internal::sorted::SortedMap, time::Instant};

use crate::nat::{Gateway, Nat};

/// How long a NAT keeps a flow after its last packet. Linux uses this timeout for unanswered flows.
const FLOW_TIMEOUT: Duration = Duration::from_secs(30);

/// A simulated NAT and its flow table.
#[derive(Debug)]
pub(super) struct NatBox {
    gateway: Gateway,
    pub(super) public: IpAddr,
    /// The external port and last packet time of each flow, by internal port and remote address.
    flows: SortedMap<(u16, SocketAddr), (u16, Instant)>,
    /// Unsolicited flows that were delivered to the gateway itself, by external port and remote
    /// address.
    strays: SortedMap<(u16, SocketAddr), Instant>,
    last_port: u16,
}

impl NatBox {
    pub(super) const fn new(gateway: Gateway, public: IpAddr) -> Self {
        Self {
            gateway,
            public,
            flows: SortedMap::new(),
            strays: SortedMap::new(),
            last_port: 20_000,
        }
    }

    /// Translates an outgoing packet and returns its external source address.
    pub(super) fn out(&mut self, port: u16, to: SocketAddr, now: Instant) -> SocketAddr {
        self.expire(now);
        let other = self.gateway.nat == Nat::Symmetric || self.strays.contains_key(&(port, to));
        let flow = self.flows.entry((port, to)).or_insert_with(|| {
            self.last_port += 1;
            (if other { self.last_port } else { port }, now)
        });
        flow.1 = now;
        SocketAddr::new(self.public, flow.0)
    }

    /// Translates an incoming packet and returns its internal port, or `None` if it is filtered.
    pub(super) fn inward(&mut self, port: u16, from: SocketAddr, now: Instant) -> Option<u16> {
        self.expire(now);
        let mut flows = self.flows.iter_mut();
        if let Some(((inner, _), flow)) =
            flows.find(|((_, to), flow)| *to == from && flow.0 == port)
        {
            flow.1 = now;
            return Some(*inner);
        }
        let welcome = match self.gateway.nat {
            Nat::Full => true,
            Nat::Address => self.flows.keys().any(|(_, to)| to.ip() == from.ip()),
            Nat::Port | Nat::Symmetric => false,
        };
        if welcome && !self.strays.contains_key(&(port, from)) {
            self.flows.entry((port, from)).or_insert((port, now));
            return Some(port);
        }
        if self.gateway.accepts {
            self.strays.insert((port, from), now);
        }
        None
    }

    fn expire(&mut self, now: Instant) {
        self.flows.retain(|_, (_, last)| now.since(*last) < FLOW_TIMEOUT);
        self.strays.retain(|_, last| now.since(*last) < FLOW_TIMEOUT);
    }
}
