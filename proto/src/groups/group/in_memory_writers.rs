//! In-memory writers ("guests") that a durable sole voter does not promote (GRP-62). As the second
//! voter, such a writer would add no durability, and its crash would cost the quorum.

use alloc::vec::Vec;

use super::Group;
use crate::{
    groups::{bonds::frames::Signal, context::Cx},
    ids::PeerId,
    raft::Founders,
};

impl Group {
    /// Returns the in-memory writers that are currently not eligible as voters.
    pub(super) fn ineligible_writers(&self) -> Vec<PeerId> {
        let suffices = matches!(self.config.founders, Founders::Anybody | Founders::Count(..=1));
        let writers =
            || self.bonds.peers().filter(|(_, announced)| announced.can_vote && !announced.left);
        let few = writers().filter(|(peer, _)| !self.pinged.contains(peer)).count() < 2;
        let alone = suffices && few && self.is_durable_sole_voter() && self.votes();
        let silent = |peer: &PeerId| {
            self.pinged.contains(peer)
                && !self.cluster.replica().is_some_and(|replica| replica.lists(peer))
        };
        let in_memory =
            writers().filter(|(_, announced)| !announced.is_durable()).map(|(peer, _)| peer);
        in_memory.filter(|peer| alone || silent(peer)).collect()
    }

    /// Pings the in-memory writers before a new member makes them eligible as voters. A killed
    /// writer stays connected until its connection times out.
    pub(super) fn ping_in_memory_writers(&mut self, new: PeerId, cx: &mut Cx<'_>) {
        self.pinged.retain(|peer| *peer != new && self.bonds.get(peer).is_some());
        if !self.is_durable_sole_voter() {
            return;
        }
        let ineligible_writers = self
            .bonds
            .peers()
            .filter(|(_, announced)| announced.can_vote && !announced.is_durable());
        for peer in
            ineligible_writers.map(|(peer, _)| peer).filter(|peer| *peer != new).collect::<Vec<_>>()
        {
            if self.bonds.signal(&peer, Signal::Ping, cx) {
                self.pinged.insert(peer);
            }
        }
    }

    fn is_durable_sole_voter(&self) -> bool {
        self.config.durable
            && self.cluster.raft().is_some_and(|raft| raft.membership().seats() == [raft.seat()])
    }
}
