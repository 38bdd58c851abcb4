//! Neighbours: the peers with an admitted link, and the way of each link.

use alloc::{collections::BTreeMap, vec::Vec};
use core::{net::SocketAddr, time::Duration};

use super::{
    Reach,
    bucket::Bucket,
    context::{Cx, Timer},
    frames,
    status::Way,
    vocabulary::{Action, Counter, Report, Route},
};
use crate::{
    discovery::{Abilities, Access, PeerEntry},
    ids::{LinkId, PeerId, Side},
    limits,
    links::Steer,
    paths::DownReason,
    time::Instant,
};

/// A peer with an admitted link.
#[derive(Debug)]
pub(super) struct Neighbour {
    pub(super) link: LinkId,
    pub(super) side: Side,
    pub(super) route: Route,
    pub(super) way: Way,
    /// True if the peer reads the frames of reach.
    pub(super) able: bool,
    pub(super) access: Access,
    /// The address at which the peer sees us.
    pub(super) sees: Option<SocketAddr>,
    /// The moment since which the link's path is taken for gone.
    pub(super) stale: Option<Instant>,
    /// The peer's share of calls and checks.
    requests: Bucket,
}

impl Neighbour {
    /// The peer's address; `None` if the link is relayed.
    pub(super) const fn remote(&self) -> Option<SocketAddr> {
        match self.route {
            Route::Direct { remote, .. } => Some(remote),
            Route::Tunnel(_) => None,
        }
    }

    /// The peer's address, if it is on another host.
    pub(super) fn elsewhere(&self) -> Option<SocketAddr> {
        self.remote().filter(|remote| !remote.ip().is_loopback())
    }

    /// Charges the peer for work that it causes. False if it has used up its share.
    pub(super) fn affords(&mut self, cost: Duration, now: Instant) -> bool {
        self.requests.take(cost, limits::INTRODUCTION_SPACING * limits::INTRODUCTIONS_AT_ONCE, now)
    }

    /// REACH-01: tells the peer where we see it.
    fn tell(&self, cx: &mut Cx<'_>) {
        if let Some(remote) = self.elsewhere().filter(|_| self.able) {
            cx.send(self.link, frames::SEEN, &remote);
        }
    }
}

/// A connection that is not admitted yet.
#[derive(Debug)]
struct Arriving {
    peer: PeerId,
    side: Side,
    route: Route,
    way: Way,
    /// True if the connection is there because this node wanted one.
    wanted: bool,
    since: Instant,
}

/// All connections of a node.
#[derive(Debug, Default)]
pub(super) struct Neighbours {
    all: BTreeMap<PeerId, Neighbour>,
    by_link: BTreeMap<LinkId, PeerId>,
    arriving: BTreeMap<LinkId, Arriving>,
    /// Addresses that completed a handshake and then carried nothing (REACH-10).
    mute: BTreeMap<PeerId, SocketAddr>,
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

    /// The neighbour, if a call can run over its link. Tunnels are never nested.
    pub(super) fn usable(&self, peer: &PeerId) -> Option<&Neighbour> {
        self.all.get(peer).filter(|it| it.able && it.remote().is_some() && it.stale.is_none())
    }

    pub(super) fn iter(&self) -> impl ExactSizeIterator<Item = (&PeerId, &Neighbour)> {
        self.all.iter()
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (&PeerId, &mut Neighbour)> {
        self.all.iter_mut()
    }

    /// The address that the next attempt leaves out.
    pub(super) fn take_mute(&mut self, peer: &PeerId) -> Option<SocketAddr> {
        self.mute.remove(peer)
    }
}

impl Reach {
    /// Notes the way of a new connection, and tells links if it is welcome although they did not ask for it (REACH-15).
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
                self.rounds.got_through(peer);
                Way::Punched
            }
            Route::Direct { .. } => Way::Direct,
            Route::Tunnel(channel) => match self.carry(channel, link, peer) {
                Some(by) => Way::Relayed { by },
                None => {
                    self.end_attempt(peer, cx);
                    return cx.out.push(Action::Steer(Steer::Refuse(link)));
                }
            },
        };
        let wanted = self.attempts.contains_key(&peer);
        self.neighbours
            .arriving
            .insert(link, Arriving { peer, side, route, way, wanted, since: cx.now });
        if side == Side::Listener {
            return;
        }
        let present = self.neighbours.get(&peer);
        let unasked = way != Way::Direct || self.attempts.get(&peer).is_some_and(|it| !it.owed);
        let welcome = present.map_or(unasked, |present| {
            present.stale.is_some()
                || present.remote().is_none() && matches!(route, Route::Direct { .. })
        });
        if welcome {
            let replaces = present.map(|present| present.link);
            cx.out.push(Action::Steer(Steer::Invite { link, replaces }));
            self.timers.set(Timer::Improve(peer), replaces.map(|_| cx.now + limits::ROUND));
        }
        // The connection is the answer that links waited for.
        self.attempts.remove(&peer);
        self.timers.cancel(&Timer::Attempt(peer));
    }

    pub(super) fn on_connected(&mut self, link: LinkId, entry: &PeerEntry, cx: &mut Cx<'_>) {
        let Some(Arriving { peer, side, route, way, wanted, .. }) =
            self.neighbours.arriving.remove(&link)
        else {
            return;
        };
        let (able, access) = (entry.abilities().has(Abilities::REACH), entry.access());
        let requests = Bucket::default();
        let neighbour =
            Neighbour { link, side, route, way, able, access, sees: None, stale: None, requests };
        neighbour.tell(cx);
        self.neighbours.all.insert(peer, neighbour);
        self.neighbours.by_link.insert(link, peer);
        if way == Way::Punched {
            // In a round chance decides who dials, so it is the caller that ends the link when it is idle (LINK-07).
            let ours = wanted || self.calls.pending(peer).is_some();
            cx.out.push(Action::Steer(Steer::Own { link, ours }));
            cx.report(Report::Count(Counter::RoundWon));
        }
        if let Way::Relayed { by } = way {
            tracing::info!(%peer, relay = %by, "no direct way to this peer: the link runs through a relay");
        } else {
            self.rounds.forget(&peer);
            if way == Way::Punched || self.attempts.contains_key(&peer) {
                cx.report(Report::Abandon(peer));
            }
        }
        self.end_attempt(peer, cx);
        self.review_soon(cx);
    }

    /// REACH-09: the dialler of a relayed link goes on with rounds.
    pub(super) fn plan_round(&mut self, peer: PeerId, cx: &Cx<'_>) {
        if let Some(linked) = self.neighbours.get(&peer).filter(|it| it.remote().is_none()) {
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

    /// Forgets a connection that was never admitted.
    pub(super) fn on_closed(&mut self, link: LinkId, cx: &Cx<'_>) {
        let Some(gone) = self.neighbours.arriving.remove(&link) else { return };
        let silent = gone.side == Side::Dialer && cx.now.since(gone.since) >= limits::ROUND;
        match gone.route {
            Route::Tunnel(channel) => self.linger(channel, cx.now + limits::FAREWELL),
            Route::Direct { remote, .. } if silent && !remote.ip().is_loopback() => {
                if self.neighbours.mute.len() >= limits::LOST_PEERS {
                    self.neighbours.mute.pop_first();
                }
                self.neighbours.mute.insert(gone.peer, remote);
            }
            Route::Direct { .. } => {}
        }
    }

    /// REACH-01: tells a peer that we see it elsewhere now.
    pub(super) fn on_migrated(&mut self, link: LinkId, to: SocketAddr, cx: &mut Cx<'_>) {
        let peer = self.neighbours.by_link.get(&link);
        let Some(neighbour) = peer.and_then(|peer| self.neighbours.all.get_mut(peer)) else {
            return;
        };
        if let Route::Direct { remote, .. } = &mut neighbour.route {
            *remote = to;
            if neighbour.affords(limits::CHECK_SPACING, cx.now) {
                neighbour.tell(cx);
            }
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
