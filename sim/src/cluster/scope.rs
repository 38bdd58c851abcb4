//! Tasks that end together.

use std::sync::{Arc, Mutex, Weak};

use futures_util::future::{AbortHandle, abortable};
use mosaik_proto::internal::sorted::SortedMap;

use super::shared::lock;
use crate::executor::Host;

/// Owns the tasks of one run of a workload, and aborts them when it is dropped.
#[derive(Default)]
pub(super) struct Scope(Arc<Mutex<Tasks>>);

/// Adds tasks to a scope, unless it has been dropped.
#[derive(Clone)]
pub(super) struct Spawner(Weak<Mutex<Tasks>>);

#[derive(Default)]
struct Tasks {
    running: SortedMap<u64, AbortHandle>,
    spawned: u64,
}

impl Scope {
    pub(super) fn spawner(&self) -> Spawner {
        Spawner(Arc::downgrade(&self.0))
    }

    pub(super) fn is_running(&self) -> bool {
        !lock(&self.0).running.is_empty()
    }
}

impl Drop for Scope {
    fn drop(&mut self) {
        for task in lock(&self.0).running.values() {
            task.abort();
        }
    }
}

impl Spawner {
    pub(super) fn spawn(&self, host: &Host, task: impl Future<Output = ()> + Send + 'static) {
        let Some(tasks) = self.0.upgrade() else { return };
        let (task, handle) = abortable(task);
        let number = {
            let mut tasks = lock(&tasks);
            tasks.spawned += 1;
            let number = tasks.spawned;
            tasks.running.insert(number, handle);
            number
        };
        let tasks = Weak::clone(&self.0);
        host.spawn(async move {
            if task.await.is_ok()
                && let Some(tasks) = tasks.upgrade()
            {
                lock(&tasks).running.remove(&number);
            }
        });
    }
}
