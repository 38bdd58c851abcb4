//! Types for tracking jobs and dead letters.

use alloc::sync::Arc;
use core::{fmt, time::Duration};

use bytes::Bytes;

use crate::ids::{ProducerId, SubscriptionId};

/// One delivery of one job to a worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Claim {
    /// The subscription through which the job came.
    pub subscription: SubscriptionId,
    /// The producer's incarnation.
    pub incarnation: u64,
    /// The sequence number of the job within the incarnation.
    pub number: u64,
    /// The delivery count, this delivery included.
    pub deliveries: u32,
}

/// An update from the host about an unacknowledged job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum JobUpdate {
    /// The application is ready for a redelivered job that needs [permission to
    /// start](super::Jobs::gated). Answered with [`JobStatus::Granted`] or [`JobStatus::Revoked`],
    /// unless the subscription ends first (STR-36).
    Start,
    /// The application has not seen the job and will not. The delivery does not count (STR-35).
    Release,
    /// Starts the acknowledgement deadline, or extends it to at least this long from now (STR-38).
    Deadline(Duration),
}

/// A status change of an unacknowledged job, reported to the host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum JobStatus {
    /// The job may be passed to the application.
    Granted,
    /// The delivery has ended, so the host must drop the job.
    Revoked,
    /// The acknowledgement deadline passed, and the job was returned to the producer.
    TimedOut,
}

/// A job that the producer dead-lettered (STR-39).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeadJob {
    /// The producer of the job.
    pub producer: ProducerId,
    /// The name of the consumer group that failed to process the job.
    pub workers: Arc<str>,
    /// The sequence number of the job.
    pub number: u64,
    /// The number of deliveries.
    pub deliveries: u32,
    /// How the last delivery ended.
    pub reason: DeadLetterReason,
    /// The item, with its length in front.
    pub data: Bytes,
}

/// How the last delivery of a dead letter ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DeadLetterReason {
    /// The worker dropped the job without confirming it, or missed the acknowledgement deadline.
    NotConfirmed,
    /// The worker's process or link was lost while it had the job.
    WorkerLost,
    /// No connected worker can decode the job.
    Undecodable,
}

impl fmt::Display for DeadLetterReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NotConfirmed => "the worker did not confirm the job",
            Self::WorkerLost => "the worker disconnected while it held the job",
            Self::Undecodable => "no connected worker can decode the job",
        })
    }
}
