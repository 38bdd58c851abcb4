//! Limits the memory of the long deltas that are being merged (EVT-18, MEM-13).

use super::Collection;
use crate::{
    eventual::{
        channel::{Channel, CloneRoom},
        transfer::Transfer,
    },
    ids::PeerId,
    limits,
};

impl Collection {
    /// EVT-18: returns the memory that a peer's unfinished delta may take. The largest has no limit,
    /// or a replica could never get a content that has outgrown `max_bytes`.
    pub(super) fn room_for(&self, peer: &PeerId) -> u64 {
        let cost = |channel: &Channel| channel.transfer.as_ref().map_or(0, |it| it.cost);
        let others = || self.channels.values().filter(|it| it.peer != *peer).map(|it| cost(it));
        if others().max() <= self.channels.get(peer).map(|it| cost(it)) {
            return u64::MAX;
        }
        let limit = self.config.max_bytes.saturating_mul(2).max(limits::EVENTUAL_UNFINISHED_MIN);
        // The largest does not count, so that the others can make progress beside it.
        limit.saturating_sub(others().sum::<u64>() - others().max().unwrap_or(0))
    }

    /// MEM-13: returns whether a long delta of `peer` may begin, which changes a clone of the state.
    pub(super) fn clone_room(&self, peer: &PeerId) -> CloneRoom {
        if !self.is_short_of_memory() {
            return CloneRoom::Ample;
        }
        let source = self.replica.staged.as_ref().and_then(|staged| staged.source());
        let seen = self.content().seen();
        let has_clone = |channel: &Channel| {
            let is_merging = channel.transfer.is_some() || source == Some(channel.peer);
            channel.peer != *peer && (is_merging || channel.sender.keeps_state_before(seen))
        };
        let is_taken = self.channels.values().any(|channel| has_clone(channel));
        if is_taken { CloneRoom::Taken } else { CloneRoom::Last }
    }

    /// Returns true if another delta like the unfinished ones, with its copy of the tree, may not fit.
    pub(super) fn is_short_of_memory(&self) -> bool {
        let Some(memory) = self.memory else { return false };
        let unfinished: u64 = self.transfers().map(|transfer| transfer.added).sum();
        let tree = self.content().len() as u64 * limits::EVENTUAL_ENTRY_COST;
        memory.room.rewrites < tree + unfinished
    }

    pub(super) fn transfers(&self) -> impl Iterator<Item = &Transfer> {
        let staged = self.replica.staged.as_ref().map(|staged| &staged.transfer);
        self.channels.values().filter_map(|channel| channel.transfer.as_ref()).chain(staged)
    }
}
