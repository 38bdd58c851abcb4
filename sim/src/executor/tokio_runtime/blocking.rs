//! Runs the closures of `spawn_blocking` one at a time, while the simulation stands still.

use std::{
    sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::runtime::Builder;

use crate::executor::panics::Reporter;

/// The real time after which a closure is taken to wait for the simulation.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Controls a runtime's only blocking thread, which exits whenever it has no work.
pub(super) struct BlockingPool(Arc<Gate>);

#[derive(Default)]
struct Gate {
    thread: Mutex<Thread>,
    changed: Condvar,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Thread {
    #[default]
    Absent,
    Waiting,
    Running,
}

impl BlockingPool {
    pub(super) fn install(builder: &mut Builder, reporter: Reporter) -> Self {
        let gate = Arc::new(Gate::default());
        let [spawned, started, stopped] = [(); 3].map(|()| Arc::clone(&gate));
        builder.max_blocking_threads(1).thread_keep_alive(Duration::ZERO);
        // This is the only hook that runs on the thread that calls `spawn_blocking`.
        builder.thread_name_fn(move || {
            spawned.set(Thread::Waiting);
            "mosaik-sim-blocking".into()
        });
        builder.on_thread_start(move || {
            reporter.watch_thread();
            drop(started.changed.wait_while(started.lock(), |thread| *thread == Thread::Waiting));
        });
        builder.on_thread_stop(move || stopped.set(Thread::Absent));
        Self(gate)
    }

    /// Runs the closures that have been spawned, and waits for them.
    pub(super) fn run(&self) {
        let gate = &*self.0;
        if *gate.lock() != Thread::Waiting {
            return;
        }
        gate.set(Thread::Running);
        let is_running = |thread: &mut Thread| *thread == Thread::Running;
        drop(gate.changed.wait_timeout_while(gate.lock(), TIMEOUT, is_running));
        assert!(
            *gate.lock() == Thread::Absent,
            "a closure of `spawn_blocking` has not returned in {TIMEOUT:?}. The simulation stands \
             still while it runs, so it cannot wait for tasks, timers or nodes"
        );
    }
}

impl Drop for BlockingPool {
    /// Releases a thread that a destructor has started.
    fn drop(&mut self) {
        self.0.set(Thread::Running);
    }
}

impl Gate {
    fn lock(&self) -> MutexGuard<'_, Thread> {
        self.thread.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn set(&self, thread: Thread) {
        *self.lock() = thread;
        self.changed.notify_all();
    }
}
