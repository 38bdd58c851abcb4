//! A queue without indexes, which finds everything by scanning its jobs.

use alloc::{collections::BTreeMap, vec, vec::Vec};

use super::super::{
    Answer, Command, Counts, Failure, JOB_OVERHEAD, JobId, NewJob, Receipt, Refusal, WorkerId,
    jobs::State,
};
use crate::collections::{Blob, Session};

#[derive(Default)]
pub(super) struct Model {
    pub(super) jobs: BTreeMap<JobId, Job>,
    workers: BTreeMap<WorkerId, Worker>,
    pub(super) once: BTreeMap<Blob, JobId>,
    last_id: u64,
    last_token: u64,
}

pub(super) struct Job {
    new: NewJob,
    pub(super) state: State,
    pub(super) token: u64,
    pub(super) deliveries: u32,
    losses: u32,
    /// The length of the delay or the deadline.
    pub(super) timer_ms: Option<u64>,
}

struct Worker {
    session: Session,
    slots: usize,
    timeout_ms: Option<u64>,
    last_token: u64,
    stalled: bool,
    leaving: bool,
}

impl Model {
    pub(super) fn admits(&self, command: &Command) -> Result<(), Refusal> {
        let job = |receipt: &Receipt| {
            let job = self.jobs.get(&receipt.id);
            job.filter(|job| job.token == receipt.token).ok_or(Refusal::JobLost)
        };
        match command {
            Command::Push { jobs, max_bytes } => {
                let is_new = |job: &&NewJob| self.first_push(job).is_none();
                let added: u64 = jobs.iter().filter(is_new).map(size).sum();
                let fits = added == 0 || self.counts().bytes + added <= *max_bytes;
                if fits { Ok(()) } else { Err(Refusal::Full) }
            }
            Command::Confirm(receipt)
            | Command::Release { receipt, cause: Failure::Rejected(_), .. } => {
                job(receipt).map(drop)
            }
            Command::Release { receipt, .. } | Command::Extend { receipt, .. } => {
                let runs = matches!(job(receipt)?.state, State::Running(_));
                if runs { Ok(()) } else { Err(Refusal::JobLost) }
            }
            _ => Ok(()),
        }
    }

    /// Returns the ids of the response.
    pub(super) fn apply(&mut self, command: Command, at: u64) -> Vec<JobId> {
        let mut ids = vec![];
        match command {
            Command::Push { jobs, .. } => ids.extend(jobs.into_iter().map(|it| self.push(it, at))),
            Command::Join { worker, session, slots, timeout_ms } => {
                let slots = slots as usize;
                let new = Worker {
                    session,
                    slots,
                    timeout_ms,
                    last_token: 0,
                    stalled: false,
                    leaving: false,
                };
                self.workers.entry(worker).or_insert(new).stalled = false;
            }
            Command::Leave { worker, started } => {
                self.workers.entry(worker).and_modify(|it| it.leaving = true);
                for id in self.held(worker) {
                    let job = self.job(id);
                    if job.token > started {
                        (job.state, job.timer_ms) = (State::Waiting, None);
                        job.deliveries -= 1;
                    }
                }
            }
            Command::Take { count, timeout_ms } => {
                ids.extend(self.ready().into_iter().take(count as usize));
                ids.iter().for_each(|id| self.deliver(*id, None, Some(timeout_ms), at));
            }
            Command::Confirm(receipt) => _ = self.jobs.remove(&receipt.id),
            Command::Release { receipt, cause, delay_ms } => self.fail(receipt.id, cause, delay_ms),
            Command::Extend { receipt, time_ms } => {
                let job = self.job(receipt.id);
                job.timer_ms = job.timer_ms.map(|current| current.max(time_ms));
            }
            Command::Revive { ids: dead, .. } => {
                for id in dead {
                    if self.jobs.get(&id).is_some_and(Job::is_dead) {
                        let new = self.jobs.remove(&id).expect("a job").new;
                        ids.push(self.push(NewJob { delay_ms: 0, once: None, ..new }, at));
                    }
                }
            }
            Command::Remove(all) => {
                ids.extend(all.into_iter().filter(|id| self.jobs.remove(id).is_some()));
            }
            _ => {}
        }
        self.assign(at);
        ids
    }

    pub(super) fn on_timer(&mut self, id: JobId) {
        let job = self.job(id);
        job.timer_ms = None;
        if let State::Running(worker) = core::mem::replace(&mut job.state, State::Waiting) {
            if let Some(worker) = worker.and_then(|it| self.workers.get_mut(&it)) {
                worker.stalled = true;
            }
            self.fail(id, Failure::Deadline, None);
        }
    }

    pub(super) fn on_lost(&mut self, worker: WorkerId) {
        self.workers.remove(&worker);
        for id in self.held(worker) {
            self.job(id).losses += 1;
            self.fail(id, Failure::WorkerLost, None);
        }
    }

    pub(super) fn counts(&self) -> Counts {
        let count = |is: fn(&State) -> bool| self.jobs.values().filter(|it| is(&it.state)).count();
        let ready = self.ready().len() as u64;
        Counts {
            ready,
            delayed: count(|it| *it == State::Delayed) as u64,
            blocked: count(|it| *it == State::Waiting) as u64 - ready,
            running: count(|it| matches!(it, State::Running(_))) as u64,
            dead: count(|it| matches!(it, State::Dead(_))) as u64,
            bytes: self.jobs.values().map(|job| size(&job.new)).sum(),
            oldest: None,
        }
    }

    pub(super) fn worker_count(&self) -> usize {
        self.workers.len()
    }

    fn job(&mut self, id: JobId) -> &mut Job {
        self.jobs.get_mut(&id).expect("a job")
    }

    fn first_push(&self, job: &NewJob) -> Option<JobId> {
        self.once.get(&job.once.as_ref()?.0).copied()
    }

    fn push(&mut self, new: NewJob, at: u64) -> JobId {
        if let Some(id) = self.first_push(&new) {
            return id;
        }
        self.last_id = at.max(self.last_id + 1);
        let id = JobId(self.last_id);
        self.once.extend(new.once.clone().map(|(key, _)| (key, id)));
        let timer_ms = Some(new.delay_ms).filter(|delay| *delay > 0);
        let state = if timer_ms.is_some() { State::Delayed } else { State::Waiting };
        self.jobs.insert(id, Job { new, state, token: 0, deliveries: 0, losses: 0, timer_ms });
        id
    }

    fn fail(&mut self, id: JobId, cause: Failure, delay_ms: Option<u64>) {
        let job = self.job(id);
        if matches!(cause, Failure::Rejected(_)) || job.deliveries >= job.new.retries.deliveries {
            (job.state, job.timer_ms) = (State::Dead(cause), None);
            return;
        }
        let backoff = [0, 0, 1_000, 2_000, 4_000, 8_000][job.deliveries as usize];
        job.timer_ms = Some(delay_ms.unwrap_or(backoff)).filter(|delay| *delay > 0);
        job.state = if job.timer_ms.is_some() { State::Delayed } else { State::Waiting };
    }

    fn held(&self, worker: WorkerId) -> Vec<JobId> {
        let held = self.jobs.iter().filter(|(_, job)| job.state == State::Running(Some(worker)));
        held.map(|(id, _)| *id).collect()
    }

    fn ready(&self) -> Vec<JobId> {
        let is_blocked = |id: &JobId, key: &Option<Blob>| {
            let mut earlier = self.jobs.range(..*id).map(|(_, job)| job);
            key.is_some() && earlier.any(|job| !job.is_dead() && job.new.order_key == *key)
        };
        let waiting = self.jobs.iter().filter(|(_, job)| job.state == State::Waiting);
        waiting.filter(|(id, job)| !is_blocked(id, &job.new.order_key)).map(|it| *it.0).collect()
    }

    fn assign(&mut self, at: u64) {
        let left = |id: &WorkerId| self.workers[id].leaving && self.held(*id).is_empty();
        for id in self.workers.keys().copied().filter(left).collect::<Vec<_>>() {
            self.workers.remove(&id);
        }
        for id in self.ready() {
            let has_suspect = |session| {
                let own = self.workers.iter().filter(|(_, it)| it.session == session);
                own.flat_map(|(id, _)| self.held(*id)).any(|id| self.jobs[&id].losses >= 2)
            };
            let free = self.workers.iter().filter(|(worker, it)| {
                let isolated = self.jobs[&id].losses >= 2 && has_suspect(it.session);
                !it.stalled && !it.leaving && !isolated && self.held(**worker).len() < it.slots
            });
            let best = free.min_by_key(|(id, it)| (self.held(**id).len(), it.last_token));
            if let Some((worker, timeout_ms)) = best.map(|(id, it)| (*id, it.timeout_ms)) {
                self.deliver(id, Some(worker), timeout_ms, at);
                self.workers.entry(worker).and_modify(|it| it.last_token = self.last_token);
            }
        }
    }

    fn deliver(&mut self, id: JobId, worker: Option<WorkerId>, timer_ms: Option<u64>, at: u64) {
        self.last_token = at.max(self.last_token + 1);
        let token = self.last_token;
        let job = self.job(id);
        (job.state, job.token, job.timer_ms) = (State::Running(worker), token, timer_ms);
        job.deliveries += 1;
    }
}

impl Job {
    const fn is_dead(&self) -> bool {
        matches!(self.state, State::Dead(_))
    }
}

fn size(job: &NewJob) -> u64 {
    (job.payload.len() + job.order_key.as_ref().map_or(0, |key| key.len())) as u64 + JOB_OVERHEAD
}

/// Returns the ids that a response names.
pub(super) fn ids(answer: Answer) -> Vec<JobId> {
    match answer {
        Answer::Ids(ids) => ids,
        Answer::Taken(all) => all.iter().map(|it| it.receipt.id).collect(),
        _ => vec![],
    }
}
