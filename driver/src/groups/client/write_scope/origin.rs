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

use super::{Handles, Inner, Job, QueueState, handle::Handle};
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
        !self.of_session && !matches!(self.caller, Caller::Exempt | Caller::Background)
    }

    /// GRP-199: returns true if the write keeps waiting for a leader after its caller has left.
    pub(crate) const fn outlives_caller(&self) -> bool {
        self.of_session || matches!(self.caller, Caller::Background)
    }

    pub(crate) fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.scope, &other.scope)
            && (self.caller, self.of_session) == (other.caller, other.of_session)
    }

    // --- admitting the write ---------------------------------------------------------------

    /// Returns false if the queue is full, or was until an overflow that the caller has yet to
    /// receive. Call it under the queue's lock.
    #[inline]
    pub(crate) fn has_room(&self, queue: QueueState) -> bool {
        queue.bytes < queue.limit && self.is_clear() || self.check_room(queue)
    }

    #[cold]
    fn check_room(&self, queue: QueueState) -> bool {
        let failures = &self.scope.failures;
        let mut is_full = queue.bytes >= queue.limit;
        // Callers that await their writes get the error themselves; one line is enough for the rest.
        if is_full && failures.overflows.fetch_add(1, Relaxed) == 0 {
            tracing::warn!(
                group = %title(&failures.group),
                limit = queue.limit,
                "the write queue is full; writes are refused until one of them is awaited"
            );
        }
        failures.with_tables(|tables| {
            self.for_each_record(tables, &mut |failure| is_full |= failure.overflowed);
            if is_full {
                let failure = Failure::of_overflow(self.mark(queue.next), self.caller);
                // The caller may await this write, so only the records that it clears are made.
                let reporters = self.reporters().filter(|it| self.speaks_for(*it));
                self.record(tables, failure, &Vec::from_iter(reporters));
            }
        });
        !is_full
    }

    /// GRP-145: returns true if the write confirms a job that may have lost an effect. The job has
    /// to run again then. An overflow refuses the write with its own error.
    #[inline]
    pub(crate) fn confirms_lost_effect(&self) -> bool {
        !self.jobs().is_empty() && !self.is_clear() && self.finds_lost_effect()
    }

    #[cold]
    fn finds_lost_effect(&self) -> bool {
        // A refusal by the state machine does not count, or a full queue could not drain.
        let is_lost = |failure: &Failure, start| failure.latest_uncommitted.follows(start);
        !self.follows_overflow()
            && self.scope.failures.with_tables(|tables| {
                self.jobs().iter().any(|job| {
                    let keys = self.task_keys(Reporter::Sessions);
                    let mut of_task = keys.filter_map(|key| tables.tasks.get(&key));
                    of_task.any(|it| is_lost(it, job.start()))
                        || job.has_effect(&tables.handles, is_lost)
                })
            })
    }

    /// QUE-49: records whose failure has kept the write from confirming its jobs.
    #[cold]
    pub(crate) fn on_not_confirmed(&self) {
        self.scope.failures.with_tables(|tables| {
            self.jobs().iter().for_each(|job| job.on_refused(tables, self.caller));
        });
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
        self.scope.failures.with_tables(|tables| {
            for reporter in self.reporters() {
                tables.held.remove(&((self.caller, reporter), at));
            }
        });
    }

    fn hold_in(&self, tables: &mut Tables, at: Mark) {
        for reporter in self.reporters() {
            tables.held.insert(((self.caller, reporter), at));
        }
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
        // A lost confirmation returns its own job. If it stopped others too, they would stop it again.
        let is_lost_effect = !is_committed && self.jobs().is_empty();
        let failure = Failure::of_write(self.mark(number), is_lost_effect, self.caller);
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
        for reporter in [Reporter::Task, Reporter::Sessions] {
            if reporters.contains(&reporter) {
                tables.record_for_task((self.caller, reporter), failure);
            }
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
        let has_failure = self.finds_failure(number);
        if has_failure {
            self.on_failures_reported(number);
        }
        was_held || has_failure
    }

    /// Records that the caller has learnt of the failures before the write with this number.
    pub(crate) fn on_failures_reported(&self, number: u64) {
        self.jobs().iter().for_each(|job| job.since.store(self.scope.failures.tick(), Relaxed));
        // The result of a write says nothing about the failure of a later one.
        self.clear(|failure| _ = failure.first.take_if(|_| failure.latest.number <= number));
    }

    /// Records that the caller has learnt of an overflow, so its later writes are accepted again.
    pub(crate) fn on_overflow_reported(&self) {
        self.on_not_confirmed();
        self.clear(|failure| failure.overflowed = false);
    }

    /// Applies `forget` to the records that this write reports, and removes those that it empties.
    fn clear(&self, forget: impl Fn(&mut Failure)) {
        let is_emptied = |failure: &mut Failure| {
            forget(failure);
            failure.first.is_none() && !failure.overflowed
        };
        self.scope.failures.with_tables(|tables| {
            for key in self.handle_keys(tables) {
                if tables.handles.get_mut(&key).is_some_and(is_emptied) {
                    tables.handles.remove(&key);
                }
            }
            for key in self.task_keys(self.role()).chain(self.task_keys(Reporter::Sessions)) {
                if tables.tasks.get_mut(&key).is_some_and(is_emptied) {
                    tables.tasks.remove(&key);
                }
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

    /// Like [`report`](Self::report), for a write that fails because earlier ones have.
    pub(crate) fn report_earlier_failures(&mut self) {
        if let Some((origin, at)) = self.0.as_deref() {
            origin.on_failures_reported(at.number);
        }
        self.report();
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
