//! Remembers how probes have reached peers, so that dials reach them too.
//!
//! A peer's record does not have the address of a proxy in front of it. Behind a load balancer, only
//! the flow of the probe is sure to lead to it again.

use std::collections::VecDeque;

use mosaik_proto::{PeerId, internal::address::Address};

use super::flow_id::FlowId;

/// The maximum number of responses that are remembered.
const RESPONSES: usize = 256;

/// The latest responses to probes, oldest first.
#[derive(Debug, Default)]
pub(super) struct Responders {
    responses: VecDeque<Response>,
    last_flow: FlowId,
}

#[derive(Clone, Copy, Debug)]
struct Response {
    peer: PeerId,
    addr: Address,
    /// `None` for the usual flow.
    flow: Option<FlowId>,
}

impl Responders {
    pub(super) const fn new_flow(&mut self) -> FlowId {
        self.last_flow = self.last_flow.next();
        self.last_flow
    }

    pub(super) fn record(&mut self, peer: PeerId, addr: Address, flow: Option<FlowId>) {
        // A flow leads to one peer, and one flow is enough for a peer.
        self.responses.retain(|old| {
            let is_replaced = old.flow == flow || old.flow.is_some() && old.peer == peer;
            old.addr != addr || !is_replaced
        });
        if self.responses.len() >= RESPONSES {
            self.responses.pop_front();
        }
        self.responses.push_back(Response { peer, addr, flow });
    }

    /// Returns the separate flows that lead to a peer, for one dial: they are closed when unused.
    /// Also adds to `addrs` the TCP addresses at which the peer has responded, and removes those
    /// whose usual flow leads to another peer while a separate one leads to this peer.
    pub(super) fn take(
        &mut self,
        peer: PeerId,
        addrs: &mut Vec<Address>,
    ) -> Vec<(Address, FlowId)> {
        let own = self.responses.iter().filter(|response| response.peer == peer);
        let flows: Vec<_> =
            own.filter_map(|response| Some((response.addr, response.flow?))).collect();
        self.responses.retain(|response| response.peer != peer || response.flow.is_none());
        for usual in self.responses.iter().filter(|response| response.flow.is_none()) {
            if usual.peer == peer && usual.addr.is_tcp() {
                addrs.push(usual.addr);
            } else if usual.peer != peer && flows.iter().any(|(addr, _)| *addr == usual.addr) {
                addrs.retain(|addr| *addr != usual.addr);
            }
        }
        flows
    }
}
