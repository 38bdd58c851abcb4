//! A job that a worker has received.

use std::{fmt, sync::Arc, time::Duration};

use futures_util::{FutureExt, future::select};
use mosaik_driver::internal::{SessionHold, WriteScope};
use mosaik_proto::{
    collections::queue::{Answer, Command, Failure, JobId, Receipt},
    internal::logged_ms,
    limits,
};

use super::{Queue, millis};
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
/// or [`failing`](StoreTransaction::failing) transaction, [`retry_after`](Self::retry_after) or
/// [`reject`](Self::reject). If it is dropped instead, or such a write fails, the job is retried after
/// its [backoff](super::Queue::with_backoff).
///
/// Each of these writes resolves once it is committed and applied on this node. Dropping its future
/// does not cancel it.
#[must_use = "a job that is dropped without `confirm()` is delivered again"]
#[derive(derive_more::Deref)]
pub struct Job<T: Value> {
    #[deref]
    value: T,
    deliveries: u32,
    is_last_attempt: bool,
    /// The size limit of the handle that has created the worker.
    max_bytes: u64,
    claim: Claim<T>,
    /// Lets the confirmation report the failed writes that may be effects of the job.
    scope: WriteScope,
}

impl<T: Value> Job<T> {
    pub(super) fn new(
        value: T,
        deliveries: u32,
        max_bytes: u64,
        mut claim: Claim<T>,
        scope: WriteScope,
    ) -> Self {
        claim.scope = Some(scope.share());
        let is_last = claim.handle.read(|jobs| jobs.queue.is_last_delivery(claim.receipt));
        Self { value, deliveries, is_last_attempt: is_last == Some(true), max_bytes, claim, scope }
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

    /// Returns true if the job has no [retries](super::Queue::with_retries) left, so that a failure of
    /// this delivery makes it a dead letter.
    ///
    /// A job can also die on an earlier attempt, by [losing workers](super::Worker::with_max_crashes).
    /// Only a [watch](super::Queue::dead_letter_changes) sees every dead letter.
    #[must_use]
    pub const fn is_last_attempt(&self) -> bool {
        self.is_last_attempt
    }

    /// Returns a fencing token for effects outside the store. It is higher than those of all earlier
    /// deliveries in the queue, so a system that remembers it can refuse a worker that was replaced.
    #[must_use]
    pub const fn token(&self) -> u64 {
        self.claim.receipt.token
    }

    /// Returns true if the work on this job should stop. That is so if
    ///
    /// - the delivery has ended: the job was removed or went to another worker;
    /// - its [deadline](super::Worker::with_ack_timeout) has passed, by this node's clock;
    /// - no quorum has confirmed the worker for 250 ms less than its
    ///   [session timeout](super::Worker::with_session_timeout), so that it may go to another;
    /// - or the node has stopped, or the time of its shutdown or retirement is used up.
    ///
    /// The call returns nothing to the queue. After an outage the job may still be this worker's, and
    /// can be confirmed.
    #[must_use]
    pub fn is_lost(&self) -> bool {
        self.claim.is_lost()
    }

    /// Resolves within 250 ms after [`is_lost`](Self::is_lost) has become true. Cancel safe.
    ///
    /// # Examples
    /// ```
    /// # async fn export(_: &str) {}
    /// # async fn example(job: mosaik::collections::Job<String>) -> Result<(), Box<dyn std::error::Error>> {
    /// tokio::select! {
    ///     () = export(&job) => { job.confirm().await?; }
    ///     () = job.lost() => eprintln!("gave up job {}", job.id()),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub async fn lost(&self) {
        self.claim.handle.member().budget().proceed_if_stopping().await;
        loop {
            let event = select(self.claim.hold.tick(), self.claim.handle.group_when().closed());
            if self.is_lost() {
                return;
            }
            event.await;
        }
    }

    /// Removes the job from the queue, because it was processed.
    ///
    /// If that fails for lack of a quorum, the node repeats it in the background, so that the job does
    /// not run again. It does not if other writes of this node were pending, which may be the job's
    /// effects.
    ///
    /// It is not sent, and fails with [`Error::Unknown`], if a write to the store
    /// [was dropped and failed](mosaik_driver::groups::Group#write-order)
    /// while the job ran. If another task made that write, the job runs again after a backoff, and this
    /// delivery does not count.
    ///
    /// # Errors
    /// [`Error::JobLost`] if the job was delivered again or removed, or another [`Error`] if the
    /// write fails.
    pub fn confirm(self) -> WriteFuture<JobId> {
        let command = Command::Confirm(self.claim.receipt);
        let is_unsettled =
            self.claim.handle.member().has_pending_writes() || self.scope.has_failure();
        self.claim.finish(&self.scope, command, !is_unsettled)
    }

    /// Returns the job, to be delivered again after at least `delay`. This does not count as a
    /// delivery, so a job can wait for a condition as often as it has to.
    ///
    /// # Errors
    /// As [`retry_after`](Self::retry_after).
    #[doc(alias = "snooze")]
    pub fn postpone(self, delay: Duration) -> WriteFuture<JobId> {
        let command = Command::Postpone { receipt: self.claim.receipt, delay_ms: millis(delay) };
        self.claim.finish(&self.scope.detached(), command, true)
    }

    /// Returns the job, to be delivered again after at least `delay`. This counts as a failed
    /// delivery, so the last one makes the job a dead letter.
    ///
    /// # Errors
    /// [`Error::JobLost`] if the delivery has ended, or another [`Error`] if the write fails.
    pub fn retry_after(self, delay: Duration) -> WriteFuture<JobId> {
        let command = self.claim.release(Failure::Retried, Some(millis(delay)));
        self.claim.finish(&self.scope.detached(), command, false)
    }

    /// Makes the job a dead letter at once. The first 1,024 bytes of `reason` are kept with it.
    ///
    /// # Errors
    /// As [`confirm`](Self::confirm).
    pub fn reject(self, reason: impl fmt::Display) -> WriteFuture<JobId> {
        let command = self.claim.release(rejection(&reason), None);
        self.claim.finish(&self.scope.detached(), command, false)
    }

    /// Moves the deadline to at least `time` from now. Call it regularly during a long job. If the
    /// worker has no [timeout](super::Worker::with_ack_timeout), it only checks that the job is held.
    ///
    /// # Errors
    /// [`Error::JobLost`] if the delivery has ended, or another [`Error`] if the write fails.
    pub fn extend_deadline(&self, time: Duration) -> WriteFuture<JobId> {
        let command =
            Command::Extend { receipt: self.claim.receipt, time_ms: logged_ms(millis(time)) };
        self.claim.send(self.claim.handle.scope(), command)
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
    /// The jobs that the transaction pushes may [exceed the limit](super::Queue::with_max_bytes) of a
    /// full queue, and one of them may take over the job's [`once`](super::NewJob::once) key.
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
        self.confirming_in(&job.claim.handle, job.claim.valid_receipt(), job.max_bytes)
            .in_scope(&job.scope)
    }

    /// Fails this delivery of a job if all conditions hold, so that the failure is recorded together
    /// with the transaction's effects, and once. If a condition does not hold, the worker keeps the job.
    ///
    /// The job is retried after its [backoff](super::Queue::with_backoff). If this was its
    /// [last attempt](Job::is_last_attempt), it becomes a dead letter whose cause is
    /// [`Rejected`](super::JobFailure::Rejected), with the first 1,024 bytes of `reason`. The queue keeps
    /// no reason of an earlier attempt.
    ///
    /// If the delivery has ended, the transaction fails with [`Error::JobLost`] and changes nothing, so
    /// it is safe to retry after [`Error::Unknown`].
    ///
    /// # Examples
    /// ```
    /// # use mosaik::collections::{Job, Step, Store};
    /// # async fn example(shop: Store, job: Job<u64>) -> Result<(), Box<dyn std::error::Error>> {
    /// let states = shop.map::<u64, String>("states");
    /// let state = if job.is_last_attempt() { "dead" } else { "retrying" };
    /// shop.transact().then(&states, Step::Insert(*job, state.into())).failing(&job, "HTTP 500").await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn failing<T: Value>(self, job: &Job<T>, reason: impl fmt::Display) -> Self {
        self.failing_in(&job.claim.handle, job.claim.valid_receipt(), &reason, job.max_bytes)
    }

    /// Confirms the job of a client that has no worker.
    #[doc(hidden)]
    pub fn confirming_receipt<T: Value>(self, queue: &Queue<T>, receipt: Receipt) -> Self {
        self.confirming_in(&queue.0, receipt, queue.1.max_bytes)
    }

    /// Fails the job of a client that has no worker. The reason of a last attempt is kept only if the
    /// local replica has the delivery, so the caller catches up if `Queue::is_last_attempt` is `None`.
    #[doc(hidden)]
    pub fn failing_receipt<T: Value>(
        self,
        queue: &Queue<T>,
        receipt: Receipt,
        reason: &str,
    ) -> Self {
        self.failing_in(&queue.0, receipt, &reason, queue.1.max_bytes)
    }

    /// QUE-61: combines existing commands, so that it needs no gate.
    fn failing_in<T: Value>(
        self,
        queue: &Handle<Jobs<T>>,
        receipt: Receipt,
        reason: &dyn fmt::Display,
        max_bytes: u64,
    ) -> Self {
        let step = |command| encoded(queue, Ok(command));
        let is_last = queue.read(|jobs| jobs.queue.is_last_delivery(receipt)) == Some(true);
        let cause = if is_last { rejection(reason) } else { Failure::Retried };
        // `Check` and a rejection also accept a delivery that has ended, so a retry would take effect again.
        let is_running = || step(Command::Extend { receipt, time_ms: 0 });
        let release = step(Command::Release { receipt, cause, delay_ms: None });
        self.then_encoded(is_running()).in_branches(release, is_running(), max_bytes)
    }

    fn confirming_in<T: Value>(
        mut self,
        queue: &Handle<Jobs<T>>,
        receipt: Receipt,
        max_bytes: u64,
    ) -> Self {
        let step = |command| encoded(queue, Ok(command));
        // QUE-27: a queue that is not gated lets a dead letter be confirmed, after the jobs behind it.
        let needs_check =
            queue.read(|jobs| !jobs.queue.is_gated() && jobs.queue.is_last_in_order(receipt));
        if needs_check {
            let is_running = || step(Command::Extend { receipt, time_ms: 0 });
            self = self.in_branches(is_running(), is_running(), max_bytes);
        }
        self.in_branches(step(Command::Confirm(receipt)), step(Command::Check(receipt)), max_bytes)
    }
}

/// Returns the cause of a dead letter, with as much of its reason as a queue keeps.
fn rejection(reason: &dyn fmt::Display) -> Failure {
    let reason = reason.to_string();
    let kept = reason.floor_char_boundary(limits::QUEUE_REASON_BYTES);
    Failure::Rejected(reason.as_bytes()[..kept].into())
}

/// The right to end a delivery. Dropping it returns the job, unless the delivery has ended.
pub(super) struct Claim<T: Value> {
    handle: Arc<Handle<Jobs<T>>>,
    local: Arc<LocalWorkers>,
    receipt: Receipt,
    hold: SessionHold,
    session_timeout: Duration,
    on_drop: OnDrop,
    /// The scope of the confirmation, once the application has the job.
    scope: Option<WriteScope>,
}

/// What the drop of a claim sends if the delivery is still running.
enum OnDrop {
    Release,
    Send(Box<Command>),
    /// The delivery is known to have ended.
    Nothing,
}

impl<T: Value> Claim<T> {
    pub(super) const fn new(
        handle: Arc<Handle<Jobs<T>>>,
        local: Arc<LocalWorkers>,
        receipt: Receipt,
        hold: SessionHold,
        session_timeout: Duration,
    ) -> Self {
        Self {
            handle,
            local,
            receipt,
            hold,
            session_timeout,
            on_drop: OnDrop::Release,
            scope: None,
        }
    }

    /// Ends the delivery with this command.
    pub(super) fn abandon(mut self, command: Command) {
        self.on_drop = OnDrop::Send(Box::new(command));
    }

    fn is_lost(&self) -> bool {
        self.hold.is_overdue(self.session_timeout)
            || self.handle.member().cancels_jobs()
            || self.handle.group_when().closed().now_or_never().is_some()
            || self.is_late()
            || !self.is_running()
    }

    /// Returns true if the delivery is running, and has missed its deadline by this node's clock.
    fn is_late(&self) -> bool {
        let member = self.handle.member();
        self.handle.read(|jobs| {
            self.runs_in(jobs) && self.local.is_late(&jobs.queue, self.receipt, member.uptime())
        })
    }

    fn is_running(&self) -> bool {
        self.handle.read(|jobs| self.runs_in(jobs))
    }

    fn runs_in(&self, jobs: &Jobs<T>) -> bool {
        Arc::ptr_eq(&jobs.local, &self.local) && jobs.queue.is_running(self.receipt)
    }

    const fn release(&self, cause: Failure, delay_ms: Option<u64>) -> Command {
        Command::Release { receipt: self.receipt, cause, delay_ms }
    }

    /// QUE-49: returns the job after its confirmation was refused for another task's write.
    fn back_off(&self) -> Command {
        let receipt = self.receipt;
        let (refusals, delay_ms) = self.handle.read(|jobs| {
            let refusals = self.local.on_refused(&jobs.queue, receipt.id);
            (refusals, jobs.queue.refusal_delay_ms(receipt.id, refusals))
        });
        if refusals.is_power_of_two() {
            tracing::warn!(
                group = %self.handle.admin(),
                job = %receipt.id,
                refusals,
                delay_ms,
                "a job was not confirmed, because a write that was not awaited failed; await that write or use `best_effort`"
            );
        }
        match delay_ms {
            Some(delay_ms) => Command::Postpone { receipt, delay_ms },
            None => self.release(Failure::Dropped, None),
        }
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

    fn send(&self, scope: &WriteScope, command: Command) -> WriteFuture<JobId> {
        let id = self.receipt.id;
        if !self.is_current() && !self.handle.when().is_deleted() {
            return self.handle.refuse(Error::JobLost(id));
        }
        self.handle.call_in(scope, id, Ok(command), |version, answer, id| match answer {
            Answer::Refused(why) => Err(Error::of_refusal(why, id)),
            _ => Ok(version),
        })
    }

    /// Sends the command that ends the delivery. If it fails, the claim's drop returns the job, or
    /// `repeats` the command until it is applied.
    fn finish(mut self, scope: &WriteScope, command: Command, repeats: bool) -> WriteFuture<JobId> {
        let sent = self.send(scope, command.clone());
        Box::pin(async move {
            let result = sent.await;
            self.on_result(result.is_ok(), repeats.then_some(command));
            result
        })
    }

    fn on_result(&mut self, is_applied: bool, repeat: Option<Command>) {
        if is_applied {
            self.on_drop = OnDrop::Nothing;
        } else if let Some(command) = repeat {
            self.on_drop = OnDrop::Send(Box::new(command));
        }
    }
}

impl<T: Value> Drop for Claim<T> {
    fn drop(&mut self) {
        let is_dropped = matches!(self.on_drop, OnDrop::Release)
            && self.is_running()
            && !self.handle.member().is_stopping();
        if self.scope.is_some() && self.local.never_confirm(is_dropped) {
            tracing::warn!(
                jobs = std::any::type_name::<T>(),
                "probable mistake: the workers of a queue have confirmed no job, so its jobs are \
                 delivered again; call `confirm()` on each job that is done"
            );
        }
        let command = match std::mem::replace(&mut self.on_drop, OnDrop::Nothing) {
            OnDrop::Nothing => return,
            _ if !self.is_running() => return,
            OnDrop::Send(command) => *command,
            OnDrop::Release if self.is_late() => self.release(Failure::Deadline, None),
            OnDrop::Release if self.scope.as_ref().is_some_and(WriteScope::is_excused) => {
                self.back_off()
            }
            // A job that a deployment interrupts needs no backoff.
            OnDrop::Release => {
                self.release(Failure::Dropped, self.handle.member().is_stopping().then_some(0))
            }
        };
        self.local.keep(&command);
        self.handle.write_in_background(&command);
    }
}
