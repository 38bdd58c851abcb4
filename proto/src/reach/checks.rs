//! Checks: a peer dials this node as a stranger would, which shows whether it is open (REACH-03).

use alloc::{collections::BTreeMap, vec::Vec};
use core::net::SocketAddr;

use super::{
    Reach,
    context::{Cx, Timer},
    frames::{self, Checked},
    status::RelayMode,
    vocabulary::Report,
};
use crate::{ids::PeerId, limits, time::Instant};

#[derive(Debug, Default)]
struct Check {
    /// The last result.
    open: Option<bool>,
    /// The peer whose answer is awaited.
    asked: Option<PeerId>,
    /// Questions since the last success.
    tries: u32,
    due: Instant,
}

/// The checks of this node's addresses.
#[derive(Debug, Default)]
pub(super) struct Checks(BTreeMap<SocketAddr, Check>);

impl Checks {
    /// The addresses at which a peer got through.
    pub(super) fn passed(&self) -> impl Iterator<Item = SocketAddr> {
        self.0.iter().filter(|(_, check)| check.open == Some(true)).map(|(addr, _)| *addr)
    }

    /// True if any check passed, false if all that were answered failed.
    pub(super) fn open(&self) -> Option<bool> {
        self.0.values().filter_map(|check| check.open).max()
    }
}

impl Reach {
    /// Asks for the checks that are due, each of a neighbour that chance picks: a liar does not decide for long.
    pub(super) fn ask_for_check(&mut self, cx: &mut Cx<'_>) {
        self.checks.0.retain(|addr, _| self.addresses.has(addr));
        let mut checkers = BTreeMap::<SocketAddr, Vec<_>>::new();
        for (peer, neighbour) in self.neighbours.iter().filter(|_| self.mode != RelayMode::Only) {
            let vote = self.addresses.vote(neighbour);
            if let Some(addr) = vote.and_then(|vote| self.addresses.checkable(vote)) {
                checkers.entry(addr).or_default().push((*peer, neighbour.link));
            }
        }
        for (addr, peers) in &checkers {
            let check = self.checks.0.entry(*addr).or_default();
            if check.due <= cx.now {
                let (peer, link) = peers[self.rng.below(peers.len() as u64) as usize];
                let wait = limits::RECHECK_MIN * 8u32.pow(check.tries.min(3));
                (check.asked, check.due) = (Some(peer), cx.now + wait.min(limits::RECHECK_MAX));
                check.tries += 1;
                cx.send(link, frames::CHECK, &addr.port());
            }
        }
        self.timers.set(Timer::Check, checkers.keys().map(|addr| self.checks.0[addr].due).min());
    }

    /// INV-REACH-3: dials a neighbour that asks for it, on the host that its packets come from.
    pub(super) fn on_check(&mut self, peer: PeerId, port: u16, cx: &mut Cx<'_>) {
        let Some(neighbour) = self.neighbours.get_mut(&peer) else { return };
        if let Some(mut addr) = neighbour.elsewhere()
            && neighbour.affords(limits::CHECK_SPACING, cx.now)
        {
            addr.set_port(port);
            cx.report(Report::Check { peer, addr });
        }
    }

    pub(super) fn answer_check(&self, peer: PeerId, addr: SocketAddr, open: bool, cx: &mut Cx<'_>) {
        if let Some(neighbour) = self.neighbours.usable(&peer) {
            cx.send(neighbour.link, frames::CHECKED, &Checked { addr, open });
        }
    }

    pub(super) fn on_checked(
        &mut self,
        peer: PeerId,
        Checked { addr, open }: Checked,
        cx: &Cx<'_>,
    ) {
        let check = self.checks.0.get_mut(&addr);
        let Some(check) = check.filter(|check| check.asked == Some(peer)) else { return };
        check.asked = None;
        let before = check.open.replace(open);
        if open {
            (check.tries, check.due) = (0, cx.now + limits::RECHECK_MAX);
            if before != Some(true) {
                self.leave_relays(cx);
            }
        } else if before != Some(false) && self.addresses.stated.contains(&addr) {
            tracing::warn!(%addr, "a peer could not reach this node at its external address, which stays announced: \
                let UDP to that port through the firewall, and forward it to the port of the node");
        }
        self.review_soon(cx);
    }

    /// REACH-04: true if others need an introducer. Behind a NAT a node is closed until a check, or its operator, says otherwise.
    pub(super) fn is_closed(&self) -> bool {
        let presumed = self.addresses.is_translated() && self.addresses.stated.is_empty();
        self.mode == RelayMode::Only || self.checks.open().map_or(presumed, |open| !open)
    }
}
