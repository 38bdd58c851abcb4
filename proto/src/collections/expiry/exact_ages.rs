//! The exchange by which a restarted voter gets the exact ages of leases from the others (COL-21).
//!
//! Periodic checkpoints are accurate to a sixteenth of a TTL, which is two days of a month. The timers
//! of a running member are exact, so it only has to send them once.

use alloc::vec::Vec;

use crate::{groups::Index, limits, support::sorted::SortedMap, time::Instant};

/// Leases that began within this many milliseconds share a sample.
const PRECISION_MS: i64 = 250;

/// This member's part in the exchange. Times are those of [`Ages`](super::command_ages::Ages).
#[derive(Debug, Default)]
pub(super) struct ExactAges {
    /// True if a timer was started from a replayed command or a snapshot since the last request.
    is_needed: bool,
    /// When the request is repeated, until this member has seen it in the log.
    asks_again: Option<Instant>,
    /// Until when answers are expected.
    listening: Option<Instant>,
    /// The starts that others have sent, until they are in the timers.
    received: SortedMap<Index, i64>,
    /// The newest sample of each period, while the timers are being read and then sent.
    answer: SortedMap<i64, (Index, i64)>,
    next_send: Instant,
}

impl ExactAges {
    pub(super) const fn on_inexact_timer(&mut self) {
        self.is_needed = true;
    }

    /// Returns true if this member should ask now.
    pub(super) fn ask(&mut self, now: Instant) -> bool {
        let asks =
            core::mem::take(&mut self.is_needed) || self.asks_again.is_some_and(|at| at <= now);
        if asks {
            self.asks_again = Some(now + limits::LEASE_AGAIN);
            self.listening = Some(now + limits::TTL_ANSWER_WAIT);
        }
        asks
    }

    pub(super) const fn on_request_applied(&mut self) {
        self.asks_again = None;
    }

    /// Returns true if this member has to ask once it is online.
    pub(super) const fn has_request(&self) -> bool {
        self.is_needed || self.asks_again.is_some()
    }

    /// Keeps the samples of a checkpoint if they may be an answer. Returns true if it did.
    pub(super) fn receive(
        &mut self,
        samples: impl Iterator<Item = (Index, i64)>,
        now: Instant,
    ) -> bool {
        let Some(until) = &mut self.listening else { return false };
        let before = self.received.len();
        for (index, start) in samples {
            let known = self.received.entry(index).or_insert(start);
            *known = start.min(*known);
        }
        // A full checkpoint is followed by another.
        if self.received.len() >= before + limits::TTL_SAMPLES / 2 {
            *until = now + limits::TTL_ANSWER_WAIT;
        }
        true
    }

    /// Returns a time at or before which the command was committed, if an answer has one.
    pub(super) fn start_of(&self, index: Index) -> Option<i64> {
        // Two members sample different commands, and the next sample may be of the less exact one.
        self.received.range(index..).take(limits::TTL_ANSWERS).map(|(_, start)| *start).min()
    }

    /// Forgets the answers once no more are expected. Call it when all are in the timers.
    pub(super) fn forget_if_done(&mut self, now: Instant) {
        if self.listening.take_if(|until| *until <= now).is_some() {
            self.received = SortedMap::new();
        }
    }

    /// Adds a timer to the answer.
    pub(super) fn sample(&mut self, since: Index, start: i64) {
        let sample = self.answer.entry(start.div_euclid(PRECISION_MS)).or_insert((since, start));
        *sample = (sample.0.max(since), sample.1.max(start));
    }

    /// Returns the next part of the answer, if it is due.
    pub(super) fn next_part(&mut self, now: Instant) -> Option<Vec<(Index, u64)>> {
        if self.answer.is_empty() || now < self.next_send {
            return None;
        }
        self.next_send = now + limits::TTL_ANSWER_PACE;
        let age = |start: i64| u64::try_from(now.as_millis() as i64 - start).unwrap_or(0);
        let samples = core::iter::from_fn(|| self.answer.pop_first()).take(limits::TTL_SAMPLES);
        Some(samples.map(|(_, (index, start))| (index, age(start))).collect())
    }

    /// When the next part is sent, or the answers are forgotten.
    pub(super) fn deadline(&self) -> Option<Instant> {
        if self.answer.is_empty() { self.listening } else { Some(self.next_send) }
    }
}
