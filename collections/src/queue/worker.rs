//! The worker of a job queue.
//!
//! No message hands a job to a worker. The queue's state machine assigns jobs as it applies commands,
//! and the worker finds its deliveries in the local replica (QUE-09). Its own commands are not
//! awaited either: it sends one, and reads the replica until that shows the effect. A lost response
//! or a new leader therefore needs no handling here.
//!
//! | part | role |
//! |---|---|
//! | [`Worker`] | Runs in the application's task: reads the replica, acts on what it has [`Found`], and waits. |
//! | [`Registration`] | The worker's identity in one replica. A discarded replica, a new setting, a shutdown or a retirement ends it. |
//! | [`LocalWorkers`] | Shared with the replica's upkeep, which runs on the group's executor. That repeats commands until they take effect (QUE-12), and ends the workers at a shutdown (QUE-30). |
//! | [`Claim`] | Owns one delivery, and returns the job if it is dropped. |
//!
//! # Locks
//!
//! `find` and `join` run under the replica's read lock, and lock `LocalWorkers` inside it, as the
//! upkeep does under the write lock. They must not read the replica again, drop a `Claim`, which
//! does so, or call the application. `poll_job` sends and decodes after the lock is released.
//!
//! # Invariants
//!
//! - Deliveries are returned in the order of their tokens, and each once. `LocalWorkers` has the last
//!   token, which `Leave` names so that the queue undoes only the later deliveries.
//! - Nothing is awaited between recording that token and returning the job, so `next` is cancel safe.
//! - A command is given to `LocalWorkers` before it is sent, so that it is repeated if it is lost.

use std::{
    future::poll_fn,
    num::NonZeroU8,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures_util::{Stream, future::select, stream::FusedStream};
use mosaik_driver::{
    groups::GroupFuture,
    internal::{Budget, WriteScope},
};
use mosaik_proto::{
    collections::{
        Session,
        queue::{Command, Delivery, Receipt, WorkerId},
    },
    internal::logged_ms,
    limits,
};

use super::{
    job::{Claim, Job},
    millis,
};
use crate::{
    Value,
    content::{local_workers::LocalWorkers, queue::Jobs},
    handle::Handle,
    replica::Replica,
    undecodable::Entry,
};

/// Receives the jobs of a [`Queue`](super::Queue). Created by [`Queue::worker`](super::Queue::worker).
///
/// The queue assigns jobs to the worker until its slots are full, whether or not
/// [`next`](Self::next) is waiting. Dropping the worker returns the jobs that `next` has not
/// returned, without counting a delivery. Those that it has returned can still be confirmed.
///
/// A [shutdown](mosaik_driver::Network::shutdown) or a retirement ends the worker in the same way as
/// a drop, and waits for its running jobs.
///
/// A job that the shutdown interrupts counts a delivery, but no crash. The node's streams accept
/// the items of running jobs until the last second of the shutdown.
///
/// # Lost workers
/// A worker is lost if its process has been replaced by a new one, is silent for the [session
/// timeout](Self::with_session_timeout), or cannot apply the log for 3 s more than that. All its
/// jobs are then delivered again. A job that has lost two workers is a *suspect*, of which each
/// process runs one at a time. Each online member logs a warning with the job's id for every lost
/// worker, suspect and dead letter.
///
/// An outage of the voters loses no worker. But [`Job::lost`] resolves, because a worker cannot
/// tell an outage from being cut off.
///
/// # Examples
/// ```no_run
/// # async fn example(mails: mosaik_collections::Queue<String>) -> Result<(), Box<dyn std::error::Error>> {
/// let mut worker = mails.worker(1);
/// while let Some(job) = worker.next().await {
///     println!("sending {}", *job);
///     job.confirm().await?;
/// }
/// # Ok(())
/// # }
/// ```
#[must_use = "a worker joins the queue at its first `next()`"]
#[derive(derive_more::Debug)]
#[debug("Worker {{ group: {:?}, slots: {slots}, .. }}", handle.member().id())]
pub struct Worker<T: Value> {
    /// Detached, because the failure of a write for one job does not concern the next.
    handle: Arc<Handle<Jobs<T>>>,
    /// The scope of the handle that created the worker.
    origin: WriteScope,
    budget: Budget,
    slots: u32,
    max_bytes: u64,
    ack_timeout: Option<Duration>,
    session_timeout: Duration,
    max_crashes: NonZeroU8,
    registration: Option<Registration>,
    /// Resolves when the replica is worth reading again.
    next_read: Option<GroupFuture<()>>,
    /// Resolves when the node has left the group. `None` once the worker has ended.
    closed: Option<GroupFuture<()>>,
}

/// The identity of a worker in one replica.
struct Registration {
    local: Arc<LocalWorkers>,
    id: WorkerId,
    session: Session,
    /// The token of the last delivery for which a `Start` was sent.
    start_sent_for: u64,
    join: JoinState,
}

/// The progress of a worker's latest `Join`. The upkeep repeats it until it is applied.
#[derive(Clone, Copy, PartialEq, Eq)]
enum JoinState {
    /// Only the upkeep has it, because the member was offline, or there is none yet.
    Unsent,
    /// The worker has sent it, and does not do so again.
    Sent,
    /// The replica has shown the worker as active. If it no longer does, another `Join` is due.
    Applied,
}

/// What a worker finds in the replica.
enum Found<T: Value> {
    /// A job to return. It is already recorded as returned.
    Delivery(Delivery, Claim<T>),
    /// There is a delivery, but the worker may have lost it without knowing.
    SessionUnconfirmed,
    /// The worker has to join, which needs a quorum.
    Offline,
    /// The worker gets no job until this command is applied.
    Command(Command),
    /// The node shuts down or retires. A retirement can fail, and the worker then resumes.
    Stopping,
    /// The worker is active and has no job. This resolves when a command changes that.
    Idle(GroupFuture<()>),
    /// Nothing can be done until the replica changes.
    Nothing,
}

impl<T: Value> Worker<T> {
    pub(super) fn new(handle: &Handle<Jobs<T>>, slots: u32, max_bytes: u64) -> Self {
        Self {
            budget: handle.member().budget().for_handle(),
            closed: Some(handle.group_when().closed_or_incompatible()),
            handle: Arc::new(handle.detached()),
            origin: handle.scope().share(),
            slots,
            max_bytes,
            ack_timeout: None,
            session_timeout: limits::MEMBER_AWAY,
            max_crashes: NonZeroU8::new(limits::QUEUE_CRASHES).unwrap_or(NonZeroU8::MIN),
            registration: None,
            next_read: None,
        }
    }

    /// Sets for how long the process may be out of contact before its jobs are delivered again, from
    /// 3 s, which is the default, to an hour. It is rounded up to seconds.
    ///
    /// Raise it if a job can block the threads of the async runtime. The jobs of a crashed process
    /// then wait as long.
    pub fn with_session_timeout(mut self, timeout: Duration) -> Self {
        self.leave();
        self.session_timeout = timeout;
        self
    }

    /// Makes a job a dead letter when it has been running on this many workers that were lost, at
    /// least one. The default is 5.
    pub fn with_max_crashes(mut self, crashes: u8) -> Self {
        self.leave();
        self.max_crashes = NonZeroU8::new(crashes).unwrap_or(NonZeroU8::MIN);
        self
    }

    /// Delivers a job again if it is not confirmed within `timeout`. By default there is no deadline.
    ///
    /// The time starts when the job is assigned, so use no more slots than jobs that you process at
    /// once. A worker that has missed a deadline gets no further job until it calls
    /// [`next`](Self::next) again.
    ///
    /// At the deadline, [`Job::is_lost`] becomes true by the worker's own clock, even if it is cut off.
    /// The next delivery follows 750 ms later.
    pub fn with_ack_timeout(mut self, timeout: Duration) -> Self {
        self.leave();
        self.ack_timeout = Some(timeout);
        self
    }

    /// Waits for the next job. Returns `None` once the node has shut down or retired, or the queue
    /// was deleted or has incompatible types. Without a quorum it keeps waiting, even if jobs were
    /// assigned to it before.
    ///
    /// A job that cannot be decoded is left to other workers.
    ///
    /// Until another worker takes such a job, it is listed as ready with the cause `Undecodable`,
    /// and blocks its order key.
    ///
    /// # Cancel safety
    /// Cancel safe: if the future is dropped, no job is lost.
    pub async fn next(&mut self) -> Option<Job<T>> {
        poll_fn(|cx| self.poll_job(cx)).await
    }

    fn poll_job(&mut self, cx: &mut Context<'_>) -> Poll<Option<Job<T>>> {
        std::task::ready!(self.budget.poll(cx));
        loop {
            let Some(closed) = &mut self.closed else { return Poll::Ready(None) };
            // Polled first, so that the end of the group wakes the task whatever else it waits for.
            if closed.as_mut().poll(cx).is_ready() || self.handle.when().blocked().is_some() {
                self.closed = None;
                continue;
            }
            if let Some(next_read) = &mut self.next_read {
                std::task::ready!(self.budget.track(next_read.as_mut().poll(cx)));
            }
            // Created before the read, so that no command falls between the two.
            let changed = self.handle.when().changed();
            self.next_read = None;
            // Before the read too: the replica then has all that was committed before the
            // confirmation, such as the loss of this worker.
            let is_session_confirmed = self.handle.member().is_session_confirmed();
            let handle = Arc::clone(&self.handle);
            let found = handle.read_at(|replica, _| self.find(replica, is_session_confirmed));
            let changed: GroupFuture<()> = Box::pin(async move { _ = changed.await });
            self.next_read = match found {
                Found::Delivery(delivery, claim) => match self.decode(claim, &delivery) {
                    Some(job) => return Poll::Ready(Some(job)),
                    None => None,
                },
                // A session is renewed only while something holds it.
                Found::SessionUnconfirmed => Some(self.handle.member().hold_session().confirmed()),
                Found::Offline => {
                    handle.request_upkeep();
                    Some(handle.group_when().online())
                }
                Found::Command(command) => {
                    handle.write_in_background(&command);
                    // Only a `Join` has no receipt. An idle queue may have no upkeep scheduled, so
                    // nothing else would repeat a lost one.
                    if command.receipt().is_none() {
                        handle.request_upkeep();
                    }
                    Some(changed)
                }
                Found::Stopping => Some(self.handle.member().resumed()),
                Found::Idle(concerned) => Some(concerned),
                Found::Nothing => Some(changed),
            };
        }
    }

    /// QUE-09: reads the next assignment from the replica, because a response could be lost.
    fn find(&mut self, replica: &Replica<Jobs<T>>, is_session_confirmed: bool) -> Found<T> {
        let jobs = replica.content();
        // A discarded replica has other `LocalWorkers`, and the upkeep of a stopping member closes
        // its workers. In both cases this one registers again, with a new id.
        let current = self.registration.as_ref().filter(|it| Arc::ptr_eq(&it.local, &jobs.local));
        let last_returned = current.and_then(|it| it.local.started(it.id));
        if last_returned.is_none() {
            self.registration = None;
            // Before `is_stopping`: a stop that begins after that check must know of this worker.
            self.handle.member().register_worker();
        }
        // The upkeep that ends the workers cannot run during this read, so it misses none.
        if self.handle.member().is_stopping() {
            return Found::Stopping;
        }
        let worker = self.registration.get_or_insert_with(|| Registration {
            local: Arc::clone(&jobs.local),
            id: jobs.local.open(jobs.session(), replica.generation()),
            session: Session { peer: self.handle.origin.peer, number: jobs.session() }
                .with_timeout(self.session_timeout),
            start_sent_for: 0,
            join: JoinState::Unsent,
        });
        let is_active = jobs.queue.is_active(worker.id);
        if is_active
            && std::mem::replace(&mut worker.join, JoinState::Applied) != JoinState::Applied
        {
            worker.local.on_joined(worker.id);
        }
        // Deliveries come before joining. A worker that has missed a deadline is not active, and
        // asks for more only when it has none left (QUE-10).
        if let Some(delivery) = jobs.queue.next_delivery(worker.id, last_returned.unwrap_or(0)) {
            let receipt = delivery.receipt;
            if jobs.queue.awaits_start(receipt) {
                return worker.send_start(receipt);
            }
            // QUE-31: a replica that is cut off still shows a delivery that another worker has by
            // now.
            if !is_session_confirmed {
                return Found::SessionUnconfirmed;
            }
            // QUE-46: the deadline has run since the assignment. If too little is left, the upkeep
            // restarts it first, and that changes the replica.
            if self.ack_timeout.is_some()
                && !worker.local.may_start(&jobs.queue, receipt, self.handle.member().uptime())
            {
                return Found::Nothing;
            }
            worker.local.on_start(worker.id, receipt.token);
            let (handle, local) = (Arc::clone(&self.handle), Arc::clone(&worker.local));
            let hold = self.handle.member().hold_session();
            return Found::Delivery(
                delivery,
                Claim::new(handle, local, receipt, hold, worker.session.timeout()),
            );
        }
        if is_active {
            // No command or snapshot is applied during this read, so neither listener is late.
            let event = select(worker.local.idle.listen(worker.id), self.handle.when().replaced());
            return Found::Idle(Box::pin(async move { _ = event.await }));
        }
        self.join()
    }

    /// Gives the worker's `Join` to the upkeep, and returns it if the worker should send it now.
    fn join(&mut self) -> Found<T> {
        let Some(registration) = &mut self.registration else { return Found::Nothing };
        let Registration { id: worker, session, .. } = *registration;
        let slots = self.slots;
        let timeout_ms = self.ack_timeout.map(|timeout| logged_ms(millis(timeout)));
        if timeout_ms.is_some() {
            registration.local.time_deliveries(self.handle.member().uptime());
        }
        let max_crashes = self.max_crashes;
        let join = Command::JoinWith { worker, session, slots, timeout_ms, max_crashes };
        registration.local.join(worker, &join);
        // A member that is offline could lose its session again at once.
        if !self.handle.admin().is_online() {
            registration.join = JoinState::Unsent;
            return Found::Offline;
        }
        match std::mem::replace(&mut registration.join, JoinState::Sent) {
            JoinState::Sent => Found::Nothing,
            JoinState::Applied | JoinState::Unsent => Found::Command(join),
        }
    }

    /// Returns the job, or gives it back to the queue if it cannot be decoded.
    fn decode(&self, claim: Claim<T>, delivery: &Delivery) -> Option<Job<T>> {
        match Entry::of(&delivery.payload).value() {
            Ok(value) => {
                let scope = self.handle.member().job_scope(&self.origin);
                Some(Job::new(value, delivery.deliveries, self.max_bytes, claim, scope))
            }
            Err(error) => {
                let receipt = delivery.receipt;
                tracing::error!(job = receipt.id.0, %error, "returning a job that this worker cannot decode");
                claim.abandon(Command::Decline(receipt));
                None
            }
        }
    }

    /// Ends the registration. Settings travel in the `Join`, so each setter calls this, and the
    /// next read joins with the new ones.
    fn leave(&mut self) {
        self.next_read = None;
        if let Some(leave) = self.registration.take().and_then(|it| it.local.close(it.id)) {
            self.handle.write_in_background(&leave);
        }
    }
}

impl Registration {
    /// QUE-24: returns the `Start` of a delivery, the first time only. The upkeep repeats it.
    fn send_start<T: Value>(&mut self, receipt: Receipt) -> Found<T> {
        if std::mem::replace(&mut self.start_sent_for, receipt.token) == receipt.token {
            return Found::Nothing;
        }
        let start = Command::Start(receipt);
        self.local.keep(&start);
        Found::Command(start)
    }
}

impl<T: Value> Drop for Worker<T> {
    fn drop(&mut self) {
        self.leave();
    }
}

impl<T: Value> Stream for Worker<T> {
    type Item = Job<T>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Job<T>>> {
        self.get_mut().poll_job(cx)
    }
}

impl<T: Value> FusedStream for Worker<T> {
    fn is_terminated(&self) -> bool {
        self.closed.is_none()
    }
}
