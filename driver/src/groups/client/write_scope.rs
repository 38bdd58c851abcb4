//! The handles and jobs that report the failure of a write that was not awaited (GRP-144, GRP-145).

mod handle;
mod origin;
#[cfg(test)]
mod tests;

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
};

use mosaik_proto::ids::{GroupId, StoreId};

use self::handle::{DEPTH, Handle};
pub use self::origin::UnsentWrite;
pub(crate) use self::origin::WriteOrigin;
pub(crate) use super::unreported_failure::Mark;
use super::{
    caller::Caller,
    unreported_failure::{Failure, Records, Reporter, Tables, Target, UnreportedFailures},
};
use crate::runtime::clock::Clock;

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
    /// They keep the failures of the writes, which do not report theirs (GRP-157).
    Unreported(Vec<Arc<Handle>>),
    /// None, and the writes do not belong to their task either.
    Detached,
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
    /// True if its last confirmation was refused for a write that is not known to be its own.
    is_excused: AtomicBool,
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
    pub(crate) fn root(group: GroupId, runtime: Clock) -> Self {
        let failures = Arc::new(UnreportedFailures::new(group, runtime));
        let handles = Handles::One(Handle::new(0, Target::Group, None));
        Self { inner: Arc::new(Inner { failures, handles, jobs: Vec::new() }), is_owner: false }
    }

    /// Returns this same scope, for an internal copy of the handle.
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

    /// Returns a scope whose writes neither report failures nor leave any, and are never given up.
    #[must_use]
    pub fn detached(&self) -> Self {
        self.with(Handles::Detached, Vec::new())
    }

    /// Returns a scope whose writes leave failures to these handles, but report only their task's.
    #[must_use]
    pub fn reporting_for_task(&self) -> Self {
        self.with(Handles::Unreported(self.inner.handles().to_vec()), Vec::new())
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
            Arc::new(Job {
                queue: Arc::clone(queue),
                number,
                since,
                is_excused: AtomicBool::new(false),
            })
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

    /// Returns the origin of a write that the current caller makes in this scope.
    #[inline]
    pub(crate) fn origin(&self, of_session: bool) -> WriteOrigin {
        let Inner { failures, handles, .. } = &*self.inner;
        let caller = match handles {
            Handles::Detached => Caller::Background,
            _ => Caller::current(&failures.runtime),
        };
        let origin = WriteOrigin { scope: Arc::clone(&self.inner), caller, of_session };
        let now = failures.now();
        origin.handles().iter().for_each(|handle| handle.on_write(now));
        origin
    }

    /// Returns true if a write of the current caller would end with the report of a failure.
    #[must_use]
    pub fn has_failure(&self) -> bool {
        if self.inner.failures.is_empty() {
            return false;
        }
        let origin = self.origin(!self.inner.jobs.is_empty());
        origin.follows_held(u64::MAX)
            || origin.follows_failure(u64::MAX)
            || origin.follows_overflow()
            || origin.confirms_lost_effect()
    }

    /// Returns true if that failure is an overflow of the queue.
    #[must_use]
    pub fn has_overflow(&self) -> bool {
        self.origin(false).follows_overflow()
    }

    /// QUE-49: returns true if the confirmation of this scope's job was refused for another's write.
    #[must_use]
    pub fn is_excused(&self) -> bool {
        self.inner.jobs.iter().any(|job| job.is_excused.load(Relaxed))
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
            Handles::Many(handles) | Handles::Unreported(handles) => handles,
            Handles::Detached => &[],
        }
    }

    fn on_drop(&self) {
        self.failures.with_tables(|tables| {
            self.handles().iter().for_each(|handle| handle.on_drop(&mut tables.handles));
        });
    }
}

impl Job {
    /// Returns true if a failure that may be an effect of this job matches, given the job's start.
    /// Writes to its queue through other handles are those of producers.
    fn has_effect(&self, records: &Records, matches: impl Fn(&Failure, Mark) -> bool) -> bool {
        let start = self.start();
        let mut found = records.iter().filter(|(_, failure)| matches(failure, start));
        found.any(|(key, _)| {
            key.target != self.queue.target || self.queue.keys(records).contains(key)
        })
    }

    /// Records whether a confirmation was refused for a write that its caller made during the job.
    fn on_refused(&self, tables: &Tables, caller: Caller) {
        let is_own =
            |it: &Failure, start| it.caller == caller && it.latest_uncommitted.follows(start);
        let of_task = tables.tasks.get(&(caller, Reporter::Sessions));
        let has_own = of_task.is_some_and(|it| is_own(it, self.start()))
            || self.has_effect(&tables.handles, is_own);
        self.is_excused.store(caller == Caller::Unnamed || !has_own, Relaxed);
    }

    fn start(&self) -> Mark {
        Mark { number: self.number, time: self.since.load(Relaxed) }
    }
}
