//! Announcements of this member, and the claims that all of them make.

use super::{History, rules::Claim};
use crate::{
    groups::{bonds::frames::Announcement, config::GroupConfig},
    ids::PeerId,
    raft::{Position, Role, SeatId},
};

impl History {
    /// The announcement of this member; `before` is the last one. `None` before there is a seat. A
    /// history that `stopped` (GRP-14) is announced as empty, so that newcomers join another.
    pub(in crate::groups) fn announcement(
        &mut self,
        (votes, left, stopped): (bool, bool, bool),
        config: &GroupConfig,
        before: Option<&Announcement>,
    ) -> Option<Announcement> {
        self.judge(config);
        let seat = self.store.seat?;
        let mine = self.claim(votes);
        let mut said = Announcement {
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
            said.follows = leader.map(|leader| leader.peer).filter(|leader| *leader != self.me);
            let before = before.filter(|before| before.lineage == mine.lineage);
            if leader.is_none() {
                said.end = raft.log().last();
            } else if let Some(before) = before.filter(|_| mine.established) {
                // Only lineages that may yield are counted exactly: it is not worth an announcement
                // with every command.
                (said.commands, said.end) = (before.commands.max(1), before.end);
            }
            if mine.holds && stopped {
                said.commands = 0;
            }
        }
        Some(said)
    }

    /// The claim of this member, by which histories are chosen.
    pub(super) fn claim(&self, votes: bool) -> Claim {
        let mut claim = Claim {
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
        if let Some(part) = self.part() {
            let raft = part.raft();
            claim.lineage = Some(part.lineage());
            claim.holds = raft.holds();
            claim.leads = raft.role() == Role::Leader;
            claim.follows = !claim.leads && raft.leader().is_some();
            claim.established = part.is_established();
            claim.commands = raft.log().commands();
            claim.parent = part.parent().map(|(lineage, _)| lineage);
        }
        claim
    }
}

/// The claim of a bonded member.
pub(super) fn claim_of(peer: PeerId, said: &Announcement, legacy: bool) -> Claim {
    Claim {
        peer,
        seat: said.seat,
        can_vote: said.can_vote,
        lineage: said.lineage,
        holds: said.holds,
        leads: said.leads,
        follows: said.follows.is_some(),
        established: said.established,
        commands: said.commands,
        parent: said.parent,
        legacy,
    }
}
