//! The thread pool for blocking work, shared by all nodes of the process.
//!
//! Disk I/O either completes in milliseconds or hangs, as it does on a network file system without
//! its server. So the pool has two limits. Up to [`limits::BLOCKING_THREADS`], each job gets a
//! thread at once. Further jobs are queued, and a watchdog checks the queue every
//! [`limits::BLOCKING_PATIENCE`]. If fewer jobs have started since the last check than half the
//! number of threads, most threads are hung, and the watchdog doubles the limit, up to
//! [`limits::BLOCKING_THREADS_MOST`].
//!
//! The most recently idle thread gets the next job, so surplus threads exit soon after a burst.

use std::{
    collections::VecDeque,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError},
    thread,
    time::Duration,
};

use mosaik_os::internal::simulation;
use mosaik_proto::limits;

use super::Work;

/// The idle time after which a thread exits.
const IDLE: Duration = Duration::from_secs(5);

static POOL: Pool = Pool { state: Mutex::new(State::new()) };

struct Pool {
    state: Mutex<State>,
}

struct State {
    queue: VecDeque<Work>,
    /// The condition variables of idle threads, most recently idle last.
    idle: Vec<Arc<Condvar>>,
    threads: usize,
    /// The current limit on `threads`.
    max_threads: usize,
    /// The total number of jobs started.
    started: usize,
    /// True while the watchdog thread runs.
    watchdog_running: bool,
}

/// Runs this work as soon as a thread is available.
pub fn run(work: Work) {
    if let Some(system) = simulation::current() {
        return system.spawn_blocking(Duration::ZERO, work);
    }
    let mut state = POOL.state();
    state.queue.push_back(work);
    if let Some(idle) = state.idle.pop() {
        drop(state);
        return idle.notify_one();
    }
    if state.threads < state.max_threads {
        POOL.add(state);
    } else if !state.watchdog_running {
        state.watchdog_running = POOL.start("mosaik-watch", Pool::watchdog);
    }
}

/// Like [`run`], after a delay during which the work occupies its thread.
pub fn run_after(delay: Duration, work: Work) {
    if let Some(system) = simulation::current() {
        return system.spawn_blocking(delay, work);
    }
    run(Box::new(move || {
        thread::sleep(delay);
        work();
    }));
}

impl State {
    const fn new() -> Self {
        Self {
            queue: VecDeque::new(),
            idle: Vec::new(),
            threads: 0,
            max_threads: limits::BLOCKING_THREADS,
            started: 0,
            watchdog_running: false,
        }
    }
}

impl Pool {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Spawns a thread. If that fails, the job stays queued for another thread or the next call of
    /// [`run`].
    fn add(&'static self, mut state: MutexGuard<'_, State>) -> bool {
        state.threads += 1;
        drop(state);
        let added = self.start("mosaik-blocking", Self::serve);
        if !added {
            self.state().threads -= 1;
        }
        added
    }

    fn start(&'static self, name: &str, run: fn(&'static Self)) -> bool {
        let started = thread::Builder::new().name(name.into()).spawn(move || run(self));
        if let Err(error) = &started {
            tracing::warn!(%error, "failed to spawn a blocking thread; the job stays queued");
        }
        started.is_ok()
    }

    fn serve(&'static self) {
        let condvar = Arc::new(Condvar::new());
        while let Some(work) = self.next(&condvar) {
            // Application panics are caught and reported closer to their source.
            let _ = catch_unwind(AssertUnwindSafe(work));
        }
    }

    fn next(&self, condvar: &Arc<Condvar>) -> Option<Work> {
        let mut state = self.state();
        loop {
            if let Some(work) = state.queue.pop_front() {
                state.started += 1;
                return Some(work);
            }
            state.idle.push(Arc::clone(condvar));
            let waited = condvar.wait_timeout(state, IDLE).unwrap_or_else(PoisonError::into_inner);
            state = waited.0;
            // If `run` removed this thread from the idle list, it has queued a job.
            let Some(at) = state.idle.iter().position(|idle| Arc::ptr_eq(idle, condvar)) else {
                continue;
            };
            state.idle.remove(at);
            if waited.1.timed_out() && state.queue.is_empty() {
                state.threads -= 1;
                if state.threads < limits::BLOCKING_THREADS {
                    state.max_threads = limits::BLOCKING_THREADS;
                }
                return None;
            }
        }
    }

    /// The watchdog: raises the thread limit while most threads are hung, and exits when the queue
    /// is empty.
    fn watchdog(&'static self) {
        let mut started = self.state().started;
        loop {
            thread::sleep(limits::BLOCKING_PATIENCE);
            let mut state = self.state();
            if state.queue.is_empty() {
                state.watchdog_running = false;
                return;
            }
            if state.started - started < state.threads / 2 {
                state.max_threads = (2 * state.max_threads).min(limits::BLOCKING_THREADS_MOST);
            }
            started = state.started;
            let more = state.queue.len().min(state.max_threads - state.threads);
            drop(state);
            // `all` stops at the first thread that cannot be spawned.
            let _ = (0..more).all(|_| self.add(self.state()));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    /// Starts jobs that block until the returned sender is dropped.
    fn hang(count: usize) -> mpsc::Sender<()> {
        let (stop, stopped) = mpsc::channel::<()>();
        let stopped = Arc::new(Mutex::new(stopped));
        for _ in 0..count {
            let stopped = Arc::clone(&stopped);
            run(Box::new(move || {
                let stopped = stopped.lock().unwrap_or_else(PoisonError::into_inner);
                let _ = stopped.recv();
            }));
        }
        stop
    }

    #[test]
    fn hung_jobs_do_not_block_other_jobs() {
        for hanging in [1, limits::BLOCKING_THREADS + 10] {
            let stop = hang(hanging);
            let (done, result) = mpsc::channel();
            for number in 0..100 {
                let done = done.clone();
                run(Box::new(move || done.send(number).expect("the receiver is alive")));
            }
            let mut all: Vec<i32> = result.iter().take(100).collect();
            all.sort_unstable();
            assert!(all.into_iter().eq(0..100));
            drop(stop);
        }
    }
}
