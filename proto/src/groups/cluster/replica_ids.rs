//! Looks up the replica ids of the connected members.

use crate::{groups::bonds::Bonds, ids::PeerId, raft::ReplicaId};

/// A view of the replica ids of this member and the connected ones.
#[derive(Clone, Copy, Debug)]
pub(in crate::groups) struct ReplicaIds<'a> {
    me: PeerId,
    mine: Option<ReplicaId>,
    bonds: &'a Bonds,
}

impl<'a> ReplicaIds<'a> {
    pub(super) const fn new(me: PeerId, mine: Option<ReplicaId>, bonds: &'a Bonds) -> Self {
        Self { me, mine, bonds }
    }

    /// Returns true if `replica` is the replica id of this member or of a connected one.
    pub(in crate::groups) fn is_linked(&self, replica: &ReplicaId) -> bool {
        if replica.peer == self.me {
            return self.mine == Some(*replica);
        }
        self.bonds.get(&replica.peer).is_some_and(|announced| announced.storage_id == replica.id)
    }

    /// Returns true if the peer of `replica` is present with a different replica id.
    pub(in crate::groups) fn is_superseded(&self, replica: &ReplicaId) -> bool {
        if replica.peer == self.me {
            return self.mine.is_some_and(|mine| mine != *replica);
        }
        self.bonds.get(&replica.peer).is_some_and(|announced| announced.storage_id != replica.id)
    }
}
