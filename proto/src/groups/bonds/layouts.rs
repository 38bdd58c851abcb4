//! The exchange of the layouts of commands between two members (GRP-87).

use alloc::vec::Vec;

use super::{Abilities, Bonds, CloseCode, Cx, LayoutHistory, PeerId, Phase, Refusal, wire};
use crate::groups::Report;

impl Bonds {
    /// Sets the layouts of this member's commands, or adds those that its store has recorded.
    pub(in crate::groups) fn add_layouts(&mut self, layouts: LayoutHistory) {
        match &mut self.layouts {
            Some(ours) => _ = ours.extend(&layouts),
            None => self.layouts = Some(layouts),
        }
    }

    /// Compares the layouts that an authenticated peer has sent, and sends ours unless it has them.
    pub(super) fn exchange_layouts(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        let Some(ours) = &mut self.layouts else { return };
        let Some(bond) = self.peers.get_mut(peer).and_then(|kept| kept.bond.as_mut()) else {
            return;
        };
        let theirs = bond.layouts.take();
        // Our record of the peer may be from before its upgrade.
        let reads = theirs.is_some() || cx.has_ability(peer, Abilities::COMMAND_LAYOUTS);
        if reads && !core::mem::replace(&mut bond.has_our_layouts, true) {
            bond.main.put_layouts(&wire::encode(ours), cx);
        }
        let Some(theirs) = theirs else { return };
        bond.mismatch = ours.mismatch(&theirs, peer);
        if bond.mismatch.is_some() || !ours.extend(&theirs) {
            return;
        }
        // The store and the other members get the new layouts before any command that has them.
        cx.shared.reports.push(Report::Layouts { group: self.group, layouts: ours.clone() });
        let encoded = wire::encode(ours);
        for other in self.peers.keys().copied().collect::<Vec<_>>() {
            if let Some(bond) = self.bond_mut(&other).filter(|bond| bond.has_our_layouts) {
                bond.main.put_layouts(&encoded, cx);
            }
        }
    }

    pub(super) fn on_layouts(
        &mut self,
        peer: &PeerId,
        payload: &[u8],
        cx: &mut Cx<'_>,
    ) -> Result<(), Refusal> {
        let theirs = LayoutHistory::decode(payload).ok_or(CloseCode::PROTOCOL_VIOLATION)?;
        let Some(bond) = self.bond_mut(peer) else { return Ok(()) };
        bond.layouts = Some(theirs);
        // An acceptor proves its membership only with the announcement that follows.
        if bond.phase != Phase::Opening {
            self.exchange_layouts(peer, cx);
        }
        Ok(())
    }
}
