//! The tree of a group's handles, along which unreported failures are inherited.

use std::{
    iter,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
};

use crate::groups::client::unreported_failure::{Failure, Key, Records, Target};

/// The most ancestors of a handle. It bounds the memory that a chain of clones keeps.
pub(super) const DEPTH: u8 = 32;

/// One handle of the application.
#[derive(Debug)]
pub(super) struct Handle {
    /// The time of its creation.
    pub(super) id: u64,
    pub(super) target: Target,
    /// The handle that it was cloned or opened from. Only the root, which makes no writes, has none.
    parent: Option<Arc<Self>>,
    pub(super) depth: u8,
    /// The time of its last write.
    written: AtomicU64,
    /// Set under the lock of the records.
    is_dropped: AtomicBool,
}

impl Handle {
    pub(super) fn new(id: u64, target: Target, parent: Option<&Arc<Self>>) -> Arc<Self> {
        Arc::new(Self {
            id,
            target,
            parent: parent.cloned(),
            depth: parent.map_or(0, |parent| parent.depth + 1),
            written: AtomicU64::new(id),
            is_dropped: AtomicBool::new(false),
        })
    }

    #[inline]
    pub(super) fn on_write(&self, now: u64) {
        // Threads that share a handle would contend for a store.
        if self.written.load(Relaxed) != now {
            self.written.store(now, Relaxed);
        }
    }

    /// Returns the keys of the records that a write through this handle has to report.
    pub(super) fn keys(&self, records: &Records) -> Vec<Key> {
        let own = Key { owner: self.id, is_inherited: false, target: self.target };
        let mut keys = Vec::from_iter(records.contains_key(&own).then_some(own));
        // A handle that already existed at the failed write belongs to another caller, and so do
        // the handles that come from it.
        let mut oldest = u64::MAX;
        for handle in self.lineage().filter(|handle| !handle.is_dropped.load(Relaxed)) {
            for target in [self.target, Target::Any] {
                let key = Key { owner: handle.id, is_inherited: true, target };
                keys.extend(records.get(&key).filter(|it| it.written < oldest).map(|_| key));
            }
            oldest = handle.id;
        }
        keys
    }

    /// Records the failure of a write through this handle.
    pub(super) fn record(&self, records: &mut Records, failure: Failure) {
        let failure = Failure { written: self.written.load(Relaxed), ..failure };
        self.pass_on(records, self.target, failure);
    }

    /// Passes the handle's records to the nearest ancestor that is left.
    pub(super) fn on_drop(&self, records: &mut Records) {
        self.is_dropped.store(true, Relaxed);
        let first = Key { owner: self.id, is_inherited: false, target: Target::Group };
        let last = Key { owner: self.id, is_inherited: true, target: Target::Any };
        while let Some((&key, &failure)) = records.range(first..=last).next() {
            records.remove(&key);
            self.pass_on(records, key.target, failure);
        }
    }

    fn pass_on(&self, records: &mut Records, target: Target, failure: Failure) {
        if let Some(owner) = self.lineage().find(|handle| !handle.is_dropped.load(Relaxed)) {
            let is_inherited = owner.id != self.id;
            failure.add_to(records, Key { owner: owner.id, is_inherited, target });
        }
    }

    /// Returns this handle and its ancestors.
    fn lineage(&self) -> impl Iterator<Item = &Self> {
        iter::successors(Some(self), |handle| handle.parent.as_deref())
    }
}
