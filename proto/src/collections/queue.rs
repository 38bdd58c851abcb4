//! The state machine of a durable job queue. See `docs/spec/queue.md`.
//!
//! The state machine itself assigns jobs to workers, at the end of each command. All timing is left
//! to an [`Expiry`], which ends the entries of a table of leases.

mod command;
pub(crate) mod deadlines;
pub(crate) mod follow_ups;
mod growth;
mod invariants;
mod jobs;
mod leases;
mod reports;
pub(crate) mod schedule;
mod snapshot;
#[cfg(test)]
mod tests;
mod workers;

use alloc::{collections::BTreeSet, vec::Vec};

use self::{
    jobs::{Job, Jobs, OnceHash, State},
    leases::{Leases, Owner},
    workers::{Worker, Workers},
};
use super::{Blob, Expiry, Lease, Session, State as _, Table, table};
use crate::{groups::Index, time::UnixMillis};

pub use self::{
    command::{
        Answer, Command, Delivery, Failure, JobId, NewJob, Receipt, Refusal, Retries, WorkerId,
    },
    reports::{Counts, Dead, Incident, JobState, Listed},
};

// These constants decide what a command does, so they are part of the format and not in `limits`.

/// The most jobs that one worker holds, or that one [`Command::Take`] returns.
pub const SLOTS: u32 = 1_024;
/// The memory that a job is assumed to need besides its payload and its order key.
pub const JOB_OVERHEAD: u64 = 192;
/// The size that the leases may always reach, however small the limit for jobs is.
const LEASE_BYTES: u64 = 256 << 20;

/// A queue of jobs, with its workers.
#[derive(Clone, Debug, Default)]
pub struct Queue {
    /// The name from the first [`Command::Open`], for reports.
    name: Option<Blob>,
    last_id: u64,
    last_token: u64,
    /// The lowest id and token for the next command. Not part of the state: its owner sets it.
    floor: u64,
    jobs: Jobs,
    workers: Workers,
    leases: Leases,
    /// QUE-23: true once a gated command was applied.
    is_gated: bool,
    is_paused: bool,
    /// Local to this member.
    incidents: Vec<Incident>,
}

/// The command that is being applied.
struct Step<'a> {
    at: Index,
    expiry: &'a mut Expiry,
}

impl Queue {
    /// Checks the commands of one write. The caller applies either all of them or none (QUE-03,
    /// QUE-07).
    ///
    /// # Errors
    /// [`Refusal`] if the jobs do not fit, or a receipt is no longer valid.
    pub fn admits(&self, commands: &[Command]) -> Result<(), Refusal> {
        let mut confirms = false;
        for command in commands {
            match command {
                Command::Confirm(receipt)
                | Command::Check(receipt)
                | Command::Release { receipt, cause: Failure::Rejected(_), .. } => {
                    // QUE-27: the jobs behind a dead letter may have taken effect already.
                    let is_dead = matches!(self.job(*receipt)?.state, State::Dead(_));
                    if is_dead && self.is_gated {
                        return Err(Refusal::JobLost);
                    }
                }
                // A job that waits for its retry has been charged for this delivery already.
                Command::Release { receipt, .. }
                | Command::Extend { receipt, .. }
                | Command::Start(receipt)
                | Command::Decline(receipt)
                | Command::Postpone { receipt, .. }
                    if !self.is_running(*receipt) =>
                {
                    return Err(Refusal::JobLost);
                }
                Command::Replace { job, max_bytes } => self.admits_replacement(job, *max_bytes)?,
                _ => {}
            }
            confirms |= matches!(command, Command::Confirm(_));
        }
        let mut bytes = self.jobs.bytes();
        for command in commands {
            let Command::Push { jobs, max_bytes } = command else { continue };
            // Otherwise a full queue whose jobs push further jobs could never drain.
            let limit = if confirms { max_bytes.saturating_mul(2) } else { *max_bytes };
            for job in jobs.iter().filter(|job| self.leases.first_push(job).is_none()) {
                bytes += jobs::size(&job.payload, job.order_key.as_ref());
                let remembers = self.leases.table.bytes() < limit.max(LEASE_BYTES);
                if bytes > limit || job.once.is_some() && !remembers {
                    return Err(Refusal::Full);
                }
            }
        }
        Ok(())
    }

    /// QUE-29: a replacement needs room only for what it adds.
    fn admits_replacement(&self, new: &NewJob, max_bytes: u64) -> Result<(), Refusal> {
        let first = self.leases.first_push(new);
        let old = self.replaced_by(new).into_iter().filter_map(|id| self.jobs.get(id));
        let freed = old.map(|job| jobs::size(&job.payload, job.order_key.as_ref())).sum();
        let added = jobs::size(&new.payload, new.order_key.as_ref()).saturating_sub(freed);
        let fits = added == 0 || self.jobs.bytes() + added <= max_bytes;
        let remembers = first.is_some() || self.leases.table.bytes() < max_bytes.max(LEASE_BYTES);
        if fits && remembers { Ok(()) } else { Err(Refusal::Full) }
    }

    /// Applies the command with index `at`, which was [admitted](Self::admits), and tells this
    /// member's `expiry` of the leases that it changes.
    pub fn apply(&mut self, command: Command, at: Index, expiry: &mut Expiry) -> Answer {
        let step = &mut Step { at, expiry };
        let mut answer = Answer::Done;
        self.is_gated |= command.is_gated();
        self.workers.changed.clear();
        self.jobs.dead_changes.clear();
        match command {
            Command::Open(name) => _ = self.name.get_or_insert(name),
            Command::Push { jobs, .. } => {
                answer = Answer::Ids(jobs.into_iter().map(|job| self.push(job, step)).collect());
            }
            Command::Join { worker, session, slots, timeout_ms } => {
                self.join(worker, Worker::new(session, slots.clamp(1, SLOTS), timeout_ms), step);
            }
            Command::JoinWith { worker, session, slots, timeout_ms, max_crashes } => {
                self.join(worker, Worker::new(session, slots.clamp(1, SLOTS), timeout_ms), step);
                self.workers
                    .update(worker, |worker| _ = worker.max_crashes.get_or_insert(max_crashes));
            }
            Command::Leave { worker, started } => self.leave(worker, started, step),
            Command::Take { count, timeout_ms } => {
                let count = if self.is_paused { 0 } else { count.min(SLOTS) };
                let next = |_| Some(self.deliver(self.jobs.next()?, None, Some(timeout_ms), step));
                answer = Answer::Taken((0..count).map_while(next).collect());
            }
            // The receipt is not checked again: an earlier step of the same transaction may have freed
            // a slot, and so have assigned this job.
            Command::Confirm(receipt) => _ = self.remove(receipt.id, step),
            Command::Check(_) | Command::EnableSessions => {}
            Command::Release { receipt, cause, delay_ms } => {
                self.fail(receipt.id, cause, delay_ms, step);
            }
            Command::Extend { receipt, time_ms } => self.leases.extend(receipt.id, time_ms, step),
            Command::Revive { ids, now } => {
                let revived = ids.into_iter().filter_map(|id| self.revive(id, now, step));
                answer = Answer::Ids(revived.collect());
            }
            Command::Remove(mut ids) => {
                ids.retain(|id| self.remove(*id, step).is_some());
                answer = Answer::Ids(ids);
            }
            Command::Expire(keys) => self.expire(keys, step),
            Command::Start(receipt) => {
                self.jobs.update(receipt.id, |job| job.marks.awaits_start = false)
            }
            Command::Decline(receipt) => self.decline(receipt.id, step),
            Command::Postpone { receipt, delay_ms } => self.refund(receipt.id, delay_ms, step),
            Command::SetPaused(is_paused) => self.is_paused = is_paused,
            Command::Replace { job, .. } => {
                answer = Answer::Ids(Vec::from([self.replace(job, step)]))
            }
        }
        self.assign(step);
        answer
    }

    /// Returns the name from the first [`Command::Open`].
    #[must_use]
    pub fn name(&self) -> &[u8] {
        self.name.as_deref().unwrap_or_default()
    }

    /// Returns the leases, for [`Expiry::poll`]. The keys that it ends go into [`Command::Expire`].
    #[must_use]
    pub const fn leases(&self) -> &Table {
        &self.leases.table
    }

    /// Returns the worker's first delivery with a token above `after`.
    #[must_use]
    pub fn next_delivery(&self, worker: WorkerId, after: u64) -> Option<Delivery> {
        let (_, id) = self.jobs.held_by(worker, after).next()?;
        Some(self.jobs.get(id)?.delivery(id))
    }

    /// Returns the workers that got or lost a job by the last command, or that it has stalled or
    /// removed. A worker may be listed several times.
    #[must_use]
    pub fn changed_workers(&self) -> &[WorkerId] {
        &self.workers.changed
    }

    /// True if this delivery is in progress.
    #[must_use]
    pub fn is_running(&self, receipt: Receipt) -> bool {
        self.job(receipt).is_ok_and(|job| matches!(job.state, State::Running(_)))
    }

    /// QUE-24: true if this delivery must not be processed before its [`Command::Start`] is applied.
    #[must_use]
    pub fn awaits_start(&self, receipt: Receipt) -> bool {
        self.job(receipt).is_ok_and(|job| job.marks.awaits_start)
    }

    /// Returns whether any failure of this delivery makes its job a dead letter, or `None` if the
    /// receipt is not valid.
    #[must_use]
    pub fn is_last_delivery(&self, receipt: Receipt) -> Option<bool> {
        self.job(receipt).ok().map(Job::is_on_last_delivery)
    }

    /// True if a failure of this delivery unblocks the later jobs with its order key.
    #[must_use]
    pub fn is_last_in_order(&self, receipt: Receipt) -> bool {
        self.job(receipt).is_ok_and(|job| job.order_key.is_some() && job.is_on_last_delivery())
    }

    /// QUE-49: returns the delay of a job whose confirmation was refused this often for the writes of
    /// others, or `None` if the job does not exist.
    #[must_use]
    pub fn refusal_delay_ms(&self, id: JobId, refusals: u32) -> Option<u64> {
        /// No limit on deliveries ends these retries, so even a job without a backoff waits.
        const LEAST_MS: u64 = 10;
        Some(self.jobs.get(id)?.retries.delay_ms(refusals.saturating_add(1)).max(LEAST_MS))
    }

    /// True if this key of the [leases](Self::leases) times a job's delay.
    #[must_use]
    pub fn is_delay(&self, key: &[u8]) -> bool {
        let Some(Owner::Job(id)) = Owner::of(key) else { return false };
        self.jobs.get(id).is_some_and(|job| job.state == State::Delayed)
    }

    /// True once a [gated](Command::is_gated) command was applied.
    #[must_use]
    pub const fn is_gated(&self) -> bool {
        self.is_gated
    }

    /// True while no jobs are assigned.
    #[must_use]
    pub const fn is_paused(&self) -> bool {
        self.is_paused
    }

    /// Returns the deliveries of all workers of a process, including those that are leaving.
    pub fn deliveries_to(&self, session: [u8; 8]) -> impl Iterator<Item = Receipt> {
        let own = self.jobs.holders().filter(move |worker| self.is_of(*worker, session));
        own.flat_map(|worker| self.jobs.held_by(worker, 0)).map(|(token, id)| Receipt { id, token })
    }

    /// Returns those with a token above `after`, in the order of their tokens.
    fn deliveries_after(&self, session: [u8; 8], after: u64) -> impl Iterator<Item = Receipt> {
        let held = self.jobs.held_after(after);
        held.filter(move |(worker, _)| self.is_of(*worker, session)).map(|(_, receipt)| receipt)
    }

    fn is_of(&self, worker: WorkerId, session: [u8; 8]) -> bool {
        self.workers.get(worker).is_some_and(|worker| worker.session.is_derived_from(session))
    }

    /// True if the worker is registered, is not leaving, and has missed no deadline since it joined.
    #[must_use]
    pub fn is_active(&self, worker: WorkerId) -> bool {
        self.workers.get(worker).is_some_and(|it| it.phase == workers::Phase::Active)
    }

    /// Returns the workers that are not leaving, each with its session.
    pub fn workers(&self) -> impl Iterator<Item = (WorkerId, Session)> {
        let staying = self.workers.iter().filter(|(_, it)| it.phase != workers::Phase::Leaving);
        staying.map(|(id, worker)| (id, worker.session))
    }

    /// Returns the number of jobs and of leases, such as deduplication keys.
    #[must_use]
    pub fn entry_count(&self) -> usize {
        self.jobs.len() + self.leases.table.len()
    }

    /// Returns the highest job id or delivery token that was assigned.
    #[must_use]
    pub fn highest_id(&self) -> u64 {
        self.last_id.max(self.last_token)
    }

    /// Makes the next command assign no job id or token below `floor`.
    pub const fn set_id_floor(&mut self, floor: u64) {
        self.floor = floor;
    }

    fn job(&self, Receipt { id, token }: Receipt) -> Result<&Job, Refusal> {
        self.jobs.get(id).filter(|job| job.token == token && token != 0).ok_or(Refusal::JobLost)
    }

    fn next_id(&mut self, at: Index) -> JobId {
        self.last_id = self.last_id.saturating_add(1).max(at.0).max(self.floor);
        JobId(self.last_id)
    }

    fn push(&mut self, new: NewJob, step: &mut Step<'_>) -> JobId {
        if let Some(first) = self.leases.first_push(&new) {
            return first;
        }
        let id = self.next_id(step.at);
        if let Some((key, window_ms)) = &new.once {
            self.leases.remember(key, id, *window_ms, step);
        }
        let state = self.wait(id, new.delay_ms, step);
        let due = UnixMillis(new.pushed.0.saturating_add(new.delay_ms));
        let once = if self.is_gated { OnceHash::of(&new) } else { None };
        let mut job = Job::new(new.payload, new.order_key, new.retries, due, state);
        job.marks.once = once;
        self.jobs.insert(id, job);
        id
    }

    /// QUE-29: removes the jobs with the new one's deduplication key, and pushes the new one.
    fn replace(&mut self, new: NewJob, step: &mut Step<'_>) -> JobId {
        for old in self.replaced_by(&new) {
            self.remove(old, step);
        }
        if let Some((key, _)) = &new.once {
            self.leases.forget(key, step);
        }
        self.push(new, step)
    }

    /// Returns the jobs with this one's key. For a job from before the gate, only the lease has it.
    fn replaced_by(&self, new: &NewJob) -> BTreeSet<JobId> {
        let marked = OnceHash::of(new).into_iter().flat_map(|once| self.jobs.with_once(once));
        marked.chain(self.leases.first_push(new)).collect()
    }

    /// Starts the delay of a job, if it has one, and returns its state.
    fn wait(&mut self, id: JobId, delay_ms: u64, step: &mut Step<'_>) -> State {
        if delay_ms == 0 {
            return State::Waiting;
        }
        self.leases.start_job(id, delay_ms, step);
        State::Delayed
    }

    fn join(&mut self, id: WorkerId, new: Worker, step: &mut Step<'_>) {
        if self.workers.get(id).is_none() {
            self.leases.start_worker(id, Lease::While(new.session), step);
            self.workers.insert(id, new);
        }
        self.workers.update(id, Worker::resume);
    }

    fn leave(&mut self, worker: WorkerId, started: u64, step: &mut Step<'_>) {
        self.workers.update(worker, |it| it.phase = workers::Phase::Leaving);
        for (_, id) in self.jobs.held_by(worker, started).collect::<Vec<_>>() {
            self.refund(id, 0, step);
        }
        self.remove_if_left(worker, step);
    }

    /// Ends a delivery without counting it.
    fn refund(&mut self, id: JobId, delay_ms: u64, step: &mut Step<'_>) {
        self.stop(id, step);
        let state = self.wait(id, delay_ms, step);
        self.jobs.update(id, |job| {
            job.state = state;
            job.deliveries = job.deliveries.saturating_sub(1);
            job.marks.awaits_start = false;
        });
    }

    /// QUE-26: leaves a job to the workers that have not declined it.
    fn decline(&mut self, id: JobId, step: &mut Step<'_>) {
        let Some(job) = self.jobs.get(id) else { return };
        let mut declined_by = job.marks.declined_by.to_vec();
        declined_by.retain(|worker| self.workers.get(*worker).is_some());
        if let State::Running(Some(worker)) = job.state {
            declined_by.push(worker);
            declined_by.sort_unstable();
        }
        self.refund(id, 0, step);
        self.jobs.update(id, |job| job.marks.declined_by = declined_by.into());
    }

    /// QUE-06: ends a delivery without success. The job is retried or becomes a dead letter.
    fn fail(&mut self, id: JobId, cause: Failure, delay_ms: Option<u64>, step: &mut Step<'_>) {
        let Some(job) = self.jobs.get(id) else { return };
        if job.marks.awaits_start {
            return self.refund(id, 0, step);
        }
        let Job { deliveries, retries, .. } = *job;
        let lost_worker = cause == Failure::WorkerLost;
        let crashes = job.lost_workers.saturating_add(lost_worker.into());
        let is_poison = lost_worker && self.max_crashes(job).is_some_and(|limit| crashes >= limit);
        let is_dead =
            matches!(cause, Failure::Rejected(_)) || job.is_on_last_delivery() || is_poison;
        self.stop(id, step);
        let state = if is_dead {
            self.note(Incident::DeadLetter { id, deliveries, cause: cause.clone() });
            State::Dead(cause)
        } else {
            self.wait(id, delay_ms.unwrap_or_else(|| retries.delay_ms(deliveries)), step)
        };
        self.jobs.update(id, |job| {
            job.state = state;
            job.lost_workers = crashes;
        });
        if lost_worker && !is_dead && self.jobs.get(id).is_some_and(Job::is_suspect) {
            self.note(Incident::Suspect { id, crashes });
        }
    }

    /// QUE-25: returns the limit of the worker that holds a job.
    fn max_crashes(&self, job: &Job) -> Option<u8> {
        let State::Running(Some(worker)) = job.state else { return None };
        Some(self.workers.get(worker)?.max_crashes?.get())
    }

    fn revive(&mut self, id: JobId, now: UnixMillis, step: &mut Step<'_>) -> Option<JobId> {
        self.jobs.get(id).filter(|job| matches!(job.state, State::Dead(_)))?;
        let Job { payload, order_key, retries, marks, .. } = self.jobs.remove(id)?;
        let id = self.next_id(step.at);
        let mut job = Job::new(payload, order_key, retries, now, State::Waiting);
        job.marks.once = marks.once;
        self.jobs.insert(id, job);
        Some(id)
    }

    fn remove(&mut self, id: JobId, step: &mut Step<'_>) -> Option<Job> {
        self.stop(id, step);
        self.jobs.remove(id)
    }

    /// Cancels the delay or the deadline of a job, and frees its slot. The caller changes its state.
    fn stop(&mut self, id: JobId, step: &mut Step<'_>) {
        self.leases.cancel_job(id, step);
        let Some(job) = self.jobs.get(id) else { return };
        if let State::Running(Some(worker)) = job.state {
            self.workers.update(worker, |it| it.on_stop(job.is_suspect()));
            self.remove_if_left(worker, step);
        }
    }

    fn remove_if_left(&mut self, id: WorkerId, step: &mut Step<'_>) {
        if self.workers.get(id).is_some_and(Worker::has_left) {
            self.workers.remove(id);
            self.leases.cancel_worker(id, step);
        }
    }

    fn expire(&mut self, keys: Vec<(Blob, Index)>, step: &mut Step<'_>) {
        step.expiry.on_command(&table::Command::End(keys.clone()));
        // One key at a time, because handling one may replace the lease of the next.
        for (key, since) in keys {
            match self.leases.end(key, since, step.at) {
                Some(Owner::Job(id)) => self.on_job_timer(id, step),
                Some(Owner::Worker(worker)) => self.on_worker_lost(worker, step),
                None => {}
            }
        }
    }

    fn on_worker_lost(&mut self, worker: WorkerId, step: &mut Step<'_>) {
        let jobs: Vec<_> = self.jobs.held_by(worker, 0).map(|(_, id)| id).collect();
        if let Some(node) = self.workers.get(worker).map(|worker| worker.session.peer) {
            self.note(Incident::WorkerLost { node, jobs: jobs.clone() });
        }
        for id in jobs {
            self.fail(id, Failure::WorkerLost, None, step);
        }
        self.workers.remove(worker);
    }

    fn on_job_timer(&mut self, id: JobId, step: &mut Step<'_>) {
        match self.jobs.get(id).map(|job| &job.state) {
            Some(State::Delayed) => self.jobs.update(id, |job| job.state = State::Waiting),
            Some(&State::Running(worker)) => {
                // QUE-10: a hung worker would otherwise use up the deliveries of one job after another.
                if let Some(worker) = worker {
                    self.workers.update(worker, Worker::stall);
                }
                self.fail(id, Failure::Deadline, None, step);
            }
            _ => {}
        }
    }

    /// QUE-04: assigns ready jobs by ascending id, until no job or no free slot is left.
    fn assign(&mut self, step: &mut Step<'_>) {
        while let Some(least_busy) = self.workers.least_busy().filter(|_| !self.is_paused) {
            let regular = self.jobs.next_regular().map(|id| (id, least_busy));
            let suspect = self.jobs.next_suspect();
            let suspect = suspect.and_then(|id| Some((id, self.workers.for_suspect()?)));
            let candidates = [regular, suspect, self.next_declined()];
            let Some((id, worker)) = candidates.into_iter().flatten().min() else { return };
            let is_suspect = self.jobs.get(id).is_some_and(Job::is_suspect);
            let timeout_ms = self.workers.get(worker).and_then(|it| it.timeout_ms);
            let token = self.deliver(id, Some(worker), timeout_ms, step).receipt.token;
            self.workers.update(worker, |it| it.on_start(token, is_suspect));
        }
    }

    /// QUE-26: returns a declined job, with the least busy worker that may be able to decode it.
    fn next_declined(&self) -> Option<(JobId, WorkerId)> {
        let offers = self.jobs.next_declined().filter_map(|(id, declined_by)| {
            let is_suspect = self.jobs.get(id)?.is_suspect();
            let mut free = self.workers.free().filter(|(id, _)| !declined_by.contains(id));
            let (worker, _) =
                free.find(|(_, worker)| !(is_suspect && self.workers.has_suspect(worker)))?;
            Some((id, worker))
        });
        offers.min()
    }

    fn deliver(
        &mut self,
        id: JobId,
        worker: Option<WorkerId>,
        timeout_ms: Option<u64>,
        step: &mut Step<'_>,
    ) -> Delivery {
        self.last_token = self.last_token.saturating_add(1).max(step.at.0).max(self.floor);
        if let Some(timeout_ms) = timeout_ms {
            self.leases.start_job(id, timeout_ms, step);
        }
        let receipt = Receipt { id, token: self.last_token };
        let mut delivery = Delivery { receipt, deliveries: 0, payload: Blob::new() };
        let max_crashes = worker.and_then(|worker| self.workers.get(worker)?.max_crashes);
        self.jobs.update(id, |job| {
            job.state = State::Running(worker);
            job.token = receipt.token;
            job.deliveries = job.deliveries.saturating_add(1);
            job.marks.awaits_start = max_crashes.is_some_and(|limit| {
                job.deliveries > 1
                    || job.is_on_last_delivery()
                    || job.lost_workers >= limit.get() - 1
            });
            delivery = job.delivery(id);
        });
        delivery
    }
}
