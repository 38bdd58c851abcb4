//! The executor's ready queue. Wakers take its lock, and no other lock is taken while it is held.

use std::{
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    task::{Wake, Waker},
};

/// The number of a task, in the order of spawning; never used again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TaskId(pub u64);

/// The tasks that were woken and have not run since, in the order of waking.
#[derive(Clone, Debug, Default)]
pub struct Ready(Arc<Mutex<Vec<TaskId>>>);

impl Ready {
    /// The waker of a task.
    pub fn waker(&self, task: TaskId) -> Wakeup {
        Wakeup(Arc::new(TaskWaker { task, rung: AtomicBool::new(false), ready: self.clone() }))
    }

    /// Removes a ready task. `pick` receives the number of ready tasks and returns an index.
    pub fn take(&self, pick: impl FnOnce(usize) -> usize) -> Option<TaskId> {
        let mut tasks = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let count = tasks.len();
        (count > 0).then(|| tasks.swap_remove(pick(count)))
    }

    fn push(&self, task: TaskId) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(task);
    }
}

/// The waker of one task.
#[derive(Clone, Debug)]
pub struct Wakeup(Arc<TaskWaker>);

impl Wakeup {
    /// Makes the task ready.
    pub fn ring(&self) {
        self.0.ring();
    }

    /// Notes that the task is about to run: later wakes count again.
    pub fn answer(&self) {
        self.0.rung.store(false, Ordering::SeqCst);
    }

    /// The waker for the task's context.
    pub fn waker(&self) -> Waker {
        Arc::clone(&self.0).into()
    }
}

#[derive(Debug)]
struct TaskWaker {
    task: TaskId,
    rung: AtomicBool,
    ready: Ready,
}

impl TaskWaker {
    fn ring(&self) {
        if !self.rung.swap(true, Ordering::SeqCst) {
            self.ready.push(self.task);
        }
    }
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        self.ring();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.ring();
    }
}
