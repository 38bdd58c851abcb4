//! The statistics of a handler: running, served and failed calls.

use std::{
    panic::AssertUnwindSafe,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use mosaik_proto::{functions::Returned, internal::Layouts, wire::CloseCode};

use super::metrics::HandlerMetrics;
use crate::{runtime::clock::Clock, shared::PROBLEM_LIFETIME};

/// The longest first poll for which a function may still share a task with other invocations.
const SLOW_POLL: Duration = Duration::from_micros(50);
/// The number of application errors in a row that are a problem, if no call has ever succeeded.
const FIRST_ERRORS: u64 = 3;
/// The same after a successful call.
const LATER_ERRORS: u64 = 20;

/// The numbers of running, served and failed calls of one handler.
#[derive(Debug)]
pub struct Stats {
    served: AtomicU64,
    failed: AtomicU64,
    inflight: AtomicU64,
    /// The number of application errors since the last successful call.
    errors_in_a_row: AtomicU64,
    /// The time of the last application error, in milliseconds of the monotonic clock.
    last_error_ms: AtomicU64,
    /// Reading it cannot observe a broken invariant, so `Stats` stays unwind safe.
    clock: AssertUnwindSafe<Clock>,
    /// True if the function's most recent first poll was slow.
    slow: AtomicBool,
    /// The number of retirements for which the handler refuses calls.
    pub(super) suspensions: AtomicU64,
    metrics: HandlerMetrics,
    /// The function's type name for inspection reports; `None` in a zone.
    pub(super) reported: Option<&'static str>,
    pub(super) layouts: Arc<Layouts>,
    /// True once the core compares callers' types with `layouts`.
    registered: AtomicBool,
}

impl Stats {
    pub(super) fn new(
        metrics: HandlerMetrics,
        reported: Option<&'static str>,
        layouts: Arc<Layouts>,
        clock: Clock,
    ) -> Self {
        let [served, failed, inflight, suspensions] = [0; 4].map(AtomicU64::new);
        Self {
            served,
            failed,
            inflight,
            errors_in_a_row: AtomicU64::new(0),
            last_error_ms: AtomicU64::new(0),
            clock: AssertUnwindSafe(clock),
            slow: AtomicBool::new(false),
            suspensions,
            metrics,
            reported,
            layouts,
            registered: AtomicBool::new(false),
        }
    }

    /// Returns `true` if the function's last first poll was slow, so that it should start in its
    /// own task.
    pub(super) fn is_slow(&self) -> bool {
        self.slow.load(Ordering::Relaxed)
    }

    /// Records that the core has got these layouts, which may be those of a replaced handler.
    pub(super) fn on_registered(&self, layouts: &Arc<Layouts>) {
        self.registered.store(Arc::ptr_eq(&self.layouts, layouts), Ordering::Relaxed);
    }

    /// Returns `false` while the handler is suspended, or the core may admit calls with the types of a
    /// replaced one.
    pub(super) fn takes_calls(&self) -> bool {
        self.registered.load(Ordering::Relaxed) && self.suspensions.load(Ordering::Relaxed) == 0
    }

    /// INS-07: returns the number of application errors in a row, if they are a problem.
    pub(super) fn persistent_errors(&self) -> Option<u64> {
        let errors = self.errors_in_a_row.load(Ordering::Relaxed);
        let limit = if errors >= self.served() { FIRST_ERRORS } else { LATER_ERRORS };
        let last_ms = self.last_error_ms.load(Ordering::Relaxed);
        let age = Duration::from_millis(self.clock.mono().as_millis().saturating_sub(last_ms));
        (errors >= limit && age < PROBLEM_LIFETIME).then_some(errors)
    }

    /// Records the duration of the function's first poll, and returns whether it was slow.
    pub(super) fn took(&self, time: Duration) -> bool {
        let slow = time > SLOW_POLL;
        self.slow.store(slow, Ordering::Relaxed);
        slow
    }

    /// Returns the number of calls for which the function returned a response or an application
    /// error, whether or not the caller received it.
    #[must_use]
    pub fn served(&self) -> u64 {
        self.served.load(Ordering::Relaxed)
    }

    /// Returns the number of started calls that ended without a response: decoding or encoding
    /// failed, the function panicked, or it was stopped. Refused calls are not counted.
    #[must_use]
    pub fn failed(&self) -> u64 {
        self.failed.load(Ordering::Relaxed)
    }

    /// Returns the number of calls that have started and are not yet counted as served or failed.
    #[must_use]
    pub fn inflight(&self) -> u64 {
        self.inflight.load(Ordering::Acquire)
    }
}

/// A guard that counts a call as running. On drop it counts the call as failed unless it has
/// [returned](Self::on_outcome).
pub(super) struct InFlightGuard<'a> {
    stats: &'a Stats,
    served: bool,
}

impl<'a> InFlightGuard<'a> {
    pub(super) fn begin(stats: &'a Stats) -> Self {
        stats.inflight.fetch_add(1, Ordering::Relaxed);
        stats.metrics.active.increment(1.0);
        Self { stats, served: false }
    }

    pub(super) fn on_outcome(&mut self, outcome: &Result<Returned, CloseCode>) {
        self.served = outcome.is_ok();
        let errors = &self.stats.errors_in_a_row;
        match outcome {
            Ok(Returned::Err(_)) => {
                self.stats
                    .last_error_ms
                    .store(self.stats.clock.mono().as_millis(), Ordering::Relaxed);
                errors.fetch_add(1, Ordering::Relaxed);
            }
            Ok(Returned::Ok(_)) if errors.load(Ordering::Relaxed) > 0 => {
                errors.store(0, Ordering::Relaxed)
            }
            _ => {}
        }
    }
}

impl Drop for InFlightGuard<'_> {
    fn drop(&mut self) {
        let Stats { served, failed, metrics, .. } = self.stats;
        metrics.active.decrement(1.0);
        let (count, metric) =
            if self.served { (served, &metrics.served) } else { (failed, &metrics.failed) };
        count.fetch_add(1, Ordering::Relaxed);
        metric.increment(1);
        // Last, so that whoever sees the call leave `inflight` also sees its outcome.
        self.stats.inflight.fetch_sub(1, Ordering::Release);
    }
}
