//! The job queue of a simulated state machine.

use std::collections::VecDeque;

use bytes::Bytes;
use mosaik_proto::{
    Digest,
    groups::{Applying, Outcome},
    limits,
    raft::{Lineage, LogIndex, Snapshot},
};

/// A job for the machine.
#[derive(Clone, Debug)]
pub(crate) enum Job {
    /// Apply commands of this lineage.
    Apply(Lineage, Applying),
    /// Report the outcome of commands to their clients.
    Outcome { of: Option<Lineage>, first: u64, count: u32, outcome: Outcome },
    /// Serve a read, in this lineage.
    Read(Option<Lineage>, u64),
    /// Take a snapshot of the state machine.
    TakeSnapshot(Box<Snapshot>, Bytes),
    /// Replace the machine by the snapshot that was fetched.
    Install { snapshot: Box<Snapshot>, bytes: u64, digest: Digest },
    /// Report the digest of the machine's state.
    Digest(LogIndex),
    /// Report that all earlier jobs are done.
    Barrier(u64),
    /// Reset the state machine to its initial state.
    Reset,
}

impl Job {
    /// True for jobs that take time.
    pub(crate) const fn takes_time(&self) -> bool {
        matches!(self, Self::Apply(..) | Self::TakeSnapshot(..) | Self::Install { .. })
    }

    fn bytes(&self) -> usize {
        match self {
            Self::Apply(_, applying) => applying.data.len(),
            Self::Outcome { .. }
            | Self::Read(..)
            | Self::TakeSnapshot(..)
            | Self::Install { .. }
            | Self::Digest(_)
            | Self::Barrier(_)
            | Self::Reset => 0,
        }
    }
}

/// The queue in front of a machine.
#[derive(Debug, Default)]
pub(crate) struct Executor {
    jobs: VecDeque<Job>,
    bytes: usize,
    /// True while the first job is under way.
    pub(crate) busy: bool,
    /// True if the first job only waits for the store.
    pub(crate) staging: bool,
}

impl Executor {
    pub(crate) fn push(&mut self, job: Job) {
        self.bytes += job.bytes();
        self.jobs.push_back(job);
    }

    pub(crate) fn first(&self) -> Option<&Job> {
        self.jobs.front()
    }

    pub(crate) fn pop(&mut self) -> Option<Job> {
        let job = self.jobs.pop_front()?;
        self.bytes -= job.bytes();
        Some(job)
    }

    /// Checks that the queue in front of the machine is bounded.
    pub(crate) fn check(&self) -> Result<(), String> {
        let (jobs, bytes) = (self.jobs.len(), self.bytes);
        if bytes > limits::APPLY_BYTES + limits::COMMANDS_BYTES as usize {
            return Err(format!("the apply queue exceeds its limit: {jobs} jobs, {bytes} B"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use mosaik_proto::{groups::Index, raft::Term};

    use super::*;

    fn commands(bytes: usize) -> Job {
        let data = vec![0; bytes].into();
        let (entry, first) = (LogIndex(1), Index(1));
        let applying = Applying { term: Term(1), entry, first, count: 1, data, void: false };
        Job::Apply(Lineage::default(), applying)
    }

    #[test]
    fn a_machine_that_is_flooded_is_noticed() {
        let mut executor = Executor::default();
        let bound = limits::APPLY_BYTES + limits::COMMANDS_BYTES as usize;
        executor.push(commands(bound));
        assert_eq!(executor.check(), Ok(()));
        executor.push(commands(1));
        assert!(executor.check().is_err());
        executor.pop();
        assert_eq!(executor.check(), Ok(()), "finished jobs must not count towards the limit");
    }
}
