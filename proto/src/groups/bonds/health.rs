//! What members tell each other about their health: numbered pings, and whether they are usable.

use alloc::vec::Vec;

use super::{Bonds, frames::Signal};
use crate::{groups::context::Cx, ids::PeerId};

/// The health signals exchanged on one bond.
#[derive(Debug, Default)]
pub(super) struct Health {
    /// Pongs arrive in the order of their pings, so the counts match them.
    pub(super) pings: u64,
    pongs: u64,
    /// GRP-72: true if the peer last said that it is not usable.
    unusable: bool,
    /// True if this member last said so.
    told_unusable: bool,
}

impl Bonds {
    /// Pings a member, and returns the number of the ping. Returns `None` if it cannot be pinged.
    pub(in crate::groups) fn ping(&mut self, peer: &PeerId, cx: &mut Cx<'_>) -> Option<u64> {
        self.signal(peer, Signal::Ping, cx).then(|| Some(self.bond(peer)?.health.pings))?
    }

    pub(in crate::groups) fn on_pong(&mut self, peer: &PeerId) {
        if let Some(bond) = self.bond_mut(peer) {
            bond.health.pongs += 1;
        }
    }

    /// Returns true if a connected member has answered the ping with this number.
    pub(in crate::groups) fn has_pong(&self, peer: &PeerId, ping: u64) -> bool {
        self.bond(peer).is_some_and(|bond| bond.health.pongs >= ping)
    }

    /// Returns true if a member is connected and has not said that it is unusable.
    pub(in crate::groups) fn is_usable(&self, peer: &PeerId) -> bool {
        self.bond(peer).is_some_and(|bond| !bond.health.unusable)
    }

    pub(in crate::groups) fn on_usable(&mut self, peer: &PeerId, usable: bool) {
        if let Some(bond) = self.bond_mut(peer) {
            bond.health.unusable = !usable;
        }
    }

    /// Tells the members that do not know it yet whether this one is usable.
    pub(in crate::groups) fn announce_usable(&mut self, usable: bool, cx: &mut Cx<'_>) {
        let outdated = |peer: &PeerId| {
            self.bond(peer).is_some_and(|bond| bond.health.told_unusable == usable)
                && cx.reports_health(peer)
        };
        for peer in self.peers().map(|(peer, _)| peer).filter(outdated).collect::<Vec<_>>() {
            if self.signal(&peer, Signal::Usable(usable), cx)
                && let Some(bond) = self.bond_mut(&peer)
            {
                bond.health.told_unusable = !usable;
            }
        }
    }
}
