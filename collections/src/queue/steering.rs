//! The calls by which operators see and steer the jobs of a queue.

use futures_util::StreamExt;
use mosaik_proto::{
    collections::queue::{Command, JobId, JobState},
    limits,
};

use super::{JobInfo, NewJob, Queue, call};
use crate::{Error, Value, reads::reads, write::WriteFuture};

impl<T: Value, const IS_WRITER: bool> Queue<T, IS_WRITER> {
    reads! {
        /// Lists up to `limit` jobs of the local replica by ascending id, at most 10,000: all, or those in
        /// one state. For the next page, pass the last id as `after`.
        ///
        /// # Examples
        /// ```
        /// # use mosaik::collections::{JobState, Queue};
        /// # fn example(mails: Queue<String>) {
        /// let mut after = None;
        /// while let page @ [.., last] = &mails.jobs(JobState::Delayed, after, 100)[..] {
        ///     println!("{page:?}");
        ///     after = Some(last.id);
        /// }
        /// # }
        /// ```
        fn jobs / try_jobs(&self, state: impl Into<Option<JobState>>, after: Option<JobId>, limit: usize)
            -> Vec<JobInfo<T>>
        {
            let state = state.into();
            let listed: Vec<_> = self.0.view(|jobs| {
                let listed = jobs.queue.list(state, after.unwrap_or(JobId(0)));
                listed.take(limit.min(limits::QUEUE_PAGE)).collect()
            })?;
            Ok(listed.iter().map(JobInfo::new).collect())
        }

        /// Returns true if the queue is [paused](Queue::pause), according to the local replica.
        fn is_paused / try_is_paused(&self) -> bool {
            self.0.view(|jobs| jobs.queue.is_paused())
        }
    }
}

impl<T: Value> Queue<T, true> {
    /// Stops the assignment of jobs to all workers, until [`resume`](Self::resume). Jobs that are
    /// assigned already still run, pushes are accepted, and delays keep running.
    ///
    /// # Errors
    /// [`Error`] if the write fails.
    pub fn pause(&self) -> WriteFuture<()> {
        self.0.write((), Ok(Command::SetPaused(true)))
    }

    /// Ends a [`pause`](Self::pause).
    ///
    /// # Errors
    /// As [`pause`](Self::pause).
    pub fn resume(&self) -> WriteFuture<()> {
        self.0.write((), Ok(Command::SetPaused(false)))
    }

    /// Pushes a job in place of the one with its [`once`](NewJob::once) key, and returns its id. The
    /// earlier job is removed in any state, also after its key's window. If there is none, or the new job
    /// has no key, this only pushes.
    ///
    /// A running job [learns](super::Job::lost) of its removal, but the new one can start before it has
    /// stopped, even with the same order key. Repeating the call after [`Error::Unknown`] can run the job twice.
    ///
    /// # Errors
    /// As [`push`](Self::push). The earlier job then stays.
    pub fn replace(&self, job: impl Into<NewJob<T>>) -> WriteFuture<NewJob<T>, JobId> {
        let job = job.into();
        let max_bytes = self.1.max_bytes;
        let encoded = self.encode(&job, self.0.member().wall_time());
        let command = encoded.map(|job| Command::Replace { job, max_bytes });
        call(&self.0, job, command, |ids| ids.first().copied())
    }

    /// Removes all jobs, or those in one state, and returns their number. It selects the jobs in one pass,
    /// once the call has reached the leader, and removes them even if their state then changes.
    ///
    /// # Cancel safety
    /// Nothing is sent until the future is polled, and large removals take several writes. If it is
    /// dropped, some jobs may stay.
    ///
    /// # Errors
    /// [`Error`] if a write fails, and [`Error::Unknown`] if some jobs may have been removed. It is
    /// safe to retry.
    #[must_use = "the jobs are removed when the future is awaited"]
    pub fn purge(&self, state: impl Into<Option<JobState>>) -> WriteFuture<(), u64> {
        let queue = self.0.clone();
        let jobs = self.scan(state.into(), None);
        Box::pin(async move {
            // A write, so that the replica is current and a failure has the usual errors.
            call(&queue, (), Ok(Command::Remove(Vec::new())), |_| Some(())).await?;
            // The search ends first, because each removal can move a further job into this state.
            let ids: Vec<_> = jobs.map(|job| job.last.receipt.id).collect().await;
            let mut removed = 0;
            for page in ids.chunks(limits::QUEUE_PAGE) {
                let command = Ok(Command::Remove(page.to_vec()));
                let result = call(&queue, (), command, |ids| Some(ids.len() as u64)).await;
                // The page's own error could say that nothing has changed.
                removed +=
                    result.map_err(|why| if removed > 0 { Error::Unknown(()) } else { why })?;
            }
            Ok(removed)
        })
    }
}
