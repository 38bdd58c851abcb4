//! Recall of prefetched jobs from workers that have stalled (STR-35).

use alloc::vec::Vec;
use core::time::Duration;

use super::ConsumerGroup;
use crate::{
    ids::SubscriptionId,
    limits,
    time::{Instant, earliest},
};

/// The recent progress of a worker, from which a stall is detected.
#[derive(Debug)]
pub(super) struct Activity {
    /// The time of the last acknowledgement, or else of the first delivery. `None` if the worker
    /// has no jobs or they were recalled.
    quiet_since: Option<Instant>,
    /// How long the worker may go without an acknowledgement.
    timeout: Duration,
    /// True from when the worker returns unstarted jobs until its application asks for jobs again.
    pub(super) paused: bool,
}

impl Activity {
    pub(super) const fn new() -> Self {
        Self { quiet_since: None, timeout: limits::JOB_RECALL, paused: false }
    }

    /// Records a delivery, and returns the time at which the worker will count as stalled.
    pub(super) fn on_delivery(&mut self, now: Instant) -> Instant {
        (*self.quiet_since.get_or_insert(now) + self.timeout).max(now + limits::JOB_CHECK)
    }

    /// Records that the worker finished or returned a job.
    pub(super) fn on_progress(&mut self, now: Instant, idle: bool) {
        self.quiet_since = self.quiet_since.filter(|_| !idle).map(|_| now);
    }
}

impl ConsumerGroup {
    /// Checks for stalled workers if that is due, and returns those whose jobs must be recalled.
    pub(in crate::streams) fn check(&mut self, now: Instant) -> Vec<SubscriptionId> {
        let mut stalled = Vec::new();
        if self.check_at.is_none_or(|at| at > now) {
            return stalled;
        }
        let mut next = self.expire_isolations(now);
        let active = self.workers.values().filter(|worker| !worker.is_paused()).count();
        for (id, worker) in &mut self.workers {
            let activity = &mut worker.activity;
            let Some(due) = activity.quiet_since.map(|since| since + activity.timeout) else {
                continue;
            };
            // Without another worker that takes jobs they are best left where they are.
            if due <= now && active > usize::from(!activity.paused) {
                activity.quiet_since = None;
                stalled.push(*id);
            } else {
                next = earliest([next, Some(due)]);
            }
        }
        self.check_at = next.map(|at| at.max(now + limits::JOB_CHECK));
        self.dead_letter_undecodable(now);
        stalled
    }

    /// Takes back a job that a worker has not started, and pauses the worker.
    pub(in crate::streams) fn release(&mut self, id: SubscriptionId, number: u64, now: Instant) {
        if !self.take_from(id, number, now) {
            return;
        }
        if let Some(worker) = self.workers.get_mut(&id) {
            let activity = &mut worker.activity;
            activity.paused = true;
            // A worker that had started nothing may just poll rarely. Two such workers would pass
            // jobs back and forth forever.
            if worker.jobs.is_empty() {
                activity.timeout = activity.timeout.saturating_mul(2);
            }
        }
        self.on_unstarted(number);
        self.update_ready(id);
    }

    /// Resumes assigning jobs to a paused worker.
    pub(in crate::streams) fn resume(&mut self, id: SubscriptionId) {
        if let Some(worker) = self.workers.get_mut(&id) {
            worker.activity.paused = false;
            self.update_ready(id);
        }
    }
}
