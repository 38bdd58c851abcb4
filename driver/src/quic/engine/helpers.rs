//! Helper tasks, with which an engine uses the idle threads of its runtime.

use std::{
    sync::{Arc, LazyLock, Mutex},
    thread,
};

use crate::sync::cell::lock;

/// Most helper tasks of one round. Each costs the loop a wake-up of a thread.
const HELPERS: usize = 8;

static PROCESSORS: LazyLock<usize> =
    LazyLock::new(|| thread::available_parallelism().map_or(1, usize::from));

type Task = Box<dyn FnOnce() + Send>;

/// Fork and join over tasks that may never run.
///
/// The caller does every job that no helper has begun. So it waits at most for the end of jobs that other threads are in the
/// middle of, as at a lock, and a runtime whose threads are all busy, or that has only one, delays nothing.
pub(in crate::quic) struct Helpers {
    spawn: Box<dyn Fn(Task) + Send>,
    most: usize,
}

enum Slot<J, R> {
    Open(J),
    Done(R),
    Empty,
}

impl Helpers {
    /// Helpers on this runtime; `None` on a machine with one processor.
    pub(in crate::quic) fn on(runtime: Arc<dyn quinn::Runtime>) -> Option<Self> {
        let spawn = move |task: Task| runtime.spawn(Box::pin(async { task() }));
        // As many as processors, not one less: tokio keeps the task that was spawned last for the caller's own thread.
        (*PROCESSORS > 1).then(|| Self::new(HELPERS.min(*PROCESSORS), spawn))
    }

    pub(super) fn new(most: usize, spawn: impl Fn(Task) + Send + 'static) -> Self {
        Self { spawn: Box::new(spawn), most }
    }

    /// Does all jobs, and returns their results in the same order.
    ///
    /// # Panics
    /// If `work` did, on whichever thread.
    pub(super) fn map<J, R>(&self, jobs: Vec<J>, work: fn(J) -> R) -> Vec<R>
    where
        J: Send + 'static,
        R: Send + 'static,
    {
        if jobs.len() < 2 {
            return jobs.into_iter().map(work).collect();
        }
        let slots: Arc<[_]> = jobs.into_iter().map(|job| Mutex::new(Slot::Open(job))).collect();
        let attempt = move |slot: &Mutex<Slot<J, R>>| {
            if let Ok(mut slot) = slot.try_lock() {
                *slot = slot.finish(work).map_or(Slot::Empty, Slot::Done);
            }
        };
        for _ in 0..self.most.min(slots.len()) {
            let slots = Arc::clone(&slots);
            (self.spawn)(Box::new(move || slots.iter().rev().for_each(attempt)));
        }
        slots.iter().for_each(attempt);
        slots.iter().map(|slot| lock(slot).finish(work).expect("a helper panicked")).collect()
    }
}

impl<J, R> Slot<J, R> {
    /// Takes the result, after doing the job if nobody has.
    fn finish(&mut self, work: fn(J) -> R) -> Option<R> {
        match std::mem::replace(self, Self::Empty) {
            Self::Open(job) => Some(work(job)),
            Self::Done(result) => Some(result),
            Self::Empty => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Barrier, mpsc};

    use super::*;

    #[test]
    fn helpers_that_come_late_delay_nothing_and_hold_nothing() {
        let (spawn, spawned) = mpsc::channel();
        let helpers = Helpers::new(2, move |task| spawn.send(task).expect("it is kept"));
        let held = Arc::new(());
        let jobs = (0..5).map(|number| (number, Arc::clone(&held))).collect();
        assert_eq!(helpers.map(jobs, |(number, _)| 2 * number), [0, 2, 4, 6, 8]);
        assert_eq!(Arc::strong_count(&held), 1);
        let late: Vec<Task> = spawned.try_iter().collect();
        assert_eq!(late.len(), 2);
        late.into_iter().for_each(|task| task());
    }

    /// No job ends before all three have begun.
    #[test]
    fn jobs_run_side_by_side() {
        let helpers = Helpers::new(2, |task| drop(thread::spawn(task)));
        let all = Arc::new(Barrier::new(3));
        let jobs = (0..3).map(|number| (number, Arc::clone(&all))).collect();
        let results = helpers.map(jobs, |(number, all)| {
            all.wait();
            number
        });
        assert_eq!(results, [0, 1, 2]);
    }
}
