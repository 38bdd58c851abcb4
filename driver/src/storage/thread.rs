//! A store in the background: group commit, reports in order, and no caller waits for a disk.
//!
//! A worker has a thread only while it has something to do:
//!
//! ```text
//!   submit ─► queue ─► a worker at rest? ─► Background::run ─► Worker::serve ─► nothing left ─► at rest
//!                             ▲                                                      │
//!                             └──────────── alarm ◄── settle, or open it again ◄─────┘
//! ```

use std::{io, sync::Arc};

use mosaik_proto::{groups::CommitPoint, limits, time::Instant};

use super::{
    LogStore,
    queue::{Busy, Ended, Hints, Queue, Report, Task},
    worker::{Next, Worker},
};
use crate::{background::Background, sync::cell::lock};

/// The handle of a store. When it is dropped, what waits is still written; a disk that does not
/// answer is waited for [`limits::STORE_CLOSE`] long and then left alone.
#[derive(Debug)]
pub struct StoreThread {
    desk: Desk,
}

impl StoreThread {
    /// Opens the store on another thread. `report` is called there, and must not block.
    ///
    /// # Errors
    /// None today: a store waits until the system gives it a thread.
    pub fn start(
        store: Box<dyn LogStore>,
        report: impl FnMut(Report) + Send + 'static,
    ) -> io::Result<Self> {
        Ok(Self::on(Background::threads(), store, report))
    }

    /// As [`start`](Self::start), in the background of a node.
    pub(crate) fn on(
        background: Background,
        store: Box<dyn LogStore>,
        report: impl FnMut(Report) + Send + 'static,
    ) -> Self {
        let queue = Arc::new(Queue::new());
        let worker = Worker::new(store, Box::new(report), Arc::clone(&queue), background.clone());
        let desk = Desk { queue, background };
        desk.call(Box::new(worker));
        Self { desk }
    }

    /// Hands over a task. Never blocks.
    ///
    /// # Errors
    /// [`Busy`] with the task.
    pub fn submit(&self, task: Task) -> Result<(), Busy> {
        let worker = self.desk.queue.submit(task)?;
        worker.into_iter().for_each(|worker| self.desk.call(worker));
        Ok(())
    }

    /// Queues a call of [`LogStore::save_commit`]. Never blocks.
    pub(crate) fn save_commit(&self, point: CommitPoint) {
        self.desk.queue.submit_commit(point).into_iter().for_each(|worker| self.desk.call(worker));
    }

    /// The hints that belong to the last [`Report::Loaded`].
    pub(crate) fn hints(&self) -> Hints {
        *lock(&self.desk.queue.hints)
    }

    /// Has the next [`Task::Wipe`] keep the store's files, because it was damaged or rolled back:
    /// see [`LogStore::set_aside`].
    pub fn keep_what_is_wiped(&self) {
        self.desk.queue.keep_what_is_wiped();
    }

    /// Drops the handle without waiting. `ended` is called when the store is closed, or left alone.
    pub(crate) fn end(self, ended: impl FnOnce() + Send + 'static) {
        let Desk { queue, background } = self.desk.clone();
        self.desk.close(Box::new(ended));
        let by = background.now() + limits::STORE_CLOSE;
        background.call_at(by, Arc::clone(&queue).ended(), move || {
            if queue.end() {
                tracing::error!("{LEFT_ALONE}");
            }
        });
    }
}

const LEFT_ALONE: &str = "a disk does not answer; the store on it is left alone";

impl Drop for StoreThread {
    fn drop(&mut self) {
        let queue = &self.desk.queue;
        if queue.is_closed() {
            return;
        }
        self.desk.close(Box::new(|| {}));
        if !queue.wait(limits::STORE_CLOSE) {
            tracing::error!("{LEFT_ALONE}");
        }
    }
}

/// The queue of a store, and where its worker is called.
#[derive(Clone, Debug)]
struct Desk {
    queue: Arc<Queue<Worker>>,
    background: Background,
}

impl Desk {
    /// Sends a worker to work.
    fn call(&self, worker: Box<Worker>) {
        let shift = Shift { worker: Some(worker), end: End(Some(self.clone())) };
        self.background.run(move || shift.work());
    }

    fn close(&self, ended: Ended) {
        self.queue.close(ended).into_iter().for_each(|worker| self.call(worker));
    }

    /// Calls the worker at a moment, unless the store is closed before it.
    fn set_alarm(&self, at: Instant) {
        let desk = self.clone();
        self.background.call_at(at, Arc::clone(&self.queue).ended(), move || {
            let (worker, next) = desk.queue.on_alarm(at, desk.background.now());
            worker.into_iter().for_each(|worker| desk.call(worker));
            next.into_iter().for_each(|at| desk.set_alarm(at));
        });
    }
}

/// A worker at work.
struct Shift {
    /// The worker; dropped before `end`, so the store closes its files before it is said to be closed.
    worker: Option<Box<Worker>>,
    end: End,
}

impl Shift {
    fn work(mut self) {
        while let Some(mut worker) = self.worker.take() {
            let Next::Rest(until) = worker.serve() else {
                self.worker = Some(worker);
                return;
            };
            let Some(desk) = &self.end.0 else { return };
            match desk.queue.rest(worker, until) {
                Err(worker) => self.worker = Some(worker),
                Ok(alarm) => {
                    alarm.into_iter().for_each(|at| desk.set_alarm(at));
                    self.end.0 = None;
                }
            }
        }
    }
}

/// Says that the store is closed when a shift ends without sending its worker to rest, also by a panic.
struct End(Option<Desk>);

impl Drop for End {
    fn drop(&mut self) {
        if let Some(desk) = &self.0 {
            desk.queue.end();
        }
    }
}
