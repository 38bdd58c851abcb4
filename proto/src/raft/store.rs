//! Pending writes to storage, and the messages that wait until they are durable.

use alloc::{boxed::Box, collections::VecDeque};
use core::mem::take;

use super::{
    Action, HardState, LogIndex, Message, RaftCore, ReplicaId, Run, State, Term, Ticket, Write,
    throttle::Throttle,
};
use crate::{
    core::Outbox,
    limits,
    support::invariants::{Check, Invariants},
    time::Instant,
};

/// An action that is deferred until a write is durable.
#[derive(Debug)]
pub(super) enum Deferred {
    /// A message that depends on the state being written.
    Send(ReplicaId, Message),
    /// The vote requests of an election, which wait until this member's own vote is durable.
    Campaign { term: Term, transfer: bool, now: Instant },
}

/// A write that has not completed yet.
#[derive(Debug)]
struct Pending {
    ticket: Ticket,
    /// The last index that the write makes durable; lowered if the log is truncated.
    last: LogIndex,
    /// Bytes of the entries in the write.
    bytes: usize,
    since: Instant,
    done: bool,
}

/// Tracks this member's pending and completed writes to storage.
#[derive(Debug, Default)]
pub(super) struct Store {
    /// The changes of the current step that have not been sent to storage yet.
    pub(super) write: Write,
    pending: VecDeque<Pending>,
    deferred: VecDeque<(Ticket, Deferred)>,
    /// The actions that wait for the current step's write.
    fresh: VecDeque<Deferred>,
    last_ticket: Ticket,
    durable: LogIndex,
    /// The bytes of entries in pending writes.
    unwritten: usize,
    pub(super) throttle: Option<Throttle>,
    /// The start of the leader's log, which is acknowledged as received whatever the backlog.
    pub(super) acknowledged_base: LogIndex,
    /// RAFT-37: the limit of `unwritten`, and the first entry that was not written because of it.
    pub(super) budget: Option<u64>,
    pub(super) postponed: Option<LogIndex>,
}

impl Store {
    pub(super) fn new(durable: LogIndex) -> Self {
        Self { durable, ..Self::default() }
    }

    pub(super) const fn durable(&self) -> LogIndex {
        self.durable
    }

    /// Continues the write numbering of `other`, so that its late completions match no new write.
    pub(super) const fn number_after(&mut self, other: &Self) {
        self.last_ticket = other.last_ticket;
    }

    /// Marks the whole log as not yet durable.
    pub(super) const fn unwritten(&mut self) {
        self.durable = LogIndex(0);
    }

    /// Truncates at `index`, so that pending writes of removed entries do not count for their
    /// replacements.
    fn truncate(&mut self, index: LogIndex) {
        if let Some(first) = &mut self.postponed {
            if *first <= index {
                return;
            }
            *first = index;
        }
        let kept = index.prev();
        self.durable = self.durable.min(kept);
        self.pending.iter_mut().for_each(|pending| pending.last = pending.last.min(kept));
        let cut = self.write.truncate.map_or(index, |cut| cut.min(index));
        self.write.truncate = Some(cut);
        debug_assert!(self.write.runs.is_empty(), "a step must truncate the log before it appends");
    }
}

impl RaftCore {
    /// Returns when the oldest write that is not durable yet was issued.
    pub(crate) fn oldest_write(&self) -> Option<Instant> {
        self.store.pending.front().map(|pending| pending.since)
    }

    /// Returns the bytes of the entries that wait for the disk.
    pub(crate) const fn unwritten_bytes(&self) -> u64 {
        self.store.unwritten as u64
    }

    /// Returns `true` while this member holds back new entries (RAFT-20).
    pub(crate) const fn is_throttled(&self) -> bool {
        self.store.throttle.is_some()
    }

    /// Returns the id of the last write that was issued.
    pub(crate) const fn last_write(&self) -> Ticket {
        self.store.last_ticket
    }

    /// Returns `true` if this write and all earlier ones are durable.
    pub(crate) fn has_written(&self, ticket: Ticket) -> bool {
        self.store.pending.front().is_none_or(|pending| pending.ticket > ticket)
    }

    pub(super) fn set_hard(&mut self, hard: HardState) {
        // One vote per term is what makes a leader unique.
        let same_term = hard.term == self.hard.term;
        debug_assert!(
            !same_term || self.hard.vote.is_none_or(|it| hard.vote == Some(it)),
            "INV-RAFT-1"
        );
        debug_assert!(hard.term >= self.hard.term, "INV-RAFT-4");
        self.hard = hard;
        if self.config.durable {
            self.store.write.hard = Some(hard);
        }
    }

    /// RAFT-05: defers `deferred` until all changes of the current step are durable.
    pub(super) fn defer(&mut self, deferred: Deferred, out: &mut Outbox<Action>) {
        if self.config.durable {
            self.store.fresh.push_back(deferred);
        } else {
            self.release(deferred, out);
        }
    }

    fn release(&mut self, deferred: Deferred, out: &mut Outbox<Action>) {
        match deferred {
            // A message from an earlier term is obsolete.
            Deferred::Send(to, message) if message.term() == self.hard.term => {
                self.send(to, message, out);
            }
            Deferred::Send(..) => {}
            Deferred::Campaign { term, transfer, now } => {
                self.request_votes(term, transfer, now, out)
            }
        }
    }

    /// Emits the changes of the current step as one storage write.
    pub(super) fn flush(&mut self, now: Instant, out: &mut Outbox<Action>) {
        if !self.config.durable {
            return;
        }
        self.postpone_entries();
        if !self.store.write.is_empty() {
            self.store.last_ticket.0 += 1;
            let ticket = self.store.last_ticket;
            let last = self.store.postponed.map_or_else(|| self.log.last().index, LogIndex::prev);
            let write = Box::new(take(&mut self.store.write));
            let bytes = weight(&write.runs);
            self.store.unwritten += bytes;
            self.store.pending.push_back(Pending { ticket, last, bytes, since: now, done: false });
            out.push(Action::Persist { ticket, write });
        }
        while let Some(deferred) = self.store.fresh.pop_front() {
            if self.store.pending.is_empty() {
                self.release(deferred, out);
            } else {
                self.store.deferred.push_back((self.store.last_ticket, deferred));
            }
        }
    }

    /// RAFT-06: handles a completed write. It counts once all earlier writes are complete, and only
    /// for entries still in the log.
    pub(super) fn on_persisted(&mut self, ticket: Ticket, now: Instant, out: &mut Outbox<Action>) {
        if let Some(pending) = self.store.pending.iter_mut().find(|p| p.ticket == ticket) {
            pending.done = true;
        }
        let before = self.store.durable;
        let mut done = Ticket(0);
        while let Some(pending) = self.store.pending.pop_front_if(|pending| pending.done) {
            self.store.durable = self.store.durable.max(pending.last);
            self.store.unwritten -= pending.bytes;
            done = pending.ticket;
        }
        while let Some((_, mut deferred)) = self.store.deferred.pop_front_if(|(at, _)| *at <= done)
        {
            if let Deferred::Campaign { now: at, .. } = &mut deferred {
                *at = now;
            }
            self.release(deferred, out);
        }
        if self.store.durable > before && matches!(self.state, State::Follower) {
            self.schedule_ack();
        }
    }

    /// Truncates the log from `index` onwards.
    ///
    /// # Panics
    /// If that would remove committed entries (INV-RAFT-5). Callers check this first.
    pub(super) fn truncate(&mut self, index: LogIndex, out: &mut Outbox<Action>) {
        assert!(index > self.commit, "committed entries must never be truncated");
        debug_assert!(!matches!(self.state, State::Leader(_)), "INV-RAFT-3");
        self.log.truncate(index);
        self.memberships.truncate(index.0);
        if self.config.durable {
            self.store.truncate(index);
        }
        out.push(Action::Truncated(index));
    }

    /// Resets the stored log to start after a snapshot.
    pub(super) fn reset_store(&mut self, snapshot: super::Snapshot) {
        if self.config.durable {
            self.store.postponed = None;
            self.store.truncate(snapshot.last.index.next());
            self.store.pending.iter_mut().for_each(|pending| pending.last = LogIndex(0));
            self.store.durable = LogIndex(0);
            let hard = self.store.write.hard.take();
            self.store.write = Write { reset: Some(snapshot), hard, ..Write::default() };
        }
    }
}

/// Returns the bytes that count for these entries while they wait for the disk.
pub(super) fn weight(runs: &[Run]) -> usize {
    runs.iter().map(|run| run.data.len() + limits::RUN_COST).sum()
}

impl Invariants for Store {
    fn check_invariants(&self, check: &Check) {
        let unwritten: usize = check.each(&self.pending).map(|pending| pending.bytes).sum();
        assert_eq!(self.unwritten, unwritten, "the bytes of pending writes");
        let tickets = self.pending.iter().map(|pending| pending.ticket);
        assert!(
            tickets.chain([self.last_ticket]).is_sorted(),
            "writes are out of order: {:?}",
            self.pending
        );
        // A deferred action is released when its write completes, so that write must be pending.
        assert!(self.fresh.is_empty(), "actions wait for no write: {:?}", self.fresh);
        for (ticket, action) in check.each(&self.deferred) {
            let is_pending = self.pending.front().is_some_and(|oldest| oldest.ticket <= *ticket);
            assert!(is_pending, "{action:?} waits for the completed write {ticket:?}");
        }
    }
}
