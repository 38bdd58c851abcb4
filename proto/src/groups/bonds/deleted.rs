//! Keeps the members of deleted lineages out of a group's new generation (GRP-119).

use alloc::vec::Vec;

use super::{
    Bonds, Refusal,
    frames::{Announcement, Signal},
};
use crate::{
    groups::{DeletionClaim, NodeOutput, context::Cx},
    ids::{PeerId, UniqueId},
    limits,
    raft::Lineage,
    wire::CloseCode,
};

impl Bonds {
    /// Returns the id that all groups of this key share.
    pub(in crate::groups) const fn key(&self) -> UniqueId {
        self.identity.key()
    }

    /// GRP-131: returns the highest index that a deleted group of this key is known to have used.
    pub(in crate::groups) fn index_floor(&self, cx: &Cx<'_>) -> Option<u64> {
        let tombstones = &cx.shared.tombstones;
        // Peers can displace a floor, but not a tombstone.
        let own = tombstones.of_key(self.key()).map(|tombstone| tombstone.claim().floor()).max();
        own.max(tombstones.floors.last(DeletionClaim::tag_of(&self.key())))
    }

    /// Tells a new member the floor. The bond is ordered, so a leader has it before this member can
    /// count as a founder.
    pub(in crate::groups) fn send_floor(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        if let Some(floor) = self.index_floor(cx) {
            self.signal(peer, Signal::Floor(floor), cx);
        }
    }

    pub(in crate::groups) fn on_floor(&self, last: u64, cx: &mut Cx<'_>) {
        let tag = DeletionClaim::tag_of(&self.key());
        let last = last.min(limits::RESTORE_INDEX);
        if let Some(floor) = cx.shared.tombstones.floors.raise(tag, last, cx.env.now.wall) {
            cx.shared.reports.push(NodeOutput::IndexFloors(alloc::vec![floor]).into());
        }
    }

    /// Closes the bonds with the members of a lineage that was deleted.
    pub(in crate::groups) fn end_lineage(&mut self, lineage: Lineage, cx: &mut Cx<'_>) {
        let members = self.peers.iter().filter(|(_, peer)| {
            let theirs = peer.bond.as_ref().and_then(|bond| bond.theirs.as_ref());
            theirs.is_some_and(|announced| announced.lineage == Some(lineage))
        });
        for peer in members.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.end(&peer, CloseCode::GROUP_NOT_FOUND, cx);
            self.awaited.remove(&peer);
        }
        self.awaited.on_deletion(&self.identity, cx);
    }

    /// Refuses a peer that announces a deleted lineage. It has no data to wait for.
    pub(super) fn refuse_deleted(
        &mut self,
        peer: &PeerId,
        announced: &Announcement,
        cx: &Cx<'_>,
    ) -> Result<(), Refusal> {
        if announced.lineage.and_then(|it| cx.shared.tombstones.find(self.key(), it)).is_none() {
            return Ok(());
        }
        self.awaited.remove(peer);
        if let Some(entry) = cx.env.catalog.get(peer) {
            self.stored.on_deleted_lineage(entry);
        }
        Err(CloseCode::GROUP_NOT_FOUND)
    }
}
