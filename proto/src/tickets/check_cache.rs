//! A cache of ticket signature checks, with a rate limit per peer.

use core::mem;

use crate::{
    ids::{Digest, PeerId},
    limits,
    support::sorted::SortedMap,
    time::UnixMillis,
};

/// Caches the results of expensive checks by the hash of their input, and rate-limits new checks
/// per peer. Validators keep it behind a lock.
///
/// Cache only results that never change, such as whether a signature is valid. Expiry, revocation
/// and ownership must be checked every time.
#[doc(alias = "cache")]
#[derive(Clone, Debug)]
pub struct Recent<V> {
    /// The current cache generation: results used since the last rotation.
    young: SortedMap<Digest, V>,
    old: SortedMap<Digest, V>,
    limit: usize,
    budgets: SortedMap<PeerId, Budget>,
    /// The number of budgets at which the full ones are dropped next.
    sweep_at: usize,
}

/// A token bucket for the expensive checks that one peer may cause.
#[derive(Clone, Copy, Debug)]
struct Budget {
    left: u32,
    at: UnixMillis,
}

impl<V: Clone> Recent<V> {
    /// Creates a cache of at most `limit` results.
    #[must_use]
    pub const fn new(limit: usize) -> Self {
        Self {
            young: SortedMap::new(),
            old: SortedMap::new(),
            limit,
            budgets: SortedMap::new(),
            sweep_at: 0,
        }
    }

    /// Returns the cached result for `key`, if there is one.
    pub fn get(&mut self, key: &Digest) -> Option<V> {
        if let Some(known) = self.young.get(key) {
            return Some(known.clone());
        }
        let known = self.old.remove(key)?;
        self.insert(*key, known.clone());
        Some(known)
    }

    /// Caches a result, evicting those that were not used recently if the cache is full.
    pub fn insert(&mut self, key: Digest, outcome: V) {
        if self.young.len() >= self.limit.div_ceil(2) {
            self.old = mem::take(&mut self.young);
        }
        self.young.insert(key, outcome);
    }

    /// Takes a token for one expensive check, or returns false if `peer` has none left. The burst
    /// is [`TICKET_CHECKS`](limits::TICKET_CHECKS), and it refills within
    /// [`TICKET_CHECKS_AGAIN`](limits::TICKET_CHECKS_AGAIN).
    pub fn may_check(&mut self, peer: &PeerId, now: UnixMillis) -> bool {
        if self.budgets.len() >= self.sweep_at && !self.budgets.contains_key(peer) {
            // A full bucket is the same as none, so those can be dropped.
            self.budgets.retain(|_, budget| budget.at_moment(now).left < limits::TICKET_CHECKS);
            self.sweep_at = (2 * self.budgets.len()).min(limits::CATALOG_PEERS);
            if self.budgets.len() >= limits::CATALOG_PEERS {
                return false;
            }
        }
        let full = Budget { left: limits::TICKET_CHECKS, at: now };
        let budget = self.budgets.entry(*peer).or_insert(full);
        *budget = budget.at_moment(now);
        let may = budget.left > 0;
        budget.left = budget.left.saturating_sub(1);
        may
    }
}

impl Budget {
    fn at_moment(self, now: UnixMillis) -> Self {
        let each =
            limits::TICKET_CHECKS_AGAIN.as_millis() as u64 / u64::from(limits::TICKET_CHECKS);
        // If the clock was set back, restart the refill from now.
        let Some(passed) = now.0.checked_sub(self.at.0) else { return Self { at: now, ..self } };
        let back = passed / each;
        let left = u64::from(self.left).saturating_add(back).min(u64::from(limits::TICKET_CHECKS));
        Self { left: left as u32, at: UnixMillis(self.at.0 + back * each) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// TKT-03: results in use stay cached, and the others are evicted.
    #[test]
    fn unused_results_are_evicted() {
        let key = |n: u32| Digest::hash(&n.to_be_bytes());
        let mut recent = Recent::new(8);
        recent.insert(key(0), 0);
        for n in 1..1_000 {
            recent.insert(key(n), n);
            assert_eq!(recent.get(&key(0)), Some(0), "after {n}");
            assert!(recent.young.len() + recent.old.len() <= 9);
        }
        assert_eq!(recent.get(&key(1)), None);
    }

    #[test]
    fn the_budgets_of_idle_peers_are_dropped() {
        let mut recent = Recent::<()>::new(8);
        for n in 0..=u8::MAX {
            assert!(
                recent.may_check(&PeerId::from_bytes([n; 32]), UnixMillis(1_000 * u64::from(n)))
            );
            assert!(recent.budgets.len() <= 2);
        }
    }

    /// TKT-03: each peer's checks are rate-limited by a token bucket.
    #[test]
    fn a_peer_has_a_budget_that_fills_again() {
        let peers = [1, 2].map(|n| crate::crypto::SecretKey::from([n; 32]).public());
        let mut recent = Recent::<()>::new(8);
        let mut spend = |peer: usize, now| {
            (0..1_000).filter(|_| recent.may_check(&peers[peer], UnixMillis(now))).count() as u32
        };
        assert_eq!(spend(0, 5_000), limits::TICKET_CHECKS);
        assert_eq!(spend(1, 5_000), limits::TICKET_CHECKS, "each peer has its own");
        let again = limits::TICKET_CHECKS_AGAIN.as_millis() as u64;
        assert_eq!(spend(0, 5_000 + again / 2), limits::TICKET_CHECKS / 2);
        assert_eq!(spend(0, 1_000), 0, "setting the clock back refills no budget");
        assert_eq!(spend(0, 1_000 + 5 * again), limits::TICKET_CHECKS);
    }
}
