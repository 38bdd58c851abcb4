//! The roll call: before a leader adds a voter, it checks who is still alive (RAFT-39).
//!
//! A crashed process stays connected for seconds. Without the check, each start of a process in a
//! crash loop would add a voter beside its dead predecessor.

use super::{
    Action, RaftCore, ReplicaId, State, Voters,
    progress::{Progress, RollCall},
    replication::Leader,
};
use crate::{core::Outbox, limits, time::Instant};

impl Progress {
    /// Handles an acknowledgement. Returns true if it has changed the member's part in a roll call.
    /// While the log `is_blank`, a member also has to catch up, so that the first command promotes it.
    pub(super) fn answer_roll_call(&mut self, is_blank: bool, now: Instant) -> bool {
        let (RollCall::Asked { round, .. } | RollCall::Missed { round }) = self.roll_call else {
            return false;
        };
        if is_blank && !self.caught_up {
            return false;
        }
        // A member whose link is congested gets more time for as long as it responds.
        self.roll_call = if self.round >= round {
            RollCall::Answered
        } else {
            RollCall::Asked { round, since: now }
        };
        true
    }

    pub(super) const fn has_missed_roll_call(&self) -> bool {
        matches!(self.roll_call, RollCall::Missed { .. })
    }

    fn roll_call_deadline(&self) -> Option<Instant> {
        let RollCall::Asked { since, .. } = self.roll_call else { return None };
        // Three round trips cover one retransmission.
        Some(since + limits::ROLL_CALL + self.rtt.unwrap_or_default().saturating_mul(3))
    }
}

impl Leader {
    /// Marks the members that are late, and sets the timer for the others.
    pub(super) fn review_roll_call(&mut self, now: Instant) {
        for member in &mut self.members {
            if let RollCall::Asked { round, .. } = member.roll_call
                && member.roll_call_deadline().is_some_and(|at| at <= now)
            {
                member.roll_call = RollCall::Missed { round };
                member.caught_up = false;
            }
        }
        self.roll_call_at = self.members.iter().filter_map(Progress::roll_call_deadline).min();
        self.membership_dirty = true;
    }
}

impl RaftCore {
    /// Returns true while a member has neither answered nor missed a roll call.
    pub(crate) fn is_calling_roll(&self) -> bool {
        matches!(&self.state, State::Leader(leader) if leader.roll_call_at.is_some())
    }

    /// Returns true if this leader has had no answer of a member to a roll call.
    pub(crate) fn has_missed_roll_call(&self, replica: &ReplicaId) -> bool {
        let State::Leader(leader) = &self.state else { return false };
        leader.member(replica).is_some_and(Progress::has_missed_roll_call)
    }

    /// Returns true if the change to `wanted` may begin. Otherwise a roll call is under way.
    pub(super) fn confirm_voters(
        &mut self,
        wanted: &Voters,
        now: Instant,
        out: &mut Outbox<Action>,
    ) -> bool {
        let State::Leader(leader) = &self.state else { return false };
        let timeout = self.config.election_timeout;
        let concerned =
            || leader.members.iter().filter(|it| it.voter || wanted.contains(&it.replica));
        let is_open = |member: &Progress| {
            matches!(member.roll_call, RollCall::NotAsked | RollCall::Asked { .. })
                && member.heard < now
                && !member.is_unreachable(timeout, now)
        };
        // A host that drives this core alone reports failures itself, with `Unlinked`.
        if self.placement.members.is_empty() || concerned().all(|member| member.voter) {
            return true;
        }
        // An answer counts only for the newcomers that were asked in the same round.
        let is_unasked = |it: &Progress| it.linked && it.roll_call == RollCall::NotAsked;
        if concerned().any(is_unasked) && concerned().any(|it| it.linked && it.heard < now) {
            self.call_roll(|member| member.voter || member.caught_up, now, out);
            return false;
        }
        !concerned().any(is_open)
    }

    /// Calls the roll whenever another writer joins a log without commands. The first command
    /// promotes the writers at once (RAFT-14), so the host delays it until the result is known.
    pub(super) fn call_first_writers(&mut self, now: Instant, out: &mut Outbox<Action>) {
        let State::Leader(leader) = &self.state else { return };
        let is_placed = |member: &&Progress| self.placement.members.contains_key(&member.replica);
        let writers = || leader.members.iter().filter(|it| it.may_lead()).filter(is_placed);
        if writers().count() > 1 && writers().any(|it| it.roll_call == RollCall::NotAsked) {
            self.call_roll(Progress::may_lead, now, out);
        }
    }

    /// Asks the voters once for each newcomer that gets no vote. It may have come to replace one of them.
    pub(super) fn call_for_newcomers(&mut self, now: Instant, out: &mut Outbox<Action>) {
        let State::Leader(leader) = &mut self.state else { return };
        let mut has_newcomer = false;
        for member in leader.members.iter_mut().filter(|it| it.caught_up && it.may_lead()) {
            has_newcomer |= core::mem::take(&mut member.is_newcomer) && !member.voter;
        }
        if has_newcomer && !self.placement.members.is_empty() && !self.is_calling_roll() {
            self.call_roll(|member| member.voter, now, out);
        }
    }

    /// Forgets the answers, so that a later change asks again.
    pub(super) fn end_roll_call(&mut self) {
        let State::Leader(leader) = &mut self.state else { return };
        for member in leader.members.iter_mut().filter(|it| it.roll_call == RollCall::Answered) {
            member.roll_call = RollCall::NotAsked;
        }
    }

    /// Returns true while a late answer may still allow a change.
    pub(super) fn expects_answer(&self, now: Instant) -> bool {
        let State::Leader(leader) = &self.state else { return false };
        leader.members.iter().any(|member| {
            matches!(member.roll_call, RollCall::Asked { .. } | RollCall::Missed { .. })
                && !member.is_unreachable(self.config.election_timeout, now)
        })
    }

    fn call_roll(
        &mut self,
        is_asked: fn(&Progress) -> bool,
        now: Instant,
        out: &mut Outbox<Action>,
    ) {
        let State::Leader(leader) = &mut self.state else { return };
        leader.round += 1;
        let round = leader.round;
        for member in leader.members.iter_mut().filter(|it| it.linked && is_asked(it)) {
            member.roll_call = match member.roll_call {
                RollCall::NotAsked | RollCall::Answered => RollCall::Asked { round, since: now },
                RollCall::Asked { since, .. } => RollCall::Asked { round, since },
                RollCall::Missed { .. } => RollCall::Missed { round },
            };
        }
        leader.review_roll_call(now);
        self.send_heartbeats(true, now, out);
    }
}
