//! Bootstrap: when a member may start a lineage, and when that lineage may accept its first write.

use core::time::Duration;

use super::{
    ClusterState, Replica,
    rules::{self, MemberState},
};
use crate::{
    groups::{
        ConsensusConfig, GroupConfig,
        bonds::Bonds,
        context::{Cx, Search},
        precedence::Beginning,
    },
    limits,
    raft::{Founders, Lineage, Seat},
    time::Instant,
};

/// The wait before a bootstrap (GRP-10).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BootstrapTimer {
    /// No bootstrap is planned.
    Idle,
    /// Known members have not responded; they are checked again at this time.
    Delayed(Instant),
    /// The member bootstraps at this time.
    Until(Instant),
    /// The wait is over.
    Due,
}

impl BootstrapTimer {
    pub(super) const fn deadline(self) -> Option<Instant> {
        match self {
            Self::Delayed(at) | Self::Until(at) => Some(at),
            Self::Idle | Self::Due => None,
        }
    }

    /// Handles the deadline. Returns true if it had passed.
    pub(super) fn on_timeout(&mut self, now: Instant) -> bool {
        *self = match *self {
            Self::Delayed(at) if at <= now => Self::Idle,
            Self::Until(at) if at <= now => Self::Due,
            _ => return false,
        };
        true
    }
}

impl ClusterState {
    /// GRP-10: starts the wait before a bootstrap, unless it is running.
    pub(super) fn wait(&mut self, timing: &ConsensusConfig, bonds: &Bonds, cx: &Cx<'_>) {
        if matches!(self.bootstrap_timer, BootstrapTimer::Until(_) | BootstrapTimer::Due) {
            return;
        }
        let default = timing.bootstrap_delay == ConsensusConfig::default().bootstrap_delay;
        // A member that was in a lineage gives its leader the full time to return.
        let wait = if default && cx.shared.search == Search::Done && self.tenure == 0 {
            limits::MEETING
        } else {
            let jitter =
                u64::try_from(timing.election_timeout_jitter.as_nanos()).unwrap_or(u64::MAX);
            // Connected members that lose their leader together take turns. Two random times can
            // lie within one message delay, and both members would then lead.
            let rivals = || bonds.peers().filter(|(_, announced)| announced.can_vote);
            let turn = rivals().filter(|(peer, _)| *peer < self.me).count() as u64;
            let slot = jitter / (rivals().count() as u64 + 1);
            let offset = turn * slot + self.rng.below(if slot < jitter { slot / 2 } else { slot });
            timing.bootstrap_delay + timing.election_timeout + Duration::from_nanos(offset)
        };
        self.bootstrap_timer = BootstrapTimer::Until(cx.now() + wait);
    }

    /// GRP-65: true if this leader must not accept the first command yet. Until then other members may
    /// replace the lineage, so a majority of the known members has to be ready to store that command.
    pub(in crate::groups) fn delays_first_command(&self, bonds: &Bonds, cx: &Cx<'_>) -> bool {
        let Some(raft) = self.raft().filter(|raft| raft.log().commands() == 0) else {
            return false;
        };
        let votes = |seat: &Seat| bonds.get(&seat.peer).is_some_and(|announced| announced.can_vote);
        let ready = 1 + raft.caught_up().filter(votes).count();
        let searching = cx.shared.is_searching() && ready == 1 && !self.forced;
        if bonds.awaits_store() || self.must_bootstrap_again(bonds) {
            return true;
        }
        searching || ready * 2 <= self.known_members.size_with(bonds.awaited())
    }

    /// GRP-38: true if this member must not confirm that the group is empty. The founders that its
    /// lineage lacks may have started another one, which has acknowledged writes.
    pub(in crate::groups) fn delays_reads(&self, config: &GroupConfig, bonds: &Bonds) -> bool {
        let Some(raft) = self.raft().filter(|_| self.is_blank()) else { return false };
        if self.leads() {
            return !raft.founders_are_here();
        }
        let joined = || {
            let others = bonds.peers().filter(|(_, announced)| {
                announced.can_vote && !announced.left && announced.lineage == Some(raft.lineage())
            });
            others.map(|(peer, _)| peer).chain(config.can_vote.then_some(self.me))
        };
        match &config.founders {
            Founders::Anybody => false,
            // Raft would keep the read, and could serve it as a lone leader.
            _ if raft.leader().is_none() => true,
            Founders::Count(count) => joined().count() < *count,
            Founders::Named(named) => !named.iter().all(|name| joined().any(|peer| peer == *name)),
        }
    }

    /// True if this member is known to have no commands.
    pub(in crate::groups) fn is_blank(&self) -> bool {
        self.last_stored_index().is_some_and(|index| index.is_zero())
    }

    /// GRP-91: true if this member leads an empty lineage that began before it learned of a store
    /// which never joined. Only a new lineage id can record that the store takes precedence.
    pub(in crate::groups) fn must_bootstrap_again(&self, bonds: &Bonds) -> bool {
        let unmarked = |it: &Replica| !it.is_established() && Beginning::of(it.lineage()).is_none();
        self.is_blank()
            && self.leads()
            && bonds.gave_up_on_store()
            && self.replica().is_some_and(unmarked)
    }

    /// GRP-65: returns the lineage to join if no command of this one was committed, and half of its
    /// voters have started over.
    pub(super) fn replacement(&self, peers: &[MemberState], bonds: &Bonds) -> Option<Lineage> {
        let raft = self.replica().filter(|replica| replica.commands_at_risk() == 0)?.raft();
        let (voters, seats) = (&raft.membership().voters, self.seats(bonds));
        let gone = || voters.iter().filter(|seat| seats.is_superseded(seat));
        if raft.leader().is_some() || gone().count() * 2 < voters.len() {
            return None;
        }
        let others = || peers.iter().filter(|peer| peer.lineage != Some(raft.lineage()));
        // The voters count too: this member could elect itself (RAFT-09) before their leader connects.
        // An empty lineage is no reason to give up a command whose commit may just be unknown here.
        let moved = others()
            .filter(|member| member.commands > 0)
            .filter(|member| gone().any(|seat| seat.peer == member.peer));
        rules::best(others().filter(|peer| peer.leads)).or_else(|| rules::best(moved))
    }
}
