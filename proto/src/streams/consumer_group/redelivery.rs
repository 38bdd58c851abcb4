//! Jobs that come back: redelivery, isolation and dead letters (STR-36 to STR-40).
//!
//! A lost worker cannot report which job killed it, nor which jobs it had started. Its loss therefore counts as a failure
//! only of a job that it ran alone.

use alloc::vec::Vec;
use core::time::Duration;

use super::{ConsumerGroup, DeadLetter, Job, Worker};
use crate::{
    ids::{PeerId, SubscriptionId},
    limits,
    streams::DeadLetterReason,
    time::{Backoff, Instant, earliest},
};

/// The delivery history of a job.
#[derive(Debug, Default)]
pub(super) struct History {
    /// True once a delivery has ended with a rejection or the loss of the worker.
    pub(super) failed: bool,
    /// Deliveries that ended with a lost worker, and do not count towards the limit.
    losses: u32,
    /// True if the job is suspected of crashing workers, so that its node gets no other jobs while
    /// it runs.
    isolated: bool,
    /// True if the job is isolated and is the only job left on its worker's node.
    alone: bool,
    /// True if an earlier worker confirmed the job late, so that it is not delivered again.
    confirmed: bool,
    /// Workers that cannot decode the job.
    rejected_by: Vec<SubscriptionId>,
}

impl ConsumerGroup {
    /// STR-36: records that a worker starts a redelivered job. Returns `true` if the worker is
    /// waiting for permission to proceed.
    pub(in crate::streams) fn start(&mut self, id: SubscriptionId, number: u64) -> bool {
        let job = self.has(id, number).then(|| self.jobs.get_mut(&number)).flatten();
        job.is_some_and(|job| core::mem::take(&mut job.gated))
    }

    /// STR-38: accepts a confirmation that arrived after its delivery had timed out or ended.
    pub(in crate::streams) fn confirm_late(&mut self, number: u64) {
        let Some(job) = self.jobs.get_mut(&number) else { return };
        job.history.confirmed = true;
        let worker = job.worker;
        if !self.has(worker, number) {
            self.remove(number);
        }
    }

    /// STR-40: records that a worker cannot decode a job, which it returns next.
    pub(in crate::streams) fn reject(&mut self, id: SubscriptionId, number: u64) {
        if self.has(id, number)
            && let Some(job) = self.jobs.get_mut(&number)
        {
            job.history.rejected_by.retain(|it| *it != id && self.workers.contains_key(it));
            job.history.rejected_by.push(id);
        }
    }

    fn has(&self, id: SubscriptionId, number: u64) -> bool {
        self.workers.get(&id).is_some_and(|worker| worker.jobs.contains(&number))
    }

    /// Requeues a job that the application never saw, ahead of all others. The delivery does not count.
    pub(super) fn on_unstarted(&mut self, number: u64) {
        let Some(job) = self.jobs.get_mut(&number) else { return };
        job.deliveries -= 1;
        if job.history.confirmed {
            self.remove(number);
        } else {
            self.retry_queue.insert((Instant::ZERO, number));
        }
    }

    /// Handles a job that its worker returned unconfirmed.
    pub(super) fn on_failed(&mut self, number: u64, now: Instant) {
        self.count_failure(number);
        let Some(job) = self.jobs.get_mut(&number) else { return };
        if job.history.confirmed || !job.history.rejected_by.contains(&job.worker) {
            job.history.isolated = false;
            return self.retry(number, Some(DeadLetterReason::NotConfirmed), now);
        }
        job.deliveries -= 1;
        if self.max_deliveries.is_some() && self.is_undecodable(number, now) {
            return self.dead_letter(number, DeadLetterReason::Undecodable);
        }
        self.undecoded.insert(self.next_position, number);
        self.next_position += 1;
        self.watch_undecoded(now);
    }

    /// STR-37: handles a job whose worker is gone.
    pub(super) fn on_lost(&mut self, number: u64, now: Instant) {
        let is_unstarted = |job: &Job| job.gated && !self.proceeds_unasked(job.deliveries);
        let is_unstarted = self.jobs.get(&number).is_some_and(is_unstarted);
        let Some(job) = self.jobs.get_mut(&number) else { return };
        let history = &mut job.history;
        if is_unstarted {
            self.on_unstarted(number);
        } else if history.alone || history.losses >= limits::JOB_LOSSES_MAX {
            // The job is the likely cause of the earlier losses too.
            history.losses = 0;
            self.retry(number, Some(DeadLetterReason::WorkerLost), now);
        } else {
            history.losses += 1;
            history.isolated |= history.losses >= limits::JOB_LOSSES;
            self.retry(number, None, now);
        }
    }

    /// Schedules a job's redelivery: immediately the first time, then with backoff. It is
    /// dead-lettered instead if a `failure` exhausts the delivery limit.
    fn retry(&mut self, number: u64, failure: Option<DeadLetterReason>, now: Instant) {
        self.count_failure(number);
        let Some(job) = self.jobs.get(&number) else { return };
        if job.history.confirmed {
            self.remove(number);
            return;
        }
        let failures = job.deliveries.saturating_sub(job.history.losses);
        let exhausted = self.max_deliveries.is_some_and(|most| failures >= most);
        if let Some(reason) = failure.filter(|_| exhausted) {
            return self.dead_letter(number, reason);
        }
        let backoff = Backoff { min: limits::JOB_AGAIN_MIN, max: limits::JOB_AGAIN_MAX };
        let wait = job.deliveries.checked_sub(2).map_or(Duration::ZERO, |it| backoff.delay(it));
        self.retry_queue.insert((now + wait, number));
    }

    fn count_failure(&mut self, number: u64) {
        if let Some(job) = self.jobs.get_mut(&number)
            && !core::mem::replace(&mut job.history.failed, true)
        {
            self.failing.items += 1;
            self.failing.bytes += u64::from(job.payload);
        }
    }

    /// STR-45: returns `true` if jobs that have failed fill the group, so that it takes no new ones.
    pub(super) const fn is_failing(&self) -> bool {
        self.failing.items >= limits::JOBS as u64
            || self.failing.bytes >= limits::JOBS_BYTES && self.failing.items > limits::POISON_JOBS
    }

    fn dead_letter(&mut self, number: u64, reason: DeadLetterReason) {
        if let Some(job) = self.remove(number) {
            self.dead_letters += 1;
            self.dead.push(DeadLetter {
                number,
                deliveries: job.deliveries,
                reason,
                item: job.item,
            });
        }
    }

    /// Stops assigning jobs to a worker's node if the job just delivered to it must run in
    /// isolation.
    pub(super) fn begin_isolation(&mut self, id: SubscriptionId, number: u64, now: Instant) {
        let Some(job) = self.jobs.get_mut(&number) else { return };
        job.history.alone = false;
        if job.history.isolated {
            let (peer, until) = (self.workers[&id].peer, now + limits::JOB_ISOLATION);
            self.isolating.insert(peer, (number, until));
            self.check_at = earliest([self.check_at, Some(until)]);
            self.update_ready_of(peer);
            self.check_alone(peer);
        }
    }

    /// Records whether a node's isolated job is the only job that it has left.
    pub(super) fn check_alone(&mut self, peer: PeerId) {
        let Some((number, _)) = self.isolating.get(&peer) else { return };
        let workers = self.workers.values().filter(|worker| worker.peer == peer);
        let jobs: usize = workers.map(|worker| worker.jobs.len()).sum();
        if let Some(job) = self.jobs.get_mut(number) {
            job.history.alone = jobs == 1;
        }
    }

    /// Resumes assigning jobs to a node if this job was running there in isolation.
    pub(super) fn end_isolation(&mut self, peer: PeerId, number: u64) {
        if self.isolating.get(&peer).is_some_and(|(isolated, _)| *isolated == number) {
            self.isolating.remove(&peer);
            self.update_ready_of(peer);
        }
    }

    /// Ends isolations whose time is over. Returns when the next one ends.
    pub(super) fn expire_isolations(&mut self, now: Instant) -> Option<Instant> {
        let over = self.isolating.iter().filter(|(_, (_, until))| *until <= now);
        for (peer, number) in over.map(|(peer, it)| (*peer, it.0)).collect::<Vec<_>>() {
            self.end_isolation(peer, number);
        }
        self.isolating.values().map(|(_, until)| *until).min()
    }

    /// Requeues all workers of one node, which share a process and so fail together.
    fn update_ready_of(&mut self, peer: PeerId) {
        let workers = self.workers.iter().filter(|(_, worker)| worker.peer == peer);
        for id in workers.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.update_ready(id);
        }
    }

    /// Removes a job that some workers failed to decode, and returns it with a ready worker that
    /// has not tried it.
    pub(super) fn next_undecoded(&mut self) -> Option<(u64, SubscriptionId)> {
        if self.undecoded.is_empty() {
            return None;
        }
        for (_, _, id) in &self.ready {
            let worker = self.workers.get_mut(id)?;
            while let Some((&position, &number)) = self.undecoded.range(worker.position..).next() {
                worker.position = position + 1;
                let job = self.jobs.get(&number);
                if job.is_none_or(|job| !job.history.rejected_by.contains(id)) {
                    self.undecoded.remove(&position);
                    if job.is_some() {
                        return Some((number, *id));
                    }
                }
            }
        }
        None
    }

    /// Dead-letters waiting jobs that none of the remaining workers can decode, if there is a
    /// delivery limit.
    pub(super) fn dead_letter_undecodable(&mut self, now: Instant) {
        if self.max_deliveries.is_none() {
            return;
        }
        for (position, number) in core::mem::take(&mut self.undecoded) {
            if self.is_undecodable(number, now) {
                self.dead_letter(number, DeadLetterReason::Undecodable);
            } else {
                self.undecoded.insert(position, number);
            }
        }
        self.watch_undecoded(now);
    }

    fn watch_undecoded(&mut self, now: Instant) {
        if self.max_deliveries.is_some() && !self.undecoded.is_empty() {
            self.check_at = earliest([self.check_at, Some(now + limits::JOB_RECALL)]);
        }
    }

    /// Returns `true` if at least one worker failed to decode a job, and every other worker has
    /// accepted no jobs for a long time.
    fn is_undecodable(&self, number: u64, now: Instant) -> bool {
        let stuck =
            |it: &Worker| it.ready_key.is_none() && it.served_at + limits::JOB_DECODE_WAIT <= now;
        self.workers.iter().all(|(id, worker)| self.is_rejected(number, *id) || stuck(worker))
            && self.workers.keys().any(|id| self.is_rejected(number, *id))
    }

    /// The number of waiting jobs that a worker cannot decode.
    pub(super) fn undecodable_for(&self, id: SubscriptionId) -> u64 {
        self.undecoded.values().filter(|number| self.is_rejected(**number, id)).count() as u64
    }

    fn is_rejected(&self, number: u64, by: SubscriptionId) -> bool {
        self.jobs.get(&number).is_some_and(|job| job.history.rejected_by.contains(&by))
    }
}
