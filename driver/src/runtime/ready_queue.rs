//! The ready queue of an executor, for the embedded driver and the simulator. Wakers take its lock,
//! and no other lock is taken while it is held.

use std::{
    collections::VecDeque,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    task::{Wake, Waker},
};

use crate::sync::watch::lock;

/// The number of a task, in the order of spawning; never used again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TaskId(pub u64);

/// The tasks that were woken and have not run since, in the order of waking.
#[derive(Clone, Debug, Default)]
pub struct Ready(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    tasks: VecDeque<TaskId>,
    /// The executor's thread, while it waits for work.
    sleeper: Option<Waker>,
}

impl Ready {
    /// The waker of a task.
    pub fn waker(&self, task: TaskId) -> Wakeup {
        Wakeup(Arc::new(TaskWaker { task, rung: AtomicBool::new(false), ready: self.clone() }))
    }

    /// Removes a ready task. `pick` receives the number of ready tasks and returns an index.
    pub fn take(&self, pick: impl FnOnce(usize) -> usize) -> Option<TaskId> {
        let tasks = &mut lock(&self.0).tasks;
        if tasks.is_empty() { None } else { tasks.swap_remove_back(pick(tasks.len())) }
    }

    /// Removes the task that has been ready the longest.
    pub(crate) fn take_first(&self) -> Option<TaskId> {
        lock(&self.0).tasks.pop_front()
    }

    pub(crate) fn len(&self) -> usize {
        lock(&self.0).tasks.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        lock(&self.0).tasks.is_empty()
    }

    /// Sets the waker that is woken once, when the next task becomes ready.
    pub(crate) fn set_sleeper(&self, sleeper: Option<Waker>) {
        let before = std::mem::replace(&mut lock(&self.0).sleeper, sleeper);
        drop(before);
    }

    pub(crate) fn wake_sleeper(&self) {
        let sleeper = lock(&self.0).sleeper.take();
        if let Some(sleeper) = sleeper {
            sleeper.wake();
        }
    }

    fn push(&self, task: TaskId) {
        lock(&self.0).tasks.push_back(task);
        self.wake_sleeper();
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
