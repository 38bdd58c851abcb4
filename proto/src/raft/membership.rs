//! Changes of voters: the leader fills seats, replaces lost voters, lets others leave.

use super::{
    Action, Founders, Kind, Membership, Message, Raft, Run, Seat, State, Voters,
    progress::Progress, replication::Leader, vocabulary::encode,
};
use crate::{core::Outbox, time::Instant};

/// In a set of up to this size, a silent voter stays until there is another to replace it.
const SPARE: usize = 3;

impl Raft {
    /// Begins, or completes, a change of voters if one is called for. True if an entry was appended.
    ///
    /// RAFT-10: one change at a time, and none before an entry of this term is committed: otherwise
    /// two leaders could each count a majority of their own (dissertation §4.1).
    pub(super) fn change_voters(&mut self, now: Instant) -> bool {
        let State::Leader(leader) = &mut self.state else { return false };
        // A successor must have the whole log, so the log does not grow now (RAFT-17).
        if !leader.unsettled || leader.transfer.is_some() {
            return false;
        }
        let settled = self.history.is_settled(self.commit.0);
        let led = self.log.term_at(self.commit) == Some(self.hard.term);
        if !settled || !led {
            return false;
        }
        leader.unsettled = false;
        // RAFT-11: a set of one is left by its voter alone. No other leader could know whether this
        // voter wrote the change; without it, the voter might lead again.
        if !self.history.latest().lists(&self.config.seat) {
            return false;
        }
        let membership = match self.history.latest().final_set() {
            Some(last) => last,
            None => match self.wanted(now) {
                Some(voters) => Membership::change(&self.history.latest().voters, voters),
                None => return false,
            },
        };
        let (term, first) = (self.hard.term, self.log.last().index.next());
        let data = encode(&membership);
        self.append(Run { data, ..Run::empty(term, first, Kind::Membership) });
        self.survey(now);
        true
    }

    /// The voter set to change to, if it differs from the present one.
    fn wanted(&self, now: Instant) -> Option<Voters> {
        // The second voter enters with the first command: until then the sole voter may drop the
        // lineage without asking anybody.
        if self.log.commands() == 0 {
            return None;
        }
        let State::Leader(leader) = &self.state else { return None };
        let current = &self.history.latest().voters;
        let timeout = self.config.election_timeout;
        let other = |seat: &Seat| leader.member(seat).filter(|_| *seat != self.config.seat);
        let unreachable =
            |seat: &Seat| other(seat).is_some_and(|it| it.is_unreachable(timeout, now));
        let stays = |seat: &&Seat| {
            leader.member(seat).is_none_or(|member| member.can_vote)
                && !other(seat).is_some_and(|member| member.evicted)
        };
        let mut wanted: alloc::vec::Vec<Seat> = current.iter().filter(stays).copied().collect();
        let mut ready: alloc::vec::Vec<Seat> = leader
            .members
            .iter()
            .filter(|member| {
                !member.voter && member.can_vote && !member.is_unreachable(timeout, now)
            })
            .filter(|member| member.caught_up)
            .map(|member| member.seat)
            .collect();
        // A peer that lost its store comes back under a new seat, in place of the old one.
        for seat in &mut wanted {
            if let Some(at) = ready.iter().position(|new| new.peer == seat.peer) {
                *seat = ready.swap_remove(at);
            }
        }
        ready.retain(|new| !wanted.iter().any(|seat| seat.peer == new.peer));
        // Candidates are taken from the end, so the founders that were named go last.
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
            } else if wanted.len() > SPARE {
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
        self.drop_silent(&mut wanted, leader, now);
        let wanted = Voters::new(wanted);
        (!wanted.is_empty() && wanted != *current).then_some(wanted)
    }

    /// RAFT-19: drops the unreachable voters that would endanger the quorum of a new set.
    fn drop_silent(&self, wanted: &mut alloc::vec::Vec<Seat>, leader: &Leader, now: Instant) {
        let (timeout, current) = (self.config.election_timeout, &self.history.latest().voters);
        let other = |seat: &Seat| leader.member(seat).filter(|_| *seat != self.config.seat);
        let unreachable =
            |seat: &Seat| other(seat).is_some_and(|it| it.is_unreachable(timeout, now));
        // An even set needs one vote less without its silent voter, whose replacement may have come first.
        let silent = |seat: &Seat| other(seat).is_some_and(|it| now.since(it.heard) > timeout);
        if wanted.len() > SPARE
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

    /// The linked members that have caught up with this leader.
    pub(crate) fn caught_up(&self) -> impl Iterator<Item = Seat> + '_ {
        let members = match &self.state {
            State::Leader(leader) => &leader.members[..],
            _ => &[],
        };
        members.iter().filter(|member| member.linked && member.caught_up).map(|member| member.seat)
    }

    /// RAFT-14: true if the change that follows the first command can list the founders.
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
        if to == self.config.seat || !able || !self.history.latest().lists(&to) {
            return;
        }
        leader.transfer = Some((to, now + self.config.election_timeout));
        self.hand_over_if_ready(to, out);
    }

    /// RAFT-17: true while this leader takes no entries and waits for its successor.
    #[must_use]
    pub const fn is_handing_over(&self) -> bool {
        matches!(&self.state, State::Leader(leader) if leader.transfer.is_some())
    }

    /// The linked voter that has most of the log, and most of it durable.
    fn successor(&self) -> Option<Seat> {
        let State::Leader(leader) = &self.state else { return None };
        let others = leader
            .members
            .iter()
            .filter(|member| member.voter && member.may_lead() && member.seat != self.config.seat);
        others.max_by_key(|member| (member.received, member.durable)).map(|member| member.seat)
    }

    /// Asks the chosen successor to campaign once it has the whole log.
    pub(super) fn hand_over_if_ready(&mut self, seat: Seat, out: &mut Outbox<Action>) {
        let last = self.log.last().index;
        let State::Leader(leader) = &self.state else { return };
        let wanted = leader.transfer.is_some_and(|(to, _)| to == seat);
        if wanted && leader.member(&seat).is_some_and(|member| member.received == last) {
            self.send(seat, Message::Campaign { term: self.hard.term }, out);
        }
    }

    /// Steps down if the committed voter set does not list this leader any more (§4.2.2).
    pub(super) fn resign_if_removed(&mut self, now: Instant, out: &mut Outbox<Action>) {
        if !matches!(self.state, State::Leader(_)) || self.history.lists(&self.config.seat) {
            return;
        }
        if !self.history.is_settled(self.commit.0) {
            return;
        }
        self.make_room(now, out);
    }

    /// Steps down, and asks the best successor to campaign, so that no election timeout is lost.
    pub(super) fn make_room(&mut self, now: Instant, out: &mut Outbox<Action>) {
        if let Some(successor) = self.successor() {
            self.send(successor, Message::Campaign { term: self.hard.term }, out);
        }
        self.step_down(self.hard.term, now);
    }
}
