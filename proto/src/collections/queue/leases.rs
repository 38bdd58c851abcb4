//! Everything of a queue that ends by itself: delays, deadlines, workers and deduplication keys.

use alloc::{vec, vec::Vec};

use super::{JobId, NewJob, Step, WorkerId};
use crate::{
    collections::{
        Blob, Lease, Leased, Table,
        table::{self, Command},
    },
    groups::Index,
};

/// The first byte of a key. A job has either a delay or a deadline, so one key serves for both.
const JOB: u8 = 0;
const WORKER: u8 = 1;
const ONCE: u8 = 2;

/// The leases of a queue, as the entries of a table that an `Expiry` can watch.
#[derive(Clone, Debug, Default)]
pub(super) struct Leases {
    pub(super) table: Table,
}

/// The job or the worker that a lease belongs to.
pub(super) enum Owner {
    Job(JobId),
    Worker(WorkerId),
}

impl Owner {
    pub(super) fn of(key: &[u8]) -> Option<Self> {
        let (kind, id) = key.split_first()?;
        let id = u64::from_be_bytes(*id.first_chunk()?);
        match *kind {
            JOB => Some(Self::Job(JobId(id))),
            WORKER => Some(Self::Worker(WorkerId(id))),
            _ => None,
        }
    }
}

impl Leases {
    /// QUE-05: returns the id of an earlier job with this job's deduplication key.
    pub(super) fn first_push(&self, job: &NewJob) -> Option<JobId> {
        let (key, _) = job.once.as_ref()?;
        Some(JobId(u64::from_be_bytes(*self.table.get(&once_key(key))?.first_chunk()?)))
    }

    /// Returns the lease of this job's deduplication key, in the form in which `Expire` ends it.
    pub(super) fn of_key(&self, job: &NewJob) -> Option<(Blob, Index)> {
        let key = once_key(&job.once.as_ref()?.0);
        let since = self.table.leased(&key)?.since;
        Some((key, since))
    }

    pub(super) fn remember(&mut self, key: &Blob, id: JobId, window_ms: u64, step: &mut Step<'_>) {
        self.start(once_key(key), Blob::from(&id.0.to_be_bytes()[..]), Lease::For(window_ms), step);
    }

    pub(super) fn forget(&mut self, key: &Blob, step: &mut Step<'_>) {
        self.cancel(once_key(key), step);
    }

    pub(super) fn start_job(&mut self, id: JobId, time_ms: u64, step: &mut Step<'_>) {
        self.start(key(JOB, id.0), Blob::new(), Lease::For(time_ms), step);
    }

    /// Restarts a deadline with the longer of both timeouts, so that it never moves forward.
    pub(super) fn extend(&mut self, id: JobId, time_ms: u64, step: &mut Step<'_>) {
        if let Some(Lease::For(current)) = self.of_job(id).map(|it| it.lease) {
            self.start_job(id, time_ms.max(current), step);
        }
    }

    pub(super) fn cancel_job(&mut self, id: JobId, step: &mut Step<'_>) {
        self.cancel(key(JOB, id.0), step);
    }

    pub(super) fn start_worker(&mut self, id: WorkerId, lease: Lease, step: &mut Step<'_>) {
        self.start(key(WORKER, id.0), Blob::new(), lease, step);
    }

    pub(super) fn cancel_worker(&mut self, id: WorkerId, step: &mut Step<'_>) {
        self.cancel(key(WORKER, id.0), step);
    }

    /// Ends a lease, unless it was started again after the index `since`.
    pub(super) fn end(&mut self, key: Blob, since: Index, at: Index) -> Option<Owner> {
        let mut ended = None;
        self.table.apply(Command::End(vec![(key, since)]), at, |it| ended = Some(it.at));
        Owner::of(&ended?)
    }

    pub(super) fn of_job(&self, id: JobId) -> Option<Leased> {
        self.table.leased(&key(JOB, id.0)).copied()
    }

    pub(super) fn has_job(&self, id: JobId) -> bool {
        self.of_job(id).is_some()
    }

    pub(super) fn has_worker(&self, id: WorkerId) -> bool {
        self.table.leased(&key(WORKER, id.0)).is_some()
    }

    fn start(&mut self, key: Blob, value: Blob, lease: Lease, step: &mut Step<'_>) {
        self.apply(Command::of(Vec::new(), vec![table::Step::Lend(key, value, lease)]), step);
    }

    fn cancel(&mut self, key: Blob, step: &mut Step<'_>) {
        if self.table.get(&key).is_some() {
            self.apply(Command::Remove(vec![key]), step);
        }
    }

    fn apply(&mut self, command: Command, step: &mut Step<'_>) {
        step.expiry.on_command(&command);
        self.table.apply(command, step.at, drop);
    }
}

fn key(kind: u8, id: u64) -> Blob {
    let mut key = [kind; 9];
    key[1..].copy_from_slice(&id.to_be_bytes());
    Blob::from(&key[..])
}

pub(super) fn job_key(id: JobId) -> Blob {
    key(JOB, id.0)
}

fn once_key(key: &[u8]) -> Blob {
    [&[ONCE], key].concat().into()
}
