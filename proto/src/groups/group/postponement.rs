//! Keeps a voter's disk from being filled by writes that the other voters commit without it (GRP-135).
//!
//! A log that has filled its disk leaves no room for the snapshot that would replace it, even after
//! the data was removed. The voter therefore applies such entries from memory, and stores them, or a
//! snapshot that covers them, once that fits.

use super::{memory_rooms::lacks_quorum, reclaim::Reclaim, recovery::Recovery};
use crate::{
    groups::{
        LimitsOutput, cluster::Replica, context::Cx, dirty_flags::Changes, member::LocalMember,
    },
    limits,
    raft::{self, LogIndex, RaftCore, Term, Ticket},
    time::Instant,
};

/// What a member does about the entries that it has postponed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Plan {
    Wait,
    Snapshot,
    Store,
    /// The quorum needs the entries, but they do not fit.
    Fail,
}

/// What the driver was last told.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Reported {
    #[default]
    Stored,
    Postponed,
    /// The entries are in this write. A report would precede it, so the next one waits until it is durable.
    Writing(Ticket),
}

/// Decides when entries are postponed, and when they are stored.
#[derive(Debug, Default)]
pub(super) struct Postponement {
    attempt: Option<Attempt>,
    stall: Option<Stall>,
    reported: Reported,
}

/// The last snapshot that was begun to replace postponed entries.
#[derive(Clone, Copy, Debug)]
struct Attempt {
    /// The first postponed entry, which a success changes.
    first: LogIndex,
    failures: u32,
    /// When it may be repeated, once it has ended.
    retry: Option<Instant>,
}

/// A commit index that the leader of a term has not advanced, although later entries are postponed.
#[derive(Clone, Copy, Debug)]
struct Stall {
    term: Term,
    commit: LogIndex,
    /// When the quorum is taken to need this member, until that has passed.
    until: Option<Instant>,
}

impl Postponement {
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.stall?.until
    }

    /// Returns true if every entry is stored as it arrives.
    pub(super) fn is_idle(&self, raft: &RaftCore) -> bool {
        self.reported == Reported::Stored && raft.write_budget().is_none() && !raft.is_throttled()
    }

    pub(super) fn settle(
        &mut self,
        member: &mut LocalMember,
        reclaim: &mut Reclaim,
        recovery: &Recovery,
        cx: &mut Cx<'_>,
    ) {
        self.watch_commit(member, cx.now());
        self.watch_attempt(member, cx.now());
        let plan = self.plan(member, reclaim, recovery, cx.now());
        match plan {
            Some(Plan::Snapshot) => {
                let first = member.cluster.raft().and_then(RaftCore::first_postponed);
                let failures = self.attempt.map_or(0, |before| before.failures + 1);
                self.attempt = first.map(|first| Attempt { first, failures, retry: None });
                member.take_snapshot(cx);
            }
            Some(Plan::Store) => {
                member.raft(raft::Input::StorePostponed, cx);
                reclaim.on_postponed_stored();
            }
            Some(Plan::Wait | Plan::Fail) | None => {}
        }
        let changed = member.faults.set_lacks_room(plan == Some(Plan::Fail));
        member.changes |= Changes::STATUS.when(changed);
        Self::set_budget(member, reclaim, cx);
        self.report(member, cx);
    }

    /// Forgets a snapshot that has succeeded, and delays the next after one that has failed.
    fn watch_attempt(&mut self, member: &LocalMember, now: Instant) {
        let first = member.cluster.raft().and_then(RaftCore::first_postponed);
        self.attempt.take_if(|attempt| Some(attempt.first) != first);
        if let Some(attempt) = self.attempt.as_mut().filter(|_| !member.snapshots.is_busy()) {
            let delay = limits::GARBAGE_DELAY * (1 << attempt.failures.min(3));
            attempt.retry.get_or_insert(now + delay);
        }
    }

    /// Notices that the other voters do not commit without this one. What they say about themselves
    /// would not do: they are unusable in every election, and usable for seconds after a crash.
    fn watch_commit(&mut self, member: &LocalMember, now: Instant) {
        let waits = |replica: &&Replica| {
            let raft = replica.raft();
            raft.first_postponed().is_some()
                && raft.leader().is_some()
                // A member with a full backlog is not sent the entries that wait for it.
                && (raft.commit() < raft.log().last().index
                    || raft.is_store_behind() && lacks_quorum(member, raft, false))
        };
        let before = self.stall;
        self.stall = member.cluster.replica().filter(waits).map(|replica| {
            let (term, commit) = (replica.raft().term(), replica.known_commit());
            let until = match before.filter(|it| (it.term, it.commit) == (term, commit)) {
                Some(stall) => stall.until.filter(|until| now < *until),
                None => Some(now + member.config.timing.election_timeout),
            };
            Stall { term, commit, until }
        });
    }

    /// Returns `None` if no entry is postponed.
    fn plan(
        &self,
        member: &LocalMember,
        reclaim: &Reclaim,
        recovery: &Recovery,
        now: Instant,
    ) -> Option<Plan> {
        let raft = member.cluster.raft().filter(|raft| raft.first_postponed().is_some())?;
        let (garbage, postponed) = (&reclaim.garbage, raft.postponed_bytes());
        let bytes = postponed + raft.unwritten_bytes();
        let unapplied = raft.log().weight_after(member.commands.dispatched());
        if postponed == 0 || bytes <= garbage.write_budget(unapplied.saturating_sub(postponed)) {
            return Some(Plan::Store);
        }
        if member.snapshots.is_busy() {
            return Some(Plan::Wait);
        }
        let is_needed = self.stall.is_some_and(|stall| stall.until.is_none());
        let applied = postponed.saturating_sub(unapplied);
        // A leader is about to hand over, and its followers may still need the entries.
        let is_worthwhile = match is_needed {
            true => applied > 0,
            false => applied > garbage.least_gain() && !member.cluster.leads(),
        };
        let has_failed = self.attempt.and_then(|it| it.retry).is_some_and(|retry| now < retry);
        let is_able = !has_failed && !recovery.is_pending() && !member.faults.is_fenced();
        Some(if is_worthwhile && is_able && garbage.room_for_log().is_some() {
            Plan::Snapshot
        } else if !is_needed {
            Plan::Wait
        } else if garbage.has_room_for(bytes) {
            Plan::Store
        } else {
            Plan::Fail
        })
    }

    fn set_budget(member: &mut LocalMember, reclaim: &Reclaim, cx: &mut Cx<'_>) {
        let Some(replica) = member.cluster.replica() else { return };
        let (raft, garbage) = (replica.raft(), &reclaim.garbage);
        let is_limited = member.config.snapshots
            && garbage.has_room_to_keep()
            && raft.membership().lists(&raft.id())
            && (replica.known_commit() > raft.log().last().index
                || !lacks_quorum(member, raft, false));
        let unapplied = || raft.log().weight_after(member.commands.dispatched());
        let budget = is_limited.then(|| garbage.write_budget(unapplied()));
        if raft.write_budget() != budget {
            member.raft(raft::Input::WriteBudget(budget), cx);
        }
    }

    fn report(&mut self, member: &mut LocalMember, cx: &mut Cx<'_>) {
        let next = match (self.reported, member.cluster.raft()) {
            (_, Some(raft)) if raft.first_postponed().is_some() => Reported::Postponed,
            (Reported::Postponed, Some(raft)) => Reported::Writing(raft.last_write()),
            (Reported::Writing(ticket), Some(raft)) if !raft.has_written(ticket) => return,
            _ => Reported::Stored,
        };
        let before = core::mem::replace(&mut self.reported, next);
        if (before == Reported::Stored) != (next == Reported::Stored) {
            let (group, is_postponing) = (member.config.id, next != Reported::Stored);
            cx.report(group, LimitsOutput::Postponing { is_postponing });
        }
        member.changes |= Changes::STATUS.when(before != next);
    }
}
