//! What a [`Queue`] shows to operators: counts, listings and incidents. None of it is replicated.

use alloc::vec::Vec;

use super::{Delivery, Failure, JobId, Queue, jobs::State};
use crate::{collections::Change, ids::PeerId, limits, time::UnixMillis};

/// A dead letter: its last delivery, and why that failed.
pub type Dead = (Delivery, Failure);

impl Queue {
    /// Counts the jobs in each state. The time does not depend on their number.
    #[must_use]
    pub fn counts(&self) -> Counts {
        self.jobs.counts()
    }

    /// Counts the [workers](Self::workers), in constant time.
    #[must_use]
    pub const fn worker_count(&self) -> u64 {
        self.workers.staying()
    }

    /// Returns the dead letters by ascending id.
    pub fn dead_letters(&self) -> impl Iterator<Item = Dead> {
        self.jobs.dead().filter_map(|(id, job)| job.dead_letter(id))
    }

    /// QUE-62: returns the dead letters that the last command has added, changed or removed.
    pub fn take_dead_changes(&mut self) -> Vec<Change<JobId, Dead>> {
        core::mem::take(&mut self.jobs.dead_changes)
    }

    /// Returns the jobs with an id above `after`, in ascending order: all, or those in one state.
    pub fn list(&self, state: Option<JobState>, after: JobId) -> impl Iterator<Item = Listed> {
        self.jobs.listed(state, after).map(|(id, job, state)| Listed {
            last: job.delivery(id),
            state,
            due: job.due,
            crashes: job.lost_workers,
            node: match job.state {
                State::Running(Some(worker)) => {
                    self.workers.get(worker).map(|worker| worker.session.peer)
                }
                _ => None,
            },
            cause: match &job.state {
                State::Dead(cause) => Some(cause.clone()),
                State::Waiting if !job.marks.declined_by.is_empty() => Some(Failure::Undecodable),
                _ => None,
            },
        })
    }

    /// Returns the incidents since the last call, up to [`limits::QUEUE_INCIDENTS`].
    pub fn take_incidents(&mut self) -> Vec<Incident> {
        core::mem::take(&mut self.incidents)
    }

    pub(super) fn note(&mut self, incident: Incident) {
        if self.incidents.len() < limits::QUEUE_INCIDENTS {
            self.incidents.push(incident);
        }
    }
}

/// The state of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum JobState {
    /// The job waits only for a free worker.
    Ready,
    /// The job waits for the end of a delay or a backoff.
    Delayed,
    /// The job waits for an earlier job with its order key.
    Blocked,
    /// The job is assigned to a worker.
    Running,
    /// The job is a dead letter.
    Dead,
}

/// One job of a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Listed {
    /// The job and its last delivery. The token is zero if it has had none.
    pub last: Delivery,
    /// Its state.
    pub state: JobState,
    /// When it was first due, by its producer's clock.
    pub due: UnixMillis,
    /// The number of workers that it has lost.
    pub crashes: u8,
    /// The node of the worker that has it.
    pub node: Option<PeerId>,
    /// Why it is a dead letter, or waits for another worker.
    pub cause: Option<Failure>,
}

/// An event that an operator should learn of.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Incident {
    /// A job has become a dead letter.
    DeadLetter {
        /// The job.
        id: JobId,
        /// How often it was delivered.
        deliveries: u32,
        /// Why the last delivery failed.
        cause: Failure,
    },
    /// The session of a worker has ended.
    WorkerLost {
        /// The worker's node.
        node: PeerId,
        /// The jobs that it held.
        jobs: Vec<JobId>,
    },
    /// A job has lost two or more workers, and may be what crashes them (QUE-11).
    Suspect {
        /// The job.
        id: JobId,
        /// The number of workers that it has lost.
        crashes: u8,
    },
}

/// The number of jobs in each state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Counts {
    /// Jobs that wait only for a free worker.
    pub ready: u64,
    /// Jobs that wait for the end of a delay or a backoff.
    pub delayed: u64,
    /// Jobs that wait for an earlier job with their order key.
    pub blocked: u64,
    /// Jobs that are assigned.
    pub running: u64,
    /// Dead letters.
    pub dead: u64,
    /// The size of all jobs, to which the limit of a push applies.
    pub bytes: u64,
    /// The earliest time at which a job that is not dead was first due, by its producer's clock.
    pub oldest: Option<UnixMillis>,
}
