//! The counts of a handler: calls that run, were answered, or failed.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use super::metrics::HandlerMetrics;

/// The longest that a function may keep its thread when it begins, if others are to wait for it.
const QUICK: Duration = Duration::from_micros(50);

/// Counts of one handler.
#[derive(Debug)]
pub struct Stats {
    served: AtomicU64,
    failed: AtomicU64,
    inflight: AtomicU64,
    /// True while the function keeps its thread for long.
    slow: AtomicBool,
    metrics: HandlerMetrics,
    /// The function's type in reports; `None` in a zone.
    pub(super) reported: Option<&'static str>,
}

impl Stats {
    pub(super) fn new(metrics: HandlerMetrics, reported: Option<&'static str>) -> Self {
        let [served, failed, inflight] = [0; 3].map(AtomicU64::new);
        Self { served, failed, inflight, slow: AtomicBool::new(false), metrics, reported }
    }

    /// True if the function kept its thread for long when it began last: it begins in a task of its own then.
    pub(super) fn is_slow(&self) -> bool {
        self.slow.load(Ordering::Relaxed)
    }

    /// Notes how long it kept its thread when it began. Returns whether that was long.
    pub(super) fn took(&self, time: Duration) -> bool {
        let slow = time > QUICK;
        self.slow.store(slow, Ordering::Relaxed);
        slow
    }

    /// Calls that were answered, be it with the function's own error.
    #[must_use]
    pub fn served(&self) -> u64 {
        self.served.load(Ordering::Relaxed)
    }

    /// Calls without an answer: the argument could not be decoded or the result not be encoded, the function
    /// panicked, or nobody waited any more.
    #[must_use]
    pub fn failed(&self) -> u64 {
        self.failed.load(Ordering::Relaxed)
    }

    /// Calls that run now.
    #[must_use]
    pub fn inflight(&self) -> u64 {
        self.inflight.load(Ordering::Relaxed)
    }
}

/// One call, as the counts see it: it has failed unless it says otherwise.
pub(super) struct Counted {
    stats: Arc<Stats>,
    pub(super) served: bool,
}

impl Counted {
    pub(super) fn begin(stats: &Arc<Stats>) -> Self {
        stats.inflight.fetch_add(1, Ordering::Relaxed);
        stats.metrics.active.increment(1.0);
        Self { stats: Arc::clone(stats), served: false }
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.stats.inflight.fetch_sub(1, Ordering::Relaxed);
        let Stats { served, failed, metrics, .. } = &*self.stats;
        metrics.active.decrement(1.0);
        let (count, metric) =
            if self.served { (served, &metrics.served) } else { (failed, &metrics.failed) };
        count.fetch_add(1, Ordering::Relaxed);
        metric.increment(1);
    }
}
