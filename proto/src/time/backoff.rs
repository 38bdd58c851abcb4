//! Exponential backoff.

use core::time::Duration;

use crate::limits;

/// A delay between retries that doubles from `min` to `max`.
///
/// The default is that of a consumer whose producer refused or disconnected it. The consumer adds
/// jitter, and a change of the producer's peer record ends its delay at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backoff {
    /// The delay before the first retry.
    pub min: Duration,
    /// The maximum delay between retries.
    pub max: Duration,
}

impl Backoff {
    /// Returns the delay after this many earlier retries.
    #[must_use]
    pub fn delay(self, retries: u32) -> Duration {
        self.min.saturating_mul(2u32.saturating_pow(retries)).min(self.max)
    }

    /// Returns the delay that follows `previous`, for callers that keep the delay instead of a count.
    #[must_use]
    pub fn double(previous: Duration, max: Duration) -> Duration {
        Self { min: previous, max }.delay(1)
    }
}

impl Default for Backoff {
    fn default() -> Self {
        Self { min: limits::RESUBSCRIBE_MIN, max: limits::RESUBSCRIBE_MAX }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_doubles_up_to_the_maximum() {
        let backoff = Backoff { min: Duration::from_secs(1), max: Duration::from_secs(600) };
        assert_eq!(
            [0, 1, 9, 10, u32::MAX].map(|n| backoff.delay(n).as_secs()),
            [1, 2, 512, 600, 600]
        );
    }
}
