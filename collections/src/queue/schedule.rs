//! Periodic jobs.

use std::time::Duration;

use mosaik_proto::internal::schedule;

use super::{NewJob, Queue, call};
use crate::{Error, Value, handle::sync_for_write, write::WriteFuture};

impl<T: Value> Queue<T, true> {
    /// Adds the next run of the periodic job `name`, which is due after `period`, unless a run is waiting
    /// or running. **Call it regularly**, such as once a second, on any number of hosts. The name is the
    /// run's [`once`](NewJob::once) key and its [order key](NewJob::ordered_by).
    ///
    /// A run that was added with a longer period becomes due at the first call after it has waited for
    /// this one. A run that was added with a shorter period keeps its time.
    ///
    /// # Examples
    /// ```
    /// # use std::time::Duration;
    /// # async fn example(reports: mosaik::collections::Queue<()>) {
    /// loop {
    ///     if let Err(error) = reports.schedule("report", (), Duration::from_secs(3_600)).await {
    ///         eprintln!("{error}");
    ///     }
    ///     tokio::time::sleep(Duration::from_secs(1)).await;
    /// }
    /// # }
    /// ```
    ///
    /// # Cancel safety
    /// Nothing is sent until the future is polled. If it is dropped, the next call completes its work.
    ///
    /// # Errors
    /// [`Error::Unavailable`] without a quorum, and otherwise as [`push`](Self::push). It is safe to retry.
    #[must_use = "the run is added when the future is awaited"]
    pub fn schedule(&self, name: &str, job: T, period: Duration) -> WriteFuture<(), ()> {
        let queue = self.0.clone();
        let max_bytes = self.1.max_bytes;
        let run = NewJob::new(job).after(period).once(name).ordered_by(name);
        let run = run.encode(self.1.retries, period, self.0.member().wall_time());
        Box::pin(async move {
            let run = run.map_err(|why| Error::Encoding((), why))?;
            // A replica that is behind could lack the run.
            sync_for_write(queue.member(), queue.when()).await?;
            let now = queue.member().now();
            let commands = queue
                .read(|jobs| schedule::commands(&jobs.queue, jobs.timers(), run, max_bytes, now));
            for command in commands {
                call(&queue, (), Ok(command), |_| Some(())).await?;
            }
            Ok(())
        })
    }
}
