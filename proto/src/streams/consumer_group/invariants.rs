//! The invariants of a consumer group.

use super::ConsumerGroup;
use crate::support::invariants::{Check, Invariants};

impl Invariants for ConsumerGroup {
    fn check_invariants(&self, check: &Check) {
        let mut bytes = 0;
        let mut failing = 0;
        for (number, job) in check.each(&self.jobs) {
            assert!(*number < self.cursor.seq, "job {number} is beyond {:?}", self.cursor);
            bytes += u64::from(job.payload);
            failing += u64::from(job.history.failed);
        }
        assert_eq!(self.bytes, bytes, "the bytes of a group's jobs");
        assert_eq!(self.failing.items, failing, "failing jobs");

        let mut ready = 0;
        for (id, worker) in check.each(&self.workers) {
            let mut bytes = 0;
            for number in check.each(&worker.jobs) {
                let job = self.jobs.get(number);
                assert_eq!(job.map(|job| job.worker), Some(*id), "the worker of job {number}");
                bytes += job.map_or(0, |job| u64::from(job.payload));
            }
            assert_eq!(worker.bytes, bytes, "the bytes of the jobs of {id:?}");
            if let Some(key) = worker.ready_key {
                assert!(self.ready.contains(&key), "{key:?} is not in the ready queue");
                assert!(worker.has_room(), "{id:?} is ready without room: {worker:?}");
                ready += 1;
            }
        }
        assert_eq!(self.ready.len(), ready, "ready workers");
    }
}
