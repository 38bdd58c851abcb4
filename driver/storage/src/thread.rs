//! Runs a store on a blocking thread, with group commit and ordered reports, so callers never wait
//! for the disk.
//!
//! A worker occupies a thread only while it has work:
//!
//! ```text
//!   submit ─► queue ─► worker idle? ─► Background::run ─► Worker::serve ─► queue empty ─► idle
//!                           ▲                                                   │
//!                           └───────── timer ◄── lazy sync or reopen ◄──────────┘
//! ```

use std::{io, sync::Arc};

use metrics::Counter;
use mosaik_os::internal::{simulation, watch::lock};
use mosaik_proto::{groups::CommitPoint, limits, time::Instant};

use super::{
    LogStore,
    queue::{Busy, Ended, Hints, Queue, Report, Request, Task},
    volume::Wake,
    worker::{Next, Worker},
};
use crate::blocking::Background;

/// The handle of a store that runs on a blocking thread.
///
/// Dropping it blocks until queued tasks are written. If the disk hangs, it gives up after
/// [`limits::STORE_CLOSE`].
#[derive(Debug)]
pub struct StoreThread {
    dispatcher: Dispatcher,
}

impl StoreThread {
    /// Opens the store on another thread. `report` is called there, and must not block.
    ///
    /// # Errors
    /// Currently none: if no thread can be spawned, the store waits for one.
    pub fn start(
        store: Box<dyn LogStore>,
        report: impl FnMut(Report) + Send + 'static,
    ) -> io::Result<Self> {
        Ok(Self::on(Background::threads(), store, report))
    }

    /// Queues a task. Never blocks.
    ///
    /// # Errors
    /// [`Busy`], with the task, if the queue is full or the store is closed.
    pub fn submit(&self, task: Task) -> Result<(), Busy> {
        self.dispatcher.call(self.dispatcher.queue.submit(task).map_err(Busy)?);
        Ok(())
    }

    /// Makes the next [`Task::Wipe`] keep the files of a corrupt or rolled-back store: see
    /// [`LogStore::set_aside`].
    pub fn keep_what_is_wiped(&self) {
        self.dispatcher.queue.keep_what_is_wiped();
    }

    /// Like [`StoreThread::start`], using a node's runtime for threads and timers.
    #[doc(hidden)]
    pub fn on(
        background: Background,
        store: Box<dyn LogStore>,
        report: impl FnMut(Report) + Send + 'static,
    ) -> Self {
        Self::counting(background, store, Counter::noop(), report)
    }

    /// Like [`on`](Self::on), and counts the syncs that take [`limits::STORE_SLOW_SYNC`] or longer.
    #[doc(hidden)]
    pub fn counting(
        background: Background,
        store: Box<dyn LogStore>,
        slow_syncs: Counter,
        report: impl FnMut(Report) + Send + 'static,
    ) -> Self {
        let queue = Arc::new(Queue::new());
        if let Some(space) = store.space() {
            space.set_wake(Dispatcher::waker(&queue, background.clone()));
        }
        let worker = Worker::new(
            store,
            Box::new(report),
            Arc::clone(&queue),
            background.clone(),
            slow_syncs,
        );
        let dispatcher = Dispatcher { queue, background };
        dispatcher.call(Some(Box::new(worker)));
        Self { dispatcher }
    }

    /// Like [`StoreThread::submit`], for any request.
    #[doc(hidden)]
    pub fn request(&self, request: Request) -> Result<(), Box<Request>> {
        self.dispatcher.call(self.dispatcher.queue.submit(request)?);
        Ok(())
    }

    /// Queues a call of [`LogStore::save_commit`]. Never blocks.
    #[doc(hidden)]
    pub fn save_commit(&self, point: CommitPoint) {
        self.dispatcher.call(self.dispatcher.queue.submit_commit(point));
    }

    /// Returns the saved commit point and copy detection result of the last [`Report::Loaded`].
    #[doc(hidden)]
    pub fn hints(&self) -> Hints {
        *lock(&self.dispatcher.queue.hints)
    }

    /// Drops the handle without blocking. `ended` is called when the store is closed or that times
    /// out.
    #[doc(hidden)]
    pub fn end(self, ended: impl FnOnce() + Send + 'static) {
        let Dispatcher { queue, background } = self.dispatcher.clone();
        self.dispatcher.close(Box::new(ended));
        let by = background.now() + limits::STORE_CLOSE;
        background.call_at(by, Arc::clone(&queue).ended(), move || {
            if queue.end() {
                tracing::error!("{CLOSE_TIMED_OUT}");
            }
        });
    }
}

const CLOSE_TIMED_OUT: &str = "timed out closing a store because its disk is not responding";

impl Drop for StoreThread {
    fn drop(&mut self) {
        let queue = &self.dispatcher.queue;
        if queue.is_closed() {
            return;
        }
        self.dispatcher.close(Box::new(|| {}));
        // A simulation has no other thread that could close the store meanwhile.
        if simulation::current().is_none() && !queue.wait(limits::STORE_CLOSE) {
            tracing::error!("{CLOSE_TIMED_OUT}");
        }
    }
}

/// Runs a store's worker on a blocking thread when tasks arrive or a timer fires.
#[derive(Clone, Debug)]
struct Dispatcher {
    queue: Arc<Queue<Worker>>,
    background: Background,
}

impl Dispatcher {
    /// Returns a function that makes the store settle. The store holds it, so its reference is weak.
    fn waker(queue: &Arc<Queue<Worker>>, background: Background) -> Wake {
        let queue = Arc::downgrade(queue);
        Arc::new(move || {
            if let Some(queue) = queue.upgrade()
                && let Ok(worker) = queue.submit(Request::Settle)
            {
                Self { queue, background: background.clone() }.call(worker);
            }
        })
    }

    /// Runs the worker on a blocking thread, if it was idle.
    fn call(&self, worker: Option<Box<Worker>>) {
        if worker.is_some() {
            let run = WorkerRun { worker, end: CloseGuard(Some(self.clone())) };
            self.background.run(move || run.work());
        }
    }

    fn close(&self, ended: Ended) {
        self.call(self.queue.close(ended));
    }

    /// Sets a timer that wakes the worker at `at`, unless the store is closed first.
    fn set_alarm(&self, at: Instant) {
        let dispatcher = self.clone();
        self.background.call_at(at, Arc::clone(&self.queue).ended(), move || {
            let (worker, next) = dispatcher.queue.on_alarm(at, dispatcher.background.now());
            dispatcher.call(worker);
            next.into_iter().for_each(|at| dispatcher.set_alarm(at));
        });
    }
}

/// One run of a worker on a blocking thread, until it is idle or the store is closed.
struct WorkerRun {
    /// The worker. It is declared before `end`, so that the store's files are closed before that is
    /// reported.
    worker: Option<Box<Worker>>,
    end: CloseGuard,
}

impl WorkerRun {
    fn work(mut self) {
        while let Some(mut worker) = self.worker.take() {
            let Next::Rest(until) = worker.serve() else {
                self.worker = Some(worker);
                return;
            };
            let Some(dispatcher) = &self.end.0 else { return };
            match dispatcher.queue.rest(worker, until) {
                Err(worker) => self.worker = Some(worker),
                Ok(alarm) => {
                    alarm.into_iter().for_each(|at| dispatcher.set_alarm(at));
                    self.end.0 = None;
                }
            }
        }
    }
}

/// Reports the store as closed if a run ends without parking its worker, including by a panic.
struct CloseGuard(Option<Dispatcher>);

impl Drop for CloseGuard {
    fn drop(&mut self) {
        if let Some(dispatcher) = &self.0 {
            dispatcher.queue.end();
        }
    }
}
