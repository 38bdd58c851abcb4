//! Leaving in good order (GRP-24).

use super::History;
use crate::{
    groups::bonds::{Bonds, frames::Announcement},
    raft::{Lag, Position, Raft, Seat},
    time::Instant,
};

/// How far this member is with leaving the group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::groups) enum Leaving {
    /// This member stays.
    No,
    /// This member hands over what others count on, and goes.
    Until {
        /// The moment at which this member goes in any case.
        end: Instant,
        /// True if this member led: another has to, before it goes.
        led: bool,
        /// What becomes of its vote.
        vote: Vote,
    },
    /// This member has left, and does nothing more.
    Over,
}

/// The vote of a member that is leaving.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::groups) enum Vote {
    /// The member is expected back, and stays a voter.
    Kept,
    /// The member gives up its vote.
    Resigning,
    /// The member's log does not list it, and it asked the leader to confirm that at this log position.
    Confirming(Seat, Position),
    /// The leader does not count on the member, or cannot be asked.
    Released,
}

/// The next step of a leave.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::groups) enum Departure {
    /// Wait: somebody still counts on this member.
    Later,
    /// Ask another member to lead.
    HandOver,
    /// Ask this leader for confirmation: it may have promoted this member a moment ago.
    Confirm(Seat, Position),
    /// Go: nobody counts on this member any more.
    Now,
}

impl Leaving {
    /// True from the moment at which the host asked for it.
    pub(in crate::groups) fn has_begun(self) -> bool {
        self != Self::No
    }

    /// The moment at which this member goes in any case.
    pub(in crate::groups) const fn deadline(self) -> Option<Instant> {
        match self {
            Self::Until { end, .. } => Some(end),
            Self::No | Self::Over => None,
        }
    }

    /// True if this member is leaving and gives up its vote.
    pub(in crate::groups) fn resigns(self) -> bool {
        matches!(self, Self::Until { vote, .. } if vote != Vote::Kept)
    }

    /// Records the progress of a resignation.
    pub(in crate::groups) fn advance(&mut self, to: Vote) {
        if let Self::Until { vote, .. } = self
            && *vote != Vote::Kept
        {
            *vote = to;
        }
    }

    /// Looks whether other members count on this one. `idle` says that all its own commands ended.
    pub(in crate::groups) fn judge(
        self,
        history: &History,
        idle: bool,
        bonds: &Bonds,
    ) -> Departure {
        let Self::Until { led, vote, .. } = self else { return Departure::Later };
        let keeps = vote == Vote::Kept;
        let Some(raft) = history.raft() else { return Departure::Now };
        let met = || bonds.peers().map(|(_, said)| said);
        let deserted = met().count() > 0 && met().all(|said| said.left);
        // Another member may need this one's vote to lead.
        let succeeded = raft.leader().is_some_and(|leader| leader != raft.seat());
        let kept = keeps && led && !succeeded;
        if let Some(leader) = raft.leader().filter(|_| !raft.holds() && !deserted) {
            let last = raft.log().last();
            match vote {
                Vote::Kept | Vote::Released => {}
                _ if vote == Vote::Confirming(leader, last) => return Departure::Later,
                _ => return Departure::Confirm(leader, last),
            }
        }
        // Commands from before get the time that is left, unless all others have left.
        if deserted || idle && !kept && (keeps || is_let_go(raft, bonds)) {
            Departure::Now
        } else if kept && !raft.is_handing_over() {
            // The member that was asked to lead is gone.
            Departure::HandOver
        } else {
            Departure::Later
        }
    }
}

impl History {
    /// GRP-24: true if a durable member gives up its vote when it leaves, because the one other member would
    /// have no quorum without it. The only vote never moves from a disk into memory.
    pub(in crate::groups) fn should_resign(&self, max_voters: usize, bonds: &Bonds) -> bool {
        let Some(raft) = self.raft().filter(|raft| raft.holds()) else { return true };
        let voters = &raft.membership().voters;
        let heir = |(peer, said): (_, &Announcement)| {
            let next = voters.len() == 1 || voters.contains(&Seat { peer, id: said.seat });
            next && said.lineage == Some(raft.lineage())
                && said.can_vote
                && said.is_durable()
                && !said.left
        };
        voters.len() <= 2 && max_voters > 1 && bonds.peers().any(heir)
    }
}

/// True if the voters do without this member, or have to.
fn is_let_go(raft: &Raft, bonds: &Bonds) -> bool {
    if !raft.holds() {
        return true;
    }
    let me = raft.seat();
    let would_vote = |said: &Announcement| !said.left && said.can_vote;
    let said = |seat: &Seat| bonds.get(&seat.peer);
    let mut others = raft.membership().seats().into_iter().filter(|seat| *seat != me).peekable();
    if others.peek().is_none() {
        // A sole voter with commands stays until another member can take over.
        let heir =
            |lag: Lag| lag.linked && lag.seat != me && said(&lag.seat).is_some_and(would_vote);
        return raft.log().commands() == 0 || !raft.lags().any(heir);
    }
    // If all leave, the set stays as it is, because nobody would take over.
    !bonds.peers().any(|(_, said)| would_vote(said)) && others.all(|seat| said(&seat).is_some())
}
