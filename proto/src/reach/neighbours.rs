//! Tracks the node's neighbours (peers with an admitted link) and the path of each link.

use alloc::{collections::BTreeMap, vec::Vec};
use core::{net::SocketAddr, time::Duration};

use super::{
    ReachCore,
    context::{Cx, Timer},
    events::{Counter, Output, Report, Route},
    frames,
    status::Way,
};
use crate::{
    discovery::{Abilities, Access, PeerEntry},
    ids::{LinkId, PeerId, Side},
    invariants::{Check, Invariants},
    limits,
    links::Steer,
    paths::DownReason,
    time::Instant,
    token_bucket::Bucket,
};

/// A peer with an admitted link.
#[derive(Debug)]
pub(super) struct Neighbour {
    pub(super) link: LinkId,
    pub(super) side: Side,
    pub(super) route: Route,
    pub(super) way: Way,
    /// True if the peer supports the NAT traversal frames.
    pub(super) supported: bool,
    pub(super) access: Access,
    /// The address at which the peer observes this node.
    pub(super) observed: Option<SocketAddr>,
    /// The time since which the link's path is presumed broken.
    pub(super) stale: Option<Instant>,
    /// True while TCP carries bulk data to or from the peer.
    pub(super) bulk_over_tcp: bool,
    /// True if the link has a UDP socket of its own, at which the node does not listen.
    is_separate: bool,
    /// The rate limit for the peer's introduction and check requests.
    requests: Bucket,
}

impl Neighbour {
    /// Returns the peer's address, or `None` if the link is relayed.
    pub(super) const fn remote(&self) -> Option<SocketAddr> {
        match self.route {
            Route::Direct { remote, .. } => Some(remote),
            Route::Tunnel(_) => None,
        }
    }

    /// Returns the peer's address if the link is direct and not over loopback.
    pub(super) fn external_remote(&self) -> Option<SocketAddr> {
        self.remote().filter(|remote| !remote.ip().is_loopback())
    }

    /// Returns the peer's address if it is on another host and the link uses UDP. Only such a link
    /// says something about this node's UDP addresses.
    pub(super) fn udp_remote(&self) -> Option<SocketAddr> {
        self.external_remote().filter(|_| self.way != Way::Tcp && !self.is_separate)
    }

    /// Charges a request to the peer's rate limit. Returns false if the limit is exceeded.
    pub(super) fn try_charge(&mut self, cost: Duration, now: Instant) -> bool {
        self.requests.take(cost, limits::INTRODUCTION_SPACING * limits::INTRODUCTIONS_AT_ONCE, now)
    }

    /// Tells the peer at which address we observe it (REACH-01).
    fn send_observed(&self, cx: &mut Cx<'_>) {
        if let Some(remote) = self.udp_remote().filter(|_| self.supported) {
            cx.send(self.link, frames::SEEN, &remote);
        }
    }
}

/// A connection that is not admitted yet.
#[derive(Debug)]
struct PendingLink {
    is_separate: bool,
    peer: PeerId,
    side: Side,
    route: Route,
    way: Way,
    /// True if this node was trying to connect to the peer.
    wanted: bool,
    since: Instant,
}

/// The node's admitted and not yet admitted connections.
#[derive(Debug, Default)]
pub(super) struct Neighbours {
    all: BTreeMap<PeerId, Neighbour>,
    by_link: BTreeMap<LinkId, PeerId>,
    arriving: BTreeMap<LinkId, PendingLink>,
    /// For each peer, an address that completed a handshake but then went silent (REACH-10).
    silent_addrs: BTreeMap<PeerId, SocketAddr>,
    /// The best introducers on other hosts, as of the last review.
    pub(super) nearest: Vec<PeerId>,
}

impl Neighbours {
    pub(super) fn get(&self, peer: &PeerId) -> Option<&Neighbour> {
        self.all.get(peer)
    }

    pub(super) fn get_mut(&mut self, peer: &PeerId) -> Option<&mut Neighbour> {
        self.all.get_mut(peer)
    }

    /// Returns the neighbour if its link can carry an introduction. Relayed links cannot, because
    /// tunnels are never nested.
    pub(super) fn usable(&self, peer: &PeerId) -> Option<&Neighbour> {
        self.all.get(peer).filter(|it| it.supported && it.remote().is_some() && it.stale.is_none())
    }

    pub(super) fn iter(&self) -> impl ExactSizeIterator<Item = (&PeerId, &Neighbour)> {
        self.all.iter()
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (&PeerId, &mut Neighbour)> {
        self.all.iter_mut()
    }

    /// Removes and returns the silent address that the next attempt should skip.
    pub(super) fn take_silent_addr(&mut self, peer: &PeerId) -> Option<SocketAddr> {
        self.silent_addrs.remove(peer)
    }
}

impl ReachCore {
    /// Records the path of a new connection, and tells the links core to keep it even if it did not
    /// request it (REACH-15).
    pub(super) fn on_arriving(
        &mut self,
        link: LinkId,
        peer: PeerId,
        side: Side,
        route: Route,
        cx: &mut Cx<'_>,
    ) {
        let way = match route {
            Route::Direct { .. } if self.rounds.is_running(&peer, cx.now) => {
                self.rounds.on_success(peer);
                Way::Punched
            }
            Route::Direct { .. } => Way::Direct,
            Route::Tunnel(channel) => match self.carry(channel, link, peer) {
                Some(by) => Way::Relayed { by },
                None => {
                    self.end_attempt(peer, cx);
                    return cx.out.push(Output::Steer(Steer::Refuse(link)));
                }
            },
        };
        let wanted = self.attempts.contains_key(&peer);
        self.track(
            link,
            PendingLink { peer, side, route, way, wanted, since: cx.now, is_separate: false },
            cx,
        );
    }

    pub(super) fn on_arriving_over_tcp(
        &mut self,
        link: LinkId,
        peer: PeerId,
        side: Side,
        remote: SocketAddr,
        cx: &mut Cx<'_>,
    ) {
        let (route, way) = (Route::Direct { remote, local: None }, Way::Tcp);
        let wanted = self.attempts.contains_key(&peer);
        self.track(
            link,
            PendingLink { peer, side, route, way, wanted, since: cx.now, is_separate: false },
            cx,
        );
    }

    pub(super) fn on_arriving_in_separate_flow(
        &mut self,
        link: LinkId,
        peer: PeerId,
        route: Route,
        cx: &mut Cx<'_>,
    ) {
        self.on_arriving(link, peer, Side::Dialer, route, cx);
        if let Some(pending) = self.neighbours.arriving.get_mut(&link) {
            pending.is_separate = true;
        }
    }

    fn track(&mut self, link: LinkId, pending: PendingLink, cx: &mut Cx<'_>) {
        let PendingLink { peer, side, way, .. } = pending;
        self.neighbours.arriving.insert(link, pending);
        if side == Side::Listener {
            return;
        }
        let present = self.neighbours.get(&peer);
        let unasked = !matches!(way, Way::Direct | Way::Tcp)
            || self.attempts.get(&peer).is_some_and(|it| !it.awaited);
        let welcome = present
            .map_or(unasked, |present| present.stale.is_some() || way.cost() < present.way.cost());
        if welcome {
            let replaces = present.map(|present| present.link);
            cx.out.push(Output::Steer(Steer::Invite { link, replaces }));
            self.timers.set(Timer::Improve(peer), replaces.map(|_| cx.now + limits::ROUND));
        }
        // This connection completes the attempt.
        self.attempts.remove(&peer);
        self.timers.cancel(&Timer::Attempt(peer));
    }

    pub(super) fn on_connected(&mut self, link: LinkId, entry: &PeerEntry, cx: &mut Cx<'_>) {
        let Some(PendingLink { peer, side, route, way, wanted, is_separate, .. }) =
            self.neighbours.arriving.remove(&link)
        else {
            return;
        };
        let (supported, access) = (entry.abilities().has(Abilities::REACH), entry.access());
        let requests = Bucket::default();
        let neighbour = Neighbour {
            link,
            side,
            route,
            way,
            supported,
            access,
            observed: None,
            stale: None,
            bulk_over_tcp: false,
            is_separate,
            requests,
        };
        neighbour.send_observed(cx);
        self.neighbours.all.insert(peer, neighbour);
        self.neighbours.by_link.insert(link, peer);
        if way == Way::Punched {
            // Either end may win a hole punch, so the caller is the one that closes the link when
            // idle (LINK-07).
            let ours = wanted || self.calls.pending(peer).is_some();
            cx.out.push(Output::Steer(Steer::Own { link, ours }));
            cx.report(Report::Count(Counter::RoundWon));
        }
        if let Way::Relayed { by } = way {
            tracing::info!(%peer, relay = %by, "no direct path to the peer; connected through a relay");
        } else {
            if way == Way::Tcp {
                tracing::info!(%peer, "no response over UDP; connected over TCP");
            }
            self.rounds.forget(&peer);
            if way == Way::Punched || self.attempts.contains_key(&peer) {
                cx.report(Report::Abandon(peer));
            }
        }
        self.end_attempt(peer, cx);
        self.review_soon(cx);
    }

    /// Schedules the next hole punch if this node dialled a link that is relayed (REACH-09) or uses
    /// TCP (TCP-04).
    pub(super) fn plan_round(&mut self, peer: PeerId, cx: &Cx<'_>) {
        if let Some(linked) = self.neighbours.get(&peer).filter(|it| it.way.cost() > 0) {
            let next = (linked.side == Side::Dialer).then(|| self.rounds.next(&peer, cx.now));
            self.timers.set(Timer::Improve(peer), next);
        }
    }

    pub(super) fn on_disconnected(
        &mut self,
        peer: PeerId,
        link: LinkId,
        reason: DownReason,
        cx: &Cx<'_>,
    ) {
        let known = self.neighbours.by_link.remove(&link);
        let Some(gone) = known.and_then(|peer| self.neighbours.all.remove(&peer)) else { return };
        self.timers.cancel(&Timer::Improve(peer));
        if let Route::Tunnel(channel) = gone.route {
            let ours = matches!(reason, DownReason::Local(_));
            self.linger(channel, if ours { cx.now + limits::FAREWELL } else { cx.now });
        }
        self.review_soon(cx);
    }

    /// Removes a connection that closed before it was admitted.
    pub(super) fn on_closed(&mut self, link: LinkId, cx: &Cx<'_>) {
        let Some(gone) = self.neighbours.arriving.remove(&link) else { return };
        let silent = gone.side == Side::Dialer && cx.now.since(gone.since) >= limits::ROUND;
        match gone.route {
            Route::Tunnel(channel) => self.linger(channel, cx.now + limits::FAREWELL),
            Route::Direct { remote, .. } if silent && !remote.ip().is_loopback() => {
                if self.neighbours.silent_addrs.len() >= limits::LOST_PEERS {
                    self.neighbours.silent_addrs.pop_first();
                }
                self.neighbours.silent_addrs.insert(gone.peer, remote);
            }
            Route::Direct { .. } => {}
        }
    }

    /// Handles a peer's migration by telling it its new observed address (REACH-01).
    pub(super) fn on_migrated(&mut self, link: LinkId, to: SocketAddr, cx: &mut Cx<'_>) {
        let peer = self.neighbours.by_link.get(&link);
        let Some(neighbour) = peer.and_then(|peer| self.neighbours.all.get_mut(peer)) else {
            return;
        };
        if let Route::Direct { remote, .. } = &mut neighbour.route {
            *remote = to;
            if neighbour.try_charge(limits::CHECK_SPACING, cx.now) {
                neighbour.send_observed(cx);
            }
        }
    }

    pub(super) fn on_bulk_over_tcp(&mut self, link: LinkId, active: bool, cx: &Cx<'_>) {
        let peer = self.neighbours.by_link.get(&link);
        if let Some(neighbour) = peer.and_then(|peer| self.neighbours.all.get_mut(peer)) {
            neighbour.bulk_over_tcp = active;
            self.review_soon(cx);
        }
    }

    pub(super) fn on_peer_changed(&mut self, peer: PeerId, cx: &Cx<'_>) {
        let Some((neighbour, entry)) =
            self.neighbours.get_mut(&peer).zip(cx.env.catalog.get(&peer))
        else {
            return;
        };
        let access = entry.access();
        if neighbour.access != access {
            neighbour.access = access;
            self.review_soon(cx);
        }
    }
}

impl Invariants for Neighbours {
    fn check_invariants(&self, check: &Check) {
        assert_eq!(self.by_link.len(), self.all.len(), "neighbours by link");
        for (peer, Neighbour { link, .. }) in check.each(&self.all) {
            assert_eq!(self.by_link.get(link), Some(peer), "the peer of {link:?}");
            assert!(!self.arriving.contains_key(link), "the admitted {link:?} is still arriving");
        }
        let silent = self.silent_addrs.len();
        assert!(silent <= limits::LOST_PEERS, "{silent} silent addresses are remembered");
    }
}
