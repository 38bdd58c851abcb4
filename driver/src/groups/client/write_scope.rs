//! Decides which write reports the failure of one that was not awaited (GRP-70, GRP-144).

mod handle;
#[cfg(test)]
mod tests;

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use mosaik_proto::{
    groups::Rejection,
    ids::{GroupId, StoreId},
};

use self::handle::{DEPTH, Handle};
use super::unreported_failure::{Failure, Key, Mark, Records, Target, UnreportedFailures};

/// The writes that report each other's failures: normally those of one handle.
///
/// A clone is the scope of a new handle. When that is dropped, its failures pass to this one.
#[derive(Debug)]
pub struct WriteScope {
    inner: Arc<Inner>,
    /// True if the handle ends with this value.
    is_owner: bool,
}

#[derive(Debug)]
struct Inner {
    failures: Arc<UnreportedFailures>,
    /// The handles that keep and report the failures. A transaction can have several.
    handles: Handles,
    /// The jobs that the writes confirm.
    jobs: Vec<Arc<Job>>,
}

/// A list that needs no allocation for the usual single handle.
#[derive(Debug)]
enum Handles {
    One(Arc<Handle>),
    Many(Vec<Arc<Handle>>),
}

/// A running job. Its confirmation reports the failed writes that may be its effects, but leaves
/// them to their own handles too.
#[derive(Debug)]
struct Job {
    /// The handle that created the worker.
    queue: Arc<Handle>,
    /// The number of the next command when the job started.
    number: u64,
    /// The time of its start, or of its last report.
    since: AtomicU64,
}

/// The reason why a write is not queued.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Denied {
    /// The queue overflowed, and the caller has not received that error yet.
    Full,
    /// An earlier write failed unnoticed. Holds the time of this refusal.
    Gap(u64),
}

/// The state of the queue that a write is about to enter.
#[derive(Clone, Copy, Debug)]
pub(crate) struct QueueState {
    /// The number that the write would get.
    pub(crate) next: u64,
    pub(crate) bytes: u64,
    pub(crate) limit: u64,
}

impl WriteScope {
    /// Creates the scope from which all handles of a group come.
    pub(crate) fn root(group: GroupId) -> Self {
        let failures = Arc::new(UnreportedFailures::new(group));
        let handles = Handles::One(Handle::new(0, Target::Group, None));
        Self { inner: Arc::new(Inner { failures, handles, jobs: Vec::new() }), is_owner: false }
    }

    /// Returns this same scope, for a write or an internal copy of the handle.
    #[inline]
    #[must_use]
    pub fn share(&self) -> Self {
        let now = self.inner.failures.now();
        self.inner.handles().iter().for_each(|handle| handle.on_write(now));
        Self { inner: Arc::clone(&self.inner), is_owner: false }
    }

    /// Returns the scope of a handle that this store's handle opens.
    #[must_use]
    pub fn for_collection(&self, name: StoreId) -> Self {
        self.child(Some(Target::Collection(name)))
    }

    /// Returns a scope whose writes neither report failures nor leave any.
    #[must_use]
    pub fn detached(&self) -> Self {
        self.with(Handles::Many(Vec::new()), Vec::new())
    }

    /// Returns the scope of a transaction that writes through these scopes. It ignores those of
    /// other groups.
    #[must_use]
    pub fn joint(&self, scopes: &[Self]) -> Self {
        let scopes = scopes.iter().map(|scope| &scope.inner);
        let own = scopes.filter(|scope| Arc::ptr_eq(&scope.failures, &self.inner.failures));
        let mut handles: Vec<_> = own.clone().flat_map(|it| it.handles()).cloned().collect();
        handles.dedup_by(|a, b| Arc::ptr_eq(a, b));
        self.with(Handles::Many(handles), own.flat_map(|it| &it.jobs).cloned().collect())
    }

    /// Returns the scope for confirming a job of this queue that starts before command `number`.
    pub(crate) fn for_job(&self, number: u64) -> Self {
        let job = |queue| {
            let since = AtomicU64::new(self.inner.failures.tick());
            Arc::new(Job { queue: Arc::clone(queue), number, since })
        };
        self.with(Handles::Many(Vec::new()), self.inner.handles().iter().map(job).collect())
    }

    fn child(&self, target: Option<Target>) -> Self {
        match &self.inner.handles {
            Handles::One(parent) if parent.depth < DEPTH => {
                let id = self.inner.failures.tick();
                let handle = Handle::new(id, target.unwrap_or(parent.target), Some(parent));
                let mut scope = self.with(Handles::One(handle), Vec::new());
                scope.is_owner = true;
                scope
            }
            _ => self.share(),
        }
    }

    fn with(&self, handles: Handles, jobs: Vec<Arc<Job>>) -> Self {
        let failures = Arc::clone(&self.inner.failures);
        Self { inner: Arc::new(Inner { failures, handles, jobs }), is_owner: false }
    }

    // --- admitting writes ------------------------------------------------------------------

    /// Checks a write, so that none is accepted after a lost one. Call it under the queue's lock.
    #[inline]
    pub(crate) fn admit(&self, queue: QueueState) -> Result<(), Denied> {
        if queue.bytes < queue.limit && self.inner.failures.is_empty() {
            return Ok(());
        }
        self.check(queue)
    }

    /// Checks a write that got [`Denied::Gap`], and was then dropped without being awaited. It keeps
    /// its place in the order only if no other write of the scope was made since.
    pub(crate) fn readmit(&self, queue: QueueState, refusal: u64) -> Result<(), Denied> {
        let is_last = self.inner.failures.with_records(|records| {
            let keys = self.inner.keys(records);
            let is_open = !keys.is_empty() || self.inner.has_lost_effect(records);
            is_open && keys.iter().all(|key| records[key].refusal <= refusal)
        });
        match is_last.then(|| self.check(queue)) {
            Some(Err(Denied::Full)) => Err(Denied::Full),
            Some(_) => Ok(()),
            None => Err(Denied::Gap(refusal)),
        }
    }

    #[cold]
    fn check(&self, queue: QueueState) -> Result<(), Denied> {
        let Inner { failures, .. } = &*self.inner;
        let (is_full, time) = (queue.bytes >= queue.limit, failures.tick());
        // Callers that await their writes get the error themselves; one line is enough for the rest.
        if is_full && failures.overflows.fetch_add(1, Relaxed) == 0 {
            tracing::warn!(
                group = %failures.group,
                limit = queue.limit,
                "the write queue is full; writes are refused until one of them is awaited"
            );
        }
        failures.with_records(|records| {
            let keys = self.inner.keys(records);
            if is_full || keys.iter().any(|key| records[key].overflowed) {
                self.inner.record(records, Failure::of_overflow(Mark { number: queue.next, time }));
                return Err(Denied::Full);
            }
            if keys.is_empty() && !self.inner.has_lost_effect(records) {
                return Ok(());
            }
            for key in keys {
                records.entry(key).and_modify(|failure| failure.refusal = time);
            }
            Err(Denied::Gap(time))
        })
    }

    // --- outcomes --------------------------------------------------------------------------

    /// Records that the write with this number failed, and that nobody awaits it. `is_committed` is
    /// true if the state machine refused it.
    pub(crate) fn on_failure(&self, number: u64, is_committed: bool, cause: &dyn fmt::Display) {
        let Inner { failures, .. } = &*self.inner;
        let group = &failures.group;
        if self.inner.handles().is_empty() {
            let count = failures.unclaimed.fetch_add(1, Relaxed) + 1;
            if count.is_power_of_two() {
                tracing::warn!(%group, %cause, count, "a write that was not awaited failed");
            }
            return;
        }
        let failure = Failure::of_write(Mark { number, time: failures.tick() }, is_committed);
        let is_first = failures.with_records(|records| {
            let is_first = self.inner.keys(records).is_empty();
            self.inner.record(records, failure);
            is_first
        });
        // Every report clears the record, so there is one warning for each error that a caller gets.
        if is_first {
            tracing::warn!(
                %group,
                %cause,
                "a write that was not awaited failed; the next awaited write of its handle returns an error"
            );
        }
    }

    /// Returns true if the write with this number follows a failure that it has to report, so that
    /// its caller must not conclude that its earlier writes succeeded.
    #[inline]
    pub(crate) fn follows_failure(&self, number: u64) -> bool {
        !self.inner.failures.is_empty() && self.inner.follows_failure(number)
    }

    /// Returns true if a write of this scope would end with the report of a failure.
    #[must_use]
    pub fn has_failure(&self) -> bool {
        self.follows_failure(u64::MAX)
    }

    /// Records that a write has ended as unknown because it [follows a
    /// failure](Self::follows_failure). A job does not report that again, so that a retry succeeds.
    pub(crate) fn on_reported_as_unknown(&self) {
        self.inner.jobs.iter().for_each(|job| job.since.store(self.inner.failures.tick(), Relaxed));
    }

    /// Records that the caller has received this error, so its later writes are accepted again.
    pub(crate) fn on_reported(&self, why: Rejection) {
        let clear: fn(&mut Failure) = match why {
            Rejection::QueueFull => |failure| failure.overflowed = false,
            Rejection::EarlierWriteFailed => {
                self.on_reported_as_unknown();
                |failure| failure.first = None
            }
            _ => return,
        };
        self.inner.failures.with_records(|records| {
            for key in self.inner.keys(records) {
                let Some(failure) = records.get_mut(&key) else { continue };
                clear(failure);
                if failure.first.is_none() && !failure.overflowed {
                    records.remove(&key);
                }
            }
        });
    }
}

impl Clone for WriteScope {
    fn clone(&self) -> Self {
        self.child(None)
    }
}

impl Drop for WriteScope {
    #[inline]
    fn drop(&mut self) {
        if self.is_owner {
            self.inner.on_drop();
        }
    }
}

impl Inner {
    #[inline]
    fn handles(&self) -> &[Arc<Handle>] {
        match &self.handles {
            Handles::One(handle) => std::slice::from_ref(handle),
            Handles::Many(handles) => handles,
        }
    }

    fn keys(&self, records: &Records) -> Vec<Key> {
        self.handles().iter().flat_map(|handle| handle.keys(records)).collect()
    }

    fn record(&self, records: &mut Records, failure: Failure) {
        self.handles().iter().for_each(|handle| handle.record(records, failure));
    }

    #[cold]
    fn follows_failure(&self, number: u64) -> bool {
        self.failures.with_records(|records| {
            let is_effect = |it: &Failure, start| it.latest.follows(start) && it.precedes(number);
            self.keys(records).iter().any(|key| records[key].precedes(number))
                || self.jobs.iter().any(|job| job.has_effect(records, is_effect))
        })
    }

    /// A refusal by the state machine does not hold a confirmation back, or a full queue could not drain.
    fn has_lost_effect(&self, records: &Records) -> bool {
        let is_lost = |failure: &Failure, start| failure.latest_uncommitted.follows(start);
        self.jobs.iter().any(|job| job.has_effect(records, is_lost))
    }

    fn on_drop(&self) {
        self.failures.with_records(|records| {
            self.handles().iter().for_each(|handle| handle.on_drop(records));
        });
    }
}

impl Job {
    /// Returns true if a failure that may be an effect of this job matches, given the job's start.
    /// Writes to its queue through other handles are those of producers.
    fn has_effect(&self, records: &Records, matches: impl Fn(&Failure, Mark) -> bool) -> bool {
        let start = Mark { number: self.number, time: self.since.load(Relaxed) };
        let mut found = records.iter().filter(|(_, failure)| matches(failure, start));
        found.any(|(key, _)| {
            key.target != self.queue.target || self.queue.keys(records).contains(key)
        })
    }
}

/// A write that failed before it was queued. If this is dropped before [`report`](Self::report),
/// the next awaited write of its scope fails in its place.
#[derive(Debug)]
pub struct UnsentWrite(Option<(WriteScope, u64)>);

impl UnsentWrite {
    /// Creates the guard of a write that precedes the one with this number.
    pub(crate) fn new(scope: &WriteScope, number: u64) -> Self {
        Self(Some((scope.share(), number)))
    }

    /// Records that the caller awaits the write, so no later write fails in its place.
    pub fn report(&mut self) {
        self.0 = None;
    }
}

impl Drop for UnsentWrite {
    fn drop(&mut self) {
        if let Some((scope, number)) = &self.0 {
            let cause = "it is too large or invalid, needs sessions, its job is lost, or the node has no room";
            scope.on_failure(*number, false, &cause);
        }
    }
}
