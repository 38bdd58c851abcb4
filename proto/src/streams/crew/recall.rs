//! Recall of prefetched jobs from workers that have stalled (STR-35).

use alloc::vec::Vec;
use core::time::Duration;

use super::Crew;
use crate::{
    ids::SubscriptionId,
    limits,
    time::{Instant, earliest},
};

/// The progress of a tracked worker.
#[derive(Debug)]
pub(super) struct Activity {
    /// The last acknowledgement, or the first delivery. `None` without jobs, and after a recall.
    quiet_since: Option<Instant>,
    /// How long the worker may be quiet.
    timeout: Duration,
    /// True from a release until the application asks for jobs again.
    pub(super) paused: bool,
}

impl Activity {
    pub(super) const fn new() -> Self {
        Self { quiet_since: None, timeout: limits::JOB_RECALL, paused: false }
    }

    /// Notes a delivery. Returns when the worker counts as stalled.
    pub(super) fn on_delivery(&mut self, now: Instant) -> Instant {
        (*self.quiet_since.get_or_insert(now) + self.timeout).max(now + limits::JOB_CHECK)
    }

    /// Notes that a job left the worker.
    pub(super) fn on_progress(&mut self, now: Instant, idle: bool) {
        self.quiet_since = self.quiet_since.filter(|_| !idle).map(|_| now);
    }
}

impl Crew {
    /// Runs the check that is due. Returns the workers whose jobs are to be recalled.
    pub(in crate::streams) fn check(&mut self, now: Instant) -> Vec<SubscriptionId> {
        let mut stalled = Vec::new();
        if self.check_at.is_none_or(|at| at > now) {
            return stalled;
        }
        let mut next = self.expire_isolations(now);
        let active = self.workers.values().filter(|worker| !worker.is_paused()).count();
        for (id, worker) in &mut self.workers {
            let Some(activity) = &mut worker.activity else { continue };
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
        self.give_up_undecodable(now);
        stalled
    }

    /// Takes back a job that a worker has not started, and pauses the worker.
    pub(in crate::streams) fn release(&mut self, id: SubscriptionId, number: u64, now: Instant) {
        if !self.take_from(id, number, now) {
            return;
        }
        if let Some(worker) = self.workers.get_mut(&id)
            && let Some(activity) = &mut worker.activity
        {
            activity.paused = true;
            // A worker that had started nothing may just poll rarely. Two such workers would pass jobs to and fro for ever.
            if worker.jobs.is_empty() {
                activity.timeout = activity.timeout.saturating_mul(2);
            }
        }
        self.on_unstarted(number);
        self.seat(id);
    }

    /// Gives a paused worker jobs again.
    pub(in crate::streams) fn resume(&mut self, id: SubscriptionId) {
        if let Some(activity) = self.workers.get_mut(&id).and_then(|it| it.activity.as_mut()) {
            activity.paused = false;
            self.seat(id);
        }
    }

    /// True if a worker may send notices.
    pub(in crate::streams) fn is_tracked(&self, id: SubscriptionId) -> bool {
        self.workers.get(&id).is_some_and(|worker| worker.activity.is_some())
    }
}
