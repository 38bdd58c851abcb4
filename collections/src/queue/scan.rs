//! Searches the jobs of a queue in pieces, so that neither writes nor other tasks wait for it.

use futures_util::{Stream, StreamExt, stream};
use mosaik_proto::collections::queue::{self, JobId, JobState, Listed};

use super::{JobInfo, Queue};
use crate::Value;

/// The jobs that are examined while the replica is locked.
const PIECE: usize = 1_024;

impl<T: Value, const IS_WRITER: bool> Queue<T, IS_WRITER> {
    /// Returns the encoded sizes of the first jobs that are ready.
    #[doc(hidden)]
    #[must_use]
    pub fn ready_sizes(&self, count: usize) -> Vec<usize> {
        self.0.read(|jobs| {
            let ready = jobs.queue.list(Some(JobState::Ready), JobId(0));
            ready.take(count).map(|job| job.last.payload.len()).collect()
        })
    }

    /// Like [`jobs`](Self::jobs) without a limit. It reads no snapshot: each job has the state in which
    /// the search found it.
    #[doc(hidden)]
    pub fn scan_jobs(
        &self,
        state: Option<JobState>,
        after: Option<JobId>,
    ) -> impl Stream<Item = JobInfo<T>> + Send + use<T, IS_WRITER> {
        self.scan(state, after).map(|listed| JobInfo::new(&listed))
    }

    pub(super) fn scan(
        &self,
        state: Option<JobState>,
        after: Option<JobId>,
    ) -> impl Stream<Item = Listed> + Send + use<T, IS_WRITER> {
        let queue = self.0.clone();
        let budget = queue.member().budget().for_handle();
        let mut after = Some(after.unwrap_or(JobId(0)));
        let pieces = std::iter::from_fn(move || {
            let (found, last) = after.map(|id| queue.read(|jobs| piece(&jobs.queue, state, id)))?;
            after = last;
            Some(found)
        });
        budget.limit(stream::iter(pieces)).flat_map(stream::iter)
    }
}

/// Returns the next jobs in a state, and the id after which the search continues.
fn piece(
    queue: &queue::Queue,
    state: Option<JobState>,
    after: JobId,
) -> (Vec<Listed>, Option<JobId>) {
    let jobs: Vec<_> = queue.list(state, after).take(PIECE).collect();
    let last = jobs.get(PIECE - 1).map(|job| job.last.receipt.id);
    (jobs, last)
}
