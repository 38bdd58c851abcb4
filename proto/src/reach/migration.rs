//! Restores links after the host's addresses or NAT mapping have changed, or the host has slept
//! (REACH-14).

use alloc::collections::BTreeSet;
use core::net::{IpAddr, SocketAddr};

use super::{
    ReachCore,
    address_votes::Seen,
    context::{Cx, Timer},
    events::{Output, Report, Route},
    status::Way,
};
use crate::{
    ids::{PeerId, Side},
    limits,
    support::token_bucket::Bucket,
};

impl ReachCore {
    /// Handles an interface change by redialling the incoming links that used a lost address.
    /// Outgoing links migrate by themselves.
    pub(super) fn on_interfaces(&mut self, present: &BTreeSet<SocketAddr>, cx: &mut Cx<'_>) {
        let before: BTreeSet<_> = self.addresses.interfaces().collect();
        self.addresses.set_interfaces(present);
        let has =
            |addrs: &BTreeSet<SocketAddr>, ip: IpAddr| addrs.iter().any(|addr| addr.ip() == ip);
        let lost = |ip: IpAddr| has(&before, ip) && !has(present, ip);
        for (peer, neighbour) in self.neighbours.iter_mut() {
            let Route::Direct { local, .. } = neighbour.route else { continue };
            let was_seen = neighbour.observed.take_if(|addr| lost(addr.ip())).is_some();
            if local.is_some_and(lost) || was_seen && neighbour.way == Way::Punched {
                neighbour.stale = Some(cx.now);
                self.rounds.forget(peer);
                self.timers.set(Timer::Improve(*peer), Some(cx.now));
            }
        }
        if !before.is_subset(present) {
            self.addresses.seen = Seen::default();
        }
        // The rate limit only applies to changes caused by peers.
        self.publisher.changes = Bucket::default();
        self.on_woke(cx);
    }

    /// Probes all links and skips all retry backoffs. A peer that has dropped a link responds to
    /// the probe with a reset.
    pub(super) fn on_woke(&mut self, cx: &mut Cx<'_>) {
        self.review(cx);
        cx.report(Report::Moved);
        cx.out.push(Output::Retry);
    }

    /// Records the address at which a peer observes this node (REACH-01).
    pub(super) fn on_seen(&mut self, peer: PeerId, addr: SocketAddr, cx: &mut Cx<'_>) {
        let ip = addr.ip();
        let scoped = matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local());
        let useless = ip.is_loopback()
            || ip.is_unspecified()
            || ip.is_multicast()
            || scoped
            || addr.port() == 0;
        let neighbour =
            self.neighbours.get_mut(&peer).filter(|it| it.supported && it.udp_remote().is_some());
        let Some(neighbour) = neighbour.filter(|_| !useless) else { return };
        neighbour.stale = None;
        let before = neighbour.observed.replace(addr).filter(|before| *before != addr);
        // Only the dialling end of a QUIC connection can migrate.
        let moved = before.filter(|_| {
            neighbour.side == Side::Dialer && neighbour.try_charge(limits::CHECK_SPACING, cx.now)
        });
        if let Some(before) = moved.filter(|before| !self.addresses.is_interface(*before)) {
            self.on_mapping_lost(before, addr, cx);
        }
        self.review_soon(cx);
    }

    /// Redials the links that depended on a NAT mapping which no longer exists.
    fn on_mapping_lost(&mut self, before: SocketAddr, now: SocketAddr, cx: &mut Cx<'_>) {
        let lost = |addr: &mut SocketAddr| {
            *addr == before || addr.ip() == before.ip() && before.ip() != now.ip()
        };
        for (peer, neighbour) in self.neighbours.iter_mut() {
            let tied = neighbour.side == Side::Listener || neighbour.way == Way::Punched;
            if neighbour.observed.take_if(lost).is_some() && tied {
                neighbour.stale = Some(cx.now);
                self.rounds.forget(peer);
                self.timers.set(Timer::Improve(*peer), Some(cx.now));
            }
        }
        cx.report(Report::Moved);
        self.retry_hole_punching(cx);
    }

    /// Schedules hole punching for all relayed links, after a delay in which peers learn the new
    /// address (REACH-08).
    pub(super) fn retry_hole_punching(&mut self, cx: &Cx<'_>) {
        for (peer, _) in self.neighbours.iter().filter(|(_, it)| it.remote().is_none()) {
            self.rounds.forget(peer);
            self.timers.set(Timer::Improve(*peer), Some(cx.now + limits::INTRODUCTION));
        }
    }
}
