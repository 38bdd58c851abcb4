//! Linearizable reads: an index that covers every write acknowledged before (§6.4).

use alloc::{collections::VecDeque, vec::Vec};

use super::{Action, LogIndex, Message, RaftCore, Refused, ReplicaId, State, Term};
use crate::{core::Outbox, limits, time::Instant};

/// The origin of a read: the local host, or another member with its request id.
#[derive(Clone, Copy, Debug)]
enum Requester {
    Local(u64),
    Remote(ReplicaId, u64),
}

/// A batch of reads that share one read-index request.
#[derive(Debug)]
struct ReadBatch {
    /// The heartbeat round that confirms these reads on the leader, or the request id on a
    /// follower.
    id: u64,
    /// The commit index when the round began.
    index: LogIndex,
    requesters: Vec<Requester>,
}

/// The pending linearizable reads.
#[derive(Debug)]
pub(super) struct Reads {
    waiting: VecDeque<Requester>,
    batch: Option<ReadBatch>,
    last_id: u64,
}

impl Reads {
    /// Creates an empty set. Request ids start at a random `first`, so that responses from before a
    /// restart are not mistaken for current ones.
    pub(super) fn new(first: u64) -> Self {
        Self { waiting: VecDeque::new(), batch: None, last_id: first }
    }

    /// Drops another member's read-index request. That member retries if it still needs it.
    pub(super) fn forget(&mut self, replica: ReplicaId) {
        let stays = |requester: &Requester| !matches!(requester, Requester::Remote(asks, _) if *asks == replica);
        self.waiting.retain(stays);
        if let Some(batch) = &mut self.batch {
            batch.requesters.retain(stays);
        }
    }

    fn len(&self) -> usize {
        self.waiting.len() + self.batch.as_ref().map_or(0, |batch| batch.requesters.len())
    }

    /// Requeues local reads after a leader change. Requests from other members are dropped, because
    /// they ask the new leader themselves.
    pub(super) fn requeue(&mut self) {
        if let Some(batch) = self.batch.take() {
            self.waiting.extend(batch.requesters);
        }
        self.waiting.retain(|requester| matches!(requester, Requester::Local(_)));
    }
}

impl RaftCore {
    /// Returns true if this member leads and has committed an entry of its term. No earlier leader can
    /// answer a read that begins from then on.
    pub(crate) fn leads_with_commit(&self) -> bool {
        matches!(self.state, State::Leader(_))
            && self.log.term_at(self.commit) == Some(self.hard.term)
    }

    pub(super) fn on_read(&mut self, id: u64, out: &mut Outbox<Action>) {
        if self.reads.len() >= limits::READS {
            return out.push(Action::Refused(Refused::TooManyReads));
        }
        self.reads.waiting.push_back(Requester::Local(id));
        self.request_read_index(out);
    }

    /// Sends one read-index request to the leader for all waiting reads.
    pub(super) fn request_read_index(&mut self, out: &mut Outbox<Action>) {
        let Some(leader) = self.leader.filter(|leader| *leader != self.id()) else {
            return;
        };
        if self.reads.batch.is_some() || self.reads.waiting.is_empty() {
            return;
        }
        // A new id distinguishes responses to earlier requests.
        self.reads.last_id = self.reads.last_id.wrapping_add(1);
        let id = self.reads.last_id;
        let requesters = self.reads.waiting.drain(..).collect();
        self.reads.batch = Some(ReadBatch { id, index: LogIndex(0), requesters });
        self.send(leader, Message::Read { term: self.hard.term, id }, out);
    }

    pub(super) fn on_read_request(&mut self, from: ReplicaId, term: Term, id: u64) {
        let leads = matches!(self.state, State::Leader(_)) && term == self.hard.term;
        // A member has one request at a time, so this one replaces its last. It is never refused,
        // because the member would not retry.
        self.reads.forget(from);
        if leads {
            self.reads.waiting.push_back(Requester::Remote(from, id));
        }
    }

    pub(super) fn on_read_reply(
        &mut self,
        term: Term,
        id: u64,
        index: LogIndex,
        out: &mut Outbox<Action>,
    ) {
        if term != self.hard.term {
            return;
        }
        if let Some(batch) = self.reads.batch.take_if(|batch| batch.id == id) {
            self.answer(batch.requesters, index, out);
            self.request_read_index(out);
        }
    }

    /// RAFT-13: starts a heartbeat round for the waiting reads. It requires a committed entry of
    /// this term; until then the commit index may miss writes that earlier leaders acknowledged.
    pub(super) fn begin_round(&mut self, now: Instant, out: &mut Outbox<Action>) {
        let led = self.log.term_at(self.commit) == Some(self.hard.term);
        let State::Leader(leader) = &mut self.state else { return };
        if !led || self.reads.batch.is_some() || self.reads.waiting.is_empty() {
            return;
        }
        leader.round += 1;
        let requesters = self.reads.waiting.drain(..).collect();
        self.reads.batch = Some(ReadBatch { id: leader.round, index: self.commit, requesters });
        self.send_heartbeats(true, now, out);
        self.finish_round(out);
    }

    /// Completes the reads of the current round once a quorum has acknowledged it.
    pub(super) fn finish_round(&mut self, out: &mut Outbox<Action>) {
        let State::Leader(leader) = &self.state else { return };
        let Some(batch) = &self.reads.batch else { return };
        let (me, round) = (self.config.replica, batch.id);
        let answered = |id: &ReplicaId| {
            *id == me || leader.member(id).is_some_and(|member| member.round >= round)
        };
        // Half of an even set is not a quorum here, because a superseded replica may still be
        // running elsewhere.
        let proved = self.memberships.latest().has_majority(answered, |_| false);
        if !proved {
            return;
        }
        if let Some(batch) = self.reads.batch.take() {
            self.answer(batch.requesters, batch.index, out);
        }
    }

    fn answer(&self, requesters: Vec<Requester>, index: LogIndex, out: &mut Outbox<Action>) {
        for requester in requesters {
            match requester {
                Requester::Local(id) => out.push(Action::ReadReady { id, index }),
                Requester::Remote(replica, id) => {
                    let term = self.hard.term;
                    self.send(replica, Message::ReadReply { term, id, index }, out);
                }
            }
        }
    }
}
