//! The tasks of a driver, which are polled in the order in which they became ready.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Mutex,
    task::Context,
};

use futures_util::future::BoxFuture;
use mosaik_proto::internal::sorted::SortedMap;
use mosaik_storage::internal::{Work, pool};

use crate::{
    runtime::ready_queue::{Ready, TaskId, Wakeup},
    sync::watch::lock,
};

/// An executor on which any thread can spawn. No task is polled or dropped under its lock.
#[derive(Default)]
pub(super) struct Executor {
    pub(super) ready: Ready,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// All tasks except the one that is being polled.
    tasks: SortedMap<TaskId, (Job, Wakeup)>,
    spawned: u64,
    is_closed: bool,
}

/// What a task does.
pub(super) enum Job {
    Future(BoxFuture<'static, ()>),
    /// Blocking work, which runs even if the executor closes first: stores close with it.
    Blocking(Work),
}

impl Executor {
    pub(super) fn spawn(&self, job: Job) {
        let mut state = lock(&self.state);
        if state.is_closed {
            drop(state);
            // The caller may hold a lock that the work takes, so it cannot run here.
            if let Job::Blocking(work) = job {
                pool::run(work);
            }
            return;
        }
        state.spawned += 1;
        let id = TaskId(state.spawned);
        let wakeup = self.ready.waker(id);
        state.tasks.insert(id, (job, wakeup.clone()));
        drop(state);
        wakeup.ring();
    }

    /// Polls the task that has been ready the longest. Returns false if none is ready.
    pub(super) fn poll_next(&self) -> bool {
        let Some(id) = self.ready.take_first() else { return false };
        // A task can be woken after it has ended.
        let Some((job, wakeup)) = lock(&self.state).tasks.remove(&id) else { return true };
        wakeup.answer();
        contain_panic(|| match job {
            Job::Blocking(work) => work(),
            Job::Future(mut future) => {
                if future.as_mut().poll(&mut Context::from_waker(&wakeup.waker())).is_pending() {
                    lock(&self.state).tasks.insert(id, (Job::Future(future), wakeup));
                }
            }
        });
        true
    }

    /// Drops all futures, which resolves the node's handles, and runs the remaining blocking work.
    pub(super) fn close(&self) {
        self.ready.set_sleeper(None);
        loop {
            let mut state = lock(&self.state);
            // Both kinds of job can spawn further ones.
            let Some((_, (job, _))) = state.tasks.pop_first() else {
                state.is_closed = true;
                return;
            };
            drop(state);
            contain_panic(|| match job {
                Job::Blocking(work) => work(),
                Job::Future(future) => drop(future),
            });
        }
    }
}

/// Lets a panic end only its task, as on other runtimes.
fn contain_panic(step: impl FnOnce()) {
    if catch_unwind(AssertUnwindSafe(step)).is_err() {
        tracing::error!("a task of an embedded node panicked");
    }
}
