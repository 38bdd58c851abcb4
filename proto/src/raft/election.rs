//! Leader election: pre-votes, votes and the conditions for granting them.

use core::time::Duration;

use super::{
    Action, HardState, Membership, Message, Position, RaftCore, ReplicaId, State, Term,
    replication::Leader, store::Deferred,
};
use crate::{core::Outbox, limits, support::sorted::SortedSet, time::Instant};

/// The votes that this member has collected in an election.
#[derive(Debug, Default)]
pub(super) struct VoteTally {
    granted: SortedSet<ReplicaId>,
    refused: SortedSet<ReplicaId>,
    /// The other candidates in the same term.
    rivals: SortedSet<ReplicaId>,
    /// True once this member's own vote is durable, after which it requests votes from others.
    votes_requested: bool,
}

impl VoteTally {
    fn of(me: ReplicaId) -> Self {
        Self { granted: SortedSet::from([me]), ..Self::default() }
    }

    fn wins(&self, membership: &Membership, superseded: impl Fn(&ReplicaId) -> bool) -> bool {
        membership.has_majority(|id| self.granted.contains(id), superseded)
    }
}

impl RaftCore {
    /// Restarts the election timer with a new random timeout.
    pub(super) fn reset_election_timer(&mut self, now: Instant) {
        let jitter = self.jitter();
        // A member that wants to leave or is halted waits longer, so that others campaign first.
        let timeouts = 1 + u32::from(!self.config.can_vote) + 2 * u32::from(self.is_halted());
        let randomized_timeout = self.config.election_timeout.saturating_mul(timeouts);
        self.randomized_timeout = randomized_timeout.saturating_add(jitter);
        self.election_at = now + self.randomized_timeout;
    }

    /// RAFT-38: gives this candidate time for one sync, its own or that of the voters.
    fn wait_for_sync(&mut self, now: Instant) {
        let timeouts = self.expired_candidacies.saturating_add(1).min(limits::CANDIDACY_TIMEOUTS);
        self.election_at = now + self.randomized_timeout.saturating_mul(timeouts);
    }

    fn jitter(&mut self) -> Duration {
        let most = u64::try_from(self.config.election_jitter.as_nanos()).unwrap_or(u64::MAX);
        Duration::from_nanos(self.rng.below(most))
    }

    /// RAFT-03: returns `true` if this member is the leader, or heard from one within the minimum
    /// election timeout.
    fn has_recent_leader(&self, now: Instant) -> bool {
        let shortest = self.config.election_timeout.max(self.min_leader_timeout);
        let heard = self.heard.is_some_and(|at| now.since(at) < shortest);
        heard || matches!(self.state, State::Leader(_))
    }

    /// RAFT-30: returns `true` if this member has voted for another than `challenger`, in an election
    /// that may still succeed.
    fn awaits_winner(&self, challenger: ReplicaId, now: Instant) -> bool {
        let is_present = |id: ReplicaId| id == self.id() || self.peers.contains_key(&id);
        self.voted.is_some_and(|at| now.since(at) < self.config.election_timeout)
            && self.hard.vote.is_some_and(|vote| vote != challenger && is_present(vote))
    }

    /// §5.4.1: returns `true` if the candidate's log is at least as up to date as this member's.
    fn is_up_to_date(&self, last: Position) -> bool {
        if last < self.vote_floor {
            return false;
        }
        last >= self.log.last()
    }

    /// RAFT-07: returns `true` if this member is a voter in the last committed membership or a
    /// later one. A leaving member campaigns too, because no other can win if its log is the
    /// longest.
    fn may_campaign(&self) -> bool {
        if self.log.last() < self.vote_floor {
            return false;
        }
        !self.leadership_blocked && self.holds()
    }

    pub(super) fn on_timeout(&mut self, now: Instant, out: &mut Outbox<Action>) {
        if matches!(self.state, State::Leader(_)) {
            return self.on_leader_timeout(now, out);
        }
        if now < self.election_at {
            return;
        }
        // A split vote has cleared `voted`, and says nothing about the disks.
        if matches!(self.state, State::Candidate(_)) && self.voted.is_some() {
            self.expired_candidacies = self.expired_candidacies.saturating_add(1);
        }
        self.leader = None;
        self.heard = None;
        self.reads.requeue();
        self.state = State::Follower;
        self.reset_election_timer(now);
        // RAFT-01: its own vote would not become durable, and each new term would end the others' pre-votes.
        let timeout = self.config.election_timeout;
        let is_store_stuck = self.oldest_write().is_some_and(|at| now.since(at) >= timeout);
        if self.may_campaign() && !is_store_stuck {
            self.pre_campaign(now, out);
        }
    }

    /// RAFT-01: starts a pre-vote, which asks whether an election would succeed without changing
    /// any term.
    fn pre_campaign(&mut self, now: Instant, out: &mut Outbox<Action>) {
        let tally = VoteTally::of(self.id());
        let alone = tally.wins(self.membership(), |id| self.is_superseded(id));
        if alone {
            return self.campaign(false, now, out);
        }
        self.state = State::PreCandidate(tally);
        let message = Message::PreVote { term: self.hard.term.next(), last: self.log.last() };
        self.send_to_voters(&message, out);
    }

    /// RAFT-02: starts an election in the next term. Votes are requested once this member's own
    /// vote is durable.
    pub(super) fn campaign(&mut self, transfer: bool, now: Instant, out: &mut Outbox<Action>) {
        let term = self.hard.term.next();
        self.set_hard(HardState { term, vote: Some(self.id()) });
        self.voted = Some(now);
        self.state = State::Candidate(VoteTally::of(self.id()));
        self.leader = None;
        self.heard = None;
        self.reads.requeue();
        self.reset_election_timer(now);
        self.wait_for_sync(now);
        self.defer(Deferred::Campaign { term, transfer, now }, out);
    }

    /// Sends vote requests to the other voters, once this member's own vote is durable.
    pub(super) fn request_votes(
        &mut self,
        term: Term,
        transfer: bool,
        now: Instant,
        out: &mut Outbox<Action>,
    ) {
        let State::Candidate(tally) = &mut self.state else { return };
        if term != self.hard.term {
            return;
        }
        tally.votes_requested = true;
        if self.voted.is_some() {
            self.voted = Some(now);
            self.wait_for_sync(now);
        }
        self.send_to_voters(&Message::Vote { term, last: self.log.last(), transfer }, out);
        self.count_votes(now, out);
    }

    /// RAFT-31: asks a voter that connects during an election, because it may break a tie.
    pub(super) fn request_late_vote(&self, replica: ReplicaId, out: &mut Outbox<Action>) {
        if matches!(&self.state, State::Candidate(tally) if tally.votes_requested)
            && self.membership().lists(&replica)
        {
            let (term, last) = (self.hard.term, self.log.last());
            self.send(replica, Message::Vote { term, last, transfer: false }, out);
        }
    }

    fn send_to_voters(&self, message: &Message, out: &mut Outbox<Action>) {
        for replica in self.membership().replicas() {
            self.send(replica, message.clone(), out);
        }
    }

    fn count_votes(&mut self, now: Instant, out: &mut Outbox<Action>) {
        let superseded = |id: &ReplicaId| self.is_superseded(id);
        match &self.state {
            State::PreCandidate(tally) if tally.wins(self.membership(), superseded) => {
                self.campaign(false, now, out);
            }
            State::Candidate(tally)
                if tally.votes_requested && tally.wins(self.membership(), superseded) =>
            {
                self.become_leader(now);
            }
            State::Candidate(tally) if self.voted.is_some() && self.is_split(tally) => {
                // Waiting cannot help. The random delay separates the candidates.
                self.voted = None;
                let delay = self.jitter() / 2;
                self.election_at = self.election_at.min(now + delay);
            }
            _ => {}
        }
    }

    /// RAFT-31: returns `true` if no candidate can win this term with the connected voters.
    fn is_split(&self, tally: &VoteTally) -> bool {
        let VoteTally { granted, refused, rivals, .. } = tally;
        let wins = |votes: &dyn Fn(&ReplicaId) -> bool| {
            self.membership().has_majority(votes, |id| self.is_superseded(id))
        };
        let unknown = |id: &ReplicaId| {
            self.peers.contains_key(id) && !granted.contains(id) && !rivals.contains(id)
        };
        !wins(&|id| granted.contains(id) || unknown(id) && !refused.contains(id))
            && !rivals.iter().any(|rival| wins(&|id| id == rival || unknown(id)))
    }

    /// Becomes leader and appends the term's first entry, which allows earlier entries to commit
    /// (§5.4.2).
    fn become_leader(&mut self, now: Instant) {
        debug_assert_eq!(self.hard.vote, Some(self.id()), "INV-RAFT-1");
        self.leader = Some(self.id());
        self.heard = None;
        self.voted = None;
        self.expired_candidacies = 0;
        self.state = State::Leader(Leader::new(now, &self.config));
        self.sync_members(now);
        self.append_first();
    }

    pub(super) fn on_pre_vote(
        &mut self,
        from: ReplicaId,
        term: Term,
        last: Position,
        now: Instant,
        out: &mut Outbox<Action>,
    ) {
        let later = term > self.hard.term;
        if later && self.leader == Some(from) {
            // RAFT-03: the leader itself asks, so it has stepped down.
            self.step_down(self.hard.term, now);
        }
        if let (State::Candidate(tally), true) = (&mut self.state, last > self.log.last()) {
            // RAFT-31: a voter with a longer log will refuse this candidate.
            tally.refused.insert(from);
            self.count_votes(now, out);
        }
        let free = !self.has_recent_leader(now) && !self.awaits_winner(from, now);
        let granted = later && free && self.is_up_to_date(last);
        let term = if granted { term } else { self.hard.term };
        self.send(from, Message::PreVoteReply { term, granted }, out);
    }

    pub(super) fn on_pre_vote_reply(
        &mut self,
        from: ReplicaId,
        term: Term,
        granted: bool,
        now: Instant,
        out: &mut Outbox<Action>,
    ) {
        if !granted && term > self.hard.term {
            return self.step_down(term, now);
        }
        let current = granted && term == self.hard.term.next();
        if let (State::PreCandidate(tally), true) = (&mut self.state, current) {
            tally.granted.insert(from);
            self.count_votes(now, out);
        }
    }

    pub(super) fn on_vote(
        &mut self,
        from: ReplicaId,
        term: Term,
        last: Position,
        transfer: bool,
        now: Instant,
        out: &mut Outbox<Action>,
    ) {
        if self.has_recent_leader(now) && !transfer {
            return;
        }
        if term > self.hard.term {
            self.step_down(term, now);
        }
        let free = self.hard.vote.is_none_or(|vote| vote == from);
        let granted = term == self.hard.term && free && self.is_up_to_date(last);
        let reply = Message::VoteReply { term: self.hard.term, granted };
        if !granted {
            self.send(from, reply, out);
            if let (State::Candidate(tally), true) = (&mut self.state, term == self.hard.term) {
                tally.rivals.insert(from);
                self.count_votes(now, out);
            }
            return;
        }
        // RAFT-30: late replies to this member's own pre-vote must not start another election.
        if matches!(self.state, State::PreCandidate(_)) {
            self.state = State::Follower;
        }
        self.reset_election_timer(now);
        self.voted = Some(now);
        if self.hard.vote.is_none() {
            self.set_hard(HardState { term, vote: Some(from) });
        }
        // RAFT-05: the vote must be durable before it is sent.
        self.defer(Deferred::Send(from, reply), out);
    }

    pub(super) fn on_vote_reply(
        &mut self,
        from: ReplicaId,
        term: Term,
        granted: bool,
        now: Instant,
        out: &mut Outbox<Action>,
    ) {
        if term > self.hard.term {
            return self.step_down(term, now);
        }
        if let (State::Candidate(tally), true) = (&mut self.state, term == self.hard.term) {
            let votes = if granted { &mut tally.granted } else { &mut tally.refused };
            votes.insert(from);
            self.count_votes(now, out);
        }
    }

    /// Starts an election immediately, because the leader is transferring leadership (§3.10).
    pub(super) fn on_campaign(&mut self, term: Term, now: Instant, out: &mut Outbox<Action>) {
        let follows = matches!(self.state, State::Follower) && term == self.hard.term;
        if follows && self.config.can_vote && !self.is_halted() && self.may_campaign() {
            self.campaign(true, now, out);
        }
    }
}
