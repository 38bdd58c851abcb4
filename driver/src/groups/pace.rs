//! The pace of a machine's calls: a machine that proved to be quick works in tasks.

use std::{
    sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use mosaik_proto::time::Instant;

use crate::{background::Background, clock::Clock, runtime::Machines};

/// Quick calls in a row after which a machine may work in tasks.
const PROOF: u32 = 1_000;
/// Quick calls that are needed after one that took longer than [`UNSURE`], for which the machine
/// may not be to blame.
const PROOF_AGAIN: u32 = 50;
/// Quick calls that are needed after one that took longer than [`SLOW`].
const PROOF_SLOW: u32 = 20_000;
/// Most calls that one batch of commands counts as: a few batches prove nothing, however large.
const BATCH_COUNTS: u32 = 16;
/// A call of this length may have been interrupted by other programs.
const UNSURE: Duration = Duration::from_millis(10);
/// A call of this length would be felt by everybody whose task waits.
const SLOW: Duration = Duration::from_millis(50);
/// After this time without a call the proof begins anew: a machine that is called so rarely works
/// as well on a thread.
const PAUSE: Duration = Duration::from_millis(500);
/// The time of the last call is kept to this precision, so that many callers do not fight for it.
const COARSE: Duration = Duration::from_millis(10);

/// The record of a machine's commands, or of its queries.
#[derive(Debug)]
pub(crate) struct Pace {
    /// Quick calls that the proof still needs.
    missing: AtomicU32,
    last: AtomicU64,
}

impl Default for Pace {
    fn default() -> Self {
        Self { missing: AtomicU32::new(PROOF), last: AtomicU64::new(0) }
    }
}

impl Pace {
    /// True if the next call is most likely quick.
    pub(crate) fn is_quick(&self, now: Instant) -> bool {
        self.missing.load(Relaxed) == 0 && now.since(self.last()) < PAUSE
    }

    /// Notes how long a call took.
    pub(crate) fn note(&self, begun: Instant, ended: Instant) {
        self.note_batch(1, begun, ended);
    }

    /// Notes how long a call with this many commands took.
    pub(crate) fn note_batch(&self, commands: u32, begun: Instant, ended: Instant) {
        let missing = self.missing.load(Relaxed);
        let paused = begun.since(self.last()) >= PAUSE;
        let before = if paused { missing.max(PROOF) } else { missing };
        let now = match ended.since(begun) {
            took if took >= SLOW => PROOF_SLOW,
            took if took >= UNSURE => before.max(PROOF_AGAIN),
            _ => before.saturating_sub(commands.min(BATCH_COUNTS)),
        };
        if now != missing {
            self.missing.store(now, Relaxed);
        }
        if ended.since(self.last()) >= COARSE {
            self.last.store(ended.as_nanos(), Relaxed);
        }
    }

    fn last(&self) -> Instant {
        Instant::from_nanos(self.last.load(Relaxed))
    }
}

/// The place where the queries of a group are answered, and how quick they were.
#[derive(Debug)]
pub(crate) struct Queries {
    pub(crate) machines: Machines,
    pub(crate) pace: Pace,
    /// The place for queries that are not quick.
    pub(crate) background: Background,
    clock: Clock,
}

impl Queries {
    pub(super) fn new(machines: Machines, clock: Clock, background: Background) -> Self {
        Self { machines, pace: Pace::default(), background, clock }
    }

    /// The node's monotonic time.
    pub(super) fn now(&self) -> Instant {
        self.clock.mono()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Notes this many calls of this length, one millisecond apart. True if the pace is quick then.
    fn after(pace: &Pace, now: &mut Instant, calls: u32, each: Duration) -> bool {
        for _ in 0..calls {
            let begun = *now + Duration::from_millis(1);
            *now = begun + each;
            pace.note(begun, *now);
        }
        pace.is_quick(*now)
    }

    #[test]
    fn only_who_was_quick_for_long_is_quick() {
        let mut start = Instant::ZERO;
        let (pace, now) = (Pace::default(), &mut start);
        let quick = Duration::from_micros(5);
        assert!(!after(&pace, now, PROOF - 1, quick));
        assert!(after(&pace, now, 1, quick));
        assert!(!after(&pace, now, 1, UNSURE), "perhaps it is slow");
        assert!(after(&pace, now, PROOF_AGAIN, quick), "it was not");
        assert!(!after(&pace, now, 1, SLOW));
        assert!(!after(&pace, now, PROOF, quick), "it proved to be slow");
        assert!(after(&pace, now, PROOF_SLOW, quick));
        *now = *now + PAUSE;
        assert!(!pace.is_quick(*now));
        assert!(!after(&pace, now, PROOF - 1, quick), "after a pause nothing is known");
    }

    #[test]
    fn a_batch_counts_as_a_few_calls() {
        let (pace, now) = (Pace::default(), Instant::ZERO);
        for _ in 0..PROOF.div_ceil(BATCH_COUNTS) {
            assert!(!pace.is_quick(now));
            pace.note_batch(PROOF, now, now);
        }
        assert!(pace.is_quick(now));
    }
}
