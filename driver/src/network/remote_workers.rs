//! Lets a shutdown wait for the workers that have no replica, as it does for the others (JSON-82).

use std::sync::Arc;

use futures_util::future::BoxFuture;
use mosaik_proto::time::Instant;

use super::LocalNode;
use crate::{groups::Stopping, shared::Lifecycle, sync::watch::lock};

/// The workers of a node whose queues are on other nodes.
#[derive(Debug, Default)]
pub(crate) struct RemoteWorkers {
    pub(crate) tasks: usize,
    pub(crate) schedule: Option<Stopping>,
}

/// The methods of [`LocalNode`] for such workers.
pub trait WorkerTasks {
    /// Runs a task on the node's runtime. A shutdown waits for it until its schedule ends.
    fn spawn_worker(&self, task: BoxFuture<'static, ()>);

    /// Returns true once the shutdown has begun.
    fn is_stopping(&self) -> bool;

    /// Resolves when [`is_stopping`](Self::is_stopping) is true.
    fn stopping(&self) -> BoxFuture<'_, ()>;

    /// Returns true if the shutdown has reached this step, or the node has stopped.
    fn has_reached(&self, step: fn(Stopping) -> Instant) -> bool;
}

impl WorkerTasks for LocalNode {
    fn spawn_worker(&self, task: BoxFuture<'static, ()>) {
        let shared = Arc::clone(&self.shared);
        lock(&shared.remote_workers).tasks += 1;
        self.shared.background.spawn(async move {
            task.await;
            lock(&shared.remote_workers).tasks -= 1;
            shared.reschedule();
        });
    }

    fn is_stopping(&self) -> bool {
        self.shared.lifecycle.read(|now| *now != Lifecycle::Running)
    }

    fn stopping(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.shared.lifecycle.until(|now| (*now != Lifecycle::Running).then_some(())))
    }

    fn has_reached(&self, step: fn(Stopping) -> Instant) -> bool {
        let schedule = lock(&self.shared.remote_workers).schedule;
        self.shared.has_stopped() || schedule.is_some_and(|it| step(it) <= self.shared.clock.mono())
    }
}
