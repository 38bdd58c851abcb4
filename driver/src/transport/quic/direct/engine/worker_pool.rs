//! Worker tasks that spread an engine's work over the runtime's idle threads.

use std::{
    sync::{Arc, LazyLock, Mutex},
    thread,
};

use crate::sync::watch::lock;

/// The maximum number of worker tasks per batch of jobs. Each costs the event loop a thread
/// wake-up.
const MAX_WORKERS: usize = 8;

static PROCESSORS: LazyLock<usize> =
    LazyLock::new(|| thread::available_parallelism().map_or(1, usize::from));

type Task = Box<dyn FnOnce() + Send>;

/// A fork-join executor that does not depend on its tasks being scheduled.
///
/// The caller runs every job that no worker has started, and waits only for jobs that are already
/// running on other threads. A busy or single-threaded runtime therefore causes no delay.
pub(in crate::transport::quic) struct WorkerPool {
    spawn: Box<dyn Fn(Task) + Send>,
    most: usize,
}

enum Slot<J, R> {
    Open(J),
    Done(R),
    Empty,
}

impl WorkerPool {
    /// Creates a pool whose workers run on this runtime. Returns `None` on a single-processor host.
    pub(in crate::transport::quic) fn on(runtime: Arc<dyn quinn::Runtime>) -> Option<Self> {
        let spawn = move |task: Task| runtime.spawn(Box::pin(async { task() }));
        // One worker per processor, not one fewer: tokio keeps the most recently spawned task on
        // the caller's thread.
        (*PROCESSORS > 1).then(|| Self::new(MAX_WORKERS.min(*PROCESSORS), spawn))
    }

    pub(super) fn new(most: usize, spawn: impl Fn(Task) + Send + 'static) -> Self {
        Self { spawn: Box::new(spawn), most }
    }

    /// Runs all jobs and returns their results in the same order.
    ///
    /// # Panics
    /// Panics if `work` panics on any thread.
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
        slots.iter().map(|slot| lock(slot).finish(work).expect("a worker task panicked")).collect()
    }
}

impl<J, R> Slot<J, R> {
    /// Takes the job's result, first running the job if it has not run yet.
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
    fn late_workers_neither_delay_nor_retain_jobs() {
        let (spawn, spawned) = mpsc::channel();
        let workers =
            WorkerPool::new(2, move |task| spawn.send(task).expect("the receiver is alive"));
        let held = Arc::new(());
        let jobs = (0..5).map(|number| (number, Arc::clone(&held))).collect();
        assert_eq!(workers.map(jobs, |(number, _)| 2 * number), [0, 2, 4, 6, 8]);
        assert_eq!(Arc::strong_count(&held), 1);
        let timed_out: Vec<Task> = spawned.try_iter().collect();
        assert_eq!(timed_out.len(), 2);
        timed_out.into_iter().for_each(|task| task());
    }

    /// The barrier lets the jobs finish only if all three run concurrently.
    #[test]
    fn jobs_run_in_parallel() {
        let workers = WorkerPool::new(2, |task| drop(thread::spawn(task)));
        let all = Arc::new(Barrier::new(3));
        let jobs = (0..3).map(|number| (number, Arc::clone(&all))).collect();
        let results = workers.map(jobs, |(number, all)| {
            all.wait();
            number
        });
        assert_eq!(results, [0, 1, 2]);
    }
}
