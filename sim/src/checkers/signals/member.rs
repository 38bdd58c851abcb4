//! What one replica has done between opening and closing a group.

use std::collections::VecDeque;

use mosaik_proto::{
    groups::{ConsensusConfig, GroupConfig, Index, Input, Output, Status},
    raft::{LogIndex, ReplicaId, Run, Ticket},
    time::Instant,
};

use super::MemberId;

/// The record of one member.
#[derive(Clone, Debug)]
pub(super) struct Member {
    pub(super) id: MemberId,
    pub(super) replica: Option<ReplicaId>,
    pub(super) opened: Instant,
    pub(super) closed: Option<Instant>,
    /// True if the member has ever been allowed to vote.
    pub(super) may_vote: bool,
    /// False if the timing is slower than the default, for which the time bounds are defined.
    pub(super) has_default_bounds: bool,
    pub(super) status: Option<Status>,
    /// When a request was last answered, and the status at that moment.
    replied: Option<(Instant, Status)>,
    published: Instant,
    /// The first commit index that the store or a leader provided.
    pub(super) first_commit: Option<Index>,
    /// Since when the store has been failing.
    pub(super) failed: Option<Instant>,
    /// The highest log entry that was ever on the disk; `None` without a disk.
    pub(super) synced_entry: Option<LogIndex>,
    /// The end of the last period in which the member was online.
    was_online: Option<Instant>,
    /// The last command in the log.
    pub(super) log: Index,
    /// The highest command that was on the disk before the last step.
    most_stored: Index,
    /// The last command on the disk while writes are pending.
    synced: Index,
    /// When a write last completed.
    wrote: Option<Instant>,
    pending: VecDeque<Write>,
}

/// A write that the disk has not completed.
#[derive(Clone, Copy, Debug)]
struct Write {
    ticket: Ticket,
    issued: Instant,
    /// The last command in the log after the step that issued the write.
    log: Index,
    entry: LogIndex,
}

impl Member {
    pub(super) fn new(id: MemberId, config: &GroupConfig, now: Instant) -> Self {
        let (timing, default) = (&config.timing, ConsensusConfig::default());
        Self {
            id,
            replica: None,
            opened: now,
            closed: None,
            may_vote: config.can_vote,
            has_default_bounds: timing.heartbeat_interval <= default.heartbeat_interval
                && timing.election_timeout <= default.election_timeout,
            status: None,
            replied: None,
            published: now,
            first_commit: None,
            failed: None,
            synced_entry: config.durable.then_some(LogIndex(0)),
            was_online: None,
            log: Index::ZERO,
            most_stored: Index::ZERO,
            synced: Index::ZERO,
            wrote: None,
            pending: VecDeque::new(),
        }
    }

    pub(super) fn input(&mut self, now: Instant, input: &Input) {
        match input {
            Input::CanVote(can_vote) => self.may_vote |= can_vote,
            Input::Loaded(loaded) => {
                let (base, runs) = (&loaded.stored.base, &loaded.stored.runs);
                self.log = Index(base.commands + runs.iter().map(Run::commands).sum::<u64>());
                let last = runs.last().map_or(base.last.index, |run| run.end().index);
                self.synced_entry = self.synced_entry.max(Some(last));
                self.failed = None;
                self.pending.clear();
            }
            Input::StoreFailed(_) => _ = self.failed.get_or_insert(now),
            Input::Persisted(ticket) => {
                let Some(last) = self.pending.iter().position(|it| it.ticket == *ticket) else {
                    return;
                };
                // Reports may be reordered, but the disk completes writes in order.
                for write in self.pending.drain(..=last) {
                    self.synced = write.log;
                    self.synced_entry = self.synced_entry.max(Some(write.entry));
                }
                (self.failed, self.wrote) = (None, Some(now));
            }
            _ => {}
        }
    }

    pub(super) fn output(&mut self, now: Instant, output: &Output) {
        self.most_stored = self.most_stored();
        match output {
            Output::Persist { ticket, write } => {
                self.synced = self.stored();
                let appended = write.runs.last().map(|run| run.end().index);
                let entry = appended.or_else(|| write.reset.as_ref().map(|base| base.last.index));
                let entry = entry.unwrap_or(LogIndex(0));
                self.pending.push_back(Write {
                    ticket: *ticket,
                    issued: now,
                    log: self.log,
                    entry,
                });
            }
            Output::LogPosition(cursor) => {
                self.log = cursor.index();
                let of_step = self.pending.iter_mut().rev().take_while(|it| it.issued == now);
                of_step.for_each(|write| write.log = cursor.index());
            }
            Output::Reply { .. } => self.replied = self.status.clone().map(|it| (now, it)),
            Output::Wipe => self.pending.clear(),
            Output::Reset => self.first_commit = None,
            // A linearizable read gets the leader's commit index, also before the member is online.
            Output::ReadReady(_) => {
                let committed = self.status.as_ref().map(|status| status.committed);
                self.first_commit = self.first_commit.or(committed);
            }
            _ => {}
        }
    }

    pub(super) fn publish(&mut self, now: Instant, status: &Status) {
        self.end_status(now);
        if status.online || !status.committed.is_zero() {
            self.first_commit.get_or_insert(status.committed);
        }
        (self.replica, self.status) = (status.replica, Some(status.clone()));
        self.published = now;
    }

    /// Returns the status at the last reply, if it was replaced in the same instant. One read
    /// can hold the frames for both, so the caller sees the reply only afterwards.
    pub(super) fn status_at_reply(&self) -> Option<&Status> {
        self.replied.as_ref().filter(|(at, _)| *at == self.published).map(|(_, status)| status)
    }

    pub(super) fn close(&mut self, now: Instant) {
        self.end_status(now);
        self.closed = Some(now);
    }

    /// Returns the last command on the disk, or in the log of a member without a disk.
    pub(super) fn stored(&self) -> Index {
        if self.pending.is_empty() { self.log } else { self.synced }
    }

    /// Returns the highest value that [`stored`](Self::stored) has had.
    pub(super) fn most_stored(&self) -> Index {
        self.most_stored.max(self.stored())
    }

    /// Returns when the oldest pending write was issued.
    pub(super) fn writing_since(&self) -> Option<Instant> {
        self.pending.front().map(|write| write.issued)
    }

    /// Checks that after `time` this member was online, completed a write and had `needed` stored.
    pub(super) fn was_usable_after(&self, time: Instant, needed: Index) -> Result<(), String> {
        if let Some(closed) = self.closed.filter(|closed| *closed < time) {
            return Err(format!("it stopped at {closed:?}"));
        }
        if !self.is_online() && self.was_online < Some(time) {
            return Err("it was offline".to_owned());
        }
        if self.synced_entry.is_some() && self.wrote < Some(time) {
            return Err("its disk completed no write".to_owned());
        }
        if self.stored() < needed {
            return Err(format!("it stored {} of {needed}", self.stored()));
        }
        Ok(())
    }

    fn is_online(&self) -> bool {
        self.closed.is_none() && self.status.as_ref().is_some_and(|status| status.online)
    }

    fn end_status(&mut self, now: Instant) {
        if self.is_online() {
            self.was_online = Some(now);
        }
    }
}
