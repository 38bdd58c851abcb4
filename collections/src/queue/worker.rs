//! The worker of a job queue.

use std::{
    fmt,
    future::poll_fn,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures_util::{Stream, stream::FusedStream};
use mosaik_driver::groups::GroupFuture;
use mosaik_proto::collections::{
    Session,
    queue::{Command, Delivery, Failure, WorkerId},
};

use super::{
    job::{Claim, Job},
    millis,
};
use crate::{
    Value,
    content::{local_workers::LocalWorkers, queue::Jobs},
    handle::Handle,
    replica::Replica,
    undecodable::Entry,
};

/// Receives the jobs of a [`Queue`](super::Queue). Created by [`Queue::worker`](super::Queue::worker).
///
/// The queue assigns jobs to the worker until its slots are full, whether or not
/// [`next`](Self::next) is waiting. Dropping the worker returns the jobs that `next` has not
/// returned, without counting a delivery. Those that it has returned can still be confirmed. If the
/// process stops or is unreachable for 3 seconds, all its jobs are delivered again.
#[must_use = "a worker joins the queue at its first `next()`"]
pub struct Worker<T: Value> {
    handle: Arc<Handle<Jobs<T>>>,
    slots: u32,
    timeout: Option<Duration>,
    registration: Option<Registration>,
    /// Resolves when the replica has applied another command.
    changed: Option<GroupFuture<()>>,
    /// Resolves when the node has left the group. `None` once the worker has ended.
    closed: Option<GroupFuture<()>>,
}

/// The identity of a worker in one replica.
struct Registration {
    local: Arc<LocalWorkers>,
    id: WorkerId,
    /// The token of the last delivery that `next` has returned.
    started: u64,
    is_joining: bool,
}

/// What a worker finds in the replica.
enum Found {
    Delivery(Delivery, Arc<LocalWorkers>),
    /// The queue assigns no jobs to the worker until this command is applied.
    Inactive(Command),
    Nothing,
}

impl<T: Value> Worker<T> {
    pub(super) fn new(handle: Handle<Jobs<T>>, slots: u32) -> Self {
        let closed = Some(handle.group_when().closed());
        let handle = Arc::new(handle);
        Self { handle, slots, timeout: None, registration: None, changed: None, closed }
    }

    /// Delivers a job again if it is not confirmed within `timeout`. By default there is no deadline.
    ///
    /// The time starts when the job is assigned, so use no more slots than jobs that you process at
    /// once. A worker that has missed a deadline gets no further job until it calls
    /// [`next`](Self::next) again.
    pub fn with_ack_timeout(mut self, timeout: Duration) -> Self {
        self.leave();
        self.timeout = Some(timeout);
        self
    }

    /// Waits for the next job. Returns `None` once the node has shut down or retired, or the queue
    /// was deleted or has incompatible types. Without a quorum, it keeps waiting.
    ///
    /// A job that cannot be decoded is skipped, which counts as a failed delivery.
    ///
    /// # Cancel safety
    /// Cancel safe: if the future is dropped, no job is lost.
    pub async fn next(&mut self) -> Option<Job<T>> {
        poll_fn(|cx| self.poll_job(cx)).await
    }

    fn poll_job(&mut self, cx: &mut Context<'_>) -> Poll<Option<Job<T>>> {
        loop {
            let Some(closed) = &mut self.closed else { return Poll::Ready(None) };
            if closed.as_mut().poll(cx).is_ready() || self.handle.when().blocked().is_some() {
                self.closed = None;
                continue;
            }
            if let Some(changed) = &mut self.changed {
                std::task::ready!(changed.as_mut().poll(cx));
            }
            // Created before the read, so that no command falls between the two.
            let changed = self.handle.group_when().committed().changed();
            self.changed = None;
            let handle = Arc::clone(&self.handle);
            match handle.read_at(|replica, _| self.find(replica)) {
                Found::Delivery(delivery, local) => {
                    if let Some(job) = Self::decode(handle, local, &delivery) {
                        return Poll::Ready(Some(job));
                    }
                    continue;
                }
                Found::Inactive(join) => {
                    handle.write_in_background(&join);
                    // Until the worker has joined, nothing else makes the replica repeat this.
                    handle.admin().request_upkeep();
                }
                Found::Nothing => {}
            }
            self.changed = Some(Box::pin(async move { _ = changed.await }));
        }
    }

    /// QUE-09: reads the next assignment from the replica, because a response could be lost.
    fn find(&mut self, replica: &Replica<Jobs<T>>) -> Found {
        let jobs = replica.content();
        self.registration.take_if(|it| !Arc::ptr_eq(&it.local, &jobs.local));
        let this = self.registration.get_or_insert_with(|| Registration {
            local: Arc::clone(&jobs.local),
            id: jobs.local.open(jobs.session(), replica.generation()),
            started: 0,
            is_joining: false,
        });
        let is_active = jobs.queue.is_active(this.id);
        if is_active && std::mem::take(&mut this.is_joining) {
            this.local.on_joined(this.id);
        }
        if let Some(delivery) = jobs.queue.next_delivery(this.id, this.started) {
            this.started = delivery.receipt.token;
            return Found::Delivery(delivery, Arc::clone(&this.local));
        }
        if is_active {
            return Found::Nothing;
        }
        this.is_joining = true;
        let join = Command::Join {
            worker: this.id,
            session: Session { peer: self.handle.peer, number: jobs.session() },
            slots: self.slots,
            timeout_ms: self.timeout.map(millis),
        };
        if this.local.join(this.id, &join) { Found::Inactive(join) } else { Found::Nothing }
    }

    fn decode(
        handle: Arc<Handle<Jobs<T>>>,
        local: Arc<LocalWorkers>,
        delivery: &Delivery,
    ) -> Option<Job<T>> {
        let claim = Claim::new(handle, local, delivery.receipt);
        match Entry::of(&delivery.payload).value() {
            Ok(value) => Some(Job::new(value, delivery.deliveries, claim)),
            Err(error) => {
                let job = delivery.receipt.id.0;
                tracing::error!(job, %error, "returning a job that this worker cannot decode");
                claim.abandon(Failure::Undecodable);
                None
            }
        }
    }

    fn leave(&mut self) {
        self.changed = None;
        if let Some(Registration { local, id, started, .. }) = self.registration.take() {
            let leave = Command::Leave { worker: id, started };
            local.close(id, &leave);
            self.handle.write_in_background(&leave);
        }
    }
}

impl<T: Value> Drop for Worker<T> {
    fn drop(&mut self) {
        self.leave();
    }
}

impl<T: Value> Stream for Worker<T> {
    type Item = Job<T>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Job<T>>> {
        self.get_mut().poll_job(cx)
    }
}

impl<T: Value> FusedStream for Worker<T> {
    fn is_terminated(&self) -> bool {
        self.closed.is_none()
    }
}

impl<T: Value> fmt::Debug for Worker<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Worker")
            .field("group", self.handle.group_id())
            .field("slots", &self.slots)
            .finish_non_exhaustive()
    }
}
