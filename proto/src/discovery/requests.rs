//! The application's `sync_with` calls, each of which is answered once (INV-DISC-10).

use alloc::vec::Vec;

use super::{
    CommandError, EndpointAddr, Output, connect_reasons::ConnectReason, context::Cx, timer::Timer,
};
use crate::{
    ids::{LinkId, PeerId, RequestId},
    limits,
    support::sorted::{SortedMap, SortedSet},
};

/// The pending `sync_with` calls.
#[derive(Debug, Default)]
pub(super) struct Requests {
    waiting: SortedMap<RequestId, Waiting>,
    by_peer: SortedSet<(PeerId, RequestId)>,
}

#[derive(Clone, Copy, Debug)]
struct Waiting {
    peer: PeerId,
    /// True while a sync round that started after the call is in progress.
    attached: bool,
    /// True once a connection was lost during such a round.
    lost: bool,
}

impl Requests {
    fn insert(&mut self, request: RequestId, peer: PeerId) -> bool {
        let room = self.waiting.len() < limits::REQUESTS;
        if room {
            self.waiting.insert(request, Waiting { peer, attached: false, lost: false });
            self.by_peer.insert((peer, request));
        }
        room
    }

    fn remove(&mut self, request: RequestId) -> Option<Waiting> {
        let waiting = self.waiting.remove(&request)?;
        self.by_peer.remove(&(waiting.peer, request));
        Some(waiting)
    }

    fn of(&self, peer: PeerId) -> impl Iterator<Item = RequestId> {
        let range = (peer, RequestId(0))..=(peer, RequestId(u64::MAX));
        self.by_peer.range(range).map(|(_, request)| *request)
    }

    /// Returns true if a request is waiting for a new sync round with this peer.
    pub(super) fn waits(&self, peer: PeerId) -> bool {
        self.of(peer).any(|request| !self.waiting[&request].attached)
    }

    /// Attaches the requests waiting for `peer` to the sync round that is starting, and returns
    /// them.
    pub(super) fn attach(&mut self, peer: PeerId) -> SortedSet<RequestId> {
        let mut attached: SortedSet<RequestId> = self.of(peer).collect();
        attached.retain(|request| {
            self.waiting
                .get_mut(request)
                .is_some_and(|waiting| !core::mem::replace(&mut waiting.attached, true))
        });
        attached
    }

    /// Lets a request wait for another sync round after a lost connection. Returns false the second
    /// time.
    pub(super) fn try_again(&mut self, request: RequestId) -> bool {
        let Some(waiting) = self.waiting.get_mut(&request) else { return true };
        waiting.attached = false;
        !core::mem::replace(&mut waiting.lost, true)
    }

    /// Registers a call, and has its peer dialled. Returns the connection on which a round can start
    /// at once.
    pub(super) fn sync_with(
        &mut self,
        request: RequestId,
        peer: EndpointAddr,
        cx: &mut Cx<'_>,
    ) -> Option<LinkId> {
        let EndpointAddr { id, addrs } = peer;
        if id == cx.me {
            cx.out.push(Output::Reply { request, result: Ok(()) });
            return None;
        }
        if !self.insert(request, id) {
            cx.out.push(Output::Reply { request, result: Err(CommandError::Busy) });
            return None;
        }
        cx.arm(Timer::Request(request), limits::SYNC_TIMEOUT);
        cx.want(id, ConnectReason::Sync, addrs.into_iter().collect());
        cx.connections.link(&id)
    }

    /// Completes a request with `result`.
    pub(super) fn finish(
        &mut self,
        request: RequestId,
        result: Result<(), CommandError>,
        cx: &mut Cx<'_>,
    ) {
        if self.drop_request(request, cx).is_some() {
            cx.out.push(Output::Reply { request, result });
        }
    }

    /// Drops a request that the application has cancelled.
    pub(super) fn cancel(&mut self, request: RequestId, cx: &mut Cx<'_>) {
        self.drop_request(request, cx);
    }

    /// Fails a request that has timed out.
    pub(super) fn on_timeout(&mut self, request: RequestId, cx: &mut Cx<'_>) {
        if let Some(waiting) = self.drop_request(request, cx) {
            let error =
                if waiting.lost { CommandError::LinkLost } else { CommandError::Unreachable };
            cx.out.push(Output::Reply { request, result: Err(error) });
        }
    }

    /// Completes the requests for a peer that is in a different network. They succeed without
    /// exchanging anything.
    pub(super) fn on_foreign_peer(&mut self, peer: PeerId, cx: &mut Cx<'_>) {
        let requests: Vec<RequestId> = self.of(peer).collect();
        for request in requests {
            self.finish(request, Ok(()), cx);
        }
    }

    /// Fails all pending requests, because the node is shutting down.
    pub(super) fn refuse_all(&mut self, cx: &mut Cx<'_>) {
        let requests: Vec<RequestId> = self.waiting.keys().copied().collect();
        for request in requests {
            self.finish(request, Err(CommandError::ShuttingDown), cx);
        }
    }

    fn drop_request(&mut self, request: RequestId, cx: &mut Cx<'_>) -> Option<Waiting> {
        let waiting = self.remove(request)?;
        cx.timers.cancel(&Timer::Request(request));
        if self.of(waiting.peer).next().is_none() {
            cx.release(waiting.peer, ConnectReason::Sync);
        }
        Some(waiting)
    }
}
