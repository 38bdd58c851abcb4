//! Lets a shutdown wait for the workers that have no replica, as it does for the others (JSON-82).

use std::sync::Arc;

use futures_util::future::BoxFuture;
use mosaik_proto::time::Instant;

use super::LocalNode;
use crate::sync::watch::lock;

/// The methods of [`LocalNode`] for such workers.
pub trait WorkerTasks {
    /// Runs a task on the node's runtime. A shutdown waits for it until its schedule ends.
    fn spawn_worker(&self, task: BoxFuture<'static, ()>);

    /// Returns true once the shutdown has begun.
    fn is_stopping(&self) -> bool;

    /// Resolves when [`is_stopping`](Self::is_stopping) is true.
    fn stopping(&self) -> BoxFuture<'_, ()>;

    /// Returns true once the shutdown tells running jobs to stop, or the node has stopped.
    fn cancels_jobs(&self) -> bool;

    /// Returns true once the shutdown returns them to their queues, or the node has stopped.
    fn releases_jobs(&self) -> bool;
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
        self.shared.has_departed()
    }

    fn stopping(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.shared.until_stopping())
    }

    fn cancels_jobs(&self) -> bool {
        let step = lock(&self.shared.remote_workers).cancel_at;
        has_reached(self, step)
    }

    fn releases_jobs(&self) -> bool {
        let step = lock(&self.shared.remote_workers).release_at;
        has_reached(self, step)
    }
}

fn has_reached(node: &LocalNode, step: Option<Instant>) -> bool {
    node.shared.has_stopped() || step.is_some_and(|at| at <= node.shared.clock.mono())
}
