//! Moves leadership off a node that leads several groups (GRP-141), or is reluctant to lead (GRP-143).
//!
//! Each group prefers one of its voters, by a hash. A node that leads several groups hands them to
//! those, which never hand them on, so nodes need not compare their loads.

use crate::{
    groups::{context::Cx, member::LocalMember},
    limits,
    raft::{self, MIN_VOTERS_KEPT, ReplicaId, Term},
    time::Instant,
};

/// What keeps this member from handing its leadership to the preferred voter.
#[derive(Debug, Default)]
pub(super) struct LeaderBalance {
    /// The term whose leader an operator has chosen.
    pinned: Option<Term>,
    /// A transfer that fails delays writes, so it is not repeated before this time.
    not_before: Instant,
}

impl LeaderBalance {
    /// Records that an operator is choosing the leader of the next term.
    pub(super) fn pin(&mut self, member: &LocalMember) {
        self.pinned = member.cluster.raft().map(|raft| raft.term().next());
    }

    /// Counts this group towards the node's load if the member could hand it over.
    pub(super) fn count(member: &LocalMember, cx: &mut Cx<'_>) {
        let is_redundant = member
            .cluster
            .raft()
            .is_some_and(|raft| raft.membership().voters.len() >= MIN_VOTERS_KEPT);
        if member.cluster.leads()
            && is_redundant
            && member.shares_leadership()
            && !member.leaving.has_begun()
        {
            cx.shared.led.insert(member.config.id);
        } else {
            cx.shared.led.remove(&member.config.id);
        }
    }

    /// Starts a transfer if one is due. A leader's heartbeats provide the timeouts.
    pub(super) fn on_timeout(&mut self, member: &mut LocalMember, cx: &mut Cx<'_>) {
        let now = cx.now();
        // The heartbeats of a node's groups may coincide, so one interval's transfers can too.
        let is_paced = cx.shared.next_transfer > now + member.config.timing.heartbeat_interval;
        let is_pinned = member.cluster.raft().is_some_and(|raft| Some(raft.term()) == self.pinned);
        if !member.cluster.leads() || is_paced || is_pinned || now < self.not_before {
            return;
        }
        let preferred = less_reluctant_voter(member, now).or_else(|| balancing_voter(member, cx));
        let Some(preferred) = preferred else { return };
        self.not_before = now + member.config.timing.dead_voter_timeout;
        cx.shared.led.remove(&member.config.id);
        cx.shared.next_transfer = cx.shared.next_transfer.max(now) + limits::TRANSFER_SPACING;
        member.raft(raft::Input::Transfer(Some(preferred)), cx);
    }
}

/// GRP-143: returns a voter that is clearly more willing to lead than this member.
fn less_reluctant_voter(member: &LocalMember, now: Instant) -> Option<ReplicaId> {
    // A transfer would restart a singleton's task.
    if member.config.options.retires_on_leave || member.leaving.has_begun() {
        return None;
    }
    let limit = member.reluctance() / limits::RELUCTANCE_FACTOR;
    let is_willing = |voter: &ReplicaId| {
        let announced = member.bonds.get(&voter.peer);
        announced.is_some_and(|it| it.details.reluctance <= limit)
    };
    member.cluster.raft()?.preferred_leader(is_willing, now)
}

/// GRP-141: returns the voter that takes this group if the node leads others too.
fn balancing_voter(member: &LocalMember, cx: &Cx<'_>) -> Option<ReplicaId> {
    if cx.shared.led.len() <= 1 || !cx.shared.led.contains(&member.config.id) {
        return None;
    }
    let shares = |voter: &ReplicaId| {
        let announced = member.bonds.get(&voter.peer);
        voter.peer == cx.me || announced.is_some_and(|it| it.details.shares_leadership)
    };
    member.cluster.raft()?.preferred_leader(shares, cx.now())
}
