//! Joining a large network: the seed redirects a new node to random contacts, which serve it the
//! catalog (DISC-61 to DISC-63).

use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};

use super::{
    DiscoveryCore, EndpointAddr, SignedPeerEntry, Step, Timer,
    connect_reasons::ConnectReason,
    send_queue::{Gossip, SyncFrame},
};
use crate::{
    ids::{LinkId, PeerId},
    limits,
};

/// The random peers that are considered for each contact.
const DRAWS_PER_CONTACT: usize = 6;
/// The other gossip connections that a node needs before it releases its seeds.
const RELEASE_LINKS: usize = 2;

/// A redirected join that has not completed a sync round yet.
#[derive(Debug, Default)]
pub(super) struct Join {
    /// The peers that redirected this node. They stay connected in case no contact answers.
    redirectors: BTreeSet<PeerId>,
    /// The rounds of other nodes that end with the join, so that no node takes an incomplete
    /// catalog for the whole network.
    pub(super) waiting: BTreeMap<LinkId, u64>,
}

/// A configured seed.
#[derive(Debug)]
pub(super) struct Seed {
    addrs: Vec<core::net::SocketAddr>,
    /// True once the seed has admitted this node and its catalog has arrived.
    pub(super) reached: bool,
}

impl DiscoveryCore {
    /// Responds to a new node's version list with contacts. Returns false if the node has to be
    /// served here.
    pub(super) fn redirect(&mut self, link: LinkId, nonce: u64, step: &mut Step<'_>) -> bool {
        let idle = self.queues.get(&link).filter(|queue| queue.gossip == Gossip::Idle);
        let Some(joiner) = idle.map(|it| it.peer).filter(|_| self.overlay.exceeds_mesh()) else {
            return false;
        };
        let mut contacts: Vec<EndpointAddr> = Vec::new();
        for _ in 0..DRAWS_PER_CONTACT * limits::RANDOM_LINKS {
            let drawn = self.overlay.random(&mut self.rng).filter(|peer| *peer != joiner);
            let drawn = drawn.and_then(|peer| self.contact(&peer));
            contacts.extend(drawn.filter(|contact| !contacts.contains(contact)).cloned());
            if contacts.len() == limits::RANDOM_LINKS {
                break;
            }
        }
        let Some(queue) = self.queues.get_mut(&link).filter(|_| !contacts.is_empty()) else {
            return false;
        };
        queue.gossip = Gossip::Redirected;
        self.mark(link, SyncFrame::Redirect { nonce, contacts }, step);
        self.search.stop_waiting(&joiner);
        true
    }

    pub(super) fn on_redirect(
        &mut self,
        link: LinkId,
        nonce: u64,
        mut contacts: Vec<EndpointAddr>,
        step: &mut Step<'_>,
    ) {
        if !self.is_round(link, nonce) {
            return;
        }
        contacts.retain(|contact| contact.id != self.me);
        contacts.truncate(limits::RANDOM_LINKS);
        // A relay-only node must not reveal its address to contacts (REACH-13).
        let hides =
            |ours: &SignedPeerEntry| ours.address().addrs.is_empty() && ours.access().closed;
        let hidden = self.catalog.local().is_some_and(hides);
        let requested = self.rounds.get(&link).is_some_and(|round| !round.requests.is_empty());
        let Some(queue) = self.queues.get_mut(&link) else { return };
        if requested || hidden || contacts.is_empty() {
            // The second list on a connection is always served.
            queue.begin(SyncFrame::Have { nonce, after: None });
            self.ready.insert(link);
            return;
        }
        self.abandon_round(link, step);
        if self.join.is_none() {
            self.join = Some(Join::default());
            self.timers.set(Timer::Join, Some(step.now.mono + limits::JOIN_TIMEOUT));
            self.overlay.follow(contacts.iter().map(|contact| contact.id));
            for EndpointAddr { id, addrs } in contacts {
                let addrs = addrs.into_iter().take(limits::ADDRS_PER_PEER).collect();
                self.wants.add(id, ConnectReason::Overlay, addrs, step.out);
            }
        }
        self.hold_redirector(link, step);
        self.choose_neighbours(step);
    }

    /// Keeps a connection without gossip until the join has completed.
    pub(super) fn hold_redirector(&mut self, link: LinkId, step: &mut Step<'_>) {
        let Some((join, queue)) = self.join.as_mut().zip(self.queues.get_mut(&link)) else {
            return;
        };
        queue.gossip = Gossip::Redirected;
        join.redirectors.insert(queue.peer);
        self.wants.add(queue.peer, ConnectReason::Join, Vec::new(), step.out);
        self.search.wait_for(queue.peer);
    }

    /// Asks the redirecting peers for the catalog, because no contact has served it in time.
    pub(super) fn join_timed_out(&mut self, step: &mut Step<'_>) {
        let redirectors = self.join.iter().flat_map(|join| &join.redirectors);
        let links: Vec<_> = redirectors.filter_map(|peer| self.links.get(peer)).copied().collect();
        if links.is_empty() {
            return self.end_join(step);
        }
        links.into_iter().for_each(|link| self.begin_round(link, step));
        self.timers.set(Timer::Join, Some(step.now.mono + limits::SYNC_TIMEOUT));
    }

    /// Ends the join after a round with `peer`, unless that contact knows too little itself, for
    /// example because it has just restarted.
    pub(super) fn served_by(&mut self, peer: &PeerId, step: &mut Step<'_>) {
        let is_redirector = self.join.as_ref().is_some_and(|join| join.redirectors.contains(peer));
        if is_redirector || self.catalog.signed_count() > limits::FULL_MESH_PEERS {
            self.end_join(step);
        }
    }

    fn end_join(&mut self, step: &mut Step<'_>) {
        let Some(Join { redirectors, waiting }) = self.join.take() else { return };
        self.timers.cancel(&Timer::Join);
        for peer in redirectors {
            self.wants.release(peer, ConnectReason::Join, step.out);
            if self.is_linked(&peer) {
                self.mark_synced(peer);
            }
        }
        for (link, nonce) in waiting {
            self.mark(link, SyncFrame::Synced(nonce), step);
        }
        self.overlay.end_following();
        self.arm_overlay(step);
        self.review_seeds(step);
    }

    /// Starts dialling the configured seeds. Those beyond the limit are ignored.
    pub(super) fn add_seeds(&mut self, seeds: Vec<EndpointAddr>, step: &mut Step<'_>) {
        for EndpointAddr { id, addrs } in seeds {
            let room = self.seeds.len() < limits::DIALED_PEERS || self.seeds.contains_key(&id);
            if room && id != self.me {
                let seed =
                    self.seeds.entry(id).or_insert(Seed { addrs: Vec::new(), reached: false });
                seed.addrs.extend(&addrs);
                self.wants.add(id, ConnectReason::Seed, addrs.into_iter().collect(), step.out);
            }
        }
    }

    /// Releases the connections to healthy seeds in a large network, and dials all others.
    pub(super) fn review_seeds(&mut self, step: &mut Step<'_>) {
        let others = self.queues.values().filter(|queue| {
            matches!(queue.gossip, Gossip::Active | Gossip::Flood)
                && !self.seeds.contains_key(&queue.peer)
                && !self.catalog.is_guest(&queue.peer)
        });
        let settled = self.is_large()
            && !self.is_small()
            && others.take(RELEASE_LINKS).count() == RELEASE_LINKS;
        for (peer, seed) in &self.seeds {
            let healthy = self.catalog.signed(peer).is_some() && !self.liveness.is_silent(peer);
            if settled && healthy && seed.reached {
                self.wants.release(*peer, ConnectReason::Seed, step.out);
            } else if !self.wants.has(peer, ConnectReason::Seed) {
                self.wants.add(*peer, ConnectReason::Seed, seed.addrs.clone(), step.out);
            }
        }
    }

    /// Returns a peer's address if a new node can probably dial it and pull from it.
    fn contact(&self, peer: &PeerId) -> Option<&EndpointAddr> {
        let entry = self.catalog.signed(peer).filter(|_| !self.liveness.is_silent(peer))?;
        let dialable = !entry.address().addrs.is_empty() && !entry.access().closed;
        (dialable && entry.pulls()).then(|| entry.address())
    }
}
