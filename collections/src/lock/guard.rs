//! The guard of a held lock.

use std::sync::Arc;

use futures_util::{
    FutureExt,
    future::{BoxFuture, Shared},
};
use mosaik_proto::collections::{Blob, table::Condition};

use super::claim::Claim;
use crate::{Error, content::lock::LockContent, handle::Handle};

/// Holds a [`Lock`](crate::Lock) until it is dropped or [lost](Self::lost). It keeps the lock open.
///
/// A process can be paused at any moment, and resume after another has taken the lock. So fence what
/// the lock protects: with [`when_held`](crate::StoreTransaction::when_held) in the same store, and with
/// the [`token`](Self::token) elsewhere.
#[must_use = "the lock is released when the guard is dropped"]
#[derive(derive_more::Debug)]
pub struct LockGuard {
    #[debug(skip)]
    claim: Arc<Claim>,
    token: u64,
    /// Shared, because several tasks may wait for it.
    #[debug(skip)]
    lost: Shared<BoxFuture<'static, ()>>,
}

impl LockGuard {
    pub(super) fn new(claim: Claim, token: u64) -> Self {
        let claim = Arc::new(claim);
        Self { lost: Arc::clone(&claim).lost().boxed().shared(), claim, token }
    }

    /// Returns the fencing token, which is higher than that of every earlier holder. Send it with each
    /// request, and have the protected resource reject tokens below the highest that it has seen.
    ///
    /// `docs/operations/operating-groups.md` lists the cases in which tokens start over.
    #[must_use]
    pub const fn token(&self) -> u64 {
        self.token
    }

    /// Returns true if another caller may hold the lock. The guard never holds it again then.
    ///
    /// That is so if the lock was taken away or deleted, the node is shutting down, or no quorum has
    /// confirmed the holder for 250 ms less than the [timeout](crate::Lock::with_session_timeout), so
    /// 2.75 s by default. Time during which the host was suspended counts. A holder that is cut off or
    /// paused therefore learns of the loss before the leader passes the lock on.
    ///
    /// A pause of up to a second less than the timeout does not lose the lock, nor does a change of
    /// leader with default timing.
    ///
    /// A shutdown reports the loss once the node's calls, jobs and consumers have ended. Drop the guard
    /// within a second of that, and the lock is free at once. Otherwise it is after the timeout.
    #[must_use]
    pub fn is_lost(&self) -> bool {
        self.claim.is_lost()
    }

    /// Resolves when [`is_lost`](Self::is_lost) is true. Stop the protected work then. Cancel safe.
    pub async fn lost(&self) {
        // The first report of a loss is never delayed.
        if self.lost.peek().is_some() {
            self.claim.lock.member().budget().proceed_if_stopping().await;
        }
        self.lost.clone().await;
    }

    /// Releases the lock, and waits until that is committed. Dropping the guard releases it without
    /// waiting. Succeeds also if the lock was lost.
    ///
    /// # Errors
    /// [`Error`] if the write fails. The lock is then released as soon as there is a quorum, as it is
    /// if the future is dropped.
    pub async fn unlock(self) -> Result<(), Error<()>> {
        self.claim.release().await
    }

    /// LOCK-05: returns the lock, and a condition that holds as long as this guard does.
    pub(crate) fn condition(&self) -> (&Handle<LockContent>, Condition) {
        // No claim has the empty key.
        let key = if self.claim.is_current() { self.claim.key.clone() } else { Blob::new() };
        (&self.claim.lock, Condition::Present(key))
    }
}
