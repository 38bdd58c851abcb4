//! Outlier detection: a caller avoids a handler that fails much more often than the others (FUN-12).

use crate::{limits, time::Instant};

/// A failure rate of 100 %.
const RATE_ONE: u32 = 1 << 16;
/// The smoothing factor of failure rates: each outcome has a weight of one over this.
const SMOOTHING: u32 = 16;
/// The margin by which a handler's failure rate must exceed another's to make it an outlier. Errors
/// caused by the workload raise all rates equally.
const MARGIN: u32 = RATE_ONE / 4;
/// A panic counts this many times, because it is rarely part of the workload.
const PANIC_WEIGHT: u32 = 3;

/// How an attempt ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Success,
    /// An application error.
    Error,
    /// A refusal that is not about capacity.
    Refused,
    /// The handler stopped a keyed call at its time limit.
    TimedOut,
    Panic,
    /// The handler had no capacity.
    Full,
    /// A response or a closed channel that says nothing about the handler's health.
    Neutral,
    /// The caller stopped waiting before its timeout.
    Cancelled,
    /// The caller's timeout has passed.
    Expired,
}

/// The recent failure rates of one handler.
#[derive(Clone, Debug, Default)]
pub(super) struct Health {
    /// The rate of all failures, including panics.
    errors: u32,
    panics: u32,
    last_failed: bool,
    /// The node's attempt count and the time when this handler last got a call.
    last_call: (u64, Instant),
}

impl Health {
    pub(super) const fn called(&mut self, attempts: u64, now: Instant) {
        self.last_call = (attempts, now);
    }

    pub(super) fn record(&mut self, outcome: Outcome) {
        let (error, panic) = match outcome {
            Outcome::Success => (0, 0),
            Outcome::Error | Outcome::Refused | Outcome::TimedOut => (1, 0),
            Outcome::Panic => (1, PANIC_WEIGHT),
            Outcome::Full | Outcome::Neutral | Outcome::Cancelled | Outcome::Expired => return,
        };
        for (rate, weight) in [(&mut self.errors, error), (&mut self.panics, panic)] {
            *rate =
                (*rate - rate.div_ceil(SMOOTHING) + weight * (RATE_ONE / SMOOTHING)).min(RATE_ONE);
        }
        self.last_failed = error > 0;
    }

    pub(super) const fn has_failures(&self) -> bool {
        self.errors > 0
    }

    /// True if the handler may be an outlier.
    pub(super) fn is_suspect(&self) -> bool {
        self.last_failed && self.errors.max(self.panics) > MARGIN
    }

    /// True if the handler panics too often to be an alternative to another.
    pub(super) const fn panics(&self) -> bool {
        self.panics > MARGIN
    }

    /// True if the handler has been without a call for long enough to be tried again.
    pub(super) fn is_trial_due(&self, attempts: u64, now: Instant) -> bool {
        attempts - self.last_attempt() >= limits::CALL_TRIAL_CALLS
            && now.since(self.last_call.1) >= limits::CALL_TRIAL_INTERVAL
    }

    /// Returns the node's attempt count when this handler last got a call.
    pub(super) const fn last_attempt(&self) -> u64 {
        self.last_call.0
    }

    /// True if `other` is clearly healthier. Only panics override the caller's ranking. The relation has no cycles, so
    /// some handler always remains.
    pub(super) const fn is_worse_than(&self, other: &Self, preferred: bool) -> bool {
        self.panics > other.panics + MARGIN
            || !preferred && other.panics <= MARGIN && self.errors > other.errors + MARGIN
    }
}
