//! A caller's calls that wait because all their handlers are at capacity (FUN-11).

use core::time::Duration;

use crate::{
    ids::{CallId, CallerId, PeerId},
    limits,
    support::sorted::{SortedMap, SortedSet},
    time::Backoff,
};

/// The only handler that a call may go to, if there is one.
pub(super) type PinnedHandler = Option<PeerId>;

/// The calls that wait for a free handler, at most [`limits::CALLS`]. Calls pinned to one handler
/// have their own FIFO queue, so that they do not block the others.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// The waiting calls by pinned handler. Empty queues are removed.
    queues: SortedMap<PinnedHandler, SortedSet<CallId>>,
    /// The number of times that full handlers were probed since the backlog was last empty.
    probes: u32,
}

impl Backlog {
    pub(super) fn is_empty(&self) -> bool {
        self.queues.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.queues.values().map(SortedSet::len).sum()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &CallId> {
        self.queues.values().flatten()
    }

    pub(super) fn has_queue(&self, pin: PinnedHandler) -> bool {
        self.queues.contains_key(&pin)
    }

    pub(super) fn contains(&self, call: CallId) -> bool {
        self.queues.values().any(|queue| queue.contains(&call))
    }

    /// Queues a call. Queues are ordered by call id, so a requeued call regains its position.
    pub(super) fn push(&mut self, pin: PinnedHandler, call: CallId) {
        self.queues.entry(pin).or_default().insert(call);
    }

    pub(super) fn remove(&mut self, call: CallId) {
        if !self.is_empty() {
            self.queues.retain(|_, queue| !(queue.remove(&call) && queue.is_empty()));
        }
    }

    /// Returns the oldest waiting call that is not in one of the `blocked` queues.
    pub(super) fn oldest(
        &self,
        blocked: &SortedSet<PinnedHandler>,
    ) -> Option<(CallId, PinnedHandler)> {
        let open = self.queues.iter().filter(|(pin, _)| !blocked.contains(pin));
        open.filter_map(|(pin, queue)| Some((*queue.first()?, *pin))).min()
    }

    /// Returns the delay before full handlers are probed again. It grows exponentially, with a
    /// different jitter for each caller.
    pub(super) fn next_probe(&mut self, caller: CallerId) -> Option<Duration> {
        if self.is_empty() {
            self.probes = 0;
            return None;
        }
        let backoff = Backoff { min: limits::CALL_AGAIN_MIN, max: limits::CALL_PROBE_MAX };
        let delay = backoff.delay(self.probes);
        self.probes = self.probes.saturating_add(1);
        let jitter = (caller.0.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 59) as u32;
        Some(delay * (64 - jitter) / 64)
    }
}
