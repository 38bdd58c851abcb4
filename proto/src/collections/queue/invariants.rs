//! The invariants of a [`Queue`]: jobs, workers and leases agree with each other.

use super::{Queue, jobs::State};
use crate::support::invariants::{Check, Invariants};

impl Invariants for Queue {
    fn check_invariants(&self, check: &Check) {
        self.jobs.check_invariants(check);
        self.workers.check_invariants(check);
        self.leases.table.check_invariants(check);

        for (id, job) in check.each(self.jobs.iter()) {
            assert!(id.0 <= self.last_id, "{id:?} is beyond the last id {}", self.last_id);
            assert!(job.token <= self.last_token, "{id:?} has the future token {}", job.token);
            let has_lease = self.leases.has_job(id);
            let is_running = matches!(job.state, State::Running(_));
            assert!(
                is_running || !job.marks.awaits_start,
                "{id:?} awaits a start without a worker"
            );
            match job.state {
                State::Delayed => assert!(has_lease, "the delay of {id:?} would never end"),
                State::Waiting | State::Dead(_) => {
                    assert!(!has_lease, "{id:?} is {:?} with a lease", job.state)
                }
                State::Running(Some(worker)) => assert!(
                    self.workers.get(worker).is_some(),
                    "{id:?} runs on the removed {worker:?}"
                ),
                State::Running(None) => {}
            }
        }
        for (id, worker) in check.each(self.workers.iter()) {
            assert!(self.leases.has_worker(id), "{id:?} would outlive its process");
            assert!(!worker.has_left(), "{id:?} has left, but is kept");
            let held = check.each(self.jobs.held_by(id, 0)).count();
            assert_eq!(worker.held() as usize, held, "the jobs of {id:?}");
        }
        let assignable = self.jobs.next_regular().zip(self.workers.least_busy());
        let assignable = assignable.or_else(|| self.next_declined()).filter(|_| !self.is_paused);
        assert_eq!(assignable, None, "a ready job waits beside a free worker");
    }
}
