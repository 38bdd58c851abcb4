//! Builds this member's announcement, and converts announcements into inputs for the bootstrap
//! rules.

use super::{ClusterState, Replica, rules::MemberState};
use crate::{
    groups::{bonds::frames::Announcement, config::GroupConfig},
    ids::PeerId,
    raft::{Position, Role, SeatId},
};

impl ClusterState {
    /// Builds this member's announcement, or returns `None` until it has a replica id. `before` is
    /// the previous one. A lineage that `stopped` after a split brain (GRP-14) is announced as
    /// empty, so that new members join the other one. While it `yields`, its exact length is
    /// announced instead, for the other one to skip (GRP-95).
    pub(in crate::groups) fn announcement(
        &mut self,
        (votes, left, stopped): (bool, bool, bool),
        yields: bool,
        config: &GroupConfig,
        before: Option<&Announcement>,
    ) -> Option<Announcement> {
        self.update_established(config);
        let seat = self.store.seat?;
        let mine = self.claim(votes);
        let mut announced = Announcement {
            lineage: mine.lineage,
            seat: seat.id,
            life: self.store.life,
            can_vote: mine.can_vote,
            holds: mine.holds,
            leads: mine.leads,
            follows: None,
            established: mine.established,
            commands: mine.commands,
            end: Position::default(),
            parent: mine.parent,
            left,
        };
        if let Some(raft) = self.raft() {
            let leader = raft.leader();
            announced.follows =
                leader.map(|leader| leader.peer).filter(|leader| *leader != self.me);
            let before = before.filter(|before| before.lineage == mine.lineage);
            if leader.is_none() {
                announced.end = raft.log().last();
            } else if let Some(before) = before.filter(|_| mine.established) {
                // Only provisional lineages need an exact command count. This avoids an
                // announcement per command.
                (announced.commands, announced.end) = (before.commands.max(1), before.end);
            }
            // The gap after a fork must not hide from the parent's members what it inherited.
            if let Some((_, inherited)) =
                self.replica().and_then(Replica::parent).filter(|_| mine.leads && mine.established)
            {
                announced.commands = inherited.0.max(1);
            }
            announced.commands = announced.commands.max(self.conflicts.last_gap());
            if yields {
                announced.commands = mine.commands;
            } else if mine.holds && stopped {
                announced.commands = 0;
            }
        }
        Some(announced)
    }

    /// Returns this member's own input to the rules that choose a lineage.
    pub(super) fn claim(&self, votes: bool) -> MemberState {
        let mut claim = MemberState {
            peer: self.me,
            seat: self.store.seat.map_or(SeatId([0; 16]), |seat| seat.id),
            can_vote: votes,
            lineage: None,
            holds: false,
            leads: false,
            follows: false,
            established: false,
            commands: 0,
            parent: None,
            legacy: false,
        };
        if let Some(replica) = self.replica() {
            let raft = replica.raft();
            claim.lineage = Some(replica.lineage());
            claim.holds = raft.holds();
            claim.leads = raft.role() == Role::Leader;
            claim.follows = !claim.leads && raft.leader().is_some();
            claim.established = replica.is_established();
            claim.commands = raft.log().commands();
            claim.parent = replica.parent().map(|(lineage, _)| lineage);
        }
        claim
    }
}

/// Converts a connected member's announcement into an input for the rules that choose a lineage.
pub(super) fn state_of(peer: PeerId, announced: &Announcement, legacy: bool) -> MemberState {
    MemberState {
        peer,
        seat: announced.seat,
        can_vote: announced.can_vote,
        lineage: announced.lineage,
        holds: announced.holds,
        leads: announced.leads,
        follows: announced.follows.is_some(),
        established: announced.established,
        commands: announced.commands,
        parent: announced.parent,
        legacy,
    }
}
