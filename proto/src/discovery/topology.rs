//! The connections that discovery keeps for itself, to overlay neighbours and to seeds, and what
//! each connection is needed for.

use alloc::vec::Vec;
use core::{net::SocketAddr, time::Duration};

use super::{
    EndpointAddr,
    connect_reasons::ConnectReason,
    context::Cx,
    liveness::Liveness,
    overlay::{Choice, Overlay},
    send_queue::Gossip,
    timer::Timer,
};
use crate::{
    ids::{LinkId, PeerId},
    limits,
    support::{paths::LinkRole, sorted::SortedMap},
};

/// How long catalog changes are batched before the overlay neighbours are recomputed.
const DEBOUNCE: Duration = Duration::from_millis(300);
/// How long one end waits for the other to dial, or to start the first sync round.
pub(super) const DIAL_DELAY: Duration = Duration::from_secs(1);
/// The other gossip connections that a node needs before it releases its seeds.
const RELEASE_LINKS: usize = 2;
/// The reasons for which a connection is synced and carries gossip in a large network (DISC-25).
const GOSSIP_REASONS: [ConnectReason; 6] = [
    ConnectReason::Named,
    ConnectReason::Seed,
    ConnectReason::Overlay,
    ConnectReason::Hint,
    ConnectReason::Candidate,
    ConnectReason::Revive,
];

/// Connects this node to the neighbours that its [`Overlay`] chooses, and to its seeds.
#[derive(Debug)]
pub(super) struct Topology {
    overlay: Overlay,
    seeds: SortedMap<PeerId, Seed>,
}

/// A configured seed.
#[derive(Debug, Default)]
struct Seed {
    addrs: Vec<SocketAddr>,
    /// True once the seed has admitted this node and its catalog has arrived.
    reached: bool,
}

impl Topology {
    pub(super) const fn new(me: PeerId) -> Self {
        Self { overlay: Overlay::new(me), seeds: SortedMap::new() }
    }

    pub(super) const fn overlay(&self) -> &Overlay {
        &self.overlay
    }

    /// Returns true if the network is too large for a full mesh, as far as this node knows.
    pub(super) fn is_large(&self) -> bool {
        !self.overlay.is_mesh() || self.overlay.exceeds_mesh()
    }

    /// Returns true if this node monitors all its connections alike, and raises no alarms.
    pub(super) fn is_small(&self, cx: &Cx<'_>) -> bool {
        !self.is_large() && self.overlay.peer_count() <= limits::SMALL_NETWORK_PEERS
            || cx.catalog.local().is_none_or(|entry| entry.is_guest())
    }

    /// Returns true if a connection to this peer has to carry gossip (DISC-25).
    pub(super) fn needs_gossip(&self, peer: &PeerId, cx: &Cx<'_>) -> bool {
        !self.is_large()
            || self.overlay.is_chosen(peer)
            || GOSSIP_REASONS.iter().any(|reason| cx.wants(peer, *reason))
    }

    /// Returns true if the peer is a seed or was passed to `dial`.
    pub(super) fn is_configured(&self, peer: &PeerId, cx: &Cx<'_>) -> bool {
        self.is_seed(peer) || cx.wants(peer, ConnectReason::Named)
    }

    pub(super) fn is_seed(&self, peer: &PeerId) -> bool {
        self.seeds.contains_key(peer)
    }

    pub(super) fn seed_count(&self) -> usize {
        self.seeds.len()
    }

    // --- neighbours -------------------------------------------------------------------------

    /// Records that a peer became visible or invisible, and schedules a recomputation of the
    /// overlay.
    pub(super) fn set_visible(
        &mut self,
        peer: PeerId,
        visible: bool,
        liveness: &Liveness,
        cx: &mut Cx<'_>,
    ) {
        self.overlay.update(peer, visible && !cx.catalog.is_guest(&peer));
        schedule_choice(cx);
        if self.is_seed(&peer) {
            self.review_seeds(liveness, cx);
        }
        if !visible && self.overlay.remove_neighbour(&peer) {
            drop_neighbour(peer, cx);
        }
    }

    /// Recomputes the neighbours and releases the former ones. Returns the new ones.
    pub(super) fn choose(&mut self, cx: &mut Cx<'_>) -> Vec<PeerId> {
        cx.timers.cancel(&Timer::Overlay);
        let Choice { added, removed } = self.overlay.choose(cx.rng);
        for peer in removed {
            drop_neighbour(peer, cx);
        }
        added
    }

    /// Requests a connection to a new neighbour.
    pub(super) fn dial_neighbour(&self, peer: PeerId, cx: &mut Cx<'_>) {
        // Except for random neighbours the choice is mutual, so only the smaller id dials
        // immediately.
        let waits = cx.me > peer && !self.overlay.is_drawn(&peer);
        if waits && !cx.connections.is_linked(&peer) {
            cx.arm(Timer::DelayedDial(peer), DIAL_DELAY);
        } else {
            cx.want(peer, ConnectReason::Overlay, Vec::new());
        }
    }

    /// Requests a connection to a neighbour that is already connected or did not dial in time.
    pub(super) fn want_neighbour(&self, peer: PeerId, cx: &mut Cx<'_>) {
        cx.timers.cancel(&Timer::DelayedDial(peer));
        if self.overlay.is_chosen(&peer) && !cx.wants(&peer, ConnectReason::Overlay) {
            cx.want(peer, ConnectReason::Overlay, Vec::new());
        }
    }

    /// Dials the contacts of a redirected join. They are the only neighbours until
    /// [`end_following`](Self::end_following).
    pub(super) fn follow(&mut self, contacts: Vec<EndpointAddr>, cx: &mut Cx<'_>) {
        self.overlay.follow(contacts.iter().map(|contact| contact.id));
        for EndpointAddr { id, addrs } in contacts {
            let addrs = addrs.into_iter().take(limits::ADDRS_PER_PEER).collect();
            cx.want(id, ConnectReason::Overlay, addrs);
        }
    }

    pub(super) fn end_following(&mut self, cx: &mut Cx<'_>) {
        self.overlay.end_following();
        schedule_choice(cx);
    }

    // --- seeds ------------------------------------------------------------------------------

    /// Starts dialling the configured seeds. Those beyond the limit are ignored.
    pub(super) fn dial_seeds(&mut self, cx: &mut Cx<'_>) {
        let config = cx.config;
        for EndpointAddr { id, addrs } in &config.bootstrap {
            let room = self.seeds.len() < limits::DIALED_PEERS || self.is_seed(id);
            if room && *id != cx.me {
                self.seeds.entry(*id).or_default().addrs.extend(addrs);
                cx.want(*id, ConnectReason::Seed, addrs.iter().copied().collect());
            }
        }
    }

    /// Records that the catalog of a peer, which may be a seed, has arrived.
    pub(super) fn mark_reached(&mut self, peer: &PeerId) {
        if let Some(seed) = self.seeds.get_mut(peer) {
            seed.reached = true;
        }
    }

    /// Releases the connections to healthy seeds in a large network, and dials all others.
    pub(super) fn review_seeds(&self, liveness: &Liveness, cx: &mut Cx<'_>) {
        let settled = self.is_large() && !self.is_small(cx) && self.gossips_without_seeds(cx);
        for (peer, seed) in &self.seeds {
            let healthy = cx.catalog.signed(peer).is_some() && !liveness.is_silent(peer);
            if settled && healthy && seed.reached {
                cx.release(*peer, ConnectReason::Seed);
            } else if !cx.wants(peer, ConnectReason::Seed) {
                cx.want(*peer, ConnectReason::Seed, seed.addrs.clone());
            }
        }
    }

    fn gossips_without_seeds(&self, cx: &Cx<'_>) -> bool {
        let others = cx.connections.queues().filter(|(_, queue)| {
            matches!(queue.gossip, Gossip::Active | Gossip::Flood)
                && !self.is_seed(&queue.peer)
                && !cx.catalog.is_guest(&queue.peer)
        });
        others.take(RELEASE_LINKS).count() == RELEASE_LINKS
    }

    // --- roles ------------------------------------------------------------------------------

    /// Has the connection to a peer pinged until it has answered or timed out.
    pub(super) fn probe(&self, peer: &PeerId, cx: &mut Cx<'_>) {
        if let Some(link) = cx.connections.link(peer).filter(|_| !self.is_small(cx)) {
            cx.arm(Timer::Probe(link), limits::LINK_TIMEOUT);
            self.review_role(link, cx);
        }
    }

    /// Tells the links core whether failure detection depends on a connection (DISC-43).
    pub(super) fn review_role(&self, link: LinkId, cx: &mut Cx<'_>) {
        let Some(queue) = cx.connections.queue(link) else { return };
        let role = if self.is_small(cx) {
            LinkRole::Default
        } else if cx.is_armed(Timer::Probe(link)) {
            LinkRole::Watched
        } else if queue.gossip == Gossip::Redirected {
            LinkRole::Redirected
        } else if self.overlay.is_adjacent(&queue.peer) {
            LinkRole::Watched
        } else {
            LinkRole::Quiet
        };
        cx.connections.set_role(link, role);
    }
}

fn schedule_choice(cx: &mut Cx<'_>) {
    if !cx.is_armed(Timer::Overlay) {
        cx.arm(Timer::Overlay, DEBOUNCE);
    }
}

fn drop_neighbour(peer: PeerId, cx: &mut Cx<'_>) {
    cx.timers.cancel(&Timer::DelayedDial(peer));
    cx.release(peer, ConnectReason::Overlay);
}
