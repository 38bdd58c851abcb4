//! The background worker of the process's host books and lock files. It starts on demand and exits when idle.
//! Books belong to no async runtime, so it runs on the shared blocking thread pool.

use std::{
    sync::{Arc, Condvar, Mutex},
    time::{Duration, Instant},
};

use mosaik_storage::internal::pool;

use crate::bootstrap::address_book::lock;

/// How long an idle worker waits before it exits.
const LINGER: Duration = Duration::from_secs(5);

/// A recurring job of the background worker.
pub(crate) trait Job: Send + Sync {
    /// Does the work that is due and returns when to run again, or `None` to wait for the next
    /// [`wake`].
    fn round(&self) -> Option<Instant>;
}

struct Queue {
    running: bool,
    jobs: Vec<Arc<dyn Job>>,
    /// The number of calls to [`wake`].
    requested: u64,
    /// The number of calls to [`wake`] that were followed by a complete pass over all jobs.
    served: u64,
}

static QUEUE: Mutex<Queue> =
    Mutex::new(Queue { running: false, jobs: Vec::new(), requested: 0, served: 0 });
static WORK: Condvar = Condvar::new();
static DONE: Condvar = Condvar::new();

/// Schedules a job to run soon. Returns a sequence number to pass to [`wait`].
pub(crate) fn wake(job: Arc<dyn Job>) -> u64 {
    let mut queue = lock(&QUEUE);
    if !queue.jobs.iter().any(|known| Arc::ptr_eq(known, &job)) {
        queue.jobs.push(job);
    }
    queue.requested += 1;
    if queue.running {
        WORK.notify_one();
    } else {
        queue.running = true;
        pool::run(Box::new(run));
    }
    queue.requested
}

/// Blocks until the pass requested by [`wake`] has finished or the worker has exited.
pub(super) fn wait(requested: u64) {
    let mut queue = lock(&QUEUE);
    while queue.running && queue.served < requested {
        queue = DONE.wait(queue).unwrap_or_else(std::sync::PoisonError::into_inner);
    }
}

fn run() {
    let mut queue = lock(&QUEUE);
    loop {
        let requested = queue.requested;
        let jobs = queue.jobs.clone();
        drop(queue);
        let mut next: Vec<_> = jobs.iter().map(|job| job.round()).collect();
        drop(jobs);

        queue = lock(&QUEUE);
        queue.served = requested;
        DONE.notify_all();
        if queue.requested != requested {
            continue;
        }
        // `wake` was not called during the pass, so the list of jobs is unchanged.
        let mut keep = next.iter().map(Option::is_some);
        queue.jobs.retain(|_| keep.next().unwrap_or(true));
        next.retain(Option::is_some);
        let rest = next
            .into_iter()
            .flatten()
            .min()
            .map_or(LINGER, |at| at.saturating_duration_since(Instant::now()));
        let (back, timeout) = WORK
            .wait_timeout_while(queue, rest, |queue| queue.requested == requested)
            .unwrap_or_else(std::sync::PoisonError::into_inner);
        queue = back;
        if timeout.timed_out() && queue.jobs.is_empty() {
            queue.running = false;
            return;
        }
    }
}
