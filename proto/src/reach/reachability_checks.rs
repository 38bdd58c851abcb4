//! Reachability checks: a peer dials this node from an unused socket to test whether it accepts
//! unsolicited connections (REACH-03).

use alloc::vec::Vec;
use core::net::SocketAddr;

use super::{
    ReachCore,
    context::{Cx, Timer},
    events::Report,
    frames::{self, Checked},
    status::RelayMode,
};
use crate::{ids::PeerId, limits, support::sorted::SortedMap, time::Instant};

#[derive(Debug, Default)]
struct Check {
    /// The result of the last check.
    open: Option<bool>,
    /// The peer whose check result is awaited.
    asked: Option<PeerId>,
    /// The number of checks requested since the last success.
    tries: u32,
    due: Instant,
}

/// The state of the reachability check of each of this node's addresses.
#[derive(Debug, Default)]
pub(super) struct Checks(SortedMap<SocketAddr, Check>);

impl Checks {
    /// Returns the addresses whose last check succeeded.
    pub(super) fn passed(&self) -> impl Iterator<Item = SocketAddr> {
        self.0.iter().filter(|(_, check)| check.open == Some(true)).map(|(addr, _)| *addr)
    }

    /// Returns true if any check succeeded, false if all completed checks failed, and `None` if
    /// none has completed.
    pub(super) fn open(&self) -> Option<bool> {
        self.0.values().filter_map(|check| check.open).max()
    }
}

impl ReachCore {
    /// Requests the checks that are due. Each goes to a random neighbour, so a false result does
    /// not last.
    pub(super) fn ask_for_check(&mut self, cx: &mut Cx<'_>) {
        self.checks.0.retain(|addr, _| self.addresses.has(addr));
        let mut checkers = SortedMap::<SocketAddr, Vec<_>>::new();
        // A seed that has redirected this node is spared the work (DISC-62).
        let asked = |peer| self.mode != RelayMode::Only && !cx.env.paths.is_redirected(peer);
        for (peer, neighbour) in self.neighbours.iter().filter(|(peer, _)| asked(*peer)) {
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

    /// Checks a neighbour at its request, dialling only the IP address that its packets come from
    /// (INV-REACH-3).
    pub(super) fn on_check(&mut self, peer: PeerId, port: u16, cx: &mut Cx<'_>) {
        let Some(neighbour) = self.neighbours.get_mut(&peer) else { return };
        if let Some(mut addr) = neighbour.external_remote()
            && neighbour.try_charge(limits::CHECK_SPACING, cx.now)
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
                self.retry_hole_punching(cx);
            }
        } else if before != Some(false) && self.addresses.stated().any(|ours| ours == addr) {
            tracing::warn!(%addr, "a peer could not reach this node at its configured external address, which is still advertised; \
                    allow UDP to that port in the firewall and forward it to the node's listen port");
        }
        self.review_soon(cx);
    }

    /// Returns true if peers need an introducer to reach this node (REACH-04). Behind a NAT this is
    /// assumed until a check succeeds, unless an external address is configured.
    pub(super) fn is_closed(&self) -> bool {
        let presumed = self.addresses.is_translated() && self.addresses.stated().next().is_none();
        self.mode == RelayMode::Only || self.checks.open().map_or(presumed, |open| !open)
    }
}
