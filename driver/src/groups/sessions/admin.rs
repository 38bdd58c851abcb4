//! The methods of [`Admin`] that locks and workers use.
//!
//! Locks and queues are state machines in `mosaik-collections`. They need three things that only the
//! driver knows, and reach them here:
//!
//! - **The session.** A lock or a job belongs to the session of a process. The leader ends a session
//!   whose member is silent, and gives its locks and jobs to others. A member that is cut off never
//!   hears of that, so it has to give up by its own clock, and earlier than the leader. It counts from
//!   its last *confirmation*: the beginning of a linearizable read that has succeeded. The
//!   [`Renewal`](super::renewal::Renewal) repeats such reads while anything holds the session.
//! - **The stop.** A node that simply left would keep its locks and jobs until the session timed out.
//!   So workers and claims register, and a shutdown gives them time to hand these back.
//! - **The leases of deleted locks.** A lock's holder may still be working when the group is deleted
//!   and created again. The new log knows nothing of it, so the node keeps the lease outside the group.

use std::{sync::Arc, time::Duration};

use mosaik_proto::{
    groups::{MachineInput, NodeInput},
    ids::UniqueId,
    internal::DeletedLease,
};

use super::{deleted_locks::public_id, renewal::SessionHold};
use crate::groups::{Admin, GroupFuture, member::outbox::Message};

/// The methods of [`Admin`] for workers and locks.
pub trait AdminSessions {
    /// Names this process's session to the other members (COL-18). The leader then counts any other
    /// session of this node as unresponsive, so a restarted process does not keep its old ones alive.
    fn announce_session(&self, number: [u8; 8]);

    /// Renews the session until the result is dropped.
    #[must_use]
    fn hold_session(&self) -> SessionHold;

    /// Returns true if the last confirmation of the session is recent enough to start work. The
    /// local replica then has all commands that were committed before it.
    #[must_use]
    fn is_session_confirmed(&self) -> bool;

    /// Returns the time for [`confirm_session`](Self::confirm_session). The clock keeps running while
    /// the host is suspended, as the leader's timeout does.
    #[must_use]
    fn uptime(&self) -> Duration;

    /// Records that a read which began at this uptime has been applied.
    ///
    /// The read shows that the leader heard this member at some time after it began. To count from
    /// its end would let a delayed response extend the session beyond the leader's timeout.
    fn confirm_session(&self, began: Duration);

    /// Makes a shutdown or a retirement wait for the state machine's upkeep, which ends the workers.
    ///
    /// Call it before [`is_stopping`](Self::is_stopping). A stop then either knows of the worker, or
    /// has begun early enough for the worker to see it.
    fn register_worker(&self);

    /// Returns true if workers must start no job, because the node shuts down or retires.
    #[must_use]
    fn is_stopping(&self) -> bool;

    /// Resolves when the member is not [stopping](Self::is_stopping). A stop ends only if it was a
    /// retirement, and has failed.
    fn resumed(&self) -> GroupFuture<()>;

    /// Returns true if running jobs have used up the time of a shutdown or a retirement.
    #[must_use]
    fn cancels_jobs(&self) -> bool;

    /// Makes a shutdown wait briefly until the result is dropped.
    ///
    /// Call it before claiming the lock, and then check [`OpenClaim::is_ending`]. A shutdown then either
    /// waits for the claim, or has already refused it.
    #[must_use]
    fn register_claim(&self) -> OpenClaim;
}

/// A guard or a waiter of a lock.
#[derive(Debug)]
pub struct OpenClaim(Admin);

impl OpenClaim {
    /// Returns true once the node shuts down, and its calls and jobs have ended or run out of
    /// time. Locks come last, because those may rely on them.
    #[must_use]
    pub fn is_ending(&self) -> bool {
        self.0.member.lock_claims.is_ending()
    }

    /// Resolves when [`is_ending`](Self::is_ending) is true.
    pub async fn ending(&self) {
        self.0.member.lock_claims.ending().await;
    }
}

impl Drop for OpenClaim {
    fn drop(&mut self) {
        // The event loop runs the shutdown, and has to be woken to see that its wait is over.
        if self.0.member.lock_claims.on_dropped() {
            self.0.member.out.notify();
        }
    }
}

impl AdminSessions for Admin {
    fn announce_session(&self, number: [u8; 8]) {
        self.member.out.report(MachineInput::Session { number });
    }

    fn hold_session(&self) -> SessionHold {
        self.member.renewal.hold()
    }

    fn is_session_confirmed(&self) -> bool {
        self.member.renewal.is_recent()
    }

    fn uptime(&self) -> Duration {
        self.member.clock.uptime()
    }

    fn confirm_session(&self, began: Duration) {
        self.member.renewal.confirm(began);
    }

    fn register_worker(&self) {
        self.member.drain.on_worker();
    }

    fn is_stopping(&self) -> bool {
        self.member.drain.stopping().is_some()
    }

    fn resumed(&self) -> GroupFuture<()> {
        let drain = Arc::clone(&self.member.drain);
        Box::pin(async move { drain.resumed().await })
    }

    fn cancels_jobs(&self) -> bool {
        let stopping = self.member.drain.stopping();
        stopping.is_some_and(|stopping| stopping.cancel_at <= self.member.clock.mono())
    }

    fn register_claim(&self) -> OpenClaim {
        self.member.lock_claims.on_opened();
        OpenClaim(self.clone())
    }
}

/// The methods of [`Admin`] for the locks of a group that was deleted before.
pub trait AdminDeletedLocks {
    /// Returns a lease that keeps the lock with this [id](super::deleted_locks::LockLease::lock) from being granted.
    #[must_use]
    fn deleted_lease(&self, lock: &dyn Fn() -> UniqueId) -> Option<DeletedLease>;

    /// Resolves when the leases may have changed.
    fn deleted_leases_changed(&self) -> GroupFuture<()>;

    /// Ends a lease on behalf of its holder.
    fn release_deleted_lease(&self, lease: DeletedLease);
}

impl AdminDeletedLocks for Admin {
    fn deleted_lease(&self, lock: &dyn Fn() -> UniqueId) -> Option<DeletedLease> {
        let withheld = &self.member.deleted_locks.withheld;
        // Every look at a lock asks this, and there is rarely a lease. Spare it the hashing of the id.
        if withheld.read(Vec::is_empty) {
            return None;
        }
        let id = public_id(self.id(), lock());
        withheld.read(|leases| leases.iter().copied().find(|lease| lease.covers(id)))
    }

    fn deleted_leases_changed(&self) -> GroupFuture<()> {
        Box::pin(self.member.deleted_locks.withheld.listen())
    }

    fn release_deleted_lease(&self, lease: DeletedLease) {
        // Nodes exchange their leases. A removed one could come back, so it is marked as released.
        self.member.out.push(Message::Node(NodeInput::DeletedLeases(vec![lease.released()])));
    }
}
