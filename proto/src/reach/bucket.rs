//! A token bucket.

use core::time::Duration;

use crate::time::Instant;

/// A token bucket, kept as the moment at which it is full again. Costs and depth are times.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Bucket(Instant);

impl Bucket {
    /// Takes `cost` out, unless the bucket would then need longer than `depth` to fill.
    pub(super) fn take(&mut self, cost: Duration, depth: Duration, now: Instant) -> bool {
        let full = self.0.max(now) + cost;
        let allowed = full.since(now) <= depth;
        if allowed {
            self.0 = full;
        }
        allowed
    }
}
