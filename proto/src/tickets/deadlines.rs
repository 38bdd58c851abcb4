//! Tracks ticket expiry on the monotonic clock.

use alloc::{collections::BTreeMap, sync::Arc};
use core::time::Duration;

use super::{Refusal, TicketValidator, Verdict, judge_all};
use crate::{
    discovery::PeerEntry,
    ids::PeerId,
    limits,
    time::{Instant, Now, UnixMillis},
};

/// Fixes each ticket's expiry on the monotonic clock when it is first validated, so that setting
/// the wall clock back does not extend it (STR-11).
#[derive(Debug, Default)]
pub(crate) struct TicketDeadlines {
    /// The monotonic deadlines, keyed by ticket owner and wall-clock expiration.
    ends: BTreeMap<(PeerId, UnixMillis), Instant>,
}

impl TicketDeadlines {
    /// Creates an empty table.
    pub(crate) const fn new() -> Self {
        Self { ends: BTreeMap::new() }
    }

    /// Validates a peer's tickets against both clocks, and returns their expiration.
    pub(crate) fn validate(
        &mut self,
        validators: &[Arc<dyn TicketValidator>],
        entry: &PeerEntry,
        now: Now,
    ) -> Result<Verdict, Refusal> {
        let verdict = judge_all(validators, entry, now.wall)?;
        let Some(at) = verdict.until.unix_millis() else { return Ok(verdict) };
        let left = Duration::from_millis(at.0.saturating_sub(now.wall.0));
        let end = self.ends.entry((entry.id(), at)).or_insert(now.mono + left);
        *end = (*end).min(now.mono + left);
        let over = *end <= now.mono;
        if self.ends.len() > limits::LEASES {
            // Evict the deadline that is furthest away, which is the least urgent.
            let last = self.ends.iter().max_by_key(|(_, end)| **end).map(|(lease, _)| *lease);
            last.map(|lease| self.ends.remove(&lease));
        }
        if over { Err(Refusal::Expired) } else { Ok(verdict) }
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
}
