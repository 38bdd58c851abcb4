//! Finds the workers whose repeatable jobs go to others, because they have been silent (STR-70).

use alloc::vec::Vec;

use super::{ConsumerGroup, Worker};
use crate::{ids::SubscriptionId, time::Instant};

impl ConsumerGroup {
    /// Checks for silent workers if that is due, and returns those that must be disconnected.
    pub(in crate::streams) fn check_silence(&mut self, now: Instant) -> Vec<SubscriptionId> {
        let is_due = self.silence_check_at.is_some_and(|at| at <= now);
        let Some(silence) = self.silence.filter(|_| is_due) else { return Vec::new() };
        let deadline = |it: &Worker| (!it.jobs.is_empty()).then(|| it.busy_since + silence);
        let next = self.workers.values().filter_map(deadline).min();
        // A check visits every worker, and has to be repeated while a silent one keeps its jobs.
        self.silence_check_at = next.map(|at| at.max(now + silence / 4));
        let is_silent = |worker: &Worker| deadline(worker).is_some_and(|at| at <= now);
        // If all are silent, the jobs may just be slow, or this node may have been paused.
        if self.workers.values().all(|worker| is_silent(worker) || worker.is_paused()) {
            return Vec::new();
        }
        self.workers.iter().filter(|(_, worker)| is_silent(worker)).map(|(id, _)| *id).collect()
    }

    /// Returns true if this delivery may start without its round trip (STR-36). Otherwise a worker
    /// would take over the window of a silent one a job at a time.
    pub(super) const fn proceeds_unasked(&self, deliveries: u32) -> bool {
        self.silence.is_some() && deliveries == 2
    }
}
