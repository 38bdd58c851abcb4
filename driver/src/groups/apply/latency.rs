//! Tracks how long a state machine's calls take, to decide whether it may run in an async task.

use std::{
    sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use mosaik_proto::time::Instant;

/// The number of consecutive fast calls after which a state machine may run in a task.
const FAST_CALLS: u32 = 1_000;
/// The number of fast calls required after one that exceeded [`SUSPECT`].
const FAST_CALLS_AFTER_SUSPECT: u32 = 50;
/// The number of fast calls required after one that exceeded [`SLOW`].
const FAST_CALLS_AFTER_SLOW: u32 = 20_000;
/// The maximum number of calls that one batch counts as, so that a few large batches are not
/// enough.
const MAX_CALLS_PER_BATCH: u32 = 16;
/// A call this long is suspect: it may be slow, or the thread may have been preempted.
const SUSPECT: Duration = Duration::from_millis(10);
/// A call this long would noticeably delay other tasks.
const SLOW: Duration = Duration::from_millis(50);
/// The idle time after which the count starts again. A thread is good enough for rare calls.
const IDLE_RESET: Duration = Duration::from_millis(500);
/// The precision of the last call's timestamp. It is coarse to avoid contention between callers.
const TIMESTAMP_PRECISION: Duration = Duration::from_millis(10);

/// Tracks whether a state machine's commands, or its queries, have been fast.
#[derive(Debug)]
pub(crate) struct Latency {
    /// The number of fast calls that are still required.
    missing: AtomicU32,
    last: AtomicU64,
}

impl Default for Latency {
    fn default() -> Self {
        Self { missing: AtomicU32::new(FAST_CALLS), last: AtomicU64::new(0) }
    }
}

impl Latency {
    /// Returns true if the next call is likely to be fast.
    pub(crate) fn is_fast(&self, now: Instant) -> bool {
        self.missing.load(Relaxed) == 0 && now.since(self.last()) < IDLE_RESET
    }

    /// Records the duration of a call.
    pub(crate) fn note(&self, begun: Instant, ended: Instant) {
        self.note_batch(1, begun, ended);
    }

    /// Records the duration of a call that applied this many commands.
    pub(crate) fn note_batch(&self, commands: u32, begun: Instant, ended: Instant) {
        let missing = self.missing.load(Relaxed);
        let paused = begun.since(self.last()) >= IDLE_RESET;
        let before = if paused { missing.max(FAST_CALLS) } else { missing };
        let now = match ended.since(begun) {
            took if took >= SLOW => FAST_CALLS_AFTER_SLOW,
            took if took >= SUSPECT => before.max(FAST_CALLS_AFTER_SUSPECT),
            _ => before.saturating_sub(commands.min(MAX_CALLS_PER_BATCH)),
        };
        if now != missing {
            self.missing.store(now, Relaxed);
        }
        if ended.since(self.last()) >= TIMESTAMP_PRECISION {
            self.last.store(ended.as_nanos(), Relaxed);
        }
    }

    fn last(&self) -> Instant {
        Instant::from_nanos(self.last.load(Relaxed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Records `calls` calls of this duration, a millisecond apart. Returns whether they count as
    /// fast.
    fn after(latency: &Latency, now: &mut Instant, calls: u32, each: Duration) -> bool {
        for _ in 0..calls {
            let begun = *now + Duration::from_millis(1);
            *now = begun + each;
            latency.note(begun, *now);
        }
        latency.is_fast(*now)
    }

    #[test]
    fn a_state_machine_is_fast_only_after_many_fast_calls() {
        let mut start = Instant::ZERO;
        let (latency, now) = (Latency::default(), &mut start);
        let fast = Duration::from_micros(5);
        assert!(!after(&latency, now, FAST_CALLS - 1, fast));
        assert!(after(&latency, now, 1, fast));
        assert!(!after(&latency, now, 1, SUSPECT), "one slow call makes the state machine suspect");
        assert!(
            after(&latency, now, FAST_CALLS_AFTER_SUSPECT, fast),
            "fast calls clear the suspicion"
        );
        assert!(!after(&latency, now, 1, SLOW));
        assert!(!after(&latency, now, FAST_CALLS, fast), "the state machine counts as slow");
        assert!(after(&latency, now, FAST_CALLS_AFTER_SLOW, fast));
        *now = *now + IDLE_RESET;
        assert!(!latency.is_fast(*now));
        assert!(
            !after(&latency, now, FAST_CALLS - 1, fast),
            "an idle period resets the measurement"
        );
    }

    #[test]
    fn a_batch_counts_as_a_few_calls() {
        let (latency, now) = (Latency::default(), Instant::ZERO);
        for _ in 0..FAST_CALLS.div_ceil(MAX_CALLS_PER_BATCH) {
            assert!(!latency.is_fast(now));
            latency.note_batch(FAST_CALLS, now, now);
        }
        assert!(latency.is_fast(now));
    }
}
