//! Tells one task which of its many sockets are ready, so that it polls only those.

use std::{
    sync::{Arc, Mutex},
    task::{Wake, Waker},
};

use futures_util::task::AtomicWaker;
use mosaik_proto::internal::sorted::SortedSet;

use super::watch::lock;

/// The keys whose wakers have been woken.
#[derive(Debug)]
pub(crate) struct ReadySet<K> {
    keys: Mutex<SortedSet<K>>,
    owner: Arc<AtomicWaker>,
}

impl<K: Copy + Ord + Send + Sync + 'static> ReadySet<K> {
    pub(crate) fn new(owner: Arc<AtomicWaker>) -> Arc<Self> {
        Arc::new(Self { keys: Mutex::default(), owner })
    }

    /// Returns a waker that adds `key` to the set and wakes the owner.
    pub(crate) fn waker(self: &Arc<Self>, key: K) -> Waker {
        Arc::new(KeyWaker { set: Arc::clone(self), key }).into()
    }

    /// Removes and returns all keys.
    pub(crate) fn take(&self) -> SortedSet<K> {
        std::mem::take(&mut lock(&self.keys))
    }
}

struct KeyWaker<K> {
    set: Arc<ReadySet<K>>,
    key: K,
}

impl<K: Copy + Ord> Wake for KeyWaker<K> {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        lock(&self.set.keys).insert(self.key);
        self.set.owner.wake();
    }
}
