//! [`Worker`] and its [`Delivery`]s. The [slots](crate::client::slots) do the work behind them.

use std::{
    fmt,
    marker::PhantomData,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use futures::{Stream, StreamExt, future::BoxFuture, stream::BoxStream};
use mosaik_collections::JobId;
use mosaik_proto::{collections::queue::SLOTS, limits};
use serde::de::DeserializeOwned;

use super::{Queue, Target, millis};
use crate::{
    client::{
        parse,
        slots::{Claim, Slots},
    },
    error::Result,
    wire::{Report, Taken},
};

/// The default session timeout. It outlasts the loss of a serving node together with an election.
const SESSION_TIMEOUT: Duration = Duration::from_secs(10);
const SESSION_TIMEOUT_MAX: Duration = Duration::from_secs(3_600);
/// For how long a job that a worker cannot decode waits for another.
const UNDECODABLE_DELAY: Duration = Duration::from_secs(5);

/// Receives the jobs of a [`Queue`], and holds nothing else of its store.
///
/// It takes jobs until its slots are full, whether or not [`next`](Self::next) is waiting, and a task of
/// the node renews them, through whichever node serves the queue. Dropping the worker returns the jobs
/// that `next` has not returned, without counting a delivery. The others can still be confirmed.
///
/// A [shutdown](mosaik_driver::Network::shutdown) ends the worker in the same way, and waits for its
/// running jobs.
///
/// # Lost workers
/// A job that is not renewed for the [session timeout](Self::with_session_timeout) has missed its
/// deadline. That counts as a failed delivery, even if the job had not started, or the cause is an
/// outage of the servers.
///
/// # Examples
/// ```no_run
/// # async fn example(client: mosaik::json::Client) -> Result<(), mosaik::json::Error> {
/// let mut worker = client.queue::<String>("mails").worker(1);
/// while let Some(job) = worker.next().await {
///     println!("sending {}", *job);
///     job.confirm().await?;
/// }
/// # Ok(())
/// # }
/// ```
#[must_use = "a worker takes jobs from its first `next()`"]
pub struct Worker<T> {
    queue: Target,
    slots: usize,
    session_timeout: Duration,
    /// `None` until the first poll.
    jobs: Option<BoxStream<'static, (Taken, Claim)>>,
    job: PhantomData<fn() -> T>,
}

/// One delivery of a job to a [`Worker`]. It dereferences to the job's value.
///
/// End it with [`confirm`](Self::confirm), a [`confirming`](super::Transaction::confirming) or
/// [`failing`](super::Transaction::failing) transaction, [`retry_after`](Self::retry_after) or
/// [`reject`](Self::reject). If it is dropped instead, the job is retried after its backoff.
///
/// The methods that end it free its slot at once. Their writes are repeated until the
/// [client's timeout](crate::Client::with_timeout), also if their futures are dropped. They fail with
/// [`Conflict`](crate::ErrorKind::Conflict) if the job was delivered again or removed. After any other
/// error, the job may run again.
#[must_use = "a job that is dropped without `confirm()` is delivered again"]
#[derive(derive_more::Deref)]
pub struct Delivery<T> {
    #[deref]
    value: T,
    deliveries: u32,
    is_last_attempt: bool,
    pub(super) claim: Arc<Claim>,
}

impl<T: DeserializeOwned> Queue<T> {
    /// Creates a worker that holds up to `slots` jobs at once, at least 1 and at most 1,024.
    pub fn worker(&self, slots: usize) -> Worker<T> {
        Worker {
            queue: self.0.clone(),
            slots: slots.clamp(1, SLOTS as usize),
            session_timeout: SESSION_TIMEOUT,
            jobs: None,
            job: PhantomData,
        }
    }
}

impl<T: DeserializeOwned> Worker<T> {
    /// Sets for how long the worker may be out of contact before its jobs are delivered again, from 3 s
    /// to an hour. The default is 10 s. The jobs of a crashed process wait as long.
    pub fn with_session_timeout(mut self, timeout: Duration) -> Self {
        self.session_timeout = timeout.clamp(limits::MEMBER_AWAY, SESSION_TIMEOUT_MAX);
        self.jobs = None;
        self
    }

    /// Waits for the next job. Returns `None` once the node shuts down. While no node serves the queue to
    /// this client, or there is no quorum, it keeps waiting and logs warnings.
    ///
    /// A job that is no `T` is postponed by 5 s, so that another worker can take it.
    ///
    /// # Cancel safety
    /// Cancel safe: if the future is dropped, no job is lost.
    pub async fn next(&mut self) -> Option<Delivery<T>> {
        StreamExt::next(self).await
    }
}

impl<T: DeserializeOwned> Stream for Worker<T> {
    type Item = Delivery<T>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Delivery<T>>> {
        let Self { queue, slots, session_timeout, jobs, .. } = self.get_mut();
        let start = || Slots::start(&queue.client, &queue.name, *slots, *session_timeout);
        let jobs = jobs.get_or_insert_with(start);
        while let Some((job, claim)) = ready!(jobs.poll_next_unpin(cx)) {
            let Taken { receipt, deliveries, is_last_attempt, value } = job;
            match parse(value.get()) {
                Ok(value) => {
                    let claim = Arc::new(claim);
                    return Poll::Ready(Some(Delivery {
                        value,
                        deliveries,
                        is_last_attempt,
                        claim,
                    }));
                }
                Err(error) => {
                    tracing::error!(job = receipt.id.0, %error, "returning a job that this worker cannot decode");
                    drop(claim.finish(Report::Postpone(millis(UNDECODABLE_DELAY))));
                }
            }
        }
        Poll::Ready(None)
    }
}

impl<T> fmt::Debug for Worker<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Worker")
            .field("queue", &self.queue.name)
            .field("slots", &self.slots)
            .finish_non_exhaustive()
    }
}

impl<T> Delivery<T> {
    /// Returns the id of the job. It is the same in all deliveries.
    pub fn id(&self) -> JobId {
        self.claim.receipt.id
    }

    /// Returns how often the job was delivered, this time included.
    pub const fn deliveries(&self) -> u32 {
        self.deliveries
    }

    /// Returns true if a failure of this delivery makes the job a dead letter.
    pub const fn is_last_attempt(&self) -> bool {
        self.is_last_attempt
    }

    /// Returns a fencing token for effects outside the store. It is higher than those of all earlier
    /// deliveries in the queue.
    pub fn token(&self) -> u64 {
        self.claim.receipt.token
    }

    /// Returns true if the work on this job should stop. That is so if
    ///
    /// - no renewal has succeeded for 250 ms less than the session timeout, so that the job may soon go
    ///   to another worker;
    /// - a renewal has found that the job was removed, which takes up to a fifth of that timeout;
    /// - or the node has stopped, or the time of its shutdown is used up.
    ///
    /// The call returns nothing to the queue. After an outage, the job may still be confirmed.
    pub fn is_lost(&self) -> bool {
        self.claim.is_lost()
    }

    /// Resolves within 100 ms after [`is_lost`](Self::is_lost) has become true. Cancel safe.
    pub fn lost(&self) -> impl Future<Output = ()> + Send + use<'_, T> {
        self.claim.lost()
    }

    /// Removes the job from the queue, because it was processed.
    pub fn confirm(self) -> BoxFuture<'static, Result<()>> {
        self.claim.finish(Report::Confirm)
    }

    /// Returns the job, to be delivered again after at least `delay`. This does not count as a delivery.
    pub fn postpone(self, delay: Duration) -> BoxFuture<'static, Result<()>> {
        self.claim.finish(Report::Postpone(millis(delay)))
    }

    /// Returns the job, to be delivered again after at least `delay`. This counts as a failed delivery,
    /// so the last one makes the job a dead letter.
    pub fn retry_after(self, delay: Duration) -> BoxFuture<'static, Result<()>> {
        self.claim.finish(Report::RetryAfter(millis(delay)))
    }

    /// Makes the job a dead letter at once. The first 1,024 bytes of `reason` are kept with it.
    pub fn reject(self, reason: impl fmt::Display) -> BoxFuture<'static, Result<()>> {
        self.claim.finish(Report::Reject(shortened(&reason)))
    }
}

impl<T: fmt::Debug> fmt::Debug for Delivery<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Delivery")
            .field("id", &self.id())
            .field("deliveries", &self.deliveries)
            .field("value", &self.value)
            .finish_non_exhaustive()
    }
}

/// Returns as much of a reason as a queue keeps.
pub(super) fn shortened(reason: &dyn fmt::Display) -> String {
    let mut reason = reason.to_string();
    reason.truncate(reason.floor_char_boundary(limits::QUEUE_REASON_BYTES));
    reason
}
