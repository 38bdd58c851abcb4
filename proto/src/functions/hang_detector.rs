//! Detects a function that hangs on a node that still responds (FUN-23).

use core::time::Duration;

use crate::{limits, time::Instant};

/// The latest outcomes that count, as a mask of [`HangDetector::misses`].
const RECENT: u8 = 0b1111;
/// The misses among those that show a hang. One may be due to its request.
const MISSES: u32 = 2;
/// The waiting calls from which silence shows a hang. One or two may just be long ones.
const WAITING: u32 = 3;
/// The smoothing factor of the usual wait: each sample has a weight of one over this.
const SMOOTHING: u32 = 4;

/// Follows the calls of this node at one handler, up to the beginning of their responses.
///
/// Only calls since the last response count. Older ones may hang on after the handler has recovered.
#[derive(Clone, Debug, Default)]
pub(super) struct HangDetector {
    /// The smoothed time until a response begins. Calls without a response do not raise it.
    usual_wait: Option<Duration>,
    last_response: Instant,
    /// One bit per outcome, with the latest as the lowest. It is set for a miss.
    misses: u8,
    waiting: u32,
    /// When `waiting` last reached [`WAITING`].
    silent_since: Instant,
    next_trial: Instant,
}

impl HangDetector {
    pub(super) const fn on_call(&mut self, now: Instant) {
        self.waiting += 1;
        if self.waiting == WAITING {
            self.silent_since = now;
        }
    }

    /// Records that the function has begun to respond to the call that was sent at this time.
    pub(super) fn on_response(&mut self, sent: Instant, now: Instant) {
        let waited = now.since(sent);
        let usual = self.usual_wait.unwrap_or(waited);
        self.usual_wait = Some((usual * (SMOOTHING - 1) + waited) / SMOOTHING);
        self.last_response = now;
        self.misses <<= 1;
        self.waiting = 0;
    }

    /// Records that a call was cancelled before its response began, which counts if it was overdue.
    pub(super) fn on_cancelled(&mut self, sent: Instant, now: Instant) {
        if now.since(sent) > self.usual_wait.unwrap_or(limits::CALL_FIRST_MISS) {
            self.on_missed(sent, now);
        } else {
            self.forget(sent);
        }
    }

    /// Records that a call has ended without the response that it waited for.
    pub(super) fn on_missed(&mut self, sent: Instant, now: Instant) {
        self.forget(sent);
        if sent >= self.last_response {
            let waited = now.since(sent);
            self.misses = (self.misses << 1) | 1;
            // A sequential caller does nothing else during a trial, so a long one needs a long pause.
            self.next_trial = now + waited.saturating_mul(2).min(limits::CALL_TRIAL_PAUSE_MAX);
        }
    }

    /// Stops waiting for a call whose end says nothing about the function.
    pub(super) fn forget(&mut self, sent: Instant) {
        if sent >= self.last_response {
            self.waiting = self.waiting.saturating_sub(1);
        }
    }

    /// Returns `true` if the function seems to hang. `streams` is true if its calls are streaming.
    pub(super) fn hangs(&self, streams: bool, now: Instant) -> bool {
        let keeps_missing = self.misses & 1 == 1 && (self.misses & RECENT).count_ones() >= MISSES;
        let patience = match self.usual_wait {
            Some(usual) => longest_silence(usual),
            // These streams may be quiet by design.
            None if streams => Duration::MAX,
            None => limits::CALL_FIRST_SILENCE,
        };
        keeps_missing || self.waiting >= WAITING && now.since(self.silent_since) > patience
    }

    pub(super) const fn has_misses(&self) -> bool {
        self.misses & RECENT != 0
    }

    pub(super) fn allows_trial(&self, now: Instant) -> bool {
        now >= self.next_trial
    }
}

/// Returns how long a handler with this response time may leave all calls unanswered.
pub(super) fn longest_silence(usual: Duration) -> Duration {
    usual.saturating_mul(limits::CALL_SILENCE_FACTOR).max(limits::CALL_SILENCE_MIN)
}
