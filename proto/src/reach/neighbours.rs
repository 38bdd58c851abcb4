//! Tracks the node's neighbours (peers with an admitted link) and the path of each link.

use alloc::vec::Vec;
use core::{net::SocketAddr, time::Duration};

use super::{
    ReachCore,
    context::{Cx, Timer},
    events::{Counter, Output, Report, Route},
    frames,
    path_choice::Loss,
    status::Way,
    transports::Transports,
};
use crate::{
    discovery::{Abilities, Access, PeerEntry},
    ids::{ChannelId, LinkId, PeerId, Side},
    limits,
    links::Steer,
    support::{
        invariants::{Check, Invariants},
        paths::DownReason,
        sorted::SortedMap,
        token_bucket::Bucket,
    },
    time::Instant,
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
    pub(super) loss: Loss,
    /// The direct dials that were made to leave a relay, a proxy or a lossy path.
    pub(super) redials: u32,
    /// True once UDP was dialled to replace this link over TCP, until a response leads to a trial.
    pub(super) is_udp_silent: bool,
    since: Instant,
    /// True once the link has closed. A draining link is disconnected before that.
    is_closed: bool,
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
    /// True if the connection is admitted only after a trial.
    is_trial: bool,
    /// True if the connection is to replace a link over UDP.
    leaves_udp: bool,
    since: Instant,
}

/// The node's admitted and not yet admitted connections.
#[derive(Debug, Default)]
pub(super) struct Neighbours {
    all: SortedMap<PeerId, Neighbour>,
    by_link: SortedMap<LinkId, PeerId>,
    arriving: SortedMap<LinkId, PendingLink>,
    /// The tunnels of relayed links that were replaced, and stay open for their calls (LINK-41).
    draining: SortedMap<LinkId, ChannelId>,
    /// For each peer, an address that completed a handshake but then went silent (REACH-10).
    silent_addrs: SortedMap<PeerId, SocketAddr>,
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

    pub(super) fn of_link(&mut self, link: LinkId) -> Option<(PeerId, &mut Neighbour)> {
        let peer = *self.by_link.get(&link)?;
        Some((peer, self.all.get_mut(&peer)?))
    }

    /// Returns true if any link uses TCP.
    pub(super) fn has_tcp(&self) -> bool {
        self.all.values().any(|neighbour| neighbour.way == Way::Tcp)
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
        self.track(link, peer, side, route, way, cx);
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

    pub(super) fn track(
        &mut self,
        link: LinkId,
        peer: PeerId,
        side: Side,
        route: Route,
        way: Way,
        cx: &mut Cx<'_>,
    ) {
        let wanted = self.attempts.contains_key(&peer);
        let steer = (side == Side::Dialer).then(|| self.steer(link, peer, way)).flatten();
        let pending = PendingLink {
            peer,
            side,
            route,
            way,
            wanted,
            since: cx.now,
            is_separate: false,
            is_trial: matches!(steer, Some(Steer::Upgrade { trial: true, .. })),
            leaves_udp: self.neighbours.get(&peer).is_some_and(|linked| linked.way.is_udp()),
        };
        // The end of a trial plans the next attempt.
        if steer.is_some() && !pending.is_trial {
            let again = self.neighbours.get(&peer).map(|_| cx.now + limits::ROUND);
            self.timers.set(Timer::Improve(peer), again);
        }
        self.neighbours.arriving.insert(link, pending);
        cx.out.extend(steer.map(Output::Steer));
        if side == Side::Listener {
            return;
        }
        // This connection completes the attempt.
        self.attempts.remove(&peer);
        self.timers.cancel(&Timer::Attempt(peer));
    }

    /// Returns what the links core must know to keep a connection that this node has dialled.
    fn steer(&self, link: LinkId, peer: PeerId, way: Way) -> Option<Steer> {
        let Some(present) = self.neighbours.get(&peer) else {
            let unasked = !matches!(way, Way::Direct | Way::Tcp)
                || self.attempts.get(&peer).is_some_and(|attempt| !attempt.awaited);
            return unasked.then_some(Steer::Invite { link, replaces: None });
        };
        let replaces = present.link;
        if present.stale.is_some() {
            Some(Steer::Invite { link, replaces: Some(replaces) })
        } else if way.cost() < present.way.cost() {
            // A node that needs no TCP has nothing better than UDP to fall back to.
            let trial = way.is_udp() && self.neighbours.has_tcp();
            Some(Steer::Upgrade { link, replaces, trial })
        } else {
            let is_leaving = present.loss.is_leaving || self.proxy_bypass(&peer).is_some();
            let is_wanted = way == Way::Tcp && is_leaving;
            is_wanted.then_some(Steer::Upgrade { link, replaces, trial: true })
        }
    }

    pub(super) fn on_connected(&mut self, link: LinkId, entry: &PeerEntry, cx: &mut Cx<'_>) {
        let Some(pending) = self.neighbours.arriving.remove(&link) else { return };
        let PendingLink { peer, side, route, way, wanted, is_separate, is_trial, .. } = pending;
        let was_lossy = is_trial && pending.leaves_udp;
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
            loss: Loss::default(),
            redials: 0,
            is_udp_silent: false,
            since: cx.now,
            is_closed: false,
            requests,
        };
        neighbour.send_observed(cx);
        self.neighbours.all.insert(peer, neighbour);
        self.neighbours.by_link.insert(link, peer);
        self.udp.on_attempt_ended(peer, true);
        match way {
            Way::Tcp if was_lossy => self.udp.on_failure(peer),
            Way::Direct | Way::Punched if is_trial => self.udp.on_trial_passed(),
            _ => {}
        }
        if way == Way::Punched {
            // Either end may win a hole punch, so the caller is the one that closes the link when
            // idle (LINK-07).
            let ours = wanted || self.calls.pending(peer).is_some();
            cx.out.push(Output::Steer(Steer::Own { link, ours }));
            cx.report(Report::Count(Counter::RoundWon));
        }
        if let Way::Relayed { by } = way {
            tracing::info!(%peer, relay = %by, "no direct path to the peer; connected through a relay");
            self.timers.set(Timer::Direct(peer), Some(cx.now + limits::DIRECT_RETRY.min));
        } else {
            if way == Way::Tcp {
                self.on_connected_over_tcp(&pending, cx);
            }
            self.rounds.forget(&peer);
            if way == Way::Punched || self.attempts.contains_key(&peer) {
                cx.report(Report::Abandon(peer));
            }
        }
        self.end_attempt(peer, cx);
        self.review_soon(cx);
    }

    /// Logs why a new link uses TCP, and plans to take it off a proxy (TCP-35).
    fn on_connected_over_tcp(&mut self, link: &PendingLink, cx: &Cx<'_>) {
        let peer = link.peer;
        let cause = match self.transports(&peer) {
            _ if link.is_trial && link.leaves_udp => "UDP loses many packets; ",
            _ if link.is_trial => "bypassing a proxy; ",
            Transports::UdpFirst if link.side == Side::Dialer => "no response over UDP; ",
            _ => "",
        };
        tracing::info!(%peer, "{cause}connected over TCP");
        if self.proxy_bypass(&peer).is_some() {
            self.timers.set(Timer::Direct(peer), Some(cx.now + limits::PROXY_BYPASS_AFTER));
        }
    }

    /// Schedules the next hole punch if this node dialled a link that is relayed (REACH-09) or uses
    /// TCP (TCP-04).
    pub(super) fn plan_round(&mut self, peer: PeerId, cx: &Cx<'_>) {
        if let Some(linked) = self.neighbours.get_mut(&peer).filter(|it| it.way.cost() > 0) {
            linked.is_udp_silent = false;
            let next = match linked.way {
                Way::Tcp => cx.now + self.udp.pause(&peer),
                _ => self.rounds.next(&peer, cx.now),
            };
            self.timers.set(Timer::Improve(peer), (linked.side == Side::Dialer).then_some(next));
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
        self.timers.cancel(&Timer::Direct(peer));
        match gone.route {
            Route::Tunnel(channel) if reason.is_move() && !gone.is_closed => {
                self.neighbours.draining.insert(link, channel);
            }
            Route::Tunnel(channel) => {
                let ours = matches!(reason, DownReason::Local(_));
                self.linger(channel, if ours { cx.now + limits::FAREWELL } else { cx.now });
            }
            Route::Direct { .. } if gone.way.is_udp() => {
                self.udp.on_ended(peer, cx.now.since(gone.since), reason == DownReason::Timeout);
            }
            Route::Direct { .. } => {}
        }
        self.review_soon(cx);
    }

    /// Handles the end of a connection, and removes it unless it is a neighbour's link.
    pub(super) fn on_closed(&mut self, link: LinkId, cx: &Cx<'_>) {
        if let Some((_, neighbour)) = self.neighbours.of_link(link) {
            neighbour.is_closed = true;
        }
        if let Some(channel) = self.neighbours.draining.remove(&link) {
            self.linger(channel, cx.now + limits::FAREWELL);
        }
        let Some(gone) = self.neighbours.arriving.remove(&link) else { return };
        let silent = gone.side == Side::Dialer && cx.now.since(gone.since) >= limits::ROUND;
        if gone.way.is_udp() && gone.is_trial {
            self.udp.on_failure(gone.peer);
            return self.plan_round(gone.peer, cx);
        }
        if gone.way.is_udp() && silent {
            self.udp.on_ended(gone.peer, Duration::ZERO, true);
        }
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
        let Some((_, neighbour)) = self.neighbours.of_link(link) else { return };
        if let Route::Direct { remote, .. } = &mut neighbour.route {
            *remote = to;
            if neighbour.try_charge(limits::CHECK_SPACING, cx.now) {
                neighbour.send_observed(cx);
            }
        }
    }

    pub(super) fn on_bulk_over_tcp(&mut self, link: LinkId, active: bool, cx: &Cx<'_>) {
        if let Some((_, neighbour)) = self.neighbours.of_link(link) {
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
