//! Looks up the replica ids of the connected members.

use crate::{groups::bonds::Bonds, ids::PeerId, raft::Seat};

/// A view of the replica ids of this member and the connected ones.
#[derive(Clone, Copy, Debug)]
pub(in crate::groups) struct ReplicaIds<'a> {
    me: PeerId,
    mine: Option<Seat>,
    bonds: &'a Bonds,
}

impl<'a> ReplicaIds<'a> {
    pub(super) const fn new(me: PeerId, mine: Option<Seat>, bonds: &'a Bonds) -> Self {
        Self { me, mine, bonds }
    }

    /// Returns true if `seat` is the replica id of this member or of a connected one.
    pub(in crate::groups) fn is_linked(&self, seat: &Seat) -> bool {
        if seat.peer == self.me {
            return self.mine == Some(*seat);
        }
        self.bonds.get(&seat.peer).is_some_and(|announced| announced.seat == seat.id)
    }

    /// Returns true if the peer of `seat` is present with a different replica id.
    pub(in crate::groups) fn is_superseded(&self, seat: &Seat) -> bool {
        if seat.peer == self.me {
            return self.mine.is_some_and(|mine| mine != *seat);
        }
        self.bonds.get(&seat.peer).is_some_and(|announced| announced.seat != seat.id)
    }
}
