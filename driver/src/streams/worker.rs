//! Workers: consumers that share the items of a stream, each of which goes to one of them.

pub(crate) mod builder;

use std::{
    fmt,
    ops::{Deref, DerefMut},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures_util::{Stream, stream::FusedStream};
use mosaik_proto::streams::Claim;

use super::consumer::{Consumer, Sender, TryRecvError, cell::ConsumerCell};
use crate::{
    datum::Datum,
    trace::{Operation, Span},
};

pub use self::builder::WorkerBuilder as Builder;

/// One of the consumers that share the items of a stream under one name. Each item of each producer goes to one of them, as a
/// [`Job`] to be [confirmed](Job::confirm).
///
/// Get it from [`consumer::Builder::shared`](super::consumer::Builder::shared). States, events and counts are those of a
/// [`Consumer`], which it derefs to. Dropping it gives all its jobs to others, also those that are still in hand.
pub struct Worker<D: Datum> {
    consumer: Consumer<D>,
    finished: bool,
}

impl<D: Datum> Worker<D> {
    pub(crate) const fn of(consumer: Consumer<D>) -> Self {
        Self { consumer, finished: false }
    }

    /// The name that the worker has in common with others.
    #[must_use]
    pub fn name(&self) -> &str {
        self.consumer.cell().tray().crew()
    }

    /// The next job; `None` once the network has shut down. Cancel safe. A method of its own, so that no extension trait is
    /// needed.
    pub async fn next(&mut self) -> Option<Job<D>> {
        std::future::poll_fn(|cx| self.poll_job(Some(cx))).await
    }

    /// The next job, if one is ready. A redelivered job becomes ready one round trip after the first call that finds it.
    ///
    /// # Errors
    /// [`TryRecvError`] if there is none.
    pub fn try_next(&mut self) -> Result<Job<D>, TryRecvError> {
        match self.poll_job(None) {
            Poll::Ready(Some(job)) => Ok(job),
            Poll::Ready(None) => Err(TryRecvError::Disconnected),
            Poll::Pending => Err(TryRecvError::Empty),
        }
    }

    fn poll_job(&mut self, mut cx: Option<&mut Context<'_>>) -> Poll<Option<Job<D>>> {
        loop {
            let cell = self.consumer.cell();
            let Poll::Ready(next) = cell.tray().next(cx.as_deref_mut(), || cell.announce()) else {
                if cx.is_some() {
                    self.consumer.start_search();
                }
                return Poll::Pending;
            };
            let Some((claim, item)) = next else {
                self.finished = true;
                return Poll::Ready(None);
            };
            cell.count_job(claim.subscription, item.len() as u64);
            let peer = cell.sender(claim.subscription);
            let span =
                cell.channels.tracer.resume(Operation::Process, claim.subscription.0, claim.number);
            let task = Task { claim, span, cell: Arc::clone(cell), done: false };
            match D::decode(&item) {
                Ok(datum) => return Poll::Ready(Some(Job { datum, peer, task })),
                // The task is dropped, so a worker that knows the type may get the item.
                Err(_) => {
                    let datum = std::any::type_name::<D>();
                    cell.undecodable(claim.subscription, 1, claim.number, datum);
                }
            }
        }
    }
}

impl<D: Datum> Deref for Worker<D> {
    type Target = Consumer<D>;

    fn deref(&self) -> &Consumer<D> {
        &self.consumer
    }
}

impl<D: Datum> Stream for Worker<D> {
    type Item = Job<D>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Job<D>>> {
        self.poll_job(Some(cx))
    }
}

impl<D: Datum> FusedStream for Worker<D> {
    fn is_terminated(&self) -> bool {
        self.finished
    }
}

impl<D: Datum> Unpin for Worker<D> {}

impl<D: Datum> fmt::Debug for Worker<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Worker")
            .field("name", &self.name())
            .field("consumer", &self.consumer)
            .finish_non_exhaustive()
    }
}

/// An item that this worker alone has. It derefs to the item.
///
/// [`confirm`](Self::confirm) says that it is done. A job that is dropped before goes to another worker, if there is one: so does
/// one whose worker panics, dies, loses its link or misses the [deadline](Builder::with_ack_timeout). An item is thus done at least once, and more than once only if
/// [`repeated`](Self::repeated) is true.
#[must_use = "a job that is dropped without `confirm()` goes to another worker"]
pub struct Job<D> {
    datum: D,
    peer: mosaik_proto::PeerId,
    task: Task,
}

impl<D> Job<D> {
    /// Says that the job is done: nobody else gets it. Returns the item.
    pub fn confirm(mut self) -> D {
        self.task.done = true;
        self.datum
    }

    /// Extends the acknowledgement deadline to at least `time` from now. Call it regularly during a long job. Does nothing
    /// if the worker has no [`ack timeout`](Builder::with_ack_timeout).
    ///
    /// # Errors
    /// [`JobExpired`] if the deadline has passed or the link to the producer was lost.
    pub fn extend_deadline(&self, time: Duration) -> Result<(), JobExpired> {
        let Task { cell, claim, .. } = &self.task;
        if !cell.tray().extend(*claim, time) {
            return Err(JobExpired);
        }
        cell.announce();
        Ok(())
    }

    /// The trace of the job, as the parent for spans of the work on it. Empty if the item was sent outside of a sampled
    /// span.
    #[cfg(feature = "otel")]
    #[must_use]
    pub fn trace_context(&self) -> opentelemetry::Context {
        self.task.span.context()
    }

    /// The number of times that a worker may have started this item, this time included. A delivery that is known not to
    /// have reached an application does not count.
    #[must_use]
    pub const fn deliveries(&self) -> u32 {
        self.task.claim.deliveries
    }

    /// True if another worker, or this one, had the item before and did not confirm it: it may have been done in part, or done
    /// whole.
    #[must_use]
    pub const fn repeated(&self) -> bool {
        self.deliveries() > 1
    }

    /// The producer of the item and its number there. Both together name the item as long as the producer lives.
    #[must_use]
    pub const fn sender(&self) -> Sender {
        Sender { peer: self.peer, number: self.task.claim.number }
    }
}

impl<D> Deref for Job<D> {
    type Target = D;

    fn deref(&self) -> &D {
        &self.datum
    }
}

impl<D> DerefMut for Job<D> {
    fn deref_mut(&mut self) -> &mut D {
        &mut self.datum
    }
}

impl<D: fmt::Debug> fmt::Debug for Job<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Job")
            .field("datum", &self.datum)
            .field("deliveries", &self.deliveries())
            .finish_non_exhaustive()
    }
}

/// The error of [`Job::extend_deadline`]: the job was returned to its producer.
///
/// [`Job::confirm`] still prevents further deliveries, but another worker may be running the job already.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the job missed its deadline or lost its producer, and another worker may be running it; drop it, or finish and \
     confirm it"
)]
#[non_exhaustive]
pub struct JobExpired;

/// The claim to an item, which ends when it is dropped.
#[derive(Debug)]
struct Task {
    claim: Claim,
    cell: Arc<ConsumerCell>,
    done: bool,
    span: Span,
}

impl Drop for Task {
    fn drop(&mut self) {
        self.span.end((!self.done).then_some(&"not confirmed"));
        self.cell.tray().settle(self.claim, self.done);
        self.cell.announce();
    }
}
