//! The interface through which collections reach the driver: the public methods of [`LocalMember`].
//!
//! Collections are state machines in `mosaik-collections`. Besides the node's clocks and the state of
//! its writes, locks and queues need three things that only the driver knows:
//!
//! - **The session.** A lock or a job belongs to the session of a process. The leader ends a session
//!   whose member is silent, and gives its locks and jobs to others. A member that is cut off never
//!   hears of that, so it has to give up by its own clock, and earlier than the leader. It counts from
//!   its last *confirmation*: the beginning of a linearizable read that has succeeded. The
//!   [`Renewal`](crate::groups::sessions::renewal::Renewal) repeats such reads while anything holds the session.
//! - **The stop.** A node that simply left would keep its locks and jobs until the session timed out.
//!   So workers and claims register, and a shutdown gives them time to hand these back.
//! - **The leases of deleted locks.** A lock's holder may still be working when the group is deleted
//!   and created again. The new log knows nothing of it, so the node keeps the lease outside the group.

use std::{
    pin::pin,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures_util::future::{Either, select};
use mosaik_proto::{
    PeerId,
    groups::{
        Blocked, DeletionInput, Index, Input, LimitsInput, MachineInput, NodeInput, OperatorError,
        Status,
    },
    ids::{GroupId, RequestId, UniqueId},
    internal::DeletedLease,
    time::{Instant, UnixMillis},
};

use super::{LocalMember, outbox::Message, view::View};
use crate::{
    groups::{
        Admin, GroupFuture, SyncError, UnsentWrite, When, WriteScope,
        apply::jobs::{Job, Work},
        client::{current_request, read_barrier},
        sessions::{
            deleted_locks::{LockLease, public_id},
            renewal::SessionHold,
        },
    },
    sync::budget::Budget,
};

impl LocalMember {
    // --- the member -------------------------------------------------------------------------

    /// Returns the operator's handle of this member.
    #[must_use]
    pub fn admin(self: &Arc<Self>) -> Admin {
        Admin { member: Arc::clone(self) }
    }

    /// The id of the group.
    #[must_use]
    pub fn id(&self) -> &GroupId {
        &self.out.group
    }

    /// See [`Admin::status`].
    #[must_use]
    pub fn status(&self) -> Arc<Status> {
        self.published.current(|view| Arc::clone(&view.status))
    }

    /// Returns the index of the last applied command.
    #[inline]
    #[must_use]
    pub fn applied(&self) -> Index {
        self.published.applied.read(|at| at.index())
    }

    /// Returns two log indexes for watchers of collections. Indexes below the first may precede a
    /// restore, and indexes above the second may have been used twice.
    #[must_use]
    pub fn restore_marks(&self) -> (Index, Option<Index>) {
        self.store.restore_marks()
    }

    /// COL-54: returns true if this member is known to have started without stored commands.
    #[must_use]
    pub fn started_blank(&self) -> bool {
        self.published.view.read(|view| view.started_blank)
    }

    /// Returns true while the state machine applies the commands that make it loaded.
    #[must_use]
    pub fn is_replaying(&self) -> bool {
        self.published.view.read(|view| matches!(view.load, super::view::Load::Applying(_)))
    }

    /// Returns the bytes by which the content may grow on all members that limit writes.
    #[must_use]
    pub fn room_bytes(&self) -> u64 {
        self.store.space.room_bytes()
    }

    /// Makes this member call the state machine's `upkeep` soon.
    pub fn request_upkeep(&self) {
        self.jobs.push(Job::Work(Work::Upkeep(Instant::ZERO)));
    }

    /// Returns a number that this member has not returned before.
    #[must_use]
    pub fn next_serial(&self) -> u64 {
        self.serials.fetch_add(1, Ordering::Relaxed)
    }

    // --- time and tasks ---------------------------------------------------------------------

    /// Returns the node's monotonic time.
    #[must_use]
    pub fn now(&self) -> Instant {
        self.background.now()
    }

    /// Returns this node's wall time, for reports.
    #[must_use]
    pub fn wall_time(&self) -> UnixMillis {
        self.clock.now().wall
    }

    /// Resolves after `time`, which must be short, or once the member has closed.
    pub async fn pause(self: &Arc<Self>, time: Duration) {
        select(pin!(self.background.sleep(time)), When::new(self).closed()).await;
    }

    /// Runs `work` on a thread that may block.
    pub fn run_blocking(&self, work: Box<dyn FnOnce() + Send>) {
        self.background.run(work);
    }

    /// Returns the budget that the member's conditions, writes and queries share.
    #[must_use]
    pub fn budget(&self) -> &Arc<Budget> {
        &self.published.budget
    }

    // --- writes -----------------------------------------------------------------------------

    /// Like [`Admin::sync`], but also succeeds while a group without writes lacks its founders.
    /// It precedes a write, and so has that write's deadline.
    pub async fn sync_unless_new(&self) -> Result<(), SyncError> {
        let synced = read_barrier::sync_unless_new(&self.callers);
        let Some(time) = self.time_left() else { return synced.await };
        match select(pin!(synced), pin!(self.background.sleep(time))).await {
            Either::Left((result, _)) => result,
            Either::Right(_) => Err(SyncError::Unavailable(Blocked::NoLeader)),
        }
    }

    /// Returns the time until the [deadline](crate::groups::with_deadline) of the write that is being made.
    #[must_use]
    pub fn time_left(&self) -> Option<Duration> {
        current_request::time_left(&self.clock)
    }

    /// COL-55: returns true if a write that depends on the replica has to be held.
    #[must_use]
    pub fn must_hold(&self) -> bool {
        // A write that is made from the replica now would not see the held ones before it.
        !self.published.view.read(View::has_caught_up) || self.callers.commands.is_holding()
    }

    /// Returns a guard for a write that a collection could not encode as a command.
    #[must_use]
    pub fn unsent_write(&self, scope: &WriteScope) -> UnsentWrite {
        self.callers.commands.unsent(scope.origin(false))
    }

    /// Returns true if a write of this node is pending. The writes of workers and locks do not count.
    #[must_use]
    pub fn has_pending_writes(&self) -> bool {
        self.callers.commands.has_pending_writes()
    }

    /// Returns true if a write of the current caller in this scope may have to report a failure.
    pub fn may_report(&self, scope: &WriteScope) -> bool {
        self.callers.commands.may_report(scope)
    }

    /// Returns the scope for confirming a job that starts now. `queue` has created its worker.
    #[must_use]
    pub fn job_scope(&self, queue: &WriteScope) -> WriteScope {
        queue.for_job(self.callers.commands.next_number())
    }

    // --- sessions ---------------------------------------------------------------------------

    /// Names this process's session to the other members (COL-18). The leader then counts any other
    /// session of this node as unresponsive, so a restarted process does not keep its old ones alive.
    pub fn announce_session(&self, number: [u8; 8]) {
        self.out.report(MachineInput::Session { number });
    }

    /// Renews the session until the result is dropped.
    #[must_use]
    pub fn hold_session(&self) -> SessionHold {
        self.renewal.hold()
    }

    /// Returns true if the last confirmation of the session is recent enough to start work. The
    /// local replica then has all commands that were committed before it.
    #[must_use]
    pub fn is_session_confirmed(&self) -> bool {
        self.renewal.is_recent()
    }

    /// Returns the time for [`confirm_session`](Self::confirm_session). The clock keeps running while
    /// the host is suspended, as the leader's timeout does.
    #[must_use]
    pub fn uptime(&self) -> Duration {
        self.clock.uptime()
    }

    /// Records that a read which began at this uptime has been applied.
    ///
    /// The read shows that the leader heard this member at some time after it began. To count from
    /// its end would let a delayed response extend the session beyond the leader's timeout.
    pub fn confirm_session(&self, began: Duration) {
        self.renewal.confirm(began);
    }

    // --- the stop ---------------------------------------------------------------------------

    /// MEM-36: records that this member runs jobs of a queue.
    pub fn announce_worker(&self) {
        if !self.published.has_worker.swap(true, Ordering::Relaxed) {
            self.out.report(LimitsInput::Worker);
        }
    }

    /// Makes a shutdown or a retirement wait for the state machine's upkeep, which ends the workers.
    ///
    /// Call it before [`is_stopping`](Self::is_stopping). A stop then either knows of the worker, or
    /// has begun early enough for the worker to see it.
    pub fn register_worker(&self) {
        self.drain.on_worker();
    }

    /// Returns true if workers must start no job, because the node shuts down or retires.
    #[must_use]
    pub fn is_stopping(&self) -> bool {
        self.drain.stopping().is_some()
    }

    /// Resolves when the member is not [stopping](Self::is_stopping). A stop ends only if it was a
    /// retirement, and has failed.
    pub fn resumed(&self) -> GroupFuture<()> {
        let drain = Arc::clone(&self.drain);
        Box::pin(async move { drain.resumed().await })
    }

    /// Returns true if running jobs have used up the time of a shutdown or a retirement.
    #[must_use]
    pub fn cancels_jobs(&self) -> bool {
        let stopping = self.drain.stopping();
        stopping.is_some_and(|stopping| stopping.cancel_at <= self.clock.mono())
    }

    /// Makes a shutdown wait briefly until the result is dropped.
    ///
    /// Call it before claiming the lock, and then check [`OpenClaim::is_ending`]. A shutdown then either
    /// waits for the claim, or has already refused it.
    #[must_use]
    pub fn register_claim(self: &Arc<Self>) -> OpenClaim {
        self.lock_claims.on_opened();
        OpenClaim(Arc::clone(self))
    }

    // --- deletion ---------------------------------------------------------------------------

    /// Checks that this member may delete.
    pub fn check_deletion(&self) -> GroupFuture<Result<(), OperatorError>> {
        self.deletion(DeletionInput::Check)
    }

    /// Fails with [`OperatorError::NotOpen`] if the group's data is on nodes that have it closed.
    pub fn check_open(&self) -> GroupFuture<Result<(), OperatorError>> {
        self.deletion(DeletionInput::CheckOpen)
    }

    /// Returns a lease that keeps the lock with this [id](crate::groups::sessions::deleted_locks::LockLease::lock) from being granted.
    #[must_use]
    pub fn deleted_lease(&self, lock: &dyn Fn() -> UniqueId) -> Option<DeletedLease> {
        let withheld = &self.deleted_locks.withheld;
        // Every look at a lock asks this, and there is rarely a lease. Spare it the hashing of the id.
        if withheld.read(Vec::is_empty) {
            return None;
        }
        let id = public_id(self.id(), lock());
        withheld.read(|leases| leases.iter().copied().find(|lease| lease.covers(id)))
    }

    /// Resolves when the leases may have changed.
    pub fn deleted_leases_changed(&self) -> GroupFuture<()> {
        Box::pin(self.deleted_locks.withheld.listen())
    }

    /// Ends a lease on behalf of its holder.
    pub fn release_deleted_lease(&self, lease: DeletedLease) {
        // Nodes exchange their leases. A removed one could come back, so it is marked as released.
        self.out.push(Message::Node(NodeInput::DeletedLeases(vec![lease.released()])));
    }

    pub(in crate::groups) fn deletion(
        &self,
        input: impl FnOnce(RequestId) -> DeletionInput,
    ) -> GroupFuture<Result<(), OperatorError>> {
        let reply = self.request(input);
        let title = self.settings.title();
        Box::pin(async move {
            let mut result = reply.await;
            // The core knows only the id.
            if let Err(OperatorError::NotOpen { group, .. }) = &mut result {
                *group = title;
            }
            result
        })
    }

    pub(in crate::groups) fn request<I: Into<Input>>(
        &self,
        input: impl FnOnce(RequestId) -> I,
    ) -> GroupFuture<Result<(), OperatorError>> {
        let answer = self.callers.request(input);
        let budget = Arc::clone(&self.published.budget);
        Box::pin(async move {
            budget.proceed_if_stopping().await;
            answer.until(Option::take).await
        })
    }
}

/// What the driver asks the state machine of a collection or a store. See
/// [`Group::register_collections`](crate::groups::Group::register_collections).
pub trait CollectionMachine: Send + Sync {
    /// Returns the nodes that have locks or ephemeral entries, for which a deletion waits.
    fn holders(&self) -> Vec<PeerId>;

    /// Returns the leases on locks, which outlive a deletion.
    fn lock_leases(&self) -> Vec<LockLease>;

    /// Returns the names of a store's empty collections that hide data of other types.
    fn hiding_collections(&self) -> Vec<String> {
        Vec::new()
    }
}

/// A guard or a waiter of a lock.
#[derive(Debug)]
pub struct OpenClaim(Arc<LocalMember>);

impl OpenClaim {
    /// Returns true once the node shuts down, and its calls and jobs have ended or run out of
    /// time. Locks come last, because those may rely on them.
    #[must_use]
    pub fn is_ending(&self) -> bool {
        self.0.lock_claims.is_ending()
    }

    /// Resolves when [`is_ending`](Self::is_ending) is true.
    pub async fn ending(&self) {
        self.0.lock_claims.ending().await;
    }
}

impl Drop for OpenClaim {
    fn drop(&mut self) {
        // The event loop runs the shutdown, and has to be woken to see that its wait is over.
        if self.0.lock_claims.on_dropped() {
            self.0.out.notify();
        }
    }
}
