//! Limits the votes of a member whose storage is a copy (GRP-93).
//!
//! The original may have acknowledged entries that the copy lacks. An ordinary vote could then elect
//! a leader without them.

use alloc::vec::Vec;

use super::ClusterState;
use crate::{
    groups::{bonds::Bonds, store_marks::Mark},
    ids::PeerId,
    raft::{LogIndex, Position, ReplicaId, Term},
};

/// A position that no log reaches.
const UNREACHABLE: Position = Position { term: Term(u64::MAX), index: LogIndex(u64::MAX) };

impl ClusterState {
    /// Records that the storage which is being opened is a copy.
    pub(in crate::groups) const fn on_copied(&mut self) {
        self.store.copied |= self.is_loading();
    }

    pub(in crate::groups) const fn is_copy(&self) -> bool {
        self.store.copied
    }

    /// Returns the mark that records whether the storage is a copy.
    pub(in crate::groups) const fn copy_mark(&self) -> Mark {
        Mark::Copy { is_copy: self.store.copied, boot: self.store.life.boot }
    }

    /// Makes a copy an ordinary member once it leads or has caught up. Returns true if it did.
    pub(in crate::groups) fn confirm_copy(&mut self) -> bool {
        let follows =
            self.leader().is_some() && self.replica().is_some_and(|it| !it.is_catching_up());
        let confirmed = self.store.copied && (self.leads() || follows);
        self.store.copied &= !confirmed;
        confirmed
    }

    /// Returns the position that a candidate's log must reach to get this member's vote: for a
    /// copy, the end of every voter's log.
    pub(in crate::groups) fn vote_floor(&self, bonds: &Bonds) -> Position {
        let Some(raft) = self.raft().filter(|_| self.store.copied) else {
            return Position::default();
        };
        let end = |replica: &ReplicaId| match bonds.get(&replica.peer) {
            // The replica that could have more entries is gone.
            Some(it) if it.storage_id != replica.id => Position::default(),
            // Only a member without a leader announces where its log ends.
            Some(it) if !it.leads && it.follows.is_none() => it.end,
            _ => UNREACHABLE,
        };
        let voters = raft.membership().replicas();
        voters.iter().filter(|replica| replica.peer != self.me).map(end).max().unwrap_or_default()
    }

    /// Returns the voters whose absence keeps this copy from voting.
    pub(in crate::groups) fn copy_awaits(&self, bonds: &Bonds) -> Vec<PeerId> {
        let raft = self.raft().filter(|_| self.store.copied);
        let voters = raft.into_iter().flat_map(|raft| raft.membership().replicas());
        voters.map(|id| id.peer).filter(|it| *it != self.me && bonds.get(it).is_none()).collect()
    }
}
