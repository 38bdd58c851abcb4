//! Leaving a group gracefully (GRP-24).

use super::ClusterState;
use crate::{
    groups::bonds::{Bonds, frames::Announcement},
    ids::PeerId,
    raft::{Position, RaftCore, ReplicaId},
    time::Instant,
};

/// The progress of this member's graceful leave.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::groups) enum Leaving {
    /// This member is not leaving.
    No,
    /// This member is transferring its leadership and vote before it closes.
    Until {
        since: Instant,
        /// The deadline at which this member closes, unless a handover is making progress.
        end: Instant,
        /// True if this member was the leader, and so waits for a successor.
        led: bool,
        /// Whether this member keeps or gives up its vote.
        vote: Vote,
    },
    /// This member has left the group.
    Over,
}

/// The vote of a member that is leaving.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::groups) enum Vote {
    /// The member is expected back, and stays a voter.
    Kept,
    /// The member gives up its vote.
    Resigning,
    /// The member is not a voter according to its own log, and asked this leader to confirm that at
    /// this log position.
    Confirming(ReplicaId, Position),
    /// The leader confirmed that the member is not a voter, or cannot be asked.
    Released,
}

/// The next step of a leave.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::groups) enum Departure {
    /// Wait, because other members still depend on this one.
    Later,
    /// Transfer leadership to another member.
    HandOver,
    /// Ask this leader for confirmation: it may have promoted this member a moment ago.
    Confirm(ReplicaId, Position),
    /// Close now, because no member depends on this one.
    Now,
}

impl Leaving {
    /// Returns true once the driver has requested the leave.
    pub(in crate::groups) fn has_begun(self) -> bool {
        self != Self::No
    }

    /// Returns the deadline of the leave.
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

    /// Returns the next step of the leave. `idle` is true if no local command is pending.
    pub(in crate::groups) fn next_step(
        self,
        cluster: &ClusterState,
        idle: bool,
        bonds: &Bonds,
    ) -> Departure {
        let Self::Until { led, vote, .. } = self else { return Departure::Later };
        let keeps = vote == Vote::Kept;
        let Some(raft) = cluster.raft() else { return Departure::Now };
        let met = || bonds.peers().map(|(_, announced)| announced);
        let deserted = met().count() > 0 && met().all(|announced| announced.left);
        // Another member may need this one's vote to lead.
        let succeeded = raft.leader().is_some_and(|leader| leader != raft.id());
        let kept = keeps && led && !succeeded;
        if let Some(leader) = raft.leader().filter(|_| !raft.holds() && !deserted) {
            let last = raft.log().last();
            match vote {
                Vote::Kept | Vote::Released => {}
                _ if vote == Vote::Confirming(leader, last) => return Departure::Later,
                _ => return Departure::Confirm(leader, last),
            }
        }
        // Pending commands may use the remaining time, unless all other members have left.
        if deserted || idle && !kept && (keeps || is_released(raft, bonds)) {
            Departure::Now
        } else if kept && !raft.is_handing_over() {
            // The member that was asked to lead is gone.
            Departure::HandOver
        } else {
            Departure::Later
        }
    }
}

impl ClusterState {
    /// GRP-24: true if a durable member gives up its vote when it leaves, because the one other member would
    /// have no quorum without it. The only vote never moves from a disk into memory.
    pub(in crate::groups) fn should_resign(&self, max_voters: usize, bonds: &Bonds) -> bool {
        let Some(raft) = self.raft().filter(|raft| raft.holds()) else { return true };
        let voters = &raft.membership().voters;
        let heir = |(peer, announced): (_, &Announcement)| {
            let next = voters.len() == 1 || voters.contains(&announced.replica_id(peer));
            next && announced.lineage == Some(raft.lineage())
                && announced.can_vote
                && announced.is_durable()
                && !announced.left
        };
        voters.len() <= 2 && max_voters > 1 && bonds.peers().any(heir)
    }
}

/// Returns the connected writers that stay, and that could take over a voter's commands.
pub(in crate::groups) fn successors<'a>(
    raft: &'a RaftCore,
    bonds: &'a Bonds,
) -> impl Iterator<Item = (PeerId, &'a Announcement)> {
    bonds.peers().filter(|(_, announced)| {
        let is_joining = announced.commands == 0 && !announced.established;
        raft.log().commands() > 0
            && (announced.lineage == Some(raft.lineage()) || is_joining)
            && announced.can_vote
            && !announced.left
            && !announced.details.is_leaving
    })
}

/// Returns true if this member is no longer a voter, or no other member could take over its vote.
fn is_released(raft: &RaftCore, bonds: &Bonds) -> bool {
    if !raft.holds() {
        return true;
    }
    let me = raft.id();
    let would_vote = |announced: &Announcement| !announced.left && announced.can_vote;
    let announced = |id: &ReplicaId| bonds.get(&id.peer);
    let mut others = raft.membership().replicas().into_iter().filter(|id| *id != me).peekable();
    if others.peek().is_none() {
        // A sole voter with commands stays until another member can take over.
        return successors(raft, bonds).next().is_none();
    }
    // If all members leave, the voter set stays unchanged, because none could take over.
    !bonds.peers().any(|(_, announced)| would_vote(announced))
        && others.all(|id| announced(&id).is_some())
}
