//! Joining a large network: the seed redirects a new node to random contacts, which serve it the
//! catalog (DISC-61 to DISC-63).

use alloc::{collections::BTreeSet, vec::Vec};

use super::{
    Catalog, EndpointAddr, SignedPeerEntry,
    connect_reasons::ConnectReason,
    context::Cx,
    liveness::Liveness,
    overlay::Overlay,
    peer_search::Search,
    send_queue::{Gossip, SyncFrame},
    timer::Timer,
    topology::Topology,
};
use crate::{
    ids::{LinkId, PeerId},
    limits,
    support::sorted::SortedMap,
};

/// The random peers that are considered for each contact.
const DRAWS_PER_CONTACT: usize = 6;

/// A redirected join that has not completed a sync round yet.
#[derive(Debug)]
pub(super) struct Join {
    /// The peers that redirected this node. They stay connected in case no contact answers.
    redirectors: BTreeSet<PeerId>,
    /// The rounds of other nodes that end with the join, so that no node takes an incomplete
    /// catalog for the whole network.
    waiting: SortedMap<LinkId, u64>,
}

impl Join {
    /// Dials the contacts that a seed has named.
    pub(super) fn begin(
        contacts: Vec<EndpointAddr>,
        topology: &mut Topology,
        cx: &mut Cx<'_>,
    ) -> Self {
        cx.arm(Timer::Join, limits::JOIN_TIMEOUT);
        topology.follow(contacts, cx);
        Self { redirectors: BTreeSet::new(), waiting: SortedMap::new() }
    }

    /// Returns true if a round with `peer` completes the join. A contact may know too little
    /// itself, for example because it has just restarted.
    pub(super) fn is_completed_by(&self, peer: &PeerId, cx: &Cx<'_>) -> bool {
        self.redirectors.contains(peer) || cx.catalog.signed_count() > limits::FULL_MESH_PEERS
    }

    /// Returns the connections to the peers that redirected this node.
    pub(super) fn redirector_links(&self, cx: &Cx<'_>) -> Vec<LinkId> {
        self.redirectors.iter().filter_map(|peer| cx.connections.link(peer)).collect()
    }

    /// Keeps a connection without gossip until the join has completed.
    pub(super) fn hold_redirector(&mut self, link: LinkId, search: &mut Search, cx: &mut Cx<'_>) {
        let Some(queue) = cx.connections.queue_mut(link) else { return };
        queue.gossip = Gossip::Redirected;
        let peer = queue.peer;
        self.redirectors.insert(peer);
        cx.want(peer, ConnectReason::Join, Vec::new());
        search.wait_for(peer);
    }

    /// Delays the confirmation of a peer's round until the join has completed.
    pub(super) fn hold_round(&mut self, link: LinkId, nonce: u64) {
        self.waiting.insert(link, nonce);
    }

    pub(super) fn forget(&mut self, link: LinkId) {
        self.waiting.remove(&link);
    }

    /// Releases the redirecting peers, and confirms the rounds that have waited.
    pub(super) fn end(self, search: &mut Search, topology: &mut Topology, cx: &mut Cx<'_>) {
        cx.timers.cancel(&Timer::Join);
        for peer in self.redirectors {
            cx.release(peer, ConnectReason::Join);
            if cx.connections.is_linked(&peer) {
                search.mark_synced(peer);
                topology.mark_reached(&peer);
            }
        }
        for (link, nonce) in self.waiting {
            cx.mark(link, SyncFrame::Synced(nonce));
        }
        topology.end_following(cx);
    }
}

/// Responds to a new node's version list with contacts. Returns the node, or `None` if it has to be
/// served here.
pub(super) fn redirect(
    link: LinkId,
    nonce: u64,
    overlay: &Overlay,
    liveness: &Liveness,
    cx: &mut Cx<'_>,
) -> Option<PeerId> {
    let queue = cx.connections.queue_mut(link)?;
    if queue.gossip != Gossip::Idle || !overlay.exceeds_mesh() {
        return None;
    }
    let joiner = queue.peer;
    let mut contacts: Vec<EndpointAddr> = Vec::new();
    for _ in 0..DRAWS_PER_CONTACT * limits::RANDOM_LINKS {
        let drawn = overlay.random(cx.rng).filter(|peer| *peer != joiner);
        let drawn = drawn.and_then(|peer| contact(&peer, cx.catalog, liveness));
        contacts.extend(drawn.filter(|contact| !contacts.contains(contact)).cloned());
        if contacts.len() == limits::RANDOM_LINKS {
            break;
        }
    }
    if contacts.is_empty() {
        return None;
    }
    queue.gossip = Gossip::Redirected;
    cx.mark(link, SyncFrame::Redirect { nonce, contacts });
    Some(joiner)
}

/// Returns those contacts of a redirect that this node may dial.
pub(super) fn usable_contacts(mut contacts: Vec<EndpointAddr>, cx: &Cx<'_>) -> Vec<EndpointAddr> {
    if hides_address(cx) {
        return Vec::new();
    }
    contacts.retain(|contact| contact.id != cx.me);
    contacts.truncate(limits::RANDOM_LINKS);
    contacts
}

/// Returns true for a relay-only node, which must not reveal its address by a dial (REACH-13).
pub(super) fn hides_address(cx: &Cx<'_>) -> bool {
    let hides = |ours: &SignedPeerEntry| ours.address().addrs.is_empty() && ours.access().closed;
    cx.catalog.local().is_some_and(hides)
}

/// Returns a peer's address if a new node can probably dial it and pull from it.
fn contact<'a>(
    peer: &PeerId,
    catalog: &'a Catalog,
    liveness: &Liveness,
) -> Option<&'a EndpointAddr> {
    let entry = catalog.signed(peer).filter(|_| !liveness.is_silent(peer))?;
    let dialable = !entry.address().addrs.is_empty() && !entry.access().closed;
    (dialable && !entry.is_guest()).then(|| entry.address())
}
