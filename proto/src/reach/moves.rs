//! Moves: the host has other addresses, its NAT has, or it slept (REACH-14).

use alloc::collections::BTreeSet;
use core::net::{IpAddr, SocketAddr};

use super::{
    Reach,
    bucket::Bucket,
    context::{Cx, Timer},
    status::Way,
    vocabulary::{Action, Report, Route},
    votes::Seen,
};
use crate::{
    ids::{PeerId, Side},
    limits,
};

impl Reach {
    /// Dials anew beside the links that others made to an address which is gone. Links that we dialled follow by themselves.
    pub(super) fn on_interfaces(&mut self, addrs: BTreeSet<SocketAddr>, cx: &mut Cx<'_>) {
        let before = core::mem::replace(&mut self.addresses.interfaces, addrs);
        let present = &self.addresses.interfaces;
        let has =
            |addrs: &BTreeSet<SocketAddr>, ip: IpAddr| addrs.iter().any(|addr| addr.ip() == ip);
        let lost = |ip: IpAddr| has(&before, ip) && !has(present, ip);
        for (peer, neighbour) in self.neighbours.iter_mut() {
            let Route::Direct { local, .. } = neighbour.route else { continue };
            let was_seen = neighbour.sees.take_if(|addr| lost(addr.ip())).is_some();
            if local.is_some_and(lost) || was_seen && neighbour.way == Way::Punched {
                neighbour.stale = Some(cx.now);
                self.rounds.forget(peer);
                self.timers.set(Timer::Improve(*peer), Some(cx.now));
            }
        }
        if !before.is_subset(present) {
            self.addresses.seen = Seen::default();
        }
        // The budget is there for changes that peers cause.
        self.publisher.changes = Bucket::default();
        self.on_woke(cx);
    }

    /// Tries at once what waited for a retry. Peers that forgot a link meanwhile say so when they get its next packet.
    pub(super) fn on_woke(&mut self, cx: &mut Cx<'_>) {
        self.review(cx);
        cx.report(Report::Moved);
        cx.out.push(Action::Retry);
    }

    /// REACH-01: notes where a peer sees us.
    pub(super) fn on_seen(&mut self, peer: PeerId, addr: SocketAddr, cx: &mut Cx<'_>) {
        let ip = addr.ip();
        let scoped = matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local());
        let useless = ip.is_loopback()
            || ip.is_unspecified()
            || ip.is_multicast()
            || scoped
            || addr.port() == 0;
        let neighbour =
            self.neighbours.get_mut(&peer).filter(|it| it.able && it.elsewhere().is_some());
        let Some(neighbour) = neighbour.filter(|_| !useless) else { return };
        neighbour.stale = None;
        let before = neighbour.sees.replace(addr).filter(|before| *before != addr);
        // Only a dialler can move under its link.
        let moved = before.filter(|_| {
            neighbour.side == Side::Dialer && neighbour.affords(limits::CHECK_SPACING, cx.now)
        });
        if let Some(before) = moved.filter(|before| !self.addresses.interfaces.contains(before)) {
            self.on_mapping_lost(before, addr, cx);
        }
        self.review_soon(cx);
    }

    /// Dials anew beside the links that depended on a mapping which the NAT has given up.
    fn on_mapping_lost(&mut self, before: SocketAddr, now: SocketAddr, cx: &mut Cx<'_>) {
        let lost = |addr: &mut SocketAddr| {
            *addr == before || addr.ip() == before.ip() && before.ip() != now.ip()
        };
        for (peer, neighbour) in self.neighbours.iter_mut() {
            let tied = neighbour.side == Side::Listener || neighbour.way == Way::Punched;
            if neighbour.sees.take_if(lost).is_some() && tied {
                neighbour.stale = Some(cx.now);
                self.rounds.forget(peer);
                self.timers.set(Timer::Improve(*peer), Some(cx.now));
            }
        }
        cx.report(Report::Moved);
        self.leave_relays(cx);
    }

    /// REACH-08: with a new address every relayed link is worth a round, once peers have heard of that address.
    pub(super) fn leave_relays(&mut self, cx: &Cx<'_>) {
        for (peer, _) in self.neighbours.iter().filter(|(_, it)| it.remote().is_none()) {
            self.rounds.forget(peer);
            self.timers.set(Timer::Improve(*peer), Some(cx.now + limits::INTRODUCTION));
        }
    }
}
