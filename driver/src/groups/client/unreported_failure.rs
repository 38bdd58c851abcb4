//! The failures of writes that were not awaited, until a later write reports them (GRP-70).

use std::sync::{
    Mutex,
    atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
};

use mosaik_proto::{
    ids::{GroupId, StoreId},
    internal::sorted::SortedMap,
};

use crate::sync::watch::lock;

/// The number of records beyond which inherited failures are no longer kept apart by collection.
/// Each live handle can add three more.
pub(super) const RECORDS: usize = 1_024;

/// The unreported failures of this node in one group or eventual collection.
#[derive(Debug)]
pub(super) struct UnreportedFailures {
    pub(super) group: GroupId,
    /// A logical clock, which orders the creation of scopes, failures and refusals.
    clock: AtomicU64,
    /// False while there is no record, so that a write needs no lock.
    has_records: AtomicBool,
    records: Mutex<Records>,
    /// The number of overflows, and of failures that no write will report. They limit the logging.
    pub(super) overflows: AtomicU64,
    pub(super) unclaimed: AtomicU64,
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
    /// The latest failure, and the latest of a write that was not committed.
    pub(super) latest: Mark,
    pub(super) latest_uncommitted: Mark,
    /// The time of the handle's last write. A handle that is older does not inherit the failure.
    pub(super) written: u64,
    /// The time at which a write was last held back to report the failure.
    pub(super) refusal: u64,
}

/// A command number and a time. Writes that were never queued share a number, so both are needed.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Mark {
    pub(super) number: u64,
    pub(super) time: u64,
}

impl UnreportedFailures {
    pub(super) fn new(group: GroupId) -> Self {
        Self {
            group,
            clock: AtomicU64::new(0),
            has_records: AtomicBool::new(false),
            records: Mutex::default(),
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
    pub(super) fn with_records<R>(&self, change: impl FnOnce(&mut Records) -> R) -> R {
        let records = &mut *lock(&self.records);
        let result = change(records);
        self.has_records.store(!records.is_empty(), Relaxed);
        result
    }
}

impl Failure {
    /// Describes a failed write. `is_committed` is true if the state machine refused it.
    pub(super) fn of_write(at: Mark, is_committed: bool) -> Self {
        Self {
            first: Some(at.number),
            overflowed: false,
            latest: at,
            latest_uncommitted: if is_committed { Mark::default() } else { at },
            written: 0,
            refusal: 0,
        }
    }

    pub(super) fn of_overflow(at: Mark) -> Self {
        Self { first: None, overflowed: true, ..Self::of_write(at, false) }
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
        let record = records.entry(key).or_insert(self);
        record.first = record.first.into_iter().chain(self.first).min();
        record.overflowed |= self.overflowed;
        record.latest = record.latest.max(self.latest);
        record.latest_uncommitted = record.latest_uncommitted.max(self.latest_uncommitted);
        record.written = record.written.min(self.written);
        record.refusal = record.refusal.max(self.refusal);
    }
}

impl Mark {
    /// Returns true if a write that failed at this mark was made after `start`.
    pub(super) const fn follows(self, start: Self) -> bool {
        self.number >= start.number && self.time > start.time
    }

    fn max(self, other: Self) -> Self {
        Self { number: self.number.max(other.number), time: self.time.max(other.time) }
    }
}
