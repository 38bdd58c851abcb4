//! The follower role: receiving entries and acknowledging them.

use core::time::Duration;

use super::{
    Ack, Action, Append, Fault, Log, LogIndex, MembershipLog, Message, Outcome, Position, RaftCore,
    ReplicaId, Run, Snapshot, State, Term, min_leader_timeout, throttle::Throttle,
};
use crate::{core::Outbox, time::Instant};

/// The pending acknowledgement to the leader.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct PendingAck {
    /// The latest heartbeat round received from the leader.
    round: u64,
    /// True if the acknowledgement must be sent at the end of this step.
    now: bool,
}

/// How far a leader's entries agree with the log.
enum Match {
    /// The log lacks the entry that precedes the leader's entries.
    Missing,
    /// The log has every entry up to this one already.
    UpTo(LogIndex),
    /// The entries contradict committed ones.
    Contradiction,
}

impl RaftCore {
    /// RAFT-04: accepts the sender as the leader. Returns `false` if its term is stale, or if this
    /// member leads that term.
    fn follow(
        &mut self,
        from: ReplicaId,
        term: Term,
        round: u64,
        now: Instant,
        out: &mut Outbox<Action>,
    ) -> bool {
        if term < self.hard.term {
            // The answer tells the former leader of the new term.
            let outcome = Outcome::Conflict { at: LogIndex(0), hint: self.log.last() };
            let ack = Ack { term: self.hard.term, round, outcome };
            self.send(from, Message::Ack(ack), out);
            return false;
        }
        if term == self.hard.term && matches!(self.state, State::Leader(_)) {
            out.push(Action::Faulty { replica: from, fault: Fault::Nonsense });
            return false;
        }
        if self.leader != Some(from) || term > self.hard.term {
            self.step_down(term, now);
            self.leader = Some(from);
            self.voted = None;
            self.expired_candidacies = 0;
            self.min_leader_timeout = self
                .peers
                .get(&from)
                .map_or(Duration::ZERO, |peer| min_leader_timeout(peer.heartbeat));
            self.request_read_index(out);
        }
        self.heard = Some(now);
        self.wait_for_leader(now);
        true
    }

    /// RAFT-21: restarts the election timer, for at least as long as the leader's heartbeat
    /// interval requires. A shorter timeout would cause repeated elections.
    fn wait_for_leader(&mut self, now: Instant) {
        self.election_at = now + self.randomized_timeout.max(self.min_leader_timeout);
    }

    pub(super) fn on_append(
        &mut self,
        from: ReplicaId,
        append: Append,
        now: Instant,
        out: &mut Outbox<Action>,
    ) {
        if !append.is_valid() {
            return out.push(Action::Faulty { replica: from, fault: Fault::Nonsense });
        }
        if !self.follow(from, append.term, append.round, now, out) {
            return;
        }
        let Append { prev, mut runs, commit, round, .. } = append;
        self.pending_ack.round = round;
        let known = match self.matching(prev, &runs) {
            // RAFT-20: a conflict would make the leader send the discarded entries again at once.
            Match::Missing if self.store.throttle.is_some_and(|it| it.discarded.is_some()) => {
                self.commit_to(commit.min(self.verified), out);
                return self.schedule_ack();
            }
            Match::Missing => return self.report_missing(from, prev, out),
            Match::Contradiction => {
                let fault = Fault::ContradictsCommit;
                return out.push(Action::Faulty { replica: from, fault });
            }
            Match::UpTo(known) => known,
        };
        if let Some(mut throttle) = self.store.throttle {
            throttle.admit(known, &mut runs);
            // RAFT-42: this throttle can last, and a leader repeats a probe until it is acknowledged.
            if self.is_halted() {
                throttle.ack_limit = throttle.ack_limit.max(prev.index);
            }
            self.store.throttle = Some(throttle);
        }
        let last = runs.last().map_or(prev.index, |run| run.end().index);
        self.take(known, runs, out);
        self.verified = self.verified.max(last);
        self.commit_to(commit.min(self.verified), out);
        // The acknowledgement of entries waits for their write; that of a heartbeat does not.
        self.pending_ack.now = last == prev.index || self.durable() >= last;
    }

    /// Tells the leader that the log lacks `entry`, so that it goes back.
    fn report_missing(&mut self, leader: ReplicaId, entry: Position, out: &mut Outbox<Action>) {
        let hint = self.log.last_within(entry.index, entry.term);
        let outcome = Outcome::Conflict { at: entry.index, hint };
        let ack = Ack { term: self.hard.term, round: self.pending_ack.round, outcome };
        self.send(leader, Message::Ack(ack), out);
    }

    /// RAFT-20: begins or ends a throttle. What it has discarded is requested without waiting for a
    /// heartbeat.
    pub(super) fn on_throttle(&mut self, throttle: bool, out: &mut Outbox<Action>) {
        let discarded = self.store.throttle.and_then(|ended| ended.discarded);
        self.store.throttle = throttle.then(|| Throttle::new(self.verified));
        if let Some((leader, entry)) = self.leader.zip(discarded)
            && matches!(self.matching(entry, &[]), Match::Missing)
        {
            self.report_missing(leader, entry, out);
        }
        self.schedule_ack();
    }

    /// §5.3: finds how far the leader's entries match the log. Entries with the same index and term
    /// imply identical prefixes.
    fn matching(&self, prev: Position, runs: &[Run]) -> Match {
        let known = self.log.term_at(prev.index);
        if prev.index <= self.commit {
            if known.is_some_and(|term| term != prev.term) {
                return Match::Contradiction;
            }
        } else if known != Some(prev.term) {
            return Match::Missing;
        }
        // RAFT-15: committed entries are not compared again; a snapshot may hold them.
        let mut agreed = prev.index.max(self.commit);
        for run in runs.iter().filter(|run| run.end().index > self.commit) {
            let same = self.log.last_within(run.end().index, run.term);
            if same.term == run.term && same.index >= run.first {
                agreed = agreed.max(same.index);
            }
            if agreed < run.end().index {
                break;
            }
        }
        let wrong = |run: &&Run| {
            let end = run.end().index.min(self.commit);
            end >= run.first && self.log.term_at(end).is_some_and(|term| term != run.term)
        };
        if runs.iter().any(|run| wrong(&run)) {
            return Match::Contradiction;
        }
        Match::UpTo(agreed)
    }

    /// Appends the entries after `known`, replacing any conflicting ones in the log.
    fn take(&mut self, known: LogIndex, runs: alloc::vec::Vec<Run>, out: &mut Outbox<Action>) {
        for run in runs {
            if run.end().index <= known {
                continue;
            }
            let run = if run.first <= known { run.behind(known) } else { run };
            if run.first <= self.log.last().index {
                self.truncate(run.first, out);
            }
            self.append(run);
        }
    }

    /// RAFT-04: treats a partly received message as a sign of life, so that no timeout depends on
    /// message size. Only leaders send large messages.
    pub(super) fn on_receiving(&mut self, from: ReplicaId, now: Instant) {
        if !self.peers.contains_key(&from) {
            return;
        }
        match &mut self.state {
            State::Leader(leader) => {
                if let Some(member) = leader.member_mut(&from) {
                    member.heard = now;
                }
            }
            State::Follower => {
                self.wait_for_leader(now);
                if self.leader == Some(from) {
                    self.heard = Some(now);
                    // The leader's heartbeats are queued behind this message, so acknowledge
                    // without waiting for one.
                    self.schedule_ack();
                }
            }
            State::PreCandidate(_) | State::Candidate(_) => {}
        }
    }

    pub(super) fn on_commit(
        &mut self,
        from: ReplicaId,
        term: Term,
        commit: LogIndex,
        now: Instant,
        out: &mut Outbox<Action>,
    ) {
        if term == self.hard.term && self.leader == Some(from) && from != self.id() {
            self.heard = Some(now);
            self.wait_for_leader(now);
            self.commit_to(commit.min(self.verified), out);
        }
    }

    pub(super) fn on_behind(
        &mut self,
        from: ReplicaId,
        term: Term,
        base: Position,
        round: u64,
        now: Instant,
        out: &mut Outbox<Action>,
    ) {
        if !self.follow(from, term, round, now, out) {
            return;
        }
        self.pending_ack.round = round;
        if base.index <= self.commit || self.log.term_at(base.index) == Some(base.term) {
            // The entry is here already, or a snapshot with it was installed meanwhile.
            return self.acknowledge_base(base.index);
        }
        let outcome = Outcome::Conflict { at: base.index, hint: self.log.last() };
        let ack = Ack { term: self.hard.term, round, outcome };
        self.send(from, Message::Ack(ack), out);
        out.push(Action::Fetch { from, base });
    }

    pub(super) fn on_install(&mut self, term: Term, snapshot: Snapshot, now: Instant) {
        let last = snapshot.last;
        if last.index <= self.commit {
            return;
        }
        // The sender knew in `term` that the snapshot is committed. A leader of an older term may
        // lack its entries, and must not be told that our logs agree.
        if term > self.hard.term {
            self.step_down(term, now);
        }
        if matches!(self.state, State::Leader(_)) {
            return;
        }
        if self.log.term_at(last.index) == Some(last.term) {
            // Entries after the snapshot may have been acknowledged, so they are kept.
            self.commit = last.index;
            self.memberships.commit(last.index.0);
        } else {
            self.log = Log::behind(last, snapshot.commands);
            self.memberships = MembershipLog::new(last.index.0, snapshot.membership.clone());
            self.commit = last.index;
            self.reset_store(snapshot);
        }
        self.acknowledge_base(last.index);
    }

    /// Acknowledges the last entry of a snapshot, even when throttled or behind. After a lower acknowledgement,
    /// the leader would send `Behind` again at once.
    fn acknowledge_base(&mut self, index: LogIndex) {
        self.verified = self.verified.max(index);
        self.store.acknowledged_base = index;
        if let Some(throttle) = &mut self.store.throttle {
            throttle.ack_limit = throttle.ack_limit.max(index);
        }
        self.schedule_ack();
    }

    pub(super) fn schedule_ack(&mut self) {
        self.pending_ack.now = true;
    }

    /// Sends the pending acknowledgement to the leader, if it is due.
    pub(super) fn acknowledge(&mut self, out: &mut Outbox<Action>) {
        if !core::mem::take(&mut self.pending_ack.now) {
            return;
        }
        let Some(leader) = self.leader.filter(|leader| *leader != self.id()) else {
            return;
        };
        // RAFT-20: the leader's window stays closed until the store has caught up.
        let (verified, durable) = (self.verified, self.durable());
        let limit = durable.max(self.store.acknowledged_base);
        let received = if self.is_store_behind() { verified.min(limit) } else { verified };
        let received = self.store.throttle.map_or(received, |it| received.min(it.ack_limit));
        let outcome = Outcome::Matched { received, durable: durable.min(received) };
        let ack = Ack { term: self.hard.term, round: self.pending_ack.round, outcome };
        self.send(leader, Message::Ack(ack), out);
    }

    pub(super) fn on_compact(&mut self, index: LogIndex) {
        // RAFT-37: storage still needs the postponed entries.
        let stored = self.first_postponed().map_or(index, LogIndex::prev);
        self.log.compact(index.min(self.commit).min(stored));
    }
}

impl Append {
    /// Returns `true` if the append is well formed: its entries are complete and contiguous.
    fn is_valid(&self) -> bool {
        let mut last = self.prev;
        self.runs.iter().all(|run| {
            let follows = run.is_valid()
                && run.first == last.index.next()
                && run.term >= last.term
                && run.term <= self.term;
            last = if follows { run.end() } else { last };
            follows
        })
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;
    use core::time::Duration;

    use super::*;
    use crate::{
        core::{Core as _, Outbox},
        raft::{Config, Input, Lineage, Membership, Role, Stored, Ticket, Voters},
        rng::Rng,
        support::fixtures::replica_id,
    };

    /// Returns one of three voters, which follows replica 2.
    fn follower() -> RaftCore {
        follower_with(false)
    }

    fn follower_with(durable: bool) -> RaftCore {
        let lineage = Lineage([1; 16]);
        let config = Config { lineage, durable, ..Config::new(replica_id(1)) };
        let membership = Membership::single(Voters::new([1, 2, 3].map(replica_id)));
        let stored = Stored {
            base: Snapshot { lineage, membership, ..Snapshot::default() },
            ..Stored::default()
        };
        let mut raft = RaftCore::new(config, stored, Rng::new([1; 32]), Instant::ZERO);
        let mut out = Outbox::new();
        for n in [2, 3] {
            raft.handle(
                Instant::ZERO,
                Input::Linked { replica: replica_id(n), can_vote: true },
                &mut out,
            );
        }
        let (term, prev, commit) = (Term(1), Position::default(), LogIndex(0));
        let message = Message::Append(Append { term, prev, runs: alloc::vec![], commit, round: 1 });
        raft.handle(Instant::ZERO, Input::Message { from: replica_id(2), message }, &mut out);
        assert_eq!(raft.leader(), Some(replica_id(2)));
        raft
    }

    fn asks(out: &mut Outbox<Action>) -> (usize, usize) {
        let (mut votes, mut acks) = (0, 0);
        for action in out.drain() {
            match action {
                Action::Send { message: Message::PreVote { .. }, .. } => votes += 1,
                Action::Send { to, message: Message::Ack(_) } if to == replica_id(2) => acks += 1,
                _ => {}
            }
        }
        (votes, acks)
    }

    /// RAFT-20: the leader's window stays closed while the store has too much to write.
    #[test]
    fn raft_20_a_follower_with_a_write_backlog_acknowledges_no_more() {
        let (mut raft, mut out) = (follower_with(true), Outbox::new());
        let data = bytes::Bytes::from(alloc::vec![0; crate::limits::STORE_BACKLOG_BYTES / 4]);
        let (mut tickets, mut confirmed) = (Vec::new(), Vec::new());
        for index in 1..=6 {
            let (term, first) = (Term(1), LogIndex(index));
            let prev = raft.log().last();
            let run =
                Run { data: data.clone(), ..Run::empty(term, first, crate::raft::Kind::Control) };
            let last = run.end();
            for (prev, runs) in [(prev, alloc::vec![run]), (last, alloc::vec![])] {
                let append = Append { term, prev, runs, commit: LogIndex(0), round: index };
                let message = Message::Append(append);
                raft.handle(
                    Instant::ZERO,
                    Input::Message { from: replica_id(2), message },
                    &mut out,
                );
            }
            for action in out.drain() {
                match action {
                    Action::Persist { ticket, .. } => tickets.push(ticket),
                    Action::Send { message: Message::Ack(ack), .. } => confirmed.push(ack.outcome),
                    _ => {}
                }
            }
        }
        let received =
            |received| Outcome::Matched { received: LogIndex(received), durable: LogIndex(0) };
        assert_eq!(confirmed, [1, 2, 3, 0, 0, 0].map(received));
        // Ticket 1 wrote the term, the others wrote entries.
        for ticket in (1..=tickets.len() as u64 + 1).map(Ticket) {
            raft.handle(Instant::ZERO, Input::Persisted(ticket), &mut out);
        }
        let last = out.drain().filter_map(|action| match action {
            Action::Send { message: Message::Ack(ack), .. } => Some(ack.outcome),
            _ => None,
        });
        let all = Outcome::Matched { received: LogIndex(6), durable: LogIndex(6) };
        assert_eq!(last.last(), Some(all));
    }

    /// Returns a durable follower of term 1 that is throttled before its first entry.
    fn throttled_follower() -> RaftCore {
        let mut raft = follower_with(true);
        outcomes(&mut raft, Input::Throttle(true));
        raft
    }

    fn position(index: u64) -> Position {
        Position { term: Term(index.min(1)), index: LogIndex(index) }
    }

    /// Returns an append of one entry. The commit index is two entries behind it.
    fn entry(index: u64, bytes: usize) -> Input {
        let (term, prev) = (Term(1), position(index - 1));
        let run = Run::empty(term, LogIndex(index), crate::raft::Kind::Control);
        let runs = alloc::vec![Run { data: alloc::vec![0; bytes].into(), ..run }];
        let commit = LogIndex(index.saturating_sub(2));
        let message = Message::Append(Append { term, prev, runs, commit, round: 1 });
        Input::Message { from: replica_id(2), message }
    }

    fn outcomes(raft: &mut RaftCore, input: Input) -> Vec<Outcome> {
        let mut out = Outbox::new();
        raft.handle(Instant::ZERO, input, &mut out);
        let outcome = |action| match action {
            Action::Send { message: Message::Ack(ack), .. } => Some(ack.outcome),
            _ => None,
        };
        out.drain().filter_map(outcome).collect()
    }

    const fn received(index: u64) -> Outcome {
        Outcome::Matched { received: LogIndex(index), durable: LogIndex(0) }
    }

    #[test]
    fn raft_20_a_throttled_follower_discards_entries_and_asks_for_them_afterwards() {
        let mut raft = throttled_follower();
        let half = crate::limits::THROTTLED_BYTES / 2;
        outcomes(&mut raft, entry(1, half + 1));
        assert_eq!(outcomes(&mut raft, entry(2, half)), [received(0)]);
        assert_eq!(outcomes(&mut raft, entry(3, 1)), [received(0)]);
        assert_eq!((raft.log().last(), raft.commit), (position(1), LogIndex(1)));

        let conflict = Outcome::Conflict { at: LogIndex(2), hint: position(1) };
        assert_eq!(outcomes(&mut raft, Input::Throttle(false)), [conflict, received(1)]);
        outcomes(&mut raft, entry(2, 4 * half));
        assert_eq!(raft.log().last(), position(2));
    }

    #[test]
    fn raft_20_a_throttled_follower_acknowledges_the_base_of_its_leader() {
        let mut raft = throttled_follower();
        outcomes(&mut raft, entry(1, 1));
        outcomes(&mut raft, entry(2, 1));
        let message = Message::Behind { term: Term(1), round: 1, base: position(1) };
        assert_eq!(
            outcomes(&mut raft, Input::Message { from: replica_id(2), message }),
            [received(1)]
        );
    }

    /// RAFT-04: a large message on a slow path does not trigger an election, however long it takes.
    #[test]
    fn raft_04_receiving_entries_prevents_an_election() {
        for (from, votes, acks) in [(Some(2), 0, 20), (Some(3), 0, 0), (None, 2, 0)] {
            let (mut raft, mut out) = (follower(), Outbox::new());
            let mut asked = (0, 0);
            for step in 1..=20 {
                let now = Instant::ZERO + Duration::from_millis(500 * step);
                if let Some(from) = from {
                    raft.handle(now, Input::Receiving(replica_id(from)), &mut out);
                }
                if raft.deadline().is_some_and(|at| at <= now) && raft.role() == Role::Follower {
                    raft.handle(now, Input::Timeout, &mut out);
                }
                let (votes, acks) = asks(&mut out);
                asked = (asked.0 + votes, asked.1 + acks);
            }
            assert_eq!(asked, (votes, acks), "{from:?}");
        }
    }

    /// RAFT-04: a new leader probes a follower's log before it sends a large entry.
    #[test]
    fn raft_04_a_probe_precedes_a_large_entry() {
        let mut raft = follower();
        let mut out = Outbox::new();
        let from = replica_id(2);
        let mut now = Instant::ZERO;
        let (term, index) = (Term(1), LogIndex(0));
        let data = alloc::vec![1; crate::limits::APPEND_BYTES + 1].into();
        let run = Run { data, ..Run::empty(term, index.next(), crate::raft::Kind::Control) };
        let prev = Position::default();
        let append = Append { term, prev, runs: alloc::vec![run], commit: index, round: 2 };
        let message = Message::Append(append);
        raft.handle(now, Input::Message { from, message }, &mut out);
        // Replica 3, whose log is empty, elects this member.
        let from = replica_id(3);
        while raft.role() != Role::Leader {
            now = now + Duration::from_millis(100);
            raft.handle(now, Input::Timeout, &mut out);
            for action in out.drain().collect::<Vec<_>>() {
                let (term, granted) = (Term(2), true);
                let message = match action {
                    Action::Send { to, message: Message::PreVote { .. } } if to == from => {
                        Message::PreVoteReply { term, granted }
                    }
                    Action::Send { to, message: Message::Vote { .. } } if to == from => {
                        Message::VoteReply { term, granted }
                    }
                    _ => continue,
                };
                raft.handle(now, Input::Message { from, message }, &mut out);
            }
        }
        let mut ack = |outcome, out: &mut Outbox<Action>| {
            out.drain();
            let message = Message::Ack(Ack { term: Term(2), round: 0, outcome });
            raft.handle(now, Input::Message { from, message }, out);
            let sent = |action: &Action| match action {
                Action::Send { to, message: Message::Append(append) } if *to == from => {
                    Some((append.prev.index.0, append.runs.len()))
                }
                _ => None,
            };
            out.iter().find_map(sent)
        };
        let outcome = Outcome::Conflict { at: LogIndex(1), hint: Position::default() };
        assert_eq!(ack(outcome, &mut out), Some((0, 0)));
        let outcome = Outcome::Matched { received: index, durable: index };
        assert_eq!(ack(outcome, &mut out), Some((0, 1)));
    }
}
