//! The number of first attempts that may run at once for one address source (DISC-66).

use core::time::Duration;

use crate::{discovery::CandidateSource, limits, time::Instant};

/// The silence after which the window doubles, for candidates that are probably alive.
const LISTED_STEP: Duration = Duration::from_millis(250);
/// The same for sources that keep dead candidates for long.
const UNCERTAIN_STEP: Duration = Duration::from_millis(100);
/// A timer that is later than this shows an overloaded host. Windows' timers tick every 16 ms.
const LAG_MAX: Duration = Duration::from_millis(25);
/// The step of such a host for the sources with dead candidates, which it has to get through.
const OVERLOADED_STEP: Duration = Duration::from_secs(1);

/// Widens while candidates are silent, unless an overload explains the silence.
#[derive(Debug, Default)]
pub(super) struct Window {
    doublings: u32,
    /// True if the timer of the last change was late.
    is_overloaded: bool,
    /// The next change, while candidates wait for room.
    step_at: Option<Instant>,
}

impl Window {
    /// Returns the current width. `is_syncing` is true if gossip is about to name more peers.
    pub(super) fn update(
        &mut self,
        source: CandidateSource,
        is_syncing: bool,
        now: Instant,
    ) -> usize {
        // Unlike probes, dials share the limit of the links core with seeds and members.
        let is_dialled = source == CandidateSource::Books;
        let widest = if is_dialled { limits::LAN_KNOWN } else { limits::CANDIDATE_DIALS_MAX };
        if let Some(at) = self.step_at.take_if(|at| *at <= now) {
            self.is_overloaded = now.since(at) > LAG_MAX;
            if is_syncing || is_dialled && self.is_overloaded {
                self.doublings = 0;
            } else if self.width() < widest {
                self.doublings += 1;
            }
        }
        self.width()
    }

    /// Returns the time of the next change. Without waiting candidates the window starts over.
    pub(super) fn plan(
        &mut self,
        source: CandidateSource,
        has_waiting: bool,
        now: Instant,
    ) -> Option<Instant> {
        if has_waiting {
            let step = if source == CandidateSource::Books {
                LISTED_STEP
            } else if self.is_overloaded {
                OVERLOADED_STEP
            } else {
                UNCERTAIN_STEP
            };
            self.step_at.get_or_insert(now + step);
        } else {
            *self = Self::default();
        }
        self.step_at
    }

    const fn width(&self) -> usize {
        limits::CANDIDATE_DIALS << self.doublings
    }
}
