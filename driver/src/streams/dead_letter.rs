//! Dead letters: jobs that a producer has stopped redelivering.

use std::{fmt, marker::PhantomData};

use mosaik_proto::streams::{DeadJob, DeadLetterReason, item};

use crate::datum::Datum;

/// A job that reached the [delivery limit](super::producer::Builder::with_max_deliveries), or that no connected worker can
/// decode. It is not delivered again.
pub struct DeadLetter<D> {
    job: DeadJob,
    datum: PhantomData<fn() -> D>,
}

impl<D: Datum> DeadLetter<D> {
    pub(super) const fn new(job: DeadJob) -> Self {
        Self { job, datum: PhantomData }
    }

    /// Decodes the item.
    ///
    /// # Errors
    /// If the type cannot read its own encoding; [`bytes`](Self::bytes) still has the data.
    pub fn item(&self) -> Result<D, D::DecodeError> {
        D::decode(self.bytes())
    }
}

impl<D> DeadLetter<D> {
    /// The encoded item.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        let (start, _) =
            item::locate(&self.job.data, 0).expect("the core stores only complete items");
        &self.job.data[start..]
    }

    /// The number of the item, as [`Job::sender`](super::worker::Job::sender) showed it to workers.
    #[must_use]
    pub const fn number(&self) -> u64 {
        self.job.number
    }

    /// The number of times that a worker may have started the job.
    #[must_use]
    pub const fn deliveries(&self) -> u32 {
        self.job.deliveries
    }

    /// Returns the reason why the last delivery failed.
    #[must_use]
    pub const fn reason(&self) -> DeadLetterReason {
        self.job.reason
    }

    /// Returns the name of the consumer group. Other groups receive the item independently.
    #[must_use]
    pub fn workers(&self) -> &str {
        &self.job.workers
    }
}

impl<D> fmt::Debug for DeadLetter<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DeadLetter")
            .field("workers", &self.workers())
            .field("number", &self.number())
            .field("deliveries", &self.deliveries())
            .field("reason", &self.reason())
            .finish_non_exhaustive()
    }
}
