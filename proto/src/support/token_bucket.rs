//! A token bucket.

use core::time::Duration;

use crate::time::Instant;

/// A token bucket, stored as the time at which it will be full again. Costs and capacity are
/// durations.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Bucket(Instant);

impl Bucket {
    pub(crate) const FULL: Self = Self(Instant::ZERO);

    /// Takes `cost` from a bucket of capacity `depth`. Returns false if there is not enough left.
    pub(crate) fn take(&mut self, cost: Duration, depth: Duration, now: Instant) -> bool {
        let full = self.0.max(now) + cost;
        let allowed = full.since(now) <= depth;
        if allowed {
            self.0 = full;
        }
        allowed
    }
}
