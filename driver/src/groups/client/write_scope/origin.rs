//! The rules by which one write reports earlier failures, and leaves its own (GRP-70, GRP-153 to
//! GRP-155).

use std::{
    fmt, future,
    sync::{
        Arc,
        atomic::{AtomicU8, Ordering::Relaxed},
    },
    task::{Context, Poll},
};

use mosaik_proto::groups::Rejection;

use super::{Denied, Handles, Inner, Job, QueueState, handle::Handle};
use crate::{
    groups::client::{
        caller::{Caller, WriteLoad},
        unreported_failure::{Failure, Key, Mark, Reporter, Tables, TaskKey},
    },
    telemetry::id_names::title,
};

/// How often a result yields for the owner of a failed future to poll it.
const HELD_YIELDS: u8 = 64;

/// The handles and the caller of one write.
#[derive(Clone, Debug)]
pub(crate) struct WriteOrigin {
    pub(super) scope: Arc<Inner>,
    pub(super) caller: Caller,
    /// True for a write of a worker or a lock.
    pub(super) of_session: bool,
}

impl WriteOrigin {
    #[inline]
    pub(crate) const fn is_in_batch(&self) -> bool {
        matches!(self.caller, Caller::Batch)
    }

    /// Returns true if the write neither reports a failure nor leaves one (GRP-156).
    pub(crate) const fn is_declared(&self) -> bool {
        self.caller.is_declared()
    }

    /// Returns true if the write may be the effect of a job.
    #[inline]
    pub(crate) const fn may_be_effect(&self) -> bool {
        !self.of_session && !matches!(self.caller, Caller::Exempt)
    }

    pub(crate) fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.scope, &other.scope)
            && (self.caller, self.of_session) == (other.caller, other.of_session)
    }

    // --- admitting the write ---------------------------------------------------------------

    /// Checks the write, so that none is accepted after a lost one. Call it under the queue's lock.
    /// After [`Denied::Gap`] the write is [held](Self::hold).
    #[inline]
    pub(crate) fn admit(&self, queue: QueueState) -> Result<(), Denied> {
        if queue.bytes < queue.limit && self.is_clear() {
            return Ok(());
        }
        self.check(queue)
    }

    #[cold]
    fn check(&self, queue: QueueState) -> Result<(), Denied> {
        let failures = &self.scope.failures;
        // Callers that await their writes get the error themselves; one line is enough for the rest.
        if queue.bytes >= queue.limit && failures.overflows.fetch_add(1, Relaxed) == 0 {
            tracing::warn!(
                group = %title(&failures.group),
                limit = queue.limit,
                "the write queue is full; writes are refused until one of them is awaited"
            );
        }
        let at = self.mark(queue.next);
        failures.with_tables(|tables| {
            self.check_room(tables, queue)?;
            let mut is_gap = self.has_lost_effect(tables);
            self.for_each_record(tables, &mut |failure| {
                // `readmit` queues a held-back write only if no later write has been checked
                // against its records, because it would otherwise run after that one. A task's
                // record that has stopped holding writes back keeps the time at which it did. If it
                // went on counting, the task's writes through other handles would cost each
                // held-back write its place.
                failure.refused_at = at.time.min(failure.relieved_at);
                is_gap |= failure.holds_back;
            });
            if !is_gap {
                return Ok(());
            }
            self.hold_in(tables, at);
            Err(Denied::Gap(at))
        })
    }

    /// Checks a write that got [`Denied::Gap`], and was then dropped without being awaited. It keeps
    /// its place in the order only if its handles and its caller have made no other write since.
    pub(crate) fn readmit(&self, queue: QueueState, refusal: Mark) -> Result<(), Denied> {
        self.scope.failures.with_tables(|tables| {
            let mut is_open = self.has_lost_effect(tables);
            let mut is_last = true;
            self.for_each_record(tables, &mut |failure| {
                is_open = true;
                is_last &= failure.refused_at <= refusal.time;
            });
            let uninformed = self.release_in(tables, refusal);
            if is_open && is_last {
                return self.check_room(tables, queue);
            }
            // Those that have received an error since get no second one, or a `try_join_all` that
            // is retried would fail for ever.
            let failure = Failure::of_write(self.mark(refusal.number), false, self.caller);
            self.record(tables, failure, &uninformed);
            // Writes through independent handles would go on displacing each other.
            for key in self.task_keys(Reporter::Task) {
                if let Some(record) = tables.tasks.get_mut(&key) {
                    record.holds_back = false;
                    record.relieved_at = record.relieved_at.min(failure.latest.time);
                }
            }
            Err(Denied::Gap(refusal))
        })
    }

    fn check_room(&self, tables: &mut Tables, queue: QueueState) -> Result<(), Denied> {
        let mut is_full = queue.bytes >= queue.limit;
        self.for_each_record(tables, &mut |failure| is_full |= failure.overflowed);
        if !is_full {
            return Ok(());
        }
        let failure = Failure::of_overflow(self.mark(queue.next), self.caller);
        // The caller may await this write, so only the records that it clears are made.
        let reporters = self.reporters().filter(|it| self.speaks_for(*it));
        self.record(tables, failure, &Vec::from_iter(reporters));
        Err(Denied::Full)
    }

    // --- its own failure -------------------------------------------------------------------

    /// Returns the mark of a failure of the write with this number, which happens now.
    pub(crate) fn mark(&self, number: u64) -> Mark {
        Mark { number, time: self.scope.failures.tick() }
    }

    /// GRP-155: records that the write has failed while its future is neither polled nor dropped.
    #[cold]
    pub(crate) fn hold(&self, at: Mark) {
        self.scope.failures.with_tables(|tables| self.hold_in(tables, at));
    }

    /// Undoes [`hold`](Self::hold), because the future was polled or dropped.
    #[cold]
    pub(crate) fn release(&self, at: Mark) {
        self.scope.failures.with_tables(|tables| self.release_in(tables, at));
    }

    fn hold_in(&self, tables: &mut Tables, at: Mark) {
        for reporter in self.reporters() {
            tables.held.insert(((self.caller, reporter), at));
        }
    }

    /// Returns those that have not reported the failure.
    fn release_in(&self, tables: &mut Tables, at: Mark) -> Vec<Reporter> {
        self.reporters().filter(|it| tables.held.remove(&((self.caller, *it), at))).collect()
    }

    /// Records that the write with this number failed, and that nobody awaits it. `is_committed` is
    /// true if the state machine refused it.
    pub(crate) fn on_failure(&self, number: u64, is_committed: bool, cause: &dyn fmt::Display) {
        let failures = &self.scope.failures;
        let group = title(&failures.group);
        let reporters = Vec::from_iter(self.reporters());
        if reporters.is_empty() {
            let count = failures.unclaimed.fetch_add(1, Relaxed) + 1;
            if count.is_power_of_two() {
                tracing::warn!(%group, %cause, count, "a write that was not awaited failed");
            }
            return;
        }
        let failure = Failure::of_write(self.mark(number), is_committed, self.caller);
        let is_first = failures.with_tables(|tables| {
            let mut is_first = true;
            self.for_each_record(tables, &mut |_| is_first = false);
            self.record(tables, failure, &reporters);
            is_first
        });
        // Every report clears the record, so there is one warning for each error that a caller gets.
        if is_first {
            tracing::warn!(
                %group,
                %cause,
                "a write that was not awaited failed; the next awaited write of its handle or task returns an error"
            );
        }
    }

    fn record(&self, tables: &mut Tables, failure: Failure, reporters: &[Reporter]) {
        for handle in self.handles() {
            if reporters.contains(&Reporter::Handle(handle.id)) {
                handle.record(&mut tables.handles, failure);
            }
        }
        if reporters.contains(&Reporter::Task) {
            tables.record_for_task((self.caller, Reporter::Task), failure);
        }
        if reporters.contains(&Reporter::Sessions) {
            // As in `has_lost_effect`.
            let failure = Failure { holds_back: failure.has_uncommitted(), ..failure };
            tables.record_for_task((self.caller, Reporter::Sessions), failure);
        }
    }

    // --- reporting earlier failures --------------------------------------------------------

    /// Returns true if the write with this number follows a failure that it has to report, so that
    /// its caller must not conclude that its earlier writes succeeded.
    #[inline]
    pub(crate) fn follows_failure(&self, number: u64) -> bool {
        !self.is_clear() && self.finds_failure(number)
    }

    #[cold]
    fn finds_failure(&self, number: u64) -> bool {
        self.scope.failures.with_tables(|tables| {
            let is_effect = |it: &Failure, start| it.latest.follows(start) && it.precedes(number);
            let mut follows =
                self.jobs().iter().any(|it| it.has_effect(&tables.handles, is_effect));
            self.for_each_record(tables, &mut |failure| follows |= failure.precedes(number));
            follows
        })
    }

    /// Returns true if the write would be refused for an overflow that is not reported yet.
    pub(super) fn follows_overflow(&self) -> bool {
        self.scope.failures.with_tables(|tables| {
            let mut follows = false;
            self.for_each_record(tables, &mut |failure| follows |= failure.overflowed);
            follows
        })
    }

    /// Returns true if the caller holds the future of a failed write, which this one would report.
    #[cold]
    pub(super) fn follows_held(&self, number: u64) -> bool {
        let is_held = |tables: &Tables, key| tables.first_held(key, number).is_some();
        self.scope.failures.with_tables(|tables| self.held_keys().any(|key| is_held(tables, key)))
    }

    /// GRP-155: yields before the write reports a held failure, because another branch or unnamed
    /// task may be about to await that. `yields` counts for this write.
    #[inline]
    pub(crate) fn poll_held(&self, number: u64, yields: &AtomicU8, cx: &Context<'_>) -> Poll<()> {
        if self.is_clear() || yields.load(Relaxed) >= HELD_YIELDS || !self.follows_held(number) {
            return Poll::Ready(());
        }
        yields.fetch_add(1, Relaxed);
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    /// Called when the caller receives the result of the committed write with this number. Returns
    /// true if that has to be "unknown", because of an earlier failure.
    #[inline]
    pub(crate) fn ends_as_unknown(&self, number: u64) -> bool {
        !self.is_clear() && self.report_as_unknown(number)
    }

    #[cold]
    fn report_as_unknown(&self, number: u64) -> bool {
        // In this order, because a future that is dropped meanwhile moves its failure to the records.
        let was_held = self.scope.failures.with_tables(|tables| self.take_held(tables, number));
        if !self.finds_failure(number) {
            return was_held;
        }
        // A record normally stays, and refuses the next write. A job's retry has to succeed.
        self.restart_jobs();
        let is_job = !self.jobs().is_empty();
        self.scope.failures.with_tables(|tables| {
            for key in self.task_keys(self.role()) {
                // The result of a write says nothing about the failure of a later one.
                let covers = |it: &Failure| self.of_session || it.latest.number <= number;
                let is_done =
                    |it: &Failure| it.precedes(number) && covers(it) && (is_job || !it.holds_back);
                if tables.tasks.get(&key).is_some_and(is_done) {
                    tables.clear_for_task(key, Rejection::EarlierWriteFailed);
                }
            }
        });
        true
    }

    /// Records that the caller has received this error, so its later writes are accepted again.
    pub(crate) fn on_reported(&self, why: Rejection) {
        if !matches!(why, Rejection::QueueFull | Rejection::EarlierWriteFailed) {
            return;
        }
        self.scope.failures.with_tables(|tables| {
            for job in self.jobs() {
                job.on_refused(tables, self.caller);
            }
            if why == Rejection::EarlierWriteFailed {
                self.restart_jobs();
                self.take_held(tables, u64::MAX);
            }
            for key in self.handle_keys(tables) {
                if tables.handles.get_mut(&key).is_some_and(|failure| failure.clear(why)) {
                    tables.handles.remove(&key);
                }
            }
            for key in self.task_keys(self.role()).chain(self.task_keys(Reporter::Sessions)) {
                tables.clear_for_task(key, why);
            }
        });
    }

    /// Removes the held failures up to this number. Returns true if there was one.
    fn take_held(&self, tables: &mut Tables, number: u64) -> bool {
        let before = tables.held.len();
        for key in self.held_keys() {
            while let Some(at) = tables.first_held(key, number) {
                tables.held.remove(&(key, at));
            }
        }
        tables.held.len() < before
    }

    fn restart_jobs(&self) {
        self.jobs().iter().for_each(|job| job.since.store(self.scope.failures.tick(), Relaxed));
    }

    /// A refusal by the state machine does not hold a confirmation back, or a full queue could not drain.
    fn has_lost_effect(&self, tables: &Tables) -> bool {
        let is_lost = |failure: &Failure, start| failure.latest_uncommitted.follows(start);
        self.jobs().iter().any(|job| job.has_effect(&tables.handles, is_lost))
    }

    // --- the records that concern the write ------------------------------------------------

    /// Returns true if it takes no lock to tell that there are none.
    #[inline]
    fn is_clear(&self) -> bool {
        self.scope.failures.is_empty() || self.is_declared()
    }

    /// Visits the records that this write has to report.
    fn for_each_record(&self, tables: &mut Tables, visit: &mut dyn FnMut(&mut Failure)) {
        for key in self.handle_keys(tables) {
            tables.handles.entry(key).and_modify(&mut *visit);
        }
        for key in self.task_keys(self.role()) {
            tables.tasks.entry(key).and_modify(&mut *visit);
        }
    }

    fn handle_keys(&self, tables: &Tables) -> Vec<Key> {
        let reported = self.handles().iter().filter(|it| self.speaks_for(Reporter::Handle(it.id)));
        reported.flat_map(|handle| handle.keys(&tables.handles)).collect()
    }

    /// A task also reports the failures whose task is not known.
    fn task_keys(&self, reporter: Reporter) -> impl Iterator<Item = TaskKey> {
        let shared = matches!(self.caller, Caller::Task(_)).then_some(Caller::Unnamed);
        shared.into_iter().chain([self.caller]).map(move |caller| (caller, reporter))
    }

    fn held_keys(&self) -> impl Iterator<Item = TaskKey> {
        self.parties().filter(|it| self.speaks_for(*it)).map(|it| (self.caller, it))
    }

    /// Returns who has to report a failure of this write. That of a confirmation is only logged.
    fn reporters(&self) -> impl Iterator<Item = Reporter> {
        let is_confirmation = self.handles().is_empty() && !self.jobs().is_empty();
        let is_reported = !self.caller.is_declared() && !is_confirmation;
        self.parties().filter(move |_| is_reported)
    }

    fn parties(&self) -> impl Iterator<Item = Reporter> {
        let handles = self.handles().iter().map(|handle| Reporter::Handle(handle.id));
        handles.chain([Reporter::Task, Reporter::Sessions])
    }

    /// Returns true if this write reports the failures that `reporter` has to.
    fn speaks_for(&self, reporter: Reporter) -> bool {
        match reporter {
            Reporter::Handle(_) => !matches!(self.scope.handles, Handles::Unreported(_)),
            // GRP-154: a lock or a worker does not take the report from the task's other writes.
            Reporter::Task => !self.of_session,
            Reporter::Sessions => true,
        }
    }

    const fn role(&self) -> Reporter {
        if self.of_session { Reporter::Sessions } else { Reporter::Task }
    }

    #[inline]
    pub(super) fn handles(&self) -> &[Arc<Handle>] {
        if self.caller.is_declared() { &[] } else { self.scope.handles() }
    }

    fn jobs(&self) -> &[Arc<Job>] {
        if self.caller.is_declared() { &[] } else { &self.scope.jobs }
    }
}

/// A write that failed before it was queued. Until [`report`](Self::report), a later write of its
/// origin fails in its place.
#[derive(Debug)]
pub struct UnsentWrite(Option<Box<(WriteOrigin, Mark)>>);

impl UnsentWrite {
    /// Creates the guard of a write that precedes the one with this number.
    pub(crate) fn new(origin: WriteOrigin, number: u64) -> Self {
        let at = origin.mark(number);
        origin.hold(at);
        Self(Some(Box::new((origin, at))))
    }

    /// Records that the caller awaits the write, so no later write fails in its place.
    pub fn report(&mut self) {
        if let Some((origin, at)) = self.0.take().as_deref() {
            origin.release(*at);
        }
    }
}

impl Drop for UnsentWrite {
    fn drop(&mut self) {
        if let Some((origin, at)) = self.0.as_deref() {
            if origin.is_in_batch() {
                WriteLoad::adopt(future::ready(false));
            }
            let cause = "it is too large or invalid, needs sessions, its job is lost, or the node has no room";
            origin.on_failure(at.number, false, &cause);
            origin.release(*at);
        }
    }
}
