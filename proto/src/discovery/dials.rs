//! Dials of the peers that the application names, and of those that the driver reports as `Found`,
//! such as seeds. Their retries are up to the driver.

use alloc::vec::Vec;

use super::{
    CommandError, EndpointAddr, connect_reasons::ConnectReason, context::Cx, peer_search::Search,
    timer::Timer, topology::Topology,
};
use crate::{ids::PeerId, limits};

/// Keeps the dials that come from outside discovery within their limits.
#[derive(Debug, Default)]
pub(super) struct Dials {
    /// The number of peers that the application asked to dial.
    named: usize,
    /// The number of peers from address sources that are being dialled.
    hints: usize,
}

impl Dials {
    /// Keeps connections to the given peers from now on.
    pub(super) fn dial(
        &mut self,
        mut peers: Vec<EndpointAddr>,
        search: &mut Search,
        topology: &Topology,
        cx: &mut Cx<'_>,
    ) -> Result<(), CommandError> {
        peers.retain(|peer| peer.id != cx.me);
        for peer in &peers {
            search.wait_for(peer.id);
        }
        for EndpointAddr { id, addrs } in peers {
            if !cx.wants(&id, ConnectReason::Named) {
                if self.named + topology.seed_count() >= limits::DIALED_PEERS {
                    return Err(CommandError::Busy);
                }
                self.named += 1;
            }
            cx.want(id, ConnectReason::Named, addrs.into_iter().collect());
        }
        Ok(())
    }

    /// Dials unknown peers found in an address source, for a limited time (DISC-52).
    pub(super) fn on_found(
        &mut self,
        peers: Vec<EndpointAddr>,
        search: &mut Search,
        cx: &mut Cx<'_>,
    ) {
        for EndpointAddr { id, addrs } in peers {
            // A seed counts only once it has admitted us, so having its record is not enough.
            let known = cx.catalog.signed(&id).is_some() && !search.is_seed(&id);
            if known || id == cx.me || cx.connections.is_linked(&id) {
                continue;
            }
            if !cx.wants(&id, ConnectReason::Hint) {
                if self.hints >= limits::HINTS {
                    continue;
                }
                self.hints += 1;
                search.wait_for(id);
                cx.arm(Timer::Hint(id), limits::ATTEMPT);
            }
            cx.want(id, ConnectReason::Hint, addrs.into_iter().collect());
        }
    }

    /// Ends an attempt, unless this node's lag has prolonged its dial (LINK-48).
    pub(super) fn on_timeout(&mut self, peer: PeerId, search: &mut Search, cx: &mut Cx<'_>) {
        if cx.paths.is_overloaded(cx.now.mono) && cx.paths.dialling_since(&peer).is_some() {
            cx.arm(Timer::Hint(peer), limits::REDIAL_MIN);
        } else {
            self.end_hint(peer, search, cx);
        }
    }

    /// Stops dialling a peer from an address source, because it connected or the attempt timed out.
    pub(super) fn end_hint(&mut self, peer: PeerId, search: &mut Search, cx: &mut Cx<'_>) {
        if cx.wants(&peer, ConnectReason::Hint) {
            self.hints -= 1;
            search.forget(&peer);
            cx.timers.cancel(&Timer::Hint(peer));
            cx.release(peer, ConnectReason::Hint);
        }
    }
}
