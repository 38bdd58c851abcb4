//! The application's requests to discovery, such as `dial` and `sync_with`.

use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};

use super::{
    Change, Command, CommandError, DiscoveryCore, EndpointAddr, Output, Step, Timer,
    connect_reasons::ConnectReason, merge::Source, rejection::Refused, validate::Candidate,
};
use crate::{
    ids::{PeerId, RequestId},
    limits,
};

/// The pending `sync_with` calls.
#[derive(Debug, Default)]
pub(super) struct Requests {
    waiting: BTreeMap<RequestId, Waiting>,
    by_peer: BTreeSet<(PeerId, RequestId)>,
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

    pub(super) fn of(&self, peer: PeerId) -> impl Iterator<Item = RequestId> {
        let range = (peer, RequestId(0))..=(peer, RequestId(u64::MAX));
        self.by_peer.range(range).map(|(_, request)| *request)
    }

    /// Returns true if a request is waiting for a new sync round with this peer.
    pub(super) fn waits(&self, peer: PeerId) -> bool {
        self.of(peer).any(|request| !self.waiting[&request].attached)
    }

    /// Attaches the requests waiting for `peer` to the sync round that is starting, and returns
    /// them.
    pub(super) fn attach(&mut self, peer: PeerId) -> BTreeSet<RequestId> {
        let mut attached: BTreeSet<RequestId> = self.of(peer).collect();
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
}

impl DiscoveryCore {
    /// Executes a command from the application.
    pub(super) fn command(&mut self, request: RequestId, command: Command, step: &mut Step<'_>) {
        let result = match command {
            _ if self.departing => Err(CommandError::ShuttingDown),
            Command::Dial(peers) => {
                for peer in peers.iter().filter(|peer| peer.id != self.me) {
                    self.search.wait_for(peer.id);
                }
                self.dial(peers, step)
            }
            Command::SyncWith(peer) => return self.sync_with(request, peer, step),
            Command::Feed(entry) => {
                // The driver publishes a fed record before it is validated, so a rejection has to
                // correct that. A known record is not an error.
                let peer = entry.id();
                if self.merge_entry(Candidate::Signed(entry), Source::Feed, step).is_err() {
                    self.republish(peer, step);
                }
                Ok(())
            }
            Command::Insert(entry) => {
                let peer = entry.id();
                match self.catalog.insert_unsigned(entry.clone()) {
                    Ok(true) => {
                        step.out.push(Output::Publish(Change::Unsigned(entry)));
                        step.out.push(Output::Changed(peer));
                        Ok(())
                    }
                    Err(Refused::Full) => Err(CommandError::Busy),
                    Ok(false) | Err(_) => Ok(()),
                }
            }
            Command::Remove(peer) => {
                if self.catalog.remove_unsigned(&peer) {
                    unsigned_gone(peer, step);
                }
                Ok(())
            }
            Command::ClearUnsigned => {
                self.catalog
                    .clear_unsigned()
                    .into_keys()
                    .for_each(|peer| unsigned_gone(peer, step));
                Ok(())
            }
        };
        step.out.push(Output::Reply { request, result });
    }

    /// Returns true if the peer is a seed or was passed to `dial`.
    pub(super) fn is_configured(&self, peer: &PeerId) -> bool {
        self.seeds.contains_key(peer) || self.wants.has(peer, ConnectReason::Named)
    }

    /// Keeps connections to the given peers from now on.
    pub(super) fn dial(
        &mut self,
        peers: Vec<EndpointAddr>,
        step: &mut Step<'_>,
    ) -> Result<(), CommandError> {
        for peer in peers {
            if peer.id == self.me {
                continue;
            }
            if !self.wants.has(&peer.id, ConnectReason::Named) {
                if self.named + self.seeds.len() >= limits::DIALED_PEERS {
                    return Err(CommandError::Busy);
                }
                self.named += 1;
            }
            self.wants.add(
                peer.id,
                ConnectReason::Named,
                peer.addrs.into_iter().collect(),
                step.out,
            );
        }
        Ok(())
    }

    fn sync_with(&mut self, request: RequestId, peer: EndpointAddr, step: &mut Step<'_>) {
        let EndpointAddr { id, addrs } = peer;
        if id == self.me {
            return step.out.push(Output::Reply { request, result: Ok(()) });
        }
        if !self.requests.insert(request, id) {
            let result = Err(CommandError::Busy);
            return step.out.push(Output::Reply { request, result });
        }
        self.timers.set(Timer::Request(request), Some(step.now.mono + limits::SYNC_TIMEOUT));
        self.wants.add(id, ConnectReason::Sync, addrs.into_iter().collect(), step.out);
        if let Some(link) = self.links.get(&id).copied() {
            self.begin_round(link, step);
        }
    }

    /// Completes a request with `result`.
    pub(super) fn finish(
        &mut self,
        request: RequestId,
        result: Result<(), CommandError>,
        step: &mut Step<'_>,
    ) {
        if self.drop_request(request, step).is_some() {
            step.out.push(Output::Reply { request, result });
        }
    }

    /// Drops a request that the application has cancelled.
    pub(super) fn cancel(&mut self, request: RequestId, step: &mut Step<'_>) {
        self.drop_request(request, step);
    }

    /// Fails a request that has timed out.
    pub(super) fn request_timed_out(&mut self, request: RequestId, step: &mut Step<'_>) {
        if let Some(waiting) = self.drop_request(request, step) {
            let error =
                if waiting.lost { CommandError::LinkLost } else { CommandError::Unreachable };
            step.out.push(Output::Reply { request, result: Err(error) });
        }
    }

    /// Completes the requests for a peer that is in a different network. They succeed without
    /// exchanging anything.
    pub(super) fn on_foreign_peer(&mut self, peer: PeerId, step: &mut Step<'_>) {
        let requests: Vec<RequestId> = self.requests.of(peer).collect();
        requests.into_iter().for_each(|request| self.finish(request, Ok(()), step));
        self.end_hint(peer, step);
    }

    /// Fails all pending requests, because the node is shutting down.
    pub(super) fn refuse_requests(&mut self, step: &mut Step<'_>) {
        let requests: Vec<RequestId> = self.requests.waiting.keys().copied().collect();
        for request in requests {
            self.finish(request, Err(CommandError::ShuttingDown), step);
        }
    }

    fn drop_request(&mut self, request: RequestId, step: &mut Step<'_>) -> Option<Waiting> {
        let waiting = self.requests.remove(request)?;
        self.timers.cancel(&Timer::Request(request));
        if self.requests.of(waiting.peer).next().is_none() {
            self.wants.release(waiting.peer, ConnectReason::Sync, step.out);
        }
        Some(waiting)
    }
}

fn unsigned_gone(peer: PeerId, step: &mut Step<'_>) {
    step.out.push(Output::Publish(Change::UnsignedGone(peer)));
    step.out.push(Output::Changed(peer));
}
