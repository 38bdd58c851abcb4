//! Shares the memory that members have left, so that none is killed by the writes of another (MEM-04).

use core::mem::{replace, take};

use crate::{
    admission::{MemberRoom, NodeRoom},
    groups::{Report, context::Cx, member::LocalMember},
    ids::PeerId,
    raft::Seat,
};

/// The memory of this member, and what it last reported of the others'.
#[derive(Debug, Default)]
pub(super) struct MemoryRooms {
    own: Option<NodeRoom>,
    is_unannounced: bool,
    others: Option<(PeerId, MemberRoom)>,
}

impl MemoryRooms {
    pub(super) const fn set_own(&mut self, own: Option<NodeRoom>) {
        (self.own, self.is_unannounced) = (own, true);
    }

    /// MEM-05: returns true if writes have to wait while a snapshot is taken.
    pub(super) fn is_tight(&self) -> bool {
        self.own.is_some_and(|own| own.is_tight)
    }

    /// Announces this member's room, and reports that of the others. `changed` is true if the members,
    /// or what they have announced, may have changed.
    pub(super) fn share(&mut self, member: &mut LocalMember, changed: bool, cx: &mut Cx<'_>) {
        if !take(&mut self.is_unannounced) && !changed {
            return;
        }
        // A member that cannot vote must not be able to stop the writes of the others. One that
        // fetches a snapshot has used the memory for a content that it cannot report yet.
        let own = self.own.filter(|_| member.config.can_vote && !member.snapshots.is_fetching());
        member.bonds.announce_memory(own.map(NodeRoom::announcement), cx);
        // Voters that restart come back as full as they were.
        let remembered = self.others.filter(|_| !Self::has_quorum(member, cx.me));
        let room = MemberRoom::least_of(member.bonds.memory_rooms().chain(remembered));
        if replace(&mut self.others, room) != room {
            cx.shared.reports.push(Report::MembersMemory { group: member.config.id, room });
        }
    }

    fn has_quorum(member: &LocalMember, me: PeerId) -> bool {
        let is_present = |seat: &Seat| seat.peer == me || member.bonds.get(&seat.peer).is_some();
        let raft = member.cluster.raft();
        raft.is_some_and(|raft| raft.membership().has_majority(is_present, |_| false))
    }
}
