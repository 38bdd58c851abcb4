//! A caller's calls that wait because all their handlers are at capacity (FUN-11).

use alloc::collections::{BTreeMap, BTreeSet};
use core::time::Duration;

use crate::{
    ids::{CallId, CallerId, PeerId},
    limits,
};

/// The only handler that a call may go to, if there is one.
pub(super) type Pin = Option<PeerId>;

/// FIFO queues, one per pin, so that calls for one full handler do not block the others. Bounded by [`limits::CALLS`].
#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// No queue is empty.
    queues: BTreeMap<Pin, BTreeSet<CallId>>,
    /// Probes since the backlog was last found empty.
    probes: u32,
}

impl Backlog {
    pub(super) fn is_empty(&self) -> bool {
        self.queues.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.queues.values().map(BTreeSet::len).sum()
    }

    pub(super) fn has_queue(&self, pin: Pin) -> bool {
        self.queues.contains_key(&pin)
    }

    pub(super) fn contains(&self, call: CallId) -> bool {
        self.queues.values().any(|queue| queue.contains(&call))
    }

    /// Queues a call. Ids rise, so a call that comes back regains its position.
    pub(super) fn push(&mut self, pin: Pin, call: CallId) {
        self.queues.entry(pin).or_default().insert(call);
    }

    pub(super) fn remove(&mut self, call: CallId) {
        if !self.is_empty() {
            self.queues.retain(|_, queue| !(queue.remove(&call) && queue.is_empty()));
        }
    }

    /// The oldest call outside the `blocked` queues.
    pub(super) fn oldest(&self, blocked: &BTreeSet<Pin>) -> Option<(CallId, Pin)> {
        let open = self.queues.iter().filter(|(pin, _)| !blocked.contains(pin));
        open.filter_map(|(pin, queue)| Some((*queue.first()?, *pin))).min()
    }

    /// The delay of the next probe: exponential backoff, with jitter between the callers of a node.
    pub(super) fn next_probe(&mut self, caller: CallerId) -> Option<Duration> {
        if self.is_empty() {
            self.probes = 0;
            return None;
        }
        let delay = limits::CALL_AGAIN_MIN * (1 << self.probes.min(7));
        self.probes = self.probes.saturating_add(1);
        let jitter = (caller.0.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 59) as u32;
        Some(delay.min(limits::CALL_PROBE_MAX) * (64 - jitter) / 64)
    }
}
