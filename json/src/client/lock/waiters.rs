//! The claims that wait for a lock through one client, which share their renewals (LOCK-13).

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use super::{Lease, Until};
use crate::wait::lock;

/// The waiting claims of a client, by the names of their locks.
#[derive(Default)]
pub(in crate::client) struct Waiters(Mutex<BTreeMap<String, Queue>>);

#[derive(Default)]
struct Queue {
    /// The TTL and the end of each claim, by its token.
    claims: BTreeMap<u64, (Duration, Until)>,
    turn: Arc<futures::lock::Mutex<()>>,
}

/// Lets the other waiters renew a claim, until it is dropped.
pub(super) struct Waiter<'a> {
    lease: &'a Lease,
    /// Locked by the waiter that sends the renewal of all.
    pub(super) turn: Arc<futures::lock::Mutex<()>>,
}

impl<'a> Waiter<'a> {
    pub(super) fn new(lease: &'a Lease) -> Self {
        let turn = with_queue(lease, |queue| {
            queue.claims.insert(lease.token, (lease.lock.ttl, Arc::clone(&lease.until)));
            Arc::clone(&queue.turn)
        });
        Self { lease, turn }
    }

    /// Returns the tokens of the other waiters.
    pub(super) fn others(&self) -> Vec<u64> {
        let is_other = |token: &u64| *token != self.lease.token;
        with_queue(self.lease, |queue| queue.claims.keys().copied().filter(is_other).collect())
    }

    /// Records that a request which was sent at this uptime has renewed these claims.
    pub(super) fn on_renewed(&self, tokens: &[u64], sent: Duration) {
        with_queue(self.lease, |queue| {
            for (ttl, until) in tokens.iter().filter_map(|token| queue.claims.get(token)) {
                super::extend(until, sent.saturating_add(*ttl));
            }
        });
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        with_queue(self.lease, |queue| queue.claims.remove(&self.lease.token));
    }
}

fn with_queue<R>(lease: &Lease, change: impl FnOnce(&mut Queue) -> R) -> R {
    let mut queues = lock(&lease.lock.client.router.lock_waiters.0);
    let queue = queues.entry(lease.name().into()).or_default();
    let result = change(queue);
    if queue.claims.is_empty() {
        queues.remove(lease.name());
    }
    result
}
