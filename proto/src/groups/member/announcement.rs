//! What this member announces about itself (GRP-05).

use core::time::Duration;

use super::LocalMember;
use crate::{
    groups::{
        bonds::frames::{Announcement, CommandCount, Details},
        cluster::Replica,
        context::Cx,
        lifecycle::MemberState,
    },
    ids::PeerId,
    limits,
    raft::{FailureDomain, Role},
};

impl LocalMember {
    /// Announces this member's state to the others if it changed.
    pub(in crate::groups) fn announce(&mut self, cx: &mut Cx<'_>) {
        self.update_established();
        if !self.withdrawn
            && !self.faults.is_boot_pending()
            && let Some(announcement) = self.announcement(cx.me)
        {
            self.bonds.announce(announcement, cx);
        }
    }

    /// Returns this member's exact state.
    pub(super) fn state(&self, me: PeerId) -> MemberState {
        let empty = MemberState {
            can_vote: self.votes(),
            is_durable: self.config.durable,
            reluctance: self.reluctance(),
            ..MemberState::empty(me)
        };
        let Some(replica) = self.cluster.replica() else { return empty };
        let raft = replica.raft();
        let holds = raft.holds();
        let leads = raft.role() == Role::Leader;
        let has_better_copies = !self.config.durable && replica.has_durable_voter;
        MemberState {
            lineage: Some(replica.lineage()),
            holds,
            leads,
            follows: !leads && raft.leader().is_some(),
            established: replica.is_established(),
            is_stopped: self.commands.split_brain().is_stopped(),
            is_reader_copy: !holds && (!self.config.can_vote || has_better_copies),
            commands: raft.log().commands(),
            end: raft.log().last(),
            parent: replica.parent().map(|(lineage, _)| lineage),
            inherited: replica.inherited(),
            ..empty
        }
    }

    pub(in crate::groups) fn failure_domain(&self) -> Option<FailureDomain> {
        let name = self.config.options.failure_domain.as_ref()?.as_bytes();
        // An id need not be a hash, so all of its bytes count.
        let fold =
            |at| name.iter().skip(at).step_by(8).fold(0_u8, |sum, it| sum.wrapping_mul(3) ^ it);
        Some(FailureDomain(core::array::from_fn(fold)))
    }

    /// GRP-24: true if this durable member is leaving, and keeps its vote unless it is replaced.
    pub(in crate::groups) fn seeks_replacement(&self) -> bool {
        let may_move = self.config.max_voters > 1 || self.config.options.autopilot;
        self.leaving.has_begun() && self.config.durable && self.votes() && may_move
    }

    /// Returns `None` until the member has a replica id.
    fn announcement(&self, me: PeerId) -> Option<Announcement> {
        let state = self.state(me);
        let replica = self.cluster.replica();
        let before = self.bonds.mine().filter(|before| before.lineage == state.lineage);
        // A learner's timeout starts no election. Announcing each one to every member would add to the
        // overload that has caused it.
        let still_leads = |peer: &PeerId| {
            !state.holds
                && self
                    .bonds
                    .get(peer)
                    .is_some_and(|it| it.leads && !it.left && it.lineage == state.lineage)
        };
        let leader = self.cluster.leader().or_else(|| before?.follows.filter(still_leads));
        let earlier = before.filter(|_| leader.is_some() && state.established);
        let fork = replica.and_then(Replica::parent).filter(|_| state.leads && state.established);
        let commands = CommandCount {
            exact: state.commands,
            earlier: earlier.map(|earlier| earlier.commands),
            inherited: fork.map(|(_, commands)| commands.0),
            last_gap: replica.map_or(0, |_| self.cluster.conflicts.last_gap()),
            is_stopped_voter: state.holds && state.is_stopped,
            is_yielding: self.operator.is_yielding() || self.replaced_by.is_some(),
        };
        let farewell = self.cluster.raft().filter(|_| self.is_closed() && !self.config.durable);
        let details = Details {
            is_stopped: state.is_stopped,
            is_reader_copy: state.is_reader_copy,
            is_leaving: self.seeks_replacement(),
            shares_leadership: self.shares_leadership(),
            domain: self.failure_domain(),
            inherited: state.inherited,
            committed: replica
                .filter(|_| leader.is_none())
                .map(Replica::commit_position)
                .unwrap_or_default(),
            successors: farewell
                .map(|raft| raft.membership().voters.iter().copied().collect())
                .unwrap_or_default(),
            reluctance: self.reluctance(),
        };
        Some(Announcement {
            lineage: state.lineage,
            storage_id: self.cluster.replica_id()?.id,
            life: self.cluster.boot(),
            can_vote: state.can_vote,
            holds: state.holds,
            leads: state.leads,
            follows: leader.filter(|leader| *leader != me),
            established: state.established,
            commands: commands.encode(),
            end: if leader.is_none() {
                state.end
            } else {
                earlier.map(|it| it.end).unwrap_or_default()
            },
            parent: state.parent,
            left: self.is_closed(),
            details,
        })
    }

    /// GRP-141: false for a singleton, and if the settings say who should lead.
    pub(in crate::groups) fn shares_leadership(&self) -> bool {
        self.config.timing.has_fast_failover()
            && !self.config.options.retires_on_leave
            && !self.config.options.avoids_leadership
    }

    /// GRP-143: returns how unwilling this member is to lead. Programs express that by a longer
    /// election timeout.
    pub(in crate::groups) const fn reluctance(&self) -> Duration {
        let factor =
            if self.config.options.avoids_leadership { limits::RELUCTANCE_FACTOR } else { 1 };
        self.config.timing.election_timeout.saturating_mul(factor)
    }
}
