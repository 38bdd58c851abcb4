//! Jobs that come back: redelivery, isolation and dead letters (STR-36 to STR-40).
//!
//! A lost worker cannot report which job killed it, nor which jobs it had started. Its loss therefore counts as a failure
//! only of a job that it ran alone.

use alloc::vec::Vec;
use core::time::Duration;

use super::{Crew, Dead, Worker};
use crate::{
    ids::{PeerId, SubscriptionId},
    limits,
    streams::DeadLetterReason,
    time::{Instant, earliest},
};

/// What earlier deliveries showed about a job.
#[derive(Debug, Default)]
pub(super) struct History {
    /// Deliveries that ended with a lost worker, and do not count towards the limit.
    losses: u32,
    /// True if the job is delivered in isolation.
    isolated: bool,
    /// True if the job is isolated, and the earlier jobs of its worker's node are settled.
    alone: bool,
    /// True if an earlier worker confirmed the job late, so that it is not delivered again.
    confirmed: bool,
    /// Workers that cannot decode the job.
    rejected_by: Vec<SubscriptionId>,
}

impl Crew {
    /// STR-36: records that a worker starts a gated job. True if the worker waits for the response.
    pub(in crate::streams) fn start(&mut self, id: SubscriptionId, number: u64) -> bool {
        let job = self.has(id, number).then(|| self.jobs.get_mut(&number)).flatten();
        job.is_some_and(|job| core::mem::take(&mut job.gated))
    }

    /// STR-38: accepts the confirmation of a delivery that is over.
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
            self.back.insert((Instant::ZERO, number));
        }
    }

    /// Handles a job that its worker returned unconfirmed.
    pub(super) fn on_failed(&mut self, number: u64, now: Instant) {
        let Some(job) = self.jobs.get_mut(&number) else { return };
        if job.history.confirmed || !job.history.rejected_by.contains(&job.worker) {
            job.history.isolated = false;
            return self.retry(number, Some(DeadLetterReason::NotConfirmed), now);
        }
        job.deliveries -= 1;
        if self.max_deliveries.is_some() && self.is_undecodable(number, now) {
            return self.give_up(number, DeadLetterReason::Undecodable);
        }
        self.undecoded.insert(self.tickets, number);
        self.tickets += 1;
        self.watch_undecoded(now);
    }

    /// STR-37: handles a job whose worker is gone.
    pub(super) fn on_lost(&mut self, number: u64, now: Instant) {
        let Some(job) = self.jobs.get_mut(&number) else { return };
        let history = &mut job.history;
        if job.gated {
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

    /// Makes a job due again: at once the first time, then with backoff. Only a `failure` can make it a dead letter.
    fn retry(&mut self, number: u64, failure: Option<DeadLetterReason>, now: Instant) {
        let Some(job) = self.jobs.get(&number) else { return };
        if job.history.confirmed {
            self.remove(number);
            return;
        }
        let failures = job.deliveries.saturating_sub(job.history.losses);
        let exhausted = self.max_deliveries.is_some_and(|most| failures >= most);
        if let Some(reason) = failure.filter(|_| exhausted) {
            return self.give_up(number, reason);
        }
        let wait = match job.deliveries {
            0 | 1 => Duration::ZERO,
            again => limits::JOB_AGAIN_MIN.saturating_mul(1 << (again - 2).min(16)),
        };
        self.back.insert((now + wait.min(limits::JOB_AGAIN_MAX), number));
    }

    fn give_up(&mut self, number: u64, reason: DeadLetterReason) {
        if let Some(job) = self.remove(number) {
            self.dead.push(Dead { number, deliveries: job.deliveries, reason, item: job.item });
        }
    }

    /// Gives a worker's node no other jobs, if the one that it just got is isolated.
    pub(super) fn begin_isolation(&mut self, id: SubscriptionId, number: u64, now: Instant) {
        let Some(job) = self.jobs.get_mut(&number) else { return };
        job.history.alone = false;
        if job.history.isolated {
            let (peer, until) = (self.workers[&id].peer, now + limits::JOB_ISOLATION);
            self.isolating.insert(peer, (number, until));
            self.check_at = earliest([self.check_at, Some(until)]);
            self.seat_all_of(peer);
            self.check_alone(peer);
        }
    }

    /// Notes when an isolated job is the only one that its node has left.
    pub(super) fn check_alone(&mut self, peer: PeerId) {
        let Some((number, _)) = self.isolating.get(&peer) else { return };
        let workers = self.workers.values().filter(|worker| worker.peer == peer);
        let jobs: usize = workers.map(|worker| worker.jobs.len()).sum();
        if let Some(job) = self.jobs.get_mut(number) {
            job.history.alone = jobs == 1;
        }
    }

    /// Gives a node jobs again, if this was its isolated job.
    pub(super) fn end_isolation(&mut self, peer: PeerId, number: u64) {
        if self.isolating.get(&peer).is_some_and(|(isolated, _)| *isolated == number) {
            self.isolating.remove(&peer);
            self.seat_all_of(peer);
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

    /// Workers of one node share a process, and die together.
    fn seat_all_of(&mut self, peer: PeerId) {
        let workers = self.workers.iter().filter(|(_, worker)| worker.peer == peer);
        for id in workers.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.seat(id);
        }
    }

    /// Takes a job that some workers cannot decode, with a ready worker that has not tried it.
    pub(super) fn next_undecoded(&mut self) -> Option<(u64, SubscriptionId)> {
        if self.undecoded.is_empty() {
            return None;
        }
        for (_, _, id) in &self.ready {
            let worker = self.workers.get_mut(id)?;
            while let Some((&ticket, &number)) = self.undecoded.range(worker.ticket..).next() {
                worker.ticket = ticket + 1;
                let job = self.jobs.get(&number);
                if job.is_none_or(|job| !job.history.rejected_by.contains(id)) {
                    self.undecoded.remove(&ticket);
                    if job.is_some() {
                        return Some((number, *id));
                    }
                }
            }
        }
        None
    }

    /// Gives up waiting jobs that none of the remaining workers can decode, if there is a delivery limit.
    pub(super) fn give_up_undecodable(&mut self, now: Instant) {
        if self.max_deliveries.is_none() {
            return;
        }
        for (ticket, number) in core::mem::take(&mut self.undecoded) {
            if self.is_undecodable(number, now) {
                self.give_up(number, DeadLetterReason::Undecodable);
            } else {
                self.undecoded.insert(ticket, number);
            }
        }
        self.watch_undecoded(now);
    }

    fn watch_undecoded(&mut self, now: Instant) {
        if self.max_deliveries.is_some() && !self.undecoded.is_empty() {
            self.check_at = earliest([self.check_at, Some(now + limits::JOB_RECALL)]);
        }
    }

    /// True if some workers cannot decode a job, and all others have taken nothing for a long time.
    fn is_undecodable(&self, number: u64, now: Instant) -> bool {
        let stuck =
            |it: &Worker| it.place.is_none() && it.served_at + limits::JOB_DECODE_WAIT <= now;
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
