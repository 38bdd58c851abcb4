//! The distributed lock.

mod claim;
pub(crate) mod client;
mod deleted;
mod guard;

use std::time::Duration;

use mosaik_driver::Network;
use mosaik_proto::{
    PeerId,
    collections::Lease,
    ids::{GroupId, StoreId},
    wire,
};

use self::claim::Claim;
pub use self::guard::LockGuard;
use crate::{
    CollectionConfig, CollectionFromDef, Error, Version, When, common_methods::collection,
    content::lock::LockContent, handle::Handle, reads::reads,
};

/// A distributed lock. All nodes that open a lock with the same name share it.
///
/// Callers get the lock in the order in which their requests were committed, also within one
/// process. It is not reentrant. The lock is released when its [guard](LockGuard) is dropped, and
/// a [timeout](Self::with_session_timeout) of 3 s after its holder has crashed or become unreachable.
///
/// Deleting a lock takes it from its holder. A lock of the same name is granted once that holder has
/// learned of the loss, or its timeout has passed.
///
/// A standalone lock is a Raft group, in which every writer votes unless it is
/// [non-voting](CollectionConfig::non_voting), so keep the handle for as long as the program runs. For
/// many locks, or to fence transactions, use [`Store::lock`](crate::Store::lock).
///
/// # Examples
/// ```
/// # async fn reindex(_: u64) {}
/// # async fn example(network: mosaik_driver::Network) -> Result<(), Box<dyn std::error::Error>> {
/// use mosaik::collections::Lock;
///
/// let lock = Lock::new(&network, "reindex");
/// let guard = lock.lock().await?;
/// tokio::select! {
///     () = reindex(guard.token()) => {}
///     () = guard.lost() => eprintln!("stopped: another node may hold the lock"),
/// }
/// guard.unlock().await?;
/// # Ok(())
/// # }
/// ```
#[doc(alias = "mutex")]
pub struct Lock<const IS_WRITER: bool = true>(pub(crate) Handle<LockContent>, pub(crate) Settings);

/// A [`Lock`] that can be acquired.
pub type LockWriter = Lock<true>;
/// A [`Lock`] that can only be observed.
pub type LockReader = Lock<false>;

collection!(Lock [] [], LockReader, LockWriter; Settings);

/// The settings of one handle.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Settings {
    session_timeout: Duration,
}

impl<const IS_WRITER: bool> Lock<IS_WRITER> {
    reads! {
        /// Returns true if the lock is held according to the local replica, which may be stale.
        fn is_locked / try_is_locked(&self) -> bool {
            Ok(self.0.deleted_lease().is_some() || self.0.view(holder)?.is_some())
        }

        /// Returns the node that holds the lock according to the local replica.
        fn holder / try_holder(&self) -> Option<PeerId> {
            self.0.view(holder)
        }

        /// Returns the number of callers that wait for the lock according to the local replica.
        fn waiters / try_waiters(&self) -> usize {
            self.0.view(|content| content.order.claims().saturating_sub(1))
        }
    }
}

fn holder(content: &LockContent) -> Option<PeerId> {
    let (key, leased) = content.first.as_ref()?;
    match leased.lease {
        Lease::While(session) => Some(session.peer),
        Lease::For(_) => Some(wire::decode_first(content.table.get(key)?).ok()?.0),
    }
}

impl Lock<true> {
    /// Sets for how long this handle's holders and waiters may be out of contact, from 3 s, which is
    /// the default, to an hour. It is rounded up to seconds. A longer time lets a holder block its
    /// thread or survive an outage, and delays the takeover after a crash as much.
    #[must_use]
    pub const fn with_session_timeout(mut self, timeout: Duration) -> Self {
        self.1.session_timeout = timeout;
        self
    }

    /// Waits for the lock. A waiter whose node is unreachable for the timeout loses its place, and queues again.
    ///
    /// # Cancel safety
    /// If the future is dropped, the caller holds nothing and loses its place in the queue. That is
    /// also so if its request was in flight, or there is no quorum.
    ///
    /// # Errors
    /// [`Error`] if the request cannot be committed, for example for lack of a quorum, or if the lock is
    /// deleted or the node shuts down. The caller holds nothing then.
    pub async fn lock(&self) -> Result<LockGuard, Error<()>> {
        loop {
            let mut claim = Claim::submit(&self.0, self.1.session_timeout).await?;
            if let Some(token) = claim.wait_for_turn().await? {
                return Ok(LockGuard::new(claim, token));
            }
        }
    }

    /// Takes the lock, or returns `None` if another caller holds it or has asked for it first. Needs a
    /// quorum either way.
    ///
    /// # Cancel safety
    /// As [`lock`](Self::lock).
    ///
    /// # Errors
    /// As [`lock`](Self::lock).
    pub async fn try_lock(&self) -> Result<Option<LockGuard>, Error<()>> {
        loop {
            let mut claim = Claim::submit(&self.0, self.1.session_timeout).await?;
            if claim.is_waiting() {
                // The next caller must not find this claim ahead of its own.
                return claim.release().await.map(|()| None);
            }
            if let Some(token) = claim.wait_for_turn().await? {
                return Ok(Some(LockGuard::new(claim, token)));
            }
        }
    }
}
