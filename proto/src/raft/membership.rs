//! Membership changes: the leader promotes learners, replaces lost voters and removes leaving ones.

use super::{
    Action, Founders, Kind, Membership, Message, RaftCore, Run, Seat, State, Voters,
    events::encode, progress::Progress, replication::Leader,
};
use crate::{core::Outbox, time::Instant};

/// The voter count at or below which an unresponsive voter is only replaced, never just removed.
const MIN_VOTERS_KEPT: usize = 3;

/// The moment at which a leader considers a change of voters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Occasion {
    /// The log has just got its first command.
    FirstCommand,
    EndOfStep,
}

impl RaftCore {
    /// Starts or completes a membership change if one is needed. Returns `true` if an entry was
    /// appended.
    ///
    /// RAFT-10: only one change runs at a time, and none before an entry of this term is committed.
    /// Otherwise two leaders could have disjoint quorums (dissertation §4.1).
    pub(super) fn change_voters(&mut self, now: Instant) -> bool {
        self.change_voters_on(Occasion::EndOfStep, now)
    }

    /// RAFT-12: appends the change that follows the first command. Both entries are in one write, so
    /// that no crash keeps the command alone.
    pub(super) fn add_first_voters(&mut self, now: Instant) {
        self.change_voters_on(Occasion::FirstCommand, now);
    }

    fn change_voters_on(&mut self, occasion: Occasion, now: Instant) -> bool {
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
        if !self.memberships.latest().lists(&self.config.seat) {
            return false;
        }
        let membership = match self.memberships.latest().final_set() {
            Some(last) => last,
            None => match self.next_voters(occasion, now) {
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

    /// The voter set to change to, if it differs from the present one.
    fn next_voters(&self, occasion: Occasion, now: Instant) -> Option<Voters> {
        // The second voter is added with the first command. Until then the sole voter may abandon
        // the cluster on its own.
        if self.log.commands() == 0 {
            return None;
        }
        let State::Leader(leader) = &self.state else { return None };
        let current = &self.memberships.latest().voters;
        let timeout = self.config.election_timeout;
        let other = |seat: &Seat| leader.member(seat).filter(|_| *seat != self.config.seat);
        let unreachable =
            |seat: &Seat| other(seat).is_some_and(|it| it.is_unreachable(timeout, now));
        let stays = |seat: &&Seat| {
            leader.member(seat).is_none_or(|member| member.can_vote)
                && !other(seat).is_some_and(|member| member.evicted)
        };
        let mut wanted: alloc::vec::Vec<Seat> = current.iter().filter(stays).copied().collect();
        // RAFT-14: every learner that has counted for the first command is promoted, even one that has
        // been silent for too long by now. The leader would otherwise commit that command alone.
        let is_first = occasion == Occasion::FirstCommand;
        let mut ready: alloc::vec::Vec<Seat> = leader
            .members
            .iter()
            .filter(|member| !member.voter && member.can_vote && member.linked)
            .filter(|member| is_first || !member.is_unreachable(timeout, now))
            .filter(|member| member.caught_up)
            .map(|member| member.seat)
            .collect();
        // A peer that lost its storage returns with a new replica id, which replaces the old one.
        for seat in &mut wanted {
            if let Some(at) = ready.iter().position(|new| new.peer == seat.peer) {
                *seat = ready.swap_remove(at);
            }
        }
        ready.retain(|new| !wanted.iter().any(|seat| seat.peer == new.peer));
        // Candidates are taken from the end, so the named initial members are sorted last.
        ready.sort_unstable_by_key(|seat| (self.config.founders.names(&seat.peer), *seat));
        let dead = |seat: &Seat| {
            let lost = leader.member(seat).and_then(|member| member.lost);
            lost.is_some_and(|since| now.since(since) >= self.config.dead_voter_timeout)
        };
        let mut at = 0;
        while at < wanted.len() {
            if !unreachable(&wanted[at]) {
                at += 1;
            } else if let Some(new) = ready.pop() {
                // Adding the learner instead would raise the quorum while a voter is missing.
                wanted[at] = new;
            } else if !dead(&wanted[at]) {
                at += 1;
            } else if wanted.len() > MIN_VOTERS_KEPT {
                wanted.remove(at);
            } else {
                at += 1;
            }
        }
        while wanted.len() < self.config.max_voters
            && let Some(new) = ready.pop()
        {
            wanted.push(new);
        }
        if !is_first {
            self.drop_silent(&mut wanted, leader, now);
        }
        let wanted = Voters::new(wanted);
        (!wanted.is_empty() && wanted != *current).then_some(wanted)
    }

    /// RAFT-19: drops the unreachable voters that would endanger the quorum of a new set.
    fn drop_silent(&self, wanted: &mut alloc::vec::Vec<Seat>, leader: &Leader, now: Instant) {
        let (timeout, current) = (self.config.election_timeout, &self.memberships.latest().voters);
        let other = |seat: &Seat| leader.member(seat).filter(|_| *seat != self.config.seat);
        let unreachable =
            |seat: &Seat| other(seat).is_some_and(|it| it.is_unreachable(timeout, now));
        // An even set needs one vote less without its silent voter, whose replacement may have come first.
        let silent = |seat: &Seat| other(seat).is_some_and(|it| now.since(it.heard) > timeout);
        if wanted.len() > MIN_VOTERS_KEPT
            && wanted.len().is_multiple_of(2)
            && let Some(at) = wanted.iter().position(silent)
        {
            wanted.remove(at);
        }
        // A change to a set without a reachable quorum could never commit.
        while wanted.len() < current.len()
            && wanted.iter().filter(|seat| unreachable(seat)).count() * 2 >= wanted.len()
            && let Some(at) = wanted.iter().position(unreachable)
        {
            wanted.remove(at);
        }
    }

    /// Returns the connected members that have caught up with this leader.
    pub(crate) fn caught_up(&self) -> impl Iterator<Item = Seat> + '_ {
        let members = match &self.state {
            State::Leader(leader) => &leader.members[..],
            _ => &[],
        };
        members.iter().filter(|member| member.linked && member.caught_up).map(|member| member.seat)
    }

    /// RAFT-14: returns `true` if the founders (initial members) are ready to become voters with
    /// the first command.
    #[must_use]
    pub fn founders_are_here(&self) -> bool {
        let State::Leader(leader) = &self.state else { return false };
        let ready = || {
            leader.members.iter().filter(|member| {
                member.seat == self.config.seat
                    || member.linked && member.can_vote && member.caught_up
            })
        };
        match &self.config.founders {
            Founders::Anybody => true,
            Founders::Count(count) => ready().count() >= *count,
            Founders::Named(named) => {
                named.iter().all(|peer| ready().any(|member| member.seat.peer == *peer))
            }
        }
    }

    pub(super) fn on_transfer(&mut self, to: Option<Seat>, now: Instant, out: &mut Outbox<Action>) {
        let Some(to) = to.or_else(|| self.successor()) else { return };
        let State::Leader(leader) = &mut self.state else { return };
        let able = leader.member(&to).is_some_and(Progress::may_lead);
        if to == self.config.seat || !able || !self.memberships.latest().lists(&to) {
            return;
        }
        leader.transfer = Some((to, now + self.config.election_timeout));
        self.transfer_if_ready(to, out);
    }

    /// RAFT-17: returns `true` during a leadership transfer, while this leader accepts no
    /// proposals.
    #[must_use]
    pub const fn is_handing_over(&self) -> bool {
        matches!(&self.state, State::Leader(leader) if leader.transfer.is_some())
    }

    /// Returns the connected voter with the most up-to-date log, as the target of a leadership
    /// transfer.
    fn successor(&self) -> Option<Seat> {
        let State::Leader(leader) = &self.state else { return None };
        let others = leader
            .members
            .iter()
            .filter(|member| member.voter && member.may_lead() && member.seat != self.config.seat);
        others.max_by_key(|member| (member.received, member.durable)).map(|member| member.seat)
    }

    /// Asks the chosen successor to campaign once it has the whole log.
    pub(super) fn transfer_if_ready(&mut self, seat: Seat, out: &mut Outbox<Action>) {
        let last = self.log.last().index;
        let State::Leader(leader) = &self.state else { return };
        let wanted = leader.transfer.is_some_and(|(to, _)| to == seat);
        if wanted && leader.member(&seat).is_some_and(|member| member.received == last) {
            self.send(seat, Message::Campaign { term: self.hard.term }, out);
        }
    }

    /// Steps down if the committed voter set does not list this leader any more (§4.2.2).
    pub(super) fn resign_if_removed(&mut self, now: Instant, out: &mut Outbox<Action>) {
        if !matches!(self.state, State::Leader(_)) || self.memberships.lists(&self.config.seat) {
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
