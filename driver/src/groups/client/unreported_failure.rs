//! The failures of writes that were not awaited, until a later write reports them (GRP-70).

use std::sync::{
    Mutex,
    atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
};

use mosaik_proto::{
    ids::{GroupId, StoreId},
    internal::sorted::{self, SortedMap, SortedSet},
};

use super::caller::Caller;
use crate::{runtime::clock::Clock, sync::watch::lock};

/// The number of records beyond which inherited failures are no longer kept apart by collection.
/// Each live handle can add three more.
pub(super) const RECORDS: usize = 1_024;
/// The most records of tasks, of which each has up to two. No runtime tells when a task has ended.
pub(super) const TASK_RECORDS: usize = 8_192;

/// The unreported failures of this node in one group or eventual collection.
#[derive(Debug)]
pub(super) struct UnreportedFailures {
    pub(super) group: GroupId,
    pub(super) runtime: Clock,
    /// A logical clock, which orders the creation of scopes and failures.
    clock: AtomicU64,
    /// False while there is no record, so that a write needs no lock.
    has_records: AtomicBool,
    tables: Mutex<Tables>,
    /// The number of overflows, and of failures that no write will report. They limit the logging.
    pub(super) overflows: AtomicU64,
    pub(super) unclaimed: AtomicU64,
}

/// A failure is recorded for its handles and for its caller. A report clears only its own records.
#[derive(Debug, Default)]
pub(super) struct Tables {
    pub(super) handles: Records,
    pub(super) tasks: SortedMap<TaskKey, Failure>,
    /// The failed writes whose futures exist and were never polled. Those futures bound it.
    pub(super) held: SortedSet<(TaskKey, Mark)>,
}

pub(super) type TaskKey = (Caller, Reporter);

/// The writes of a caller of which one has to report a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reporter {
    /// Those through the handle with this id.
    Handle(u64),
    /// All but those of workers and locks.
    Task,
    /// Those of workers and locks.
    Sessions,
}

pub(super) type Records = SortedMap<Key, Failure>;

/// The handle that has to report a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    /// The id of a live scope.
    pub(super) owner: u64,
    /// True if the write was made through a handle that came from the owner, and was dropped.
    pub(super) is_inherited: bool,
    pub(super) target: Target,
}

/// What a handle writes to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Target {
    /// A group or a standalone collection.
    Group,
    /// A collection in a store.
    Collection(StoreId),
    /// Any of them, beyond [`RECORDS`].
    Any,
}

/// The failures under one key.
#[derive(Clone, Copy, Debug)]
pub(super) struct Failure {
    /// The number of the first command at or after a failure.
    pub(super) first: Option<u64>,
    /// True from an overflow of the queue until a caller has received that error.
    pub(super) overflowed: bool,
    /// The latest failure, and the latest of a write that was not committed and confirms no job.
    pub(super) latest: Mark,
    pub(super) latest_uncommitted: Mark,
    /// The caller of the latter.
    pub(super) caller: Caller,
    /// The time of the handle's last write. A handle that is older does not inherit the failure.
    pub(super) written: u64,
}

/// A command number and a time. Writes that were never queued share a number, so both are needed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Mark {
    pub(crate) number: u64,
    pub(crate) time: u64,
}

impl UnreportedFailures {
    pub(super) fn new(group: GroupId, runtime: Clock) -> Self {
        Self {
            group,
            runtime,
            clock: AtomicU64::new(0),
            has_records: AtomicBool::new(false),
            tables: Mutex::default(),
            overflows: AtomicU64::new(0),
            unclaimed: AtomicU64::new(0),
        }
    }

    #[inline]
    pub(super) fn now(&self) -> u64 {
        self.clock.load(Relaxed)
    }

    /// Returns a time that is later than all earlier ones.
    pub(super) fn tick(&self) -> u64 {
        self.clock.fetch_add(1, Relaxed) + 1
    }

    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        !self.has_records.load(Relaxed)
    }

    /// Calls `change` under the lock.
    pub(super) fn with_tables<R>(&self, change: impl FnOnce(&mut Tables) -> R) -> R {
        let tables = &mut *lock(&self.tables);
        let result = change(tables);
        self.has_records.store(!tables.is_empty(), Relaxed);
        result
    }
}

impl Tables {
    const fn is_empty(&self) -> bool {
        self.handles.is_empty() && self.tasks.is_empty() && self.held.is_empty()
    }

    /// Returns the first held failure that precedes the command with this number.
    pub(super) fn first_held(&self, key: TaskKey, number: u64) -> Option<Mark> {
        let last = Mark { number, time: u64::MAX };
        self.held.range((key, Mark::default())..=(key, last)).next().map(|(_, at)| *at)
    }

    pub(super) fn record_for_task(&mut self, key: TaskKey, failure: Failure) {
        self.merge_for_task(key, failure);
        if self.tasks.len() <= TASK_RECORDS {
            return;
        }
        // GRP-153: the older half passes to the store, which costs one needless error for all of them.
        let mut keys = Vec::from_iter(self.tasks.iter().map(|(key, it)| (it.latest.time, *key)));
        sorted::sort(&mut keys);
        for (_, key) in &keys[..TASK_RECORDS / 2] {
            if let Some(mut failure) = self.tasks.remove(key) {
                // A shared overflow would discard the dropped writes of every task.
                if std::mem::take(&mut failure.overflowed) {
                    failure.first.get_or_insert(failure.latest.number);
                }
                self.merge_for_task((Caller::Unnamed, key.1), failure);
            }
        }
    }

    fn merge_for_task(&mut self, key: TaskKey, failure: Failure) {
        self.tasks.entry(key).or_insert(failure).merge(failure);
    }
}

impl Failure {
    /// Describes a failed write. `is_lost_effect` is true if it keeps running jobs from being confirmed.
    pub(super) fn of_write(at: Mark, is_lost_effect: bool, caller: Caller) -> Self {
        Self {
            first: Some(at.number),
            overflowed: false,
            latest: at,
            latest_uncommitted: if is_lost_effect { at } else { Mark::default() },
            caller,
            written: 0,
        }
    }

    pub(super) fn of_overflow(at: Mark, caller: Caller) -> Self {
        Self { first: None, overflowed: true, ..Self::of_write(at, true, caller) }
    }

    /// Returns true if the command with this number was submitted after a failed write.
    pub(super) fn precedes(&self, number: u64) -> bool {
        self.first.is_some_and(|first| first <= number)
    }

    /// Adds this to the record under `key`.
    pub(super) fn add_to(self, records: &mut Records, mut key: Key) {
        if key.is_inherited && records.len() >= RECORDS && !records.contains_key(&key) {
            key.target = Target::Any;
        }
        records.entry(key).or_insert(self).merge(self);
    }

    fn merge(&mut self, other: Self) {
        if other.latest_uncommitted.time > self.latest_uncommitted.time {
            self.caller = other.caller;
        }
        self.first = self.first.into_iter().chain(other.first).min();
        self.overflowed |= other.overflowed;
        self.latest = self.latest.join(other.latest);
        self.latest_uncommitted = self.latest_uncommitted.join(other.latest_uncommitted);
        self.written = self.written.min(other.written);
    }
}

impl Mark {
    /// Returns true if a write that failed at this mark was made after `start`.
    pub(super) const fn follows(self, start: Self) -> bool {
        self.number >= start.number && self.time > start.time
    }

    fn join(self, other: Self) -> Self {
        Self { number: self.number.max(other.number), time: self.time.max(other.time) }
    }
}
