//! The commands of a [`Queue`](super::Queue) and their responses.
//!
//! A store skips a command that it cannot decode. A new variant or field therefore needs an ability
//! of its own, or replicas diverge (QUE-22).

use alloc::vec::Vec;
use core::{fmt, num::NonZeroU8};

use serde::{Deserialize, Serialize};

use crate::{
    collections::{Blob, Session},
    groups::Index,
    time::UnixMillis,
};

/// A command for a [`Queue`](super::Queue).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Command {
    /// Creates the queue in a store, with a name for reports.
    Open(Blob),
    /// Adds jobs, and responds with their ids.
    Push {
        /// The jobs, in order.
        jobs: Vec<NewJob>,
        /// The size that the queue may have afterwards.
        max_bytes: u64,
    },
    /// Registers a worker, or resumes one that has missed a deadline.
    Join {
        /// The id that the worker has chosen.
        worker: WorkerId,
        /// The process with which the worker ends.
        session: Session,
        /// How many jobs it holds at once, from 1 to [`SLOTS`](super::SLOTS).
        slots: u32,
        /// The deadline of each delivery, counted from the assignment.
        timeout_ms: Option<u64>,
    },
    /// Takes back the jobs that a worker has not started. The worker ends with its last job.
    Leave {
        /// The worker.
        worker: WorkerId,
        /// The token of the last delivery that it has started, or zero.
        started: u64,
    },
    /// Assigns ready jobs to a client that has no session, and responds with them.
    Take {
        /// The most jobs to assign.
        count: u32,
        /// The deadline of each delivery.
        timeout_ms: u64,
    },
    /// Removes a job that was processed.
    Confirm(Receipt),
    /// Does nothing, but is refused if the receipt is invalid.
    Check(Receipt),
    /// Ends a delivery without success.
    Release {
        /// The delivery.
        receipt: Receipt,
        /// The reason. [`Failure::Rejected`] makes the job a dead letter at once.
        cause: Failure,
        /// The time until the retry, instead of the job's backoff.
        delay_ms: Option<u64>,
    },
    /// Restarts the deadline of a delivery, if it has one.
    Extend {
        /// The delivery.
        receipt: Receipt,
        /// The new timeout, unless the current one is longer.
        time_ms: u64,
    },
    /// Pushes dead letters again, and responds with their new ids.
    Revive {
        /// The dead letters. Other ids are ignored.
        ids: Vec<JobId>,
        /// The sender's time, which is only used for reports.
        now: UnixMillis,
    },
    /// Removes jobs in any state, and responds with the ids that existed.
    Remove(Vec<JobId>),
    /// Ends leases, as [`table::Command::End`](crate::collections::table::Command::End) does.
    Expire(Vec<(Blob, Index)>),
    /// Only passes the gate, as each of the following commands does too (QUE-23).
    EnableSessions,
    /// Like [`Join`](Self::Join), for a worker that sends [`Start`](Self::Start) and
    /// [`Decline`](Self::Decline).
    JoinWith {
        /// The id that the worker has chosen.
        worker: WorkerId,
        /// The process with which the worker ends.
        session: Session,
        /// How many jobs it holds at once.
        slots: u32,
        /// The deadline of each delivery, counted from the assignment.
        timeout_ms: Option<u64>,
        /// A job that loses this worker is a dead letter if it has then lost this many.
        max_crashes: NonZeroU8,
    },
    /// Counts a delivery that counts only once it has started.
    Start(Receipt),
    /// Undoes a delivery that its worker cannot decode, and leaves the job to other workers.
    Decline(Receipt),
    /// Undoes a delivery, and delays the job.
    Postpone {
        /// The delivery.
        receipt: Receipt,
        /// The time until the next delivery.
        delay_ms: u64,
    },
    /// Stops or resumes the assignment of jobs.
    SetPaused(bool),
    /// Adds a job in place of the one with its deduplication key, and responds with its id.
    Replace {
        /// The new job.
        job: NewJob,
        /// The size that the queue may have afterwards.
        max_bytes: u64,
    },
}

impl Command {
    /// Returns the delivery that the command is about, if any.
    #[must_use]
    pub const fn receipt(&self) -> Option<Receipt> {
        match self {
            Self::Confirm(receipt)
            | Self::Check(receipt)
            | Self::Release { receipt, .. }
            | Self::Extend { receipt, .. }
            | Self::Start(receipt)
            | Self::Decline(receipt)
            | Self::Postpone { receipt, .. } => Some(*receipt),
            _ => None,
        }
    }

    /// Returns true if the command switches a queue to the session rules (QUE-23).
    #[must_use]
    pub const fn is_gated(&self) -> bool {
        matches!(
            self,
            Self::EnableSessions
                | Self::JoinWith { .. }
                | Self::Start(_)
                | Self::Decline(_)
                | Self::Postpone { .. }
                | Self::SetPaused(_)
                | Self::Replace { .. }
        )
    }
}

/// The response to a [`Command`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Answer {
    /// The command was applied.
    Done,
    /// The jobs that were pushed, revived or removed.
    Ids(Vec<JobId>),
    /// The jobs that were taken.
    Taken(Vec<Delivery>),
    /// The command was not applied.
    Refused(Refusal),
}

/// The reason why a write is not applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Refusal {
    /// The queue would exceed the sender's limit.
    Full,
    /// The job was delivered again or removed.
    JobLost,
    /// A counter of the same transaction would overflow.
    Overflow,
    /// A condition of the transaction is [undecided](crate::collections::Exchanged::Undecided).
    Undecided,
}

/// The id of a job. Each job has a higher id than all earlier jobs of its queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct JobId(pub u64);

impl fmt::Display for JobId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The id of a worker, a random number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct WorkerId(pub u64);

/// A job to push.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NewJob {
    /// The encoded job.
    pub payload: Blob,
    /// The time before the first delivery.
    pub delay_ms: u64,
    /// Jobs with the same key are delivered one at a time.
    pub order_key: Option<Blob>,
    /// A deduplication key, and for how many milliseconds it is remembered.
    pub once: Option<(Blob, u64)>,
    /// The retry policy.
    pub retries: Retries,
    /// The producer's time, which is only used for reports.
    pub pushed: UnixMillis,
}

impl NewJob {
    /// Creates a job without a delay or keys.
    #[must_use]
    pub const fn new(payload: Blob, retries: Retries, pushed: UnixMillis) -> Self {
        Self { payload, delay_ms: 0, order_key: None, once: None, retries, pushed }
    }
}

/// The retry policy of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Retries {
    /// The number of failed deliveries after which the job is a dead letter.
    pub deliveries: u32,
    /// The delay after the second failure. It doubles with each further one.
    pub backoff_ms: u32,
    /// The longest delay.
    pub backoff_ms_max: u32,
}

impl Retries {
    /// Returns the delay after this many failed deliveries.
    pub(super) fn delay_ms(self, failed: u32) -> u64 {
        let Some(doublings) = failed.checked_sub(2) else { return 0 };
        (u64::from(self.backoff_ms) << doublings.min(32)).min(self.backoff_ms_max.into())
    }
}

/// 20 deliveries over about an hour.
impl Default for Retries {
    fn default() -> Self {
        Self { deliveries: 20, backoff_ms: 1_000, backoff_ms_max: 300_000 }
    }
}

/// Identifies one delivery of a job. It is valid until the job is delivered again or removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Receipt {
    /// The job.
    pub id: JobId,
    /// A number that is higher than those of all earlier deliveries in the queue.
    pub token: u64,
}

/// A job as a worker receives it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Delivery {
    /// The receipt with which the job is confirmed.
    pub receipt: Receipt,
    /// The number of deliveries, this one included.
    pub deliveries: u32,
    /// The encoded job.
    pub payload: Blob,
}

/// The reason why a delivery failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Failure {
    /// The worker dropped the job.
    Dropped,
    /// The worker asked for a retry.
    Retried,
    /// The worker missed the deadline.
    Deadline,
    /// The worker's process ended or became unreachable.
    WorkerLost,
    /// The worker could not decode the job.
    Undecodable,
    /// The worker rejected the job, with this text.
    Rejected(Blob),
}
