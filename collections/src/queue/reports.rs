//! What the reads of a job queue return.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use mosaik_proto::{
    PeerId,
    collections::queue::{Counts, Dead, Failure, JobId, JobState, Listed, Queue},
    time::UnixMillis,
};

use crate::{Undecodable, Value, undecodable::Entry};

/// The numbers of jobs and workers of a [`Queue`](super::Queue).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueStats {
    /// Jobs that wait only for a free worker.
    pub ready: u64,
    /// Jobs that wait for the end of a delay or a backoff.
    pub delayed: u64,
    /// Jobs that wait for an earlier job with their order key.
    pub blocked: u64,
    /// Jobs that are assigned to a worker.
    pub running: u64,
    /// Dead letters.
    pub dead: u64,
    /// The size of all jobs and dead letters: their encodings, their order keys and 192 bytes each.
    pub bytes: u64,
    /// The workers that have joined, on all nodes.
    pub workers: u64,
    /// How long ago the oldest unconfirmed job was first due, without dead letters. This compares the
    /// wall clocks of two hosts.
    pub oldest: Option<Duration>,
}

impl QueueStats {
    pub(super) fn new(queue: &Queue, now: UnixMillis) -> Self {
        let Counts { ready, delayed, blocked, running, dead, bytes, oldest, .. } = queue.counts();
        let age = oldest.and_then(|due| now.0.checked_sub(due.0));
        // The producer's clock may be ahead of this one.
        let oldest = age.or_else(|| (ready + running > 0).then_some(0)).map(Duration::from_millis);
        let workers = queue.worker_count();
        Self { ready, delayed, blocked, running, dead, bytes, workers, oldest }
    }
}

/// One job of a [listing](super::Queue::jobs).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobInfo<T> {
    /// The id with which the job can be removed.
    pub id: JobId,
    /// The job, or its bytes if this program cannot decode it.
    pub job: Result<T, Undecodable>,
    /// Its state.
    pub state: JobState,
    /// The deliveries that count, including a running one.
    pub deliveries: u32,
    /// The number of workers that were lost while they had it.
    pub crashes: u8,
    /// When it was first due, by its producer's clock.
    pub due: SystemTime,
    /// The node of the worker that has it.
    pub node: Option<PeerId>,
    /// Why it is a dead letter, or [`JobFailure::Undecodable`] if it waits for a worker that can
    /// decode it.
    pub cause: Option<JobFailure>,
}

impl<T: Value> JobInfo<T> {
    pub(super) fn new(listed: &Listed) -> Self {
        Self {
            id: listed.last.receipt.id,
            job: Entry::of(&listed.last.payload).value(),
            state: listed.state,
            deliveries: listed.last.deliveries,
            crashes: listed.crashes,
            // The clock of some systems cannot hold a delay of millennia.
            due: UNIX_EPOCH.checked_add(Duration::from_millis(listed.due.0)).unwrap_or(UNIX_EPOCH),
            node: listed.node,
            cause: listed.cause.as_ref().map(JobFailure::of),
        }
    }
}

/// A job that was rejected or has used up its deliveries.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeadLetter<T> {
    /// The id with which the job can be revived or removed.
    pub id: JobId,
    /// The job, or its bytes if this program cannot decode it.
    pub job: Result<T, Undecodable>,
    /// How often it was delivered.
    pub deliveries: u32,
    /// Why the last delivery failed.
    pub cause: JobFailure,
}

impl<T: Value> DeadLetter<T> {
    pub(crate) fn new((last, cause): &Dead) -> Self {
        let cause = JobFailure::of(cause);
        let job = Entry::of(&last.payload).value();
        Self { id: last.receipt.id, job, deliveries: last.deliveries, cause }
    }
}

/// The reason why the delivery of a job failed.
#[derive(Clone, Debug, PartialEq, Eq, derive_more::Display)]
#[non_exhaustive]
pub enum JobFailure {
    /// The [`Job`](super::Job) was dropped without being confirmed.
    #[display("the worker dropped the job")]
    Dropped,
    /// The worker called [`retry_after`](super::Job::retry_after).
    #[display("the worker asked for a retry")]
    Retried,
    /// The worker missed its [deadline](super::Worker::with_ack_timeout).
    #[display("the worker missed the deadline")]
    Deadline,
    /// The worker's process ended or became unreachable.
    #[display("the worker stopped or became unreachable")]
    WorkerLost,
    /// The worker could not decode the job.
    #[display("the worker could not decode the job")]
    Undecodable,
    /// The worker gave this reason to [`reject`](super::Job::reject), or to a transaction that
    /// [failed](crate::StoreTransaction::failing) the last attempt.
    #[display("the worker rejected the job: {_0}")]
    Rejected(String),
}

impl JobFailure {
    pub(crate) fn of(cause: &Failure) -> Self {
        match cause {
            Failure::Retried => Self::Retried,
            Failure::Deadline => Self::Deadline,
            Failure::WorkerLost => Self::WorkerLost,
            Failure::Undecodable => Self::Undecodable,
            Failure::Rejected(why) => Self::Rejected(String::from_utf8_lossy(why).into()),
            _ => Self::Dropped,
        }
    }
}
