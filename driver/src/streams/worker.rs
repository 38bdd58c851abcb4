//! Workers: members of a consumer group, which delivers each item to only one of them (a work
//! queue).

pub(crate) mod builder;

use std::{
    fmt,
    ops::{Deref, DerefMut},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use futures_util::{Stream, stream::FusedStream};
use mosaik_proto::streams::Claim;

use super::consumer::{Consumer, Sender, TryRecvError, shared_state::ConsumerState};
use crate::{
    datum::Datum,
    telemetry::trace::{Operation, Span},
};

pub use self::builder::WorkerBuilder as Builder;

/// A member of a consumer group. Each item of each producer goes to one worker of the group, as a
/// [`Job`] that must be [confirmed](Job::confirm).
///
/// Create one with [`consumer::Builder::shared`](super::consumer::Builder::shared). It dereferences
/// to a [`Consumer`] for status, events and statistics. Dropping it returns all its unconfirmed
/// jobs for redelivery to other workers, including those that the application still holds.
///
/// # Failing and abandoned jobs
/// After 5 s without a confirmation, the jobs that a worker has not started go to other workers.
/// Failed jobs are retried with a backoff of up to 10 s, and block new ones once they fill the
/// group's limit of 16 MiB or 65,536 jobs. If the producer crashes, its jobs are lost, and its
/// workers report `StreamEvent::UnknownGap`.
///
/// When all workers have left, jobs wait for the next one, and block the producer once its replay
/// buffer is full. The group is *abandoned* only if it has had no worker for a minute and blocks other
/// consumers: it holds up a `send` or `flush` while they wait for items, or a new group exceeds the
/// limit of 64. `disconnect_lagging(false)` on the producer prevents that.
///
/// The producer counts the jobs of an abandoned group in `StreamEvent::Undone`, and passes those that
/// no other consumer has received to its undelivered sink. If the group returns, it starts at the next
/// item, and reports a gap.
///
/// # Examples
/// ```no_run
/// # async fn example(network: mosaik::Network) {
/// let jobs = network.streams().consumer::<String>().with_stream_id("documents");
/// let mut worker = jobs.shared("printers").build();
/// while let Some(job) = worker.next().await {
///     println!("{}", job.as_str());
///     job.confirm();
/// }
/// # }
/// ```
pub struct Worker<D: Datum> {
    consumer: Consumer<D>,
    finished: bool,
}

impl<D: Datum> Worker<D> {
    pub(crate) const fn of(consumer: Consumer<D>) -> Self {
        Self { consumer, finished: false }
    }

    /// Returns the name of the worker's consumer group.
    #[must_use]
    pub fn name(&self) -> &str {
        self.consumer.state().job_queue().group()
    }

    /// Receives the next job, waiting until one is available. Returns `None` once the network has
    /// shut down.
    ///
    /// Delivery is at least once: a job that is not [confirmed](Job::confirm) is redelivered. A job
    /// that cannot be decoded is returned to its producer and skipped.
    ///
    /// # Cancel safety
    /// This method is cancel safe. If the future is dropped before it resolves, no job is lost.
    ///
    /// # Examples
    /// ```no_run
    /// # async fn example(network: &mosaik_driver::Network, resize: impl AsyncFn(&str) -> bool) {
    /// let jobs = network.streams().consumer::<String>().with_stream_id("pictures");
    /// let mut worker = jobs.shared("resizers").build();
    /// while let Some(job) = worker.next().await {
    ///     if resize(job.as_str()).await {
    ///         job.confirm();
    ///     } // Otherwise the job is dropped here, and redelivered.
    /// }
    /// # }
    /// ```
    pub async fn next(&mut self) -> Option<Job<D>> {
        std::future::poll_fn(|cx| self.poll_job(Some(cx))).await
    }

    /// Returns the next job without waiting. A redelivered job becomes available one round trip
    /// after the first call that finds it.
    ///
    /// # Errors
    /// Returns [`TryRecvError::Empty`] if no job is available, or [`TryRecvError::Disconnected`] if
    /// the network has shut down.
    pub fn try_next(&mut self) -> Result<Job<D>, TryRecvError> {
        match self.poll_job(None) {
            Poll::Ready(Some(job)) => Ok(job),
            Poll::Ready(None) => Err(TryRecvError::Disconnected),
            Poll::Pending => Err(TryRecvError::Empty),
        }
    }

    fn poll_job(&mut self, mut cx: Option<&mut Context<'_>>) -> Poll<Option<Job<D>>> {
        loop {
            if let Some(cx) = &cx {
                ready!(self.consumer.budget().poll(cx));
            }
            let state = self.consumer.state();
            let Poll::Ready(next) =
                state.job_queue().next(cx.as_deref_mut(), || state.notify_loop())
            else {
                return self.consumer.budget().track(Poll::Pending);
            };
            let Some((claim, peer, item)) = next else {
                self.finished = true;
                self.consumer.on_end();
                self.consumer.budget().on_drained();
                return Poll::Ready(None);
            };
            state.count_job(claim.subscription, item.len() as u64);
            let span = state.subscriptions.tracer.resume(
                Operation::Process,
                claim.subscription.0,
                claim.number,
            );
            let mut guard = JobGuard { claim, span, state: Arc::clone(state), done: false };
            match D::decode(&item) {
                Ok(datum) => return Poll::Ready(Some(Job { datum, peer, guard })),
                // Dropping the task returns the job, so that a worker that can decode it may get
                // it. In a corridor it would hold up all later items, so it is a loss there.
                Err(_) => {
                    guard.done = state.job_queue().stage().is_some();
                    let datum = std::any::type_name::<D>();
                    state.undecodable(claim.subscription, peer, 1, claim.number, datum);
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

/// An item that is assigned to this worker alone. It dereferences to the item.
///
/// Call [`confirm`](Self::confirm) to acknowledge it. An unconfirmed job is redelivered, to another
/// worker if there is one, when it is dropped or when its worker panics, crashes, disconnects or
/// misses the [deadline](Builder::with_ack_timeout). Each item is therefore processed at least
/// once, and can have been processed before only if [`repeated`](Self::repeated) is true.
#[must_use = "a job that is dropped without `confirm()` goes to another worker"]
pub struct Job<D> {
    datum: D,
    peer: mosaik_proto::PeerId,
    guard: JobGuard,
}

impl<D> Job<D> {
    /// Acknowledges the job, so that it is not redelivered, and returns the item.
    ///
    /// The acknowledgement is sent in the background. If the worker crashes or disconnects before
    /// it reaches the producer, the job can still be redelivered.
    pub fn confirm(mut self) -> D {
        self.guard.done = true;
        self.datum
    }

    /// Extends the acknowledgement deadline to at least `time` from now. Call it regularly during a long job. Does nothing
    /// if the worker has no [`ack timeout`](Builder::with_ack_timeout).
    ///
    /// # Errors
    /// [`JobExpired`] if the deadline has passed or the link to the producer was lost.
    pub fn extend_deadline(&self, time: Duration) -> Result<(), JobExpired> {
        let JobGuard { state, claim, .. } = &self.guard;
        if !state.job_queue().extend(*claim, time) {
            return Err(JobExpired);
        }
        state.notify_loop();
        Ok(())
    }

    /// Returns the job's trace context, to use as the parent of the spans that process it. It is
    /// empty if the item was sent outside of a sampled span.
    #[cfg(feature = "otel")]
    #[must_use]
    pub fn trace_context(&self) -> opentelemetry::Context {
        self.guard.span.context()
    }

    /// The number of times that a worker may have started this item, this time included. A delivery that is known not to
    /// have reached an application does not count.
    #[must_use]
    pub const fn deliveries(&self) -> u32 {
        self.guard.claim.deliveries
    }

    /// Returns `true` if the job is a redelivery: a worker received it before and did not confirm
    /// it, so it may already have been processed in part or completely.
    #[must_use]
    pub const fn repeated(&self) -> bool {
        self.deliveries() > 1
    }

    /// Returns the item's producer and sequence number, which together identify the item until the
    /// producer restarts.
    #[must_use]
    pub const fn sender(&self) -> Sender {
        Sender { peer: self.peer, number: self.guard.claim.number }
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
    "the job missed its deadline or its producer disconnected, and another worker may be running \
     it; drop it, or finish and confirm it"
)]
#[non_exhaustive]
pub struct JobExpired;

/// A worker's claim on a job. Dropping it reports the job as confirmed or failed.
#[derive(Debug)]
struct JobGuard {
    claim: Claim,
    state: Arc<ConsumerState>,
    done: bool,
    span: Span,
}

impl Drop for JobGuard {
    fn drop(&mut self) {
        self.span.end((!self.done).then_some(&"not confirmed"));
        self.state.job_queue().finish(self.claim, self.done);
        self.state.notify_loop();
    }
}
