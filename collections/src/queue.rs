//! The durable job queue.

mod job;
mod new_job;
mod reports;
mod scan;
mod schedule;
mod steering;
mod worker;

use std::{time::Duration, vec::Vec};

use mosaik_driver::Network;
use mosaik_proto::{
    collections::{
        Blob,
        queue::{self, Answer, Command, Receipt, Retries},
    },
    ids::{GroupId, StoreId},
    limits,
    time::UnixMillis,
};

use crate::{
    Changes, CollectionConfig, CollectionFromDef, Encoded, Error, Feed, KeySelection, OpenError,
    Store, Ticks, Transactional, Value, Version, When,
    change::watch,
    common_methods::collection,
    content::queue::Jobs,
    feed::{FeedSince, typed_feed},
    handle::Handle,
    key::EncodeError,
    reads::{is_empty, reads},
    store_transaction::encoded,
    write::WriteFuture,
};

pub use mosaik_proto::collections::queue::{JobId, JobState};

pub use self::{
    job::Job,
    new_job::NewJob,
    reports::{DeadLetter, JobFailure, JobInfo, QueueStats},
    worker::Worker,
};

/// A durable job queue. All nodes that open a queue with the same name share it.
///
/// A job whose push returned `Ok` is replicated, and stays until a worker confirms it. It goes to
/// one [`Worker`] at a time, at least once. In a [`Store`], a transaction can push a job together
/// with other writes, and [confirm](crate::StoreTransaction::confirming) one together with its
/// effects, which then happen exactly once.
///
/// Every member keeps all jobs in memory; see [`with_max_bytes`](Self::with_max_bytes).
///
/// # Examples
/// ```
/// # async fn example(network: mosaik_driver::Network) -> Result<(), Box<dyn std::error::Error>> {
/// use mosaik::collections::Queue;
///
/// let mails = Queue::<String>::new(&network, "mails");
/// mails.push(String::from("welcome")).await?;
///
/// let mut worker = mails.worker(1);
/// while let Some(job) = worker.next().await {
///     println!("sending {}", *job);
///     job.confirm().await?;
/// }
/// # Ok(())
/// # }
/// ```
pub struct Queue<T: Value, const IS_WRITER: bool = true>(pub(crate) Handle<Jobs<T>>, Settings);

/// A [`Queue`] whose jobs can be pushed and processed.
pub type QueueWriter<T> = Queue<T, true>;
/// A read-only [`Queue`], for its statistics and dead letters.
pub type QueueReader<T> = Queue<T, false>;

collection!(Queue [T: Value] [], QueueReader<T>, QueueWriter<T>; Settings);

/// The settings of one handle. They travel with each push, so members need not agree on them.
#[derive(Clone, Copy, Debug)]
struct Settings {
    max_bytes: u64,
    retries: Retries,
    dedup_window: Duration,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            max_bytes: limits::QUEUE_BYTES,
            retries: Retries::default(),
            dedup_window: limits::QUEUE_DEDUP_WINDOW,
        }
    }
}

impl<const IS_WRITER: bool> Store<IS_WRITER> {
    /// Opens the job queue `name` in this store. A writer creates it if the store does not have it
    /// yet, which needs a quorum. If the store has not been online on this node yet, the call waits
    /// for the other members without a time limit. Later calls return at once.
    ///
    /// # Cancel safety
    /// If the future is dropped, the queue may or may not be created.
    ///
    /// # Errors
    /// [`OpenError`] if the store has been online and has lost its quorum, or if its storage cannot be
    /// opened.
    pub async fn queue<T: Value>(
        &self,
        name: impl Into<StoreId>,
    ) -> Result<Queue<T, IS_WRITER>, OpenError> {
        let handle = self.gated_part(name).await?;
        Ok(Queue(handle, Settings::default()))
    }
}

impl<T: Value, const IS_WRITER: bool> Queue<T, IS_WRITER> {
    is_empty! {
        /// Returns true if the local replica has no jobs other than dead letters.
        len / try_len == 0
    }

    reads! {
        /// Counts the jobs and workers in the local replica, which may be stale.
        fn stats / try_stats(&self) -> QueueStats {
            let now = self.0.member().wall_time();
            self.0.view(|jobs| QueueStats::new(&jobs.queue, now))
        }

        /// Returns the number of unconfirmed jobs in the local replica, without dead letters.
        fn len / try_len(&self) -> usize {
            let counts = self.0.view(|jobs| jobs.queue.counts())?;
            Ok((counts.ready + counts.delayed + counts.blocked + counts.running) as usize)
        }

        /// Returns the jobs that were rejected or have used up their deliveries, by ascending id. They
        /// stay until they are [revived](Queue::revive) or [removed](Queue::remove).
        fn dead_letters / try_dead_letters(&self) -> Vec<DeadLetter<T>> {
            Ok(self.0.entries()?.map(|(_, dead)| DeadLetter::new(&dead)).collect())
        }
    }

    /// Watches the dead letters, as [`Map::changes`](crate::Map::changes) watches entries.
    ///
    /// A job that dies is [`Inserted`](crate::Change::Inserted), whatever the cause, also if it has only
    /// lost its workers. One that is revived or removed is [`Removed`](crate::Change::Removed). A
    /// [`Reset`](crate::Change::Reset) has all dead letters.
    ///
    /// # Examples
    /// The watch begins before the read, so this reports every dead letter at least once:
    ///
    /// ```
    /// # use mosaik::{collections::{Change, DeadLetter, Queue}, futures::StreamExt};
    /// # async fn example(mails: Queue<String>) -> Result<(), Box<dyn std::error::Error>> {
    /// let report = |letter: DeadLetter<String>| eprintln!("job {}: {}", letter.id, letter.cause);
    /// mails.sync().await?;
    /// let mut changes = mails.dead_letter_changes();
    /// mails.dead_letters().into_iter().for_each(report);
    /// while let Some(change) = changes.next().await {
    ///     match change {
    ///         Change::Inserted { value, .. } => report(value),
    ///         Change::Reset { entries, .. } => entries.into_iter().for_each(|(_, it)| report(it)),
    ///         _ => {}
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn dead_letter_changes(&self) -> Changes<JobId, DeadLetter<T>> {
        watch(self.0.clone(), None)
    }

    /// Like [`dead_letter_changes`](Self::dead_letter_changes), from after `version`. See
    /// [`Map::changes_since`](crate::Map::changes_since).
    pub fn dead_letter_changes_since(
        &self,
        version: impl Into<Version>,
    ) -> Changes<JobId, DeadLetter<T>> {
        watch(self.0.clone(), Some(version.into()))
    }
}

impl<T: Value, const IS_WRITER: bool> FeedSince<JobId, DeadLetter<T>> for Queue<T, IS_WRITER> {
    fn feed(&self, _: KeySelection, since: Version, ticks: Ticks) -> Feed<JobId, DeadLetter<T>> {
        // All dead letters have the empty key. The empty prefix would wake the feed for every job.
        typed_feed(self.0.clone(), KeySelection::Key(Blob::new()), since, ticks)
    }
}

impl<T: Value> Queue<T, true> {
    /// Sets the size beyond which this handle's pushes fail with [`Error::Full`]. The default is
    /// 256 MiB. It applies to [`QueueStats::bytes`], which includes dead letters.
    ///
    /// So that full queues can drain, a transaction that confirms a job of any queue in the store may
    /// fill this one to twice this size. If it pushes no more than it confirms, it is also accepted
    /// if the job is from this queue, or from one that is beyond its limit and at least as full. That
    /// is measured against the limit of the handle that has created the [worker](Self::worker).
    #[must_use]
    pub const fn with_max_bytes(mut self, bytes: u64) -> Self {
        self.1.max_bytes = bytes;
        self
    }

    /// Sets how often a job that this handle pushes is retried before it becomes a dead letter. The
    /// default is 19, which makes 20 deliveries.
    #[must_use]
    pub const fn with_retries(mut self, retries: u32) -> Self {
        self.1.retries.deliveries = retries.saturating_add(1);
        self
    }

    /// Sets the delays between the retries of a job that this handle pushes. The first retry is
    /// immediate, the second waits `first`, and each later one twice as long, up to `longest`. The
    /// defaults are 1 second and 5 minutes.
    #[must_use]
    pub fn with_backoff(mut self, first: Duration, longest: Duration) -> Self {
        self.1.retries.backoff_ms = millis(first).try_into().unwrap_or(u32::MAX);
        self.1.retries.backoff_ms_max = millis(longest).try_into().unwrap_or(u32::MAX);
        self
    }

    /// Sets for how long the queue remembers the [`once`](NewJob::once) keys that this handle
    /// pushes. The default is 10 minutes. It counts from the push. A key lasts at least as long
    /// as its job's delay.
    #[must_use]
    pub const fn with_dedup_window(mut self, window: Duration) -> Self {
        self.1.dedup_window = window;
        self
    }

    /// Adds a job, and returns its id. Pass a [`NewJob`] to set a delay or a key.
    ///
    /// Resolves once the write is committed and applied on this node. Dropping the future
    /// [may give the write up](crate::WriteFuture#cancel-safety).
    ///
    /// # Errors
    /// [`Error::Full`] if the job does not fit, or another [`Error`] if the write fails. The error
    /// contains the job. After [`Error::Unknown`], a retry is safe if it has a
    /// [`once`](NewJob::once) key.
    pub fn push(&self, job: impl Into<NewJob<T>>) -> WriteFuture<NewJob<T>, JobId> {
        let job = job.into();
        let command = self.push_command(std::slice::from_ref(&job));
        call(&self.0, job, command, |ids| ids.first().copied())
    }

    /// Adds all these jobs or none, and returns their ids. Together they must fit in one command.
    ///
    /// # Errors
    /// As [`push`](Self::push).
    pub fn push_many(
        &self,
        jobs: impl IntoIterator<Item = impl Into<NewJob<T>>>,
    ) -> WriteFuture<Vec<NewJob<T>>, Vec<JobId>> {
        let jobs: Vec<_> = jobs.into_iter().map(Into::into).collect();
        let command = self.push_command(&jobs);
        call(&self.0, jobs, command, Some)
    }

    /// Creates a worker that holds up to `slots` jobs at once, at least 1 and at most 1,024. It
    /// joins the queue at its first [`next`](Worker::next).
    ///
    /// From now on, all members refuse data that this node has no memory for, unless its memory limit
    /// is lower than the voters'.
    pub fn worker(&self, slots: usize) -> Worker<T> {
        self.0.member().announce_worker();
        Worker::new(&self.0, slots.try_into().unwrap_or(u32::MAX), self.1.max_bytes)
    }

    /// Pushes a dead letter again, with all its retries. Returns its new id, or `None` if there is
    /// no dead letter with this id.
    ///
    /// # Errors
    /// [`Error`] if the write fails, for example for lack of a quorum.
    pub fn revive(&self, id: JobId) -> WriteFuture<JobId, Option<JobId>> {
        let command = Command::Revive { ids: vec![id], now: self.0.member().wall_time() };
        call(&self.0, id, Ok(command), |ids| Some(ids.first().copied()))
    }

    /// Removes a job in any state, and returns true if it existed. A worker that has the job gets
    /// [`Error::JobLost`] when it confirms.
    ///
    /// # Errors
    /// [`Error`] if the write fails, for example for lack of a quorum.
    pub fn remove(&self, id: JobId) -> WriteFuture<JobId, bool> {
        call(&self.0, id, Ok(Command::Remove(vec![id])), |ids| Some(!ids.is_empty()))
    }

    pub(crate) fn push_command(&self, jobs: &[NewJob<T>]) -> Result<Command, EncodeError> {
        let now = self.0.member().wall_time();
        let jobs = jobs.iter().map(|job| self.encode(job, now)).collect::<Result<Vec<_>, _>>()?;
        // Only a gated queue remembers a job's key for a replacement or a successor (QUE-29).
        if jobs.iter().any(|job| job.once.is_some()) {
            self.pass_gate();
        }
        Ok(Command::Push { jobs, max_bytes: self.1.max_bytes })
    }

    /// QUE-32: queues the gate ahead of a command that depends on it, and does not pass it by itself.
    fn pass_gate(&self) {
        if !self.0.read(|jobs| jobs.queue.is_gated()) {
            self.0.write_in_background(&Command::EnableSessions);
        }
    }

    fn encode(&self, job: &NewJob<T>, now: UnixMillis) -> Result<queue::NewJob, EncodeError> {
        let mut job = job.encode(self.1.retries, self.1.dedup_window, now)?;
        // Otherwise a repeated push would add a second job while the first still waits.
        if let Some((_, window_ms)) = job.once.as_mut() {
            *window_ms = job.delay_ms.max(*window_ms);
        }
        Ok(job)
    }

    /// Like [`Job::is_last_attempt`], for a client that has no worker. Returns `None` if the receipt
    /// is not valid in the local replica, which may be behind.
    #[doc(hidden)]
    #[must_use]
    pub fn is_last_attempt(&self, receipt: Receipt) -> Option<bool> {
        self.0.read(|jobs| jobs.queue.is_last_delivery(receipt))
    }

    /// Sends a command of a client that has no worker.
    #[doc(hidden)]
    pub fn execute(&self, command: Command) -> WriteFuture<(), (Version, Answer)> {
        if matches!(command, Command::Take { .. }) {
            self.0.member().announce_worker();
            self.pass_gate();
        }
        self.0.call((), Ok(command), |version, answer, ()| match answer {
            Answer::Refused(why) => Err(Error::of_refusal(why, ())),
            answer => Ok((version, answer)),
        })
    }
}

impl<T: Value> Transactional for Queue<T, true> {
    type Step = NewJob<T>;

    fn step(&self, job: NewJob<T>) -> Encoded {
        encoded(&self.0, self.push_command(&[job]))
    }
}

/// Sends a command, and converts the ids in its response with `result`.
fn call<T: Value, I: Send + Sync + 'static, R: 'static>(
    handle: &Handle<Jobs<T>>,
    input: I,
    command: Result<Command, EncodeError>,
    result: fn(Vec<JobId>) -> Option<R>,
) -> WriteFuture<I, R> {
    handle.call(input, command, move |version, answer, input| {
        let ids = match answer {
            Answer::Refused(why) => return Err(Error::of_refusal(why, input)),
            Answer::Ids(ids) => ids,
            _ => Vec::new(),
        };
        result(ids).ok_or(Error::Unheard(Some(version)))
    })
}

/// Rounds up, so that no delay or deadline ends early.
pub(crate) fn millis(time: Duration) -> u64 {
    time.as_nanos().div_ceil(1_000_000).try_into().unwrap_or(u64::MAX)
}
