//! The system clock, and a trait that accepts both `std` and `chrono` durations.

use std::time::Duration;

use chrono::{DateTime, TimeDelta, Utc};
use mosaik_os::internal::fs;
use mosaik_proto::time::UnixMillis;

/// Returns the current wall-clock time.
#[must_use]
pub fn now() -> UnixMillis {
    UnixMillis(
        u64::try_from(DateTime::<Utc>::from(fs::now()).timestamp_millis()).unwrap_or_default(),
    )
}

/// A duration: either `std::time::Duration` or `chrono::Duration`.
pub trait Span {
    /// Converts the duration to a signed `TimeDelta`.
    fn signed(self) -> TimeDelta;
}

impl Span for Duration {
    fn signed(self) -> TimeDelta {
        TimeDelta::from_std(self).unwrap_or(TimeDelta::MAX)
    }
}

impl Span for TimeDelta {
    fn signed(self) -> TimeDelta {
        self
    }
}

/// Converts to an unsigned duration. A negative duration becomes zero.
pub(crate) fn limit(span: impl Span) -> Duration {
    span.signed().to_std().unwrap_or_default()
}
