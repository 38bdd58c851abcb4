//! Tracks ticket expiry on the monotonic clock.

use alloc::sync::Arc;
use core::time::Duration;

use super::{Refusal, TicketValidator, Verdict, validator::judge_with};
use crate::{
    discovery::PeerEntry,
    ids::PeerId,
    limits,
    support::sorted::{SortedMap, SortedSet},
    time::{Instant, Now, UnixMillis},
};

/// Fixes each ticket's expiry on the monotonic clock when it is first validated, so that setting
/// the wall clock back does not extend it (TKT-02).
#[derive(Clone, Debug, Default)]
pub(crate) struct TicketDeadlines {
    /// The monotonic deadlines, keyed by ticket owner and wall-clock expiration. A deadline never
    /// changes, because a later reading of the wall clock may be the wrong one.
    ends: SortedMap<(PeerId, UnixMillis), Instant>,
    /// The same entries by deadline, which is the order of eviction.
    by_end: SortedSet<(Instant, PeerId, UnixMillis)>,
}

impl TicketDeadlines {
    /// Creates an empty table.
    pub(crate) const fn new() -> Self {
        Self { ends: SortedMap::new(), by_end: SortedSet::new() }
    }

    /// Validates a peer's tickets against both clocks, and returns their expiration.
    pub(crate) fn validate(
        &mut self,
        validators: &[Arc<dyn TicketValidator>],
        entry: &PeerEntry,
        now: Now,
    ) -> Result<Verdict, Refusal> {
        judge_with(validators, entry, now.wall, |until| {
            let at = until.unix_millis();
            at.is_some_and(|at| at <= now.wall || self.deadline(entry.id(), at, now) <= now.mono)
        })
    }

    /// Returns when to revalidate the tickets: on expiry, but at least once a second, because wall
    /// clocks can jump and tickets can be revoked.
    pub(crate) fn next_check(verdict: Verdict, now: Now) -> Option<Instant> {
        let left = match verdict.until.unix_millis() {
            Some(at) => at.0.saturating_sub(now.wall.0).clamp(1, 1_000),
            None if verdict.revocable => 1_000,
            None => return None,
        };
        Some(now.mono + Duration::from_millis(left))
    }

    /// Returns the deadline of a ticket of `peer` that expires `at`, and records it if it is new.
    fn deadline(&mut self, peer: PeerId, at: UnixMillis, now: Now) -> Instant {
        if let Some(end) = self.ends.get(&(peer, at)) {
            return *end;
        }
        let end = now.mono + Duration::from_millis(at.0.saturating_sub(now.wall.0));
        self.ends.insert((peer, at), end);
        self.by_end.insert((end, peer, at));
        if self.ends.len() > limits::LEASES {
            self.evict(now);
        }
        end
    }

    /// Forgets the ticket that expired first by both clocks. If there is none, forgets the deadline
    /// that is furthest away, which is the least urgent.
    fn evict(&mut self, now: Now) {
        let mut passed = self.by_end.iter().take_while(|(end, ..)| *end <= now.mono);
        let evicted = passed.find(|(.., at)| *at <= now.wall).or_else(|| self.by_end.last());
        if let Some(&(end, peer, at)) = evicted {
            self.by_end.remove(&(end, peer, at));
            self.ends.remove(&(peer, at));
        }
    }
}
