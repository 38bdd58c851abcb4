//! Membership changes: the leader promotes learners, replaces lost voters and removes leaving ones.

use alloc::vec::Vec;

use super::{
    Action, Candidate, Health, Intake, Kind, Membership, Message, Occasion, RaftCore, ReplicaId,
    Run, Standing, State, VoterPolicy, Voters, events::encode, progress::Progress, select_voters,
    selection::spread_votes,
};
use crate::{core::Outbox, limits, time::Instant};

impl RaftCore {
    /// Starts or completes a membership change if one is needed. Returns `true` if an entry was
    /// appended.
    ///
    /// RAFT-10: only one change runs at a time, and none before an entry of this term is committed.
    /// Otherwise two leaders could have disjoint quorums (dissertation §4.1).
    pub(super) fn change_voters(&mut self, now: Instant, out: &mut Outbox<Action>) -> bool {
        self.change_voters_on(Occasion::Later, now, out)
    }

    /// RAFT-12: appends the change that follows the first command. Both entries are in one write, so
    /// that no crash keeps the command alone.
    pub(super) fn add_first_voters(&mut self, now: Instant, out: &mut Outbox<Action>) {
        let State::Leader(leader) = &self.state else { return };
        let is_present = |member: &&Progress| member.may_lead() && !member.has_missed_roll_call();
        let writers = leader.members.iter().filter(is_present).count();
        self.change_voters_on(Occasion::FirstCommand { writers }, now, out);
    }

    fn change_voters_on(
        &mut self,
        occasion: Occasion,
        now: Instant,
        out: &mut Outbox<Action>,
    ) -> bool {
        let State::Leader(leader) = &mut self.state else { return false };
        // A successor must have the whole log, so the log does not grow now (RAFT-17).
        if !leader.membership_dirty || leader.transfer.is_some() {
            return false;
        }
        let settled = self.memberships.is_settled(self.commit.0);
        let led = self.log.term_at(self.commit) == Some(self.hard.term);
        if !settled || !led {
            return false;
        }
        leader.membership_dirty = false;
        // RAFT-11: only the sole voter itself may change a single-voter membership. No other leader
        // could know whether that voter stored the change; without it, the voter might lead again.
        if !self.memberships.latest().lists(&self.config.replica) {
            return false;
        }
        let membership = match self.memberships.latest().final_set() {
            Some(last) => last,
            None => match self.next_voters(occasion, now, out) {
                Some(voters) => Membership::change(&self.memberships.latest().voters, voters),
                None => return false,
            },
        };
        let (term, first) = (self.hard.term, self.log.last().index.next());
        let data = encode(&membership);
        self.append(Run { data, ..Run::empty(term, first, Kind::Membership) });
        self.sync_members(now);
        true
    }

    /// The voter set to change to now, if any.
    fn next_voters(
        &mut self,
        occasion: Occasion,
        now: Instant,
        out: &mut Outbox<Action>,
    ) -> Option<Voters> {
        // The second voter is added with the first command. Until then the sole voter may abandon
        // the cluster on its own.
        if self.log.commands() == 0 {
            self.call_first_writers(now, out);
            return None;
        }
        let policy = VoterPolicy {
            max_voters: self.config.max_voters,
            founders: self.config.founders.count(),
            autopilot: self.placement.autopilot,
            occasion,
        };
        let candidates = self.candidates(occasion, now);
        let needed = select_voters(&candidates, &policy);
        let may_spread = needed.is_none() && policy.autopilot && occasion == Occasion::Later;
        let wanted = if may_spread { self.next_exchange(&candidates, now) } else { needed };
        if wanted.is_none() {
            self.call_for_newcomers(now, out);
        }
        let waits = match &wanted {
            Some(wanted) => occasion == Occasion::Later && !self.confirm_voters(wanted, now, out),
            None => self.expects_answer(now),
        };
        if waits {
            return None;
        }
        self.end_roll_call();
        if may_spread
            && wanted.is_some()
            && let State::Leader(leader) = &mut self.state
        {
            leader.spread_at = Some(now);
        }
        wanted
    }

    /// RAFT-43: returns the voters after the next step of spreading, if the group is calm.
    fn next_exchange(&self, candidates: &[Candidate], now: Instant) -> Option<Voters> {
        let State::Leader(leader) = &self.state else { return None };
        let mut followers =
            leader.members.iter().filter(|it| it.voter && it.replica != self.config.replica);
        if leader.spread_at.is_some_and(|at| now.since(at) < limits::SPREAD_SPACING)
            || !followers.all(|voter| voter.is_stable(now))
        {
            return None;
        }
        spread_votes(candidates, &|id| {
            leader.member(id).is_some_and(|it| it.is_healthy_for(limits::SPREAD_AFTER, now))
        })
    }

    /// Returns the voters, and the learners that are ready to vote.
    fn candidates(&self, occasion: Occasion, now: Instant) -> Vec<Candidate> {
        let State::Leader(leader) = &self.state else { return Vec::new() };
        // RAFT-14: every learner that has counted for the first command is promoted, even one that has
        // been silent for too long by now. The leader would otherwise commit that command alone.
        let health = |member: &Progress| match occasion {
            Occasion::Later if member.replica != self.config.replica => {
                member.health(&self.config, now)
            }
            _ => Health::Responsive,
        };
        let is_current = |member: &Progress| member.may_lead() && member.caught_up;
        // RAFT-42: a full learner gets a vote only if the first command needs it.
        let has_room = |member: &Progress| member.profile.intake == Intake::Open;
        let founders = &self.config.founders;
        let others = leader.members.iter().filter(|it| is_current(it) && has_room(it)).count();
        let is_needed = |member: &Progress| {
            occasion != Occasion::Later
                && (others + 1 < founders.count().max(2) || founders.names(&member.replica.peer))
        };
        let is_ready = |it: &Progress| is_current(it) && (has_room(it) || is_needed(it));
        let candidate = |member: &Progress| Candidate {
            replica: member.replica,
            standing: match member.voter {
                true if member.replica == self.config.replica => Standing::Leader,
                true => Standing::Voter,
                false if member.is_stable(now) => Standing::Stable,
                false => Standing::New,
            },
            health: health(member),
            must_go: !member.can_vote
                || member.evicted && member.replica != self.config.replica
                || self.placement.dead.contains(&member.replica),
            is_superseded: member.superseded,
            is_founder: self.config.founders.names(&member.replica.peer),
            profile: member.profile,
        };
        let members = leader.members.iter();
        members
            .filter(|it| it.voter || is_ready(it) && health(it) == Health::Responsive)
            .map(candidate)
            .collect()
    }

    /// Returns the connected members that have caught up with this leader.
    pub(crate) fn caught_up(&self) -> impl Iterator<Item = ReplicaId> + '_ {
        let members = match &self.state {
            State::Leader(leader) => &leader.members[..],
            _ => &[],
        };
        members
            .iter()
            .filter(|member| member.linked && member.caught_up)
            .map(|member| member.replica)
    }

    /// RAFT-14: returns `true` if the founders (initial members) are ready to become voters with
    /// the first command.
    pub(crate) fn founders_are_here(&self) -> bool {
        let State::Leader(leader) = &self.state else { return false };
        let ready = leader.members.iter().filter(|member| {
            member.replica == self.config.replica || member.may_lead() && member.caught_up
        });
        self.config.founders.are_among(ready.map(|member| member.replica.peer))
    }

    pub(super) fn on_transfer(
        &mut self,
        to: Option<ReplicaId>,
        now: Instant,
        out: &mut Outbox<Action>,
    ) {
        let Some(to) = to.or_else(|| self.successor()) else { return };
        let State::Leader(leader) = &mut self.state else { return };
        let able = leader.member(&to).is_some_and(Progress::may_lead);
        if to == self.config.replica || !able || !self.memberships.latest().lists(&to) {
            return;
        }
        leader.transfer = Some((to, now + self.config.election_timeout));
        self.transfer_if_ready(to, out);
    }

    /// RAFT-17: returns `true` during a leadership transfer, while this leader accepts no
    /// proposals.
    pub(crate) const fn is_handing_over(&self) -> bool {
        matches!(&self.state, State::Leader(leader) if leader.transfer.is_some())
    }

    /// Returns the connected voter with the most up-to-date log, as the target of a leadership
    /// transfer.
    fn successor(&self) -> Option<ReplicaId> {
        let State::Leader(leader) = &self.state else { return None };
        let others = leader.members.iter().filter(|member| {
            member.voter && member.may_lead() && member.replica != self.config.replica
        });
        let rank = |member: &&Progress| {
            let profile = member.profile;
            let stays = !profile.is_leaving && !member.has_missed_roll_call();
            (member.received, stays, member.durable, profile.preference)
        };
        others.max_by_key(rank).map(|member| member.replica)
    }

    /// GRP-141, GRP-143: returns the willing voter that this group prefers, if that is not the leader,
    /// all voters are stable, and it could take over at once.
    pub(crate) fn preferred_leader(
        &self,
        is_willing: impl Fn(&ReplicaId) -> bool,
        now: Instant,
    ) -> Option<ReplicaId> {
        let State::Leader(leader) = &self.state else { return None };
        let others = || leader.members.iter().filter(|member| member.voter && member.linked);
        // A successor would have to watch the learners anew, so the votes spread first (RAFT-43).
        let is_spreading =
            leader.spread_at.is_some_and(|at| now.since(at) < limits::SPREAD_SPACING * 2);
        if is_spreading
            || self.is_changing_voters()
            || self.is_handing_over()
            || !others().all(|it| it.is_stable(now))
        {
            return None;
        }
        let willing = others().filter(|member| member.may_lead() && is_willing(&member.replica));
        let best = willing.max_by_key(|member| member.profile.preference)?;
        let own = leader.member(&self.config.replica)?.profile.preference;
        let is_better = best.profile.preference > own || !is_willing(&self.config.replica);
        (is_better && best.up_to_date).then_some(best.replica)
    }

    /// Asks the chosen successor to campaign once it has the whole log.
    pub(super) fn transfer_if_ready(&mut self, replica: ReplicaId, out: &mut Outbox<Action>) {
        let last = self.log.last().index;
        let State::Leader(leader) = &self.state else { return };
        let wanted = leader.transfer.is_some_and(|(to, _)| to == replica);
        if wanted && leader.member(&replica).is_some_and(|member| member.received == last) {
            self.send(replica, Message::Campaign { term: self.hard.term }, out);
        }
    }

    /// Steps down if the committed voter set does not list this leader any more (§4.2.2).
    pub(super) fn resign_if_removed(&mut self, now: Instant, out: &mut Outbox<Action>) {
        if !matches!(self.state, State::Leader(_)) || self.memberships.lists(&self.config.replica) {
            return;
        }
        if !self.memberships.is_settled(self.commit.0) {
            return;
        }
        self.step_down_to_successor(now, out);
    }

    /// Steps down, and asks the best successor to campaign, so that no election timeout is lost.
    pub(super) fn step_down_to_successor(&mut self, now: Instant, out: &mut Outbox<Action>) {
        if let Some(successor) = self.successor() {
            self.send(successor, Message::Campaign { term: self.hard.term }, out);
        }
        self.step_down(self.hard.term, now);
    }
}
