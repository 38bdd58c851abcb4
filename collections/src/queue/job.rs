//! A job that a worker has received.

use std::{fmt, ops::Deref, sync::Arc, time::Duration};

use mosaik_proto::{
    collections::queue::{Command, Failure, JobId, Receipt},
    limits,
};

use super::{call, millis};
use crate::{
    Error, StoreTransaction, Value,
    content::{local_workers::LocalWorkers, queue::Jobs},
    handle::Handle,
    store_transaction::encoded,
    write::WriteFuture,
};

/// One delivery of a job from a [`Queue`](super::Queue). It dereferences to the job's value.
///
/// End it with [`confirm`](Self::confirm), a [`confirming`](StoreTransaction::confirming)
/// transaction, [`retry_after`](Self::retry_after) or [`reject`](Self::reject). If it is dropped
/// instead, or such a write fails, the job is retried after its
/// [backoff](super::Queue::with_backoff).
///
/// Each of these writes resolves once it is committed and applied on this node. Dropping its future
/// does not cancel it.
#[must_use = "a job that is dropped without `confirm()` is delivered again"]
pub struct Job<T: Value> {
    value: T,
    deliveries: u32,
    claim: Claim<T>,
}

impl<T: Value> Job<T> {
    pub(super) const fn new(value: T, deliveries: u32, claim: Claim<T>) -> Self {
        Self { value, deliveries, claim }
    }

    /// Returns the id that the push returned. It is the same in all deliveries.
    #[must_use]
    pub const fn id(&self) -> JobId {
        self.claim.receipt.id
    }

    /// Returns how often the job was delivered, this time included.
    #[must_use]
    pub const fn deliveries(&self) -> u32 {
        self.deliveries
    }

    /// Returns a fencing token for effects outside the store. It is higher than those of all earlier
    /// deliveries in the queue, so a system that remembers it can refuse a worker that was replaced.
    #[must_use]
    pub const fn token(&self) -> u64 {
        self.claim.receipt.token
    }

    /// Removes the job from the queue, because it was processed.
    ///
    /// # Errors
    /// [`Error::JobLost`] if the job was delivered again or removed, or another [`Error`] if the
    /// write fails.
    pub fn confirm(self) -> WriteFuture<JobId> {
        let command = Command::Confirm(self.claim.receipt);
        self.claim.finish(command)
    }

    /// Returns the job, to be delivered again after at least `delay`. This counts as a failed
    /// delivery, so the last one makes the job a dead letter.
    ///
    /// # Errors
    /// [`Error::JobLost`] if the delivery has ended, or another [`Error`] if the write fails.
    pub fn retry_after(self, delay: Duration) -> WriteFuture<JobId> {
        let command = self.claim.release(Failure::Retried, Some(millis(delay)));
        self.claim.finish(command)
    }

    /// Makes the job a dead letter at once. The first 1,024 bytes of `reason` are kept with it.
    ///
    /// # Errors
    /// As [`confirm`](Self::confirm).
    pub fn reject(self, reason: impl fmt::Display) -> WriteFuture<JobId> {
        let reason = reason.to_string();
        let reason = &reason.as_bytes()[..reason.len().min(limits::QUEUE_REASON_BYTES)];
        let command = self.claim.release(Failure::Rejected(reason.into()), None);
        self.claim.finish(command)
    }

    /// Moves the deadline to at least `time` from now. Call it regularly during a long job. If the
    /// worker has no [timeout](super::Worker::with_ack_timeout), it only checks that the job is held.
    ///
    /// # Errors
    /// [`Error::JobLost`] if the delivery has ended, or another [`Error`] if the write fails.
    pub fn extend_deadline(&self, time: Duration) -> WriteFuture<JobId> {
        self.claim.send(Command::Extend { receipt: self.claim.receipt, time_ms: millis(time) })
    }
}

impl<T: Value> Deref for Job<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T: Value + fmt::Debug> fmt::Debug for Job<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Job")
            .field("id", &self.id())
            .field("deliveries", &self.deliveries)
            .field("value", &self.value)
            .finish_non_exhaustive()
    }
}

impl StoreTransaction {
    /// Confirms a job of a queue in this store if all conditions hold, so that the transaction's
    /// effects happen exactly once. If a condition does not hold, the worker keeps the job.
    ///
    /// If the job was delivered again or removed, the transaction fails with [`Error::JobLost`] and
    /// changes nothing. So it is safe to retry after [`Error::Unknown`]: `JobLost` then means that
    /// the first attempt has succeeded, or that another delivery takes over.
    ///
    /// # Examples
    /// ```
    /// # async fn example(shop: mosaik::collections::Store) -> Result<(), Box<dyn std::error::Error>> {
    /// let (payments, revenue) = (shop.queue::<i64>("payments").await?, shop.counter("revenue"));
    /// let mut worker = payments.worker(1);
    /// while let Some(job) = worker.next().await {
    ///     shop.transact().then(&revenue, *job).confirming(&job).await?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn confirming<T: Value>(self, job: &Job<T>) -> Self {
        let receipt = job.claim.valid_receipt();
        let step = |command| encoded(&job.claim.handle, Ok(command));
        self.in_branches(step(Command::Confirm(receipt)), step(Command::Check(receipt)))
    }
}

/// The right to end a delivery. Dropping it returns the job, unless the delivery has ended.
pub(super) struct Claim<T: Value> {
    handle: Arc<Handle<Jobs<T>>>,
    local: Arc<LocalWorkers>,
    receipt: Receipt,
    /// The reason to give when the claim is dropped. `None` if the delivery is known to have ended.
    on_drop: Option<Failure>,
}

impl<T: Value> Claim<T> {
    pub(super) const fn new(
        handle: Arc<Handle<Jobs<T>>>,
        local: Arc<LocalWorkers>,
        receipt: Receipt,
    ) -> Self {
        Self { handle, local, receipt, on_drop: Some(Failure::Dropped) }
    }

    pub(super) fn abandon(mut self, cause: Failure) {
        self.on_drop = Some(cause);
    }

    const fn release(&self, cause: Failure, delay_ms: Option<u64>) -> Command {
        Command::Release { receipt: self.receipt, cause, delay_ms }
    }

    /// Returns false if the replica was discarded. Another history may use the same receipt.
    fn is_current(&self) -> bool {
        self.handle.read(|jobs| Arc::ptr_eq(&jobs.local, &self.local))
    }

    /// Returns the receipt, or one that the queue refuses if it is from a discarded replica.
    fn valid_receipt(&self) -> Receipt {
        let mut receipt = self.receipt;
        if !self.is_current() {
            receipt.token = 0;
        }
        receipt
    }

    fn send(&self, command: Command) -> WriteFuture<JobId> {
        let id = self.receipt.id;
        if !self.is_current() && !self.handle.when().is_deleted() {
            return self.handle.refuse(Error::JobLost(id));
        }
        call(&self.handle, id, Ok(command), |version, _| Some(version))
    }

    /// Sends the command that ends the delivery. If it fails, the claim's drop returns the job.
    fn finish(mut self, command: Command) -> WriteFuture<JobId> {
        let sent = self.send(command);
        Box::pin(async move {
            let version = sent.await?;
            self.disarm();
            Ok(version)
        })
    }

    fn disarm(&mut self) {
        self.on_drop = None;
    }
}

impl<T: Value> Drop for Claim<T> {
    fn drop(&mut self) {
        let Some(cause) = self.on_drop.take() else { return };
        let is_held = self.handle.read(|jobs| {
            Arc::ptr_eq(&jobs.local, &self.local) && jobs.queue.is_running(self.receipt)
        });
        if is_held {
            let release = self.release(cause, None);
            self.local.release(&release);
            self.handle.write_in_background(&release);
        }
    }
}
