//! Guests: in-memory writers that a durable sole voter does not promote (GRP-62). As a second voter, one
//! would add no durability, and its crash would cost the quorum.

use alloc::vec::Vec;

use super::Group;
use crate::{
    groups::{bonds::frames::Signal, context::Cx},
    ids::PeerId,
    raft::Founders,
};

impl Group {
    /// The writers that are not eligible as voters now.
    pub(super) fn guests(&self) -> Vec<PeerId> {
        let suffices = matches!(self.config.founders, Founders::Anybody | Founders::Count(..=1));
        let writers = || self.bonds.peers().filter(|(_, said)| said.can_vote && !said.left);
        let few = writers().filter(|(peer, _)| !self.pinged.contains(peer)).count() < 2;
        let alone = suffices && few && self.is_durable_sole_voter() && self.votes();
        let silent = |peer: &PeerId| {
            self.pinged.contains(peer) && !self.history.part().is_some_and(|part| part.lists(peer))
        };
        let in_memory = writers().filter(|(_, said)| !said.is_durable()).map(|(peer, _)| peer);
        in_memory.filter(|peer| alone || silent(peer)).collect()
    }

    /// Checks that guests are alive before a new member lets them become voters. The bond with a killed
    /// one lasts until its connection times out.
    pub(super) fn ping_guests(&mut self, new: PeerId, cx: &mut Cx<'_>) {
        self.pinged.retain(|peer| *peer != new && self.bonds.get(peer).is_some());
        if !self.is_durable_sole_voter() {
            return;
        }
        let guests = self.bonds.peers().filter(|(_, said)| said.can_vote && !said.is_durable());
        for peer in guests.map(|(peer, _)| peer).filter(|peer| *peer != new).collect::<Vec<_>>() {
            if self.bonds.signal(&peer, Signal::Ping, cx) {
                self.pinged.insert(peer);
            }
        }
    }

    fn is_durable_sole_voter(&self) -> bool {
        self.config.durable
            && self.history.raft().is_some_and(|raft| raft.membership().seats() == [raft.seat()])
    }
}
