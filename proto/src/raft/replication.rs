//! The leader role: replicating entries, processing acknowledgements and advancing the commit
//! index.

use alloc::vec::Vec;

use bytes::Bytes;

use super::{
    Ack, Action, Append, Config, Fault, Kind, Lag, LogIndex, Message, Origin, Outcome, Position,
    RaftCore, Refused, ReplicaId, Run, State, Voters,
    deferred_replication::Streak,
    events::encode,
    progress::{Progress, ReplicationMode},
    voters::agreed,
};
use crate::{core::Outbox, limits, time::Instant};

/// State that only a leader has.
#[derive(Debug)]
pub(super) struct Leader {
    /// The progress of every voter, every connected member and the leader itself, sorted by replica
    /// id.
    pub(super) members: Vec<Progress>,
    /// The effective voter sets, as indexes into `members`.
    sets: Vec<Vec<usize>>,
    /// The latest heartbeat round, which confirms this member's leadership.
    pub(super) round: u64,
    pub(super) heartbeat_at: Instant,
    /// The target and the deadline of a leadership transfer.
    pub(super) transfer: Option<(ReplicaId, Instant)>,
    /// When the next member is late for a roll call.
    pub(super) roll_call_at: Option<Instant>,
    /// True if the membership may need to change.
    pub(super) membership_dirty: bool,
    /// When a vote was last moved to spread the votes (RAFT-43).
    pub(super) spread_at: Option<Instant>,
    /// The last entry whose commit is announced to every member immediately.
    pub(super) urgent: LogIndex,
    /// When the commit index last advanced.
    advanced: Instant,
    /// When to send the commit index to idle members, or the batched entries to voters outside the
    /// fastest quorum.
    commit_notice_at: Option<Instant>,
    streak: Streak,
}

impl Leader {
    pub(super) fn new(now: Instant, config: &Config) -> Self {
        Self {
            members: Vec::new(),
            sets: Vec::new(),
            round: 0,
            heartbeat_at: now + config.heartbeat,
            transfer: None,
            roll_call_at: None,
            membership_dirty: true,
            spread_at: None,
            urgent: LogIndex(0),
            advanced: now,
            commit_notice_at: None,
            streak: Streak::new(now, config),
        }
    }

    pub(super) fn deadline(&self) -> Instant {
        let transfer = self.transfer.map(|(_, at)| at);
        let others = transfer.into_iter().chain(self.commit_notice_at).chain(self.roll_call_at);
        others.fold(self.heartbeat_at, Instant::min)
    }

    /// Returns `true` if idle members should be sent the commit index now. The timer is moved only
    /// when it fires, because moving it on every commit would cost more than the message.
    fn commit_notice_is_due(&mut self, now: Instant) -> bool {
        if self.commit_notice_at.take_if(|at| *at <= now).is_none() {
            return false;
        }
        let due = self.advanced + limits::COMMIT_WORD;
        if due > now {
            self.commit_notice_at = Some(due);
        }
        due <= now
    }

    pub(super) fn lags(&self) -> impl Iterator<Item = Lag> + '_ {
        self.members.iter().map(Progress::lag)
    }

    pub(super) fn member(&self, replica: &ReplicaId) -> Option<&Progress> {
        Some(&self.members[self.position(replica)?])
    }

    pub(super) fn member_mut(&mut self, replica: &ReplicaId) -> Option<&mut Progress> {
        let at = self.position(replica)?;
        Some(&mut self.members[at])
    }

    fn position(&self, replica: &ReplicaId) -> Option<usize> {
        // For the usual handful of members, testing for equality is much cheaper than ordering.
        if self.members.len() <= limits::MAX_VOTERS {
            return self.members.iter().position(|member| member.replica == *replica);
        }
        self.members.binary_search_by(|member| member.replica.cmp(replica)).ok()
    }
}

impl RaftCore {
    /// Rebuilds the list of members with their voter, connected and superseded flags.
    pub(super) fn sync_members(&mut self, now: Instant) {
        let State::Leader(leader) = &mut self.state else { return };
        let mut known = core::mem::take(&mut leader.members);
        let mut replicas = self.memberships.latest().replicas();
        replicas.extend(self.peers.keys().copied());
        replicas.push(self.config.replica);
        replicas.sort_unstable();
        replicas.dedup();
        let last = self.log.last().index;
        let mut members = Vec::with_capacity(replicas.len());
        for replica in replicas {
            let at = known.iter().position(|member| member.replica == replica);
            let mut member = match at {
                Some(at) => known.swap_remove(at),
                None => Progress::new(replica, last, self.first_channel_room, now),
            };
            let peer = self.peers.get(&replica);
            let linked = peer.is_some();
            if linked != member.linked {
                member.link(linked, now);
            }
            member.can_vote = peer.map_or(member.can_vote, |peer| peer.can_vote);
            member.voter = self.memberships.latest().lists(&replica);
            member.superseded = self.is_superseded(&replica);
            member.profile =
                self.placement.members.get(&replica).copied().unwrap_or(member.profile);
            if replica == self.config.replica {
                member.lost = None;
                member.heard = now;
                member.can_vote = self.config.can_vote;
            }
            members.push(member);
        }
        let places = |set: &Voters| {
            let place =
                |replica: &ReplicaId| members.iter().position(|member| member.replica == *replica);
            set.iter().filter_map(place).collect()
        };
        let sets: Vec<Vec<usize>> = self.memberships.latest().sets().map(places).collect();
        if let State::Leader(leader) = &mut self.state {
            leader.members = members;
            leader.sets = sets;
            leader.membership_dirty = true;
            leader.review_roll_call(now);
            // RAFT-17: a successor that is gone ends the transfer, and commands are taken again.
            let able = |(to, _)| leader.member(&to).is_some_and(Progress::may_lead);
            if !leader.transfer.is_none_or(able) {
                leader.transfer = None;
            }
        }
    }

    /// Appends the first entry of a term. In a new cluster it is the membership, so that every copy
    /// of the log names the voters.
    pub(super) fn append_first(&mut self) {
        let (term, first) = (self.hard.term, self.log.last().index.next());
        let run = if first == LogIndex(1) {
            let data = encode(self.memberships.latest());
            Run { data, ..Run::empty(term, first, Kind::Membership) }
        } else {
            Run::empty(term, first, Kind::Noop)
        };
        self.append(run);
    }

    pub(super) fn propose(
        &mut self,
        kind: Kind,
        count: u32,
        origin: Origin,
        data: Bytes,
        now: Instant,
        out: &mut Outbox<Action>,
    ) {
        if let Some(refused) = self.refusal(kind) {
            return out.push(Action::Refused(refused));
        }
        let (term, index) = (self.hard.term, self.log.last().index.next());
        let run = Run { term, first: index, count, kind, origin, data };
        if !matches!(kind, Kind::Commands | Kind::Control) || !run.is_valid() {
            return self.reject_malformed(&run, out);
        }
        // Write step 6. This only appends in memory. `settle` ends the step: it outputs `Persist`,
        // and then `replicate` sends the entries without waiting for the disk. That is safe,
        // because `advance` counts the leader's copy only once it is durable (RAFT-05). Next: the
        // driver's `LocalMember::persist`.
        let is_first = self.log.commands() == 0;
        self.append(run);
        out.push(Action::Accepted { first: Position { term, index }, count });
        if is_first && let State::Leader(leader) = &mut self.state {
            leader.membership_dirty = true;
            self.add_first_voters(now, out);
        }
    }

    /// RAFT-36: reports the host's own mistake. [`Refused`] is exhaustive, and has no reason for it.
    #[cold]
    fn reject_malformed(&self, run: &Run, out: &mut Outbox<Action>) {
        tracing::error!(
            kind = ?run.kind,
            count = run.count,
            bytes = run.data.len(),
            "ignoring a malformed Raft proposal: it must be one control entry, or `count` commands \
             with length prefixes; build it with `raft::Input::commands`"
        );
        out.push(Action::Faulty { replica: self.config.replica, fault: Fault::Nonsense });
    }

    /// Records that `asker` must be notified as soon as the last entry commits.
    pub(super) fn notify_on_commit(&mut self, asker: Option<ReplicaId>) {
        let last = self.log.last().index;
        let State::Leader(leader) = &mut self.state else { return };
        if let Some(member) = asker.and_then(|asker| leader.member_mut(&asker)) {
            member.awaits = last;
        }
    }

    fn refusal(&self, kind: Kind) -> Option<Refused> {
        let State::Leader(leader) = &self.state else { return Some(Refused::NotLeader) };
        // RAFT-20: a leader with a write backlog accepts no proposals, and transfers leadership if
        // it can.
        if leader.transfer.is_some() || self.is_store_behind() {
            return Some(Refused::Transferring);
        }
        if self.log.weight() >= self.log_limit {
            return Some(Refused::LogFull);
        }
        let first = kind == Kind::Commands && self.log.commands() == 0;
        (first && !self.founders_are_here()).then_some(Refused::Founders)
    }

    /// Runs the leader's work at the end of each step: membership changes, commits and replication.
    pub(super) fn lead(&mut self, now: Instant, out: &mut Outbox<Action>) {
        loop {
            let changed = self.change_voters(now, out);
            let advanced = self.advance(now, out);
            if !changed && !advanced {
                break;
            }
        }
        self.begin_round(now, out);
        self.replicate(now, out);
        self.resign_if_removed(now, out);
    }

    /// RAFT-08: advances the commit index to the last entry of this term that a quorum of every
    /// voter set has stored.
    fn advance(&mut self, now: Instant, out: &mut Outbox<Action>) -> bool {
        let State::Leader(leader) = &self.state else { return false };
        if self.commit == self.log.last().index {
            return false;
        }
        let me = self.config.replica;
        // Write step 10, after a `Persisted` or an acknowledgement. Only durable copies count, the
        // leader's too: a crash could take any other out of the quorum. The leader need not be in
        // that quorum. Next: `Commands::dispatch` in `groups/commands.rs`.
        let kept = self.durable();
        let value = |member: &Progress| if member.replica == me { kept } else { member.durable };
        let in_set = |set: &Vec<usize>| {
            let at = |place: usize| &leader.members[set[place]];
            agreed(set.len(), |place| value(at(place)).0, |place| at(place).superseded)
        };
        // RAFT-11: a change from a single voter does not count until that voter has stored it.
        // Otherwise it could crash and elect itself without the others' entries. Earlier entries
        // wait too, so that the first command is never committed on that voter alone.
        if self.sole_voter_change_pending() {
            return false;
        }
        let agreed = LogIndex(leader.sets.iter().map(in_set).min().unwrap_or(0));
        // An entry of an earlier term can be overwritten although a quorum has it (§5.4.2), so it
        // commits only with a later one of this term.
        let ours = self.log.term_at(agreed) == Some(self.hard.term);
        if agreed <= self.commit || !ours {
            return false;
        }
        self.commit_to(agreed, out);
        if let State::Leader(leader) = &mut self.state {
            if self.thrifty {
                let pause = now.since(leader.advanced);
                leader.streak.on_commit(agreed, pause, &mut leader.members, now);
            }
            leader.advanced = now;
        }
        true
    }

    /// Sends every member its missing entries, or the commit index if it is missing none.
    fn replicate(&mut self, now: Instant, out: &mut Outbox<Action>) {
        let State::Leader(leader) = &mut self.state else { return };
        // RAFT-08: outside a streak of quick commits, no next entry is expected to carry the index.
        let is_quiet = leader.streak.is_quiet() && self.commit == self.log.last().index;
        let due = leader.commit_notice_is_due(now) || is_quiet;
        let mut members = core::mem::take(&mut leader.members);
        let (round, urgent) = (leader.round, leader.urgent);
        let mut hold = None;
        if self.thrifty && leader.transfer.is_none() {
            if self.commit < self.log.last().index {
                leader.streak.on_uncommitted(leader.advanced, now);
            }
            hold = leader.streak.hold(now);
        }
        let (me, mut pending) = (self.config.replica, false);
        for member in members.iter_mut().filter(|member| member.linked && member.replica != me) {
            if hold.is_some_and(|hold| member.is_deferred(urgent, hold, now)) {
                pending = true;
                continue;
            }
            self.replicate_to(member, round, now, out);
            let idle =
                member.mode == ReplicationMode::Pipeline && member.next > self.limit_of(member);
            member.up_to_date = idle;
            if !idle || member.commit_sent >= self.commit {
                continue;
            }
            // RAFT-08: a message for the commit index alone costs as much as an entry, and the next
            // entry has the index as well.
            if due || member.commit_sent < member.awaits.max(urgent) {
                member.commit_sent = self.commit;
                let (term, commit) = (self.hard.term, self.commit);
                self.send(member.replica, Message::Commit { term, commit }, out);
            } else {
                pending = true;
            }
        }
        if let State::Leader(leader) = &mut self.state {
            leader.members = members;
            if pending {
                leader.commit_notice_at.get_or_insert(now + limits::COMMIT_WORD);
            }
        }
    }

    /// Returns the last index that a member may be sent. A learner gets committed entries only
    /// (RAFT-12), and a change from a single voter is sent only once it is durable here (RAFT-11).
    fn limit_of(&self, member: &Progress) -> LogIndex {
        if !member.voter {
            return self.commit;
        }
        if self.sole_voter_change_pending() {
            LogIndex(self.memberships.latest_at()).prev()
        } else {
            self.log.last().index
        }
    }

    /// RAFT-33: returns the next entry of each member that is among the unloaded entries, and whether it
    /// could be sent now.
    pub(crate) fn next_entries(&self) -> impl Iterator<Item = (LogIndex, bool)> + '_ {
        let members = match &self.state {
            State::Leader(leader) => &leader.members[..],
            _ => &[],
        };
        let unloaded = |member: &&Progress| {
            member.linked
                && member.mode == ReplicationMode::Pipeline
                && member.next <= self.log.last_unloaded()
        };
        let is_due = |member: &Progress| member.has_room() && member.next <= self.limit_of(member);
        members.iter().filter(unloaded).map(move |member| (member.next, is_due(member)))
    }

    /// Returns `true` if the latest membership change starts from a single voter and is not durable
    /// here yet.
    fn sole_voter_change_pending(&self) -> bool {
        LogIndex(self.memberships.latest_at()) > self.durable()
            && self.memberships.changes_from_sole_voter()
    }

    fn replicate_to(
        &self,
        member: &mut Progress,
        round: u64,
        now: Instant,
        out: &mut Outbox<Action>,
    ) {
        let limit = self.limit_of(member);
        if !member.voter && member.next > limit.next() {
            member.next = limit.next();
        }
        let mut probing = matches!(member.mode, ReplicationMode::Probe { asked: None });
        while (member.next <= limit || probing) && member.has_room() {
            probing = false;
            if member.next <= self.log.base().index {
                member.mode = ReplicationMode::Snapshot;
                return self.point_to_snapshot(member, round, now, out);
            }
            let mut runs = Vec::with_capacity(1);
            self.log.visit_loaded(member.next, limit, member.message_bytes(), |run| runs.push(run));
            if runs.is_empty() && member.mode == ReplicationMode::Pipeline {
                // RAFT-33: the entries are being read from disk. A probe goes without them.
                return;
            }
            let mut bytes = runs.iter().map(|run| run.data.len()).sum();
            if bytes > limits::APPEND_BYTES && matches!(member.mode, ReplicationMode::Probe { .. })
            {
                // RAFT-04: a member that is probed may know of no leader yet, and a large message
                // would keep it waiting.
                (runs, bytes) = (Vec::new(), 0);
            }
            let last = runs.last().map_or_else(|| member.next.prev(), |run| run.end().index);
            self.send_append(member, member.next.prev(), runs, round, out);
            member.send(last, bytes, now);
        }
    }

    /// Sends a member an append with the entries after `index`.
    fn send_append(
        &self,
        member: &mut Progress,
        index: LogIndex,
        runs: Vec<Run>,
        round: u64,
        out: &mut Outbox<Action>,
    ) {
        let term = self.log.term_at(index).expect("every index after the log's base has a term");
        let prev = Position { term, index };
        member.commit_sent = self.commit;
        let append = Append { term: self.hard.term, prev, runs, commit: self.commit, round };
        out.push(Action::Send { to: member.replica, message: Message::Append(append) });
    }

    fn point_to_snapshot(
        &self,
        member: &mut Progress,
        round: u64,
        now: Instant,
        out: &mut Outbox<Action>,
    ) {
        member.sent = now;
        let message = Message::Behind { term: self.hard.term, round, base: self.log.base() };
        out.push(Action::Send { to: member.replica, message });
    }

    /// Sends a heartbeat to idle members, or to all members if `all` is set.
    pub(super) fn send_heartbeats(&mut self, all: bool, now: Instant, out: &mut Outbox<Action>) {
        let State::Leader(leader) = &mut self.state else { return };
        let mut members = core::mem::take(&mut leader.members);
        let (round, me) = (leader.round, self.config.replica);
        for member in members.iter_mut().filter(|member| member.linked && member.replica != me) {
            if !all && now.since(member.sent) < self.config.heartbeat / 2 {
                continue;
            }
            // RAFT-22: a member that reads waits for its entries.
            member.spare = false;
            // The log may have been compacted past the entry that the member needs next.
            if member.next <= self.log.base().index {
                member.mode = ReplicationMode::Snapshot;
            }
            match member.mode {
                ReplicationMode::Snapshot => self.point_to_snapshot(member, round, now, out),
                ReplicationMode::Probe { .. } => {
                    member.retry_probe(self.config.election_timeout, now);
                    if member.has_room() {
                        self.replicate_to(member, round, now, out);
                    } else {
                        // RAFT-15: the heartbeat does not repeat the probe, which may be large. A
                        // second response could also arrive once entries are pipelined, and would
                        // restart replication.
                        let agreed = member.received.max(self.log.base().index);
                        self.send_append(member, agreed, Vec::new(), round, out);
                        member.sent = now;
                    }
                }
                ReplicationMode::Pipeline => {
                    self.send_append(member, member.next.prev(), Vec::new(), round, out);
                    member.sent = now;
                }
            }
        }
        if let State::Leader(leader) = &mut self.state {
            leader.members = members;
        }
    }

    pub(super) fn on_leader_timeout(&mut self, now: Instant, out: &mut Outbox<Action>) {
        let State::Leader(leader) = &mut self.state else { return };
        if leader.transfer.is_some_and(|(_, at)| at <= now) {
            leader.transfer = None;
        }
        if leader.roll_call_at.is_some_and(|at| at <= now) {
            leader.review_roll_call(now);
        }
        if leader.heartbeat_at <= now {
            leader.heartbeat_at = now + self.config.heartbeat;
            // A voter may have become unreachable without any event.
            leader.membership_dirty = true;
            for learner in leader.members.iter_mut().filter(|member| !member.voter) {
                learner.expire_caught_up(self.config.election_timeout, now);
            }
            for member in &mut leader.members {
                member.sample_health(&self.config, now);
            }
            if !self.has_active_quorum(now) {
                // A leader that receives nothing may still be heard by others, and would block an
                // election.
                return self.step_down_to_successor(now, out);
            }
            self.send_heartbeats(false, now, out);
            if self.is_store_behind() && !self.is_handing_over() {
                self.on_transfer(None, now, out);
            }
        }
    }

    /// RAFT-04: returns `true` if a quorum responded within the last election timeout
    /// (check-quorum, §6.2).
    fn has_active_quorum(&self, now: Instant) -> bool {
        let State::Leader(leader) = &self.state else { return false };
        let me = self.config.replica;
        let recent = |id: &ReplicaId| {
            leader.member(id).is_some_and(|member| {
                *id == me || now.since(member.heard) <= self.config.election_timeout
            })
        };
        let superseded = |id: &ReplicaId| leader.member(id).is_some_and(|member| member.superseded);
        self.memberships.latest().has_majority(recent, superseded)
    }

    pub(super) fn on_ack(
        &mut self,
        from: ReplicaId,
        ack: Ack,
        now: Instant,
        out: &mut Outbox<Action>,
    ) {
        if ack.term > self.hard.term {
            return self.step_down(ack.term, now);
        }
        let last = self.log.last().index;
        // RAFT-12: no learner can be promoted before an entry of this term is committed, so none may
        // count for the first command either.
        let has_committed = self.log.term_at(self.commit) == Some(self.hard.term);
        let State::Leader(leader) = &mut self.state else { return };
        if ack.term < self.hard.term {
            return;
        }
        let round = leader.round;
        let Some(position) = leader.position(&from) else { return };
        let member = &mut leader.members[position];
        let valid = match ack.outcome {
            Outcome::Matched { received, durable } => received <= last && durable <= received,
            Outcome::Conflict { at, hint } => {
                hint.index <= at || member.mode == ReplicationMode::Snapshot
            }
        };
        if !valid || ack.round > round {
            return out.push(Action::Faulty { replica: from, fault: Fault::Nonsense });
        }
        member.heard = now;
        member.evicted = false;
        member.round = member.round.max(ack.round);
        match ack.outcome {
            Outcome::Matched { received, durable } => {
                member.matched(received, durable);
                let caught_up = member.caught_up;
                if !member.voter
                    && has_committed
                    && member.update_caught_up(self.commit, self.config.election_timeout, now)
                        != caught_up
                {
                    leader.membership_dirty = true;
                }
                self.transfer_if_ready(from, out);
            }
            Outcome::Conflict { at, hint } => self.on_conflict(from, at, hint, out),
        }
        let is_blank = self.log.commands() == 0;
        if let State::Leader(leader) = &mut self.state
            && leader.members[position].answer_roll_call(is_blank, now)
        {
            leader.review_roll_call(now);
        }
        self.finish_round(out);
    }

    /// Moves a member's next index back after a conflict, by a whole term at a time (§5.3).
    fn on_conflict(
        &mut self,
        from: ReplicaId,
        at: LogIndex,
        hint: Position,
        out: &mut Outbox<Action>,
    ) {
        let agree = self.log.last_within(hint.index, hint.term);
        let base = self.log.base();
        let State::Leader(leader) = &mut self.state else { return };
        let Some(member) = leader.member_mut(&from) else { return };
        let late = match member.mode {
            ReplicationMode::Snapshot => return,
            ReplicationMode::Probe { .. } => at != member.next.prev(),
            ReplicationMode::Pipeline => at <= member.received,
        };
        if at <= member.durable && at > LogIndex(0) {
            return out.push(Action::Faulty { replica: from, fault: Fault::LostStore });
        }
        if late {
            return;
        }
        // Where even the base does not agree, only a snapshot helps.
        let disagrees = hint.index < base.index || agree == base && base.term > hint.term;
        let next = if disagrees { base.index } else { agree.index.next() };
        member.restart(next.min(at).max(LogIndex(1)));
        // RAFT-15: a member that restarted has lost what it had received and not stored.
        member.received = member.received.min(member.next.prev().max(member.durable));
    }
}
