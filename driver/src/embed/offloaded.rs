//! The program's blocking work on a driver without threads of its own.

use std::sync::{Arc, Condvar, Mutex};

use mosaik_storage::internal::{Work, pool};

use crate::{runtime::ready_queue::Ready, sync::watch::lock};

/// Counts the work that runs on the pool. Such a driver ends only after all its blocking work.
#[derive(Default)]
pub(super) struct Offloaded {
    running: Mutex<usize>,
    ended: Condvar,
}

impl Offloaded {
    /// Starts work that does not panic, and wakes the loop after it.
    pub(super) fn run(self: &Arc<Self>, work: Work, ready: Ready) {
        *lock(&self.running) += 1;
        let this = Arc::clone(self);
        pool::run(Box::new(move || {
            work();
            *lock(&this.running) -= 1;
            this.ended.notify_all();
            ready.wake_sleeper();
        }));
    }

    pub(super) fn is_idle(&self) -> bool {
        *lock(&self.running) == 0
    }

    pub(super) fn wait_until_idle(&self) {
        drop(self.ended.wait_while(lock(&self.running), |running| *running > 0));
    }
}
