//! The delays before a member starts a lineage, and before an empty one confirms that it is empty.

use alloc::vec::Vec;
use core::time::Duration;

use super::ClusterState;
use crate::{
    groups::{
        ConsensusConfig, GroupConfig,
        bonds::Bonds,
        context::{Cx, Search},
        lifecycle::{Blocker, Decision, Delay, Origin, Quorum, Step, View},
    },
    limits,
    raft::Founders,
    time::{Instant, earliest},
};

/// The timers that make a member decide again.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct DelayTimer {
    delay: Option<Delay>,
    /// The end of that delay, unless it has passed.
    until: Option<Instant>,
    /// When to check whether the waits for peers have expired.
    recheck_at: Option<Instant>,
}

impl DelayTimer {
    pub(super) fn deadline(self) -> Option<Instant> {
        earliest([self.until, self.recheck_at])
    }

    pub(super) fn elapsed(self) -> Option<Delay> {
        self.delay.filter(|_| self.until.is_none())
    }

    /// Handles the deadlines. Returns true if one had passed.
    pub(super) fn on_timeout(&mut self, now: Instant) -> bool {
        let expire = |timer: &mut Option<Instant>| timer.take_if(|at| *at <= now).is_some();
        expire(&mut self.until) | expire(&mut self.recheck_at)
    }
}

impl ClusterState {
    /// Runs the timers that a decision waits for, and cancels the others.
    pub(in crate::groups) fn set_timers(
        &mut self,
        decision: &Decision,
        view: &View,
        timing: &ConsensusConfig,
        cx: &Cx<'_>,
    ) {
        let has_leader = view.own.leads || view.own.follows;
        let is_lost = !has_leader && matches!(view.replica.quorum, Quorum::Lost { .. });
        let awaits_members = view.waits.members
            && (decision.waits_for(Blocker::Members) || !view.own.holds && !has_leader);
        // A durable member's recovery needs a snapshot, which can fail.
        let rechecks = awaits_members
            || view.waits.stores
            || decision.waits_for(Blocker::Network)
            || decision.waits_for(Blocker::UnstatedFounders)
            || decision.step == Step::Start(Origin::OwnLog);
        let obstacle_ends = cx.shared.obstacles.deadline(timing.dead_voter_timeout, cx.now());
        self.timer.recheck_at =
            earliest([rechecks.then(|| cx.now() + limits::MEETING), obstacle_ends]);
        let wanted = decision.blockers().iter().find_map(|blocker| match blocker {
            Blocker::Delay(delay) => Some(*delay),
            _ => None,
        });
        // A delay has not passed in vain if storage has to be wiped, or the seeds or a survivor are late.
        let is_kept = matches!(decision.step, Step::Start(_))
            || decision.waits_for(Blocker::SeedConfirmation)
            || decision.waits_for(Blocker::UnstatedFounders)
            || is_lost && self.timer.elapsed() == Some(Delay::Recovery);
        if wanted == self.timer.delay || wanted.is_none() && is_kept {
            return;
        }
        self.timer.delay = wanted;
        let length = wanted.map(|delay| match delay {
            Delay::Bootstrap => self.bootstrap_delay(view, timing, cx),
            Delay::Restore => limits::RESTORE_DELAY,
            Delay::Recovery => timing.dead_voter_timeout,
        });
        self.timer.until = length.map(|length| cx.now() + length);
    }

    /// GRP-16: returns when the wait before an automatic recovery ends, if it is running.
    pub(in crate::groups) fn recovers_at(&self) -> Option<Instant> {
        self.timer.until.filter(|_| self.timer.delay == Some(Delay::Recovery))
    }

    /// Cancels the timers that are running.
    pub(in crate::groups) fn stop_waiting(&mut self) {
        self.timer = DelayTimer { delay: self.timer.elapsed(), ..DelayTimer::default() };
    }

    /// GRP-10: returns how long to wait before a bootstrap.
    fn bootstrap_delay(&mut self, view: &View, timing: &ConsensusConfig, cx: &Cx<'_>) -> Duration {
        let default = timing.bootstrap_delay == ConsensusConfig::default().bootstrap_delay;
        // A member that was in a lineage gives its leader the full time to return.
        if default && cx.shared.search == Search::Done && self.tenure == 0 {
            // A writer that may found the group gets the time to do so first.
            let defers = view.waits.unstated_founders && view.peers.iter().any(|it| it.can_vote);
            return limits::MEETING * if defers { 4 } else { 1 };
        }
        let jitter = u64::try_from(timing.election_timeout_jitter.as_nanos()).unwrap_or(u64::MAX);
        // Connected members that lose their leader together take turns. Two random times can
        // lie within one message delay, and both members would then lead.
        let rivals = || view.peers.iter().filter(|peer| peer.can_vote);
        let turn = rivals().filter(|rival| rival.peer < self.me).count() as u64;
        let slot = jitter / (rivals().count() as u64 + 1);
        let offset = turn * slot + self.rng.below(if slot < jitter { slot / 2 } else { slot });
        timing.bootstrap_delay + timing.election_timeout + Duration::from_nanos(offset)
    }

    /// GRP-38: true if this member must not confirm that the group is empty. The founders that its
    /// lineage lacks may have started another one, which has acknowledged writes.
    pub(in crate::groups) fn delays_reads(&self, config: &GroupConfig, bonds: &Bonds) -> bool {
        let Some(raft) = self.raft().filter(|_| self.is_blank()) else { return false };
        if self.leads() {
            return !raft.founders_are_here();
        }
        if raft.leader().is_none() {
            // Raft would keep the read, and could serve it as a lone leader.
            return config.founders != Founders::Anybody;
        }
        let others = bonds.peers().filter(|(_, announced)| {
            announced.can_vote && !announced.left && announced.lineage == Some(raft.lineage())
        });
        let joined = others.map(|(peer, _)| peer).chain(config.can_vote.then_some(self.me));
        !config.founders.are_among(Vec::from_iter(joined).into_iter())
    }

    /// True if this member is known to have no commands.
    pub(in crate::groups) fn is_blank(&self) -> bool {
        self.last_stored_index().is_some_and(|index| index.is_zero())
    }
}
