//! The builder that turns a consumer into a worker of a consumer group.

use std::{any::type_name, time::Duration};

use mosaik_proto::{Digest, limits};

use super::Worker;
use crate::{
    datum::Datum,
    shared::common_types::is_common,
    streams::{consumer::builder::ConsumerBuilder, job_queue::WorkerConfig},
};

/// Configures a worker; [`build`](Self::build) creates it. Returned by
/// [`shared`](ConsumerBuilder::shared).
#[must_use = "the worker is not created until `build()` is called"]
#[derive(derive_more::Debug)]
pub struct WorkerBuilder<'a, D: Datum> {
    consumer: ConsumerBuilder<'a, D>,
    config: WorkerConfig,
}

impl<'a, D: Datum> ConsumerBuilder<'a, D> {
    /// Joins the consumer group with this name: each item of each producer goes to only one of the
    /// group's workers. Call this after the other consumer settings.
    ///
    /// [`with_window`](Self::with_window) then limits the unconfirmed jobs that the worker
    /// prefetches. The default is [`limits::WORKER_JOBS`], and it grows while the worker confirms
    /// more than that within four round trips to a distant producer. A window of one distributes
    /// jobs most evenly. `with_replay` has no effect.
    ///
    /// ```no_run
    /// # use mosaik_driver::Network;
    /// # async fn work(network: &Network, resize: impl AsyncFn(&String)) {
    /// let jobs = network.streams().consumer::<String>().with_stream_id("pictures");
    /// let mut worker = jobs.shared("resizers").build();
    /// while let Some(picture) = worker.next().await {
    ///     resize(&picture).await;
    ///     picture.confirm();
    /// }
    /// # }
    /// ```
    pub fn shared(self, name: impl AsRef<str>) -> WorkerBuilder<'a, D> {
        let name = name.as_ref();
        let fits = name.len() <= limits::CONSUMER_GROUP_NAME;
        let group = if fits { name.to_owned() } else { Digest::hash(name.as_bytes()).to_string() };
        let config = WorkerConfig { group, ack_timeout: None, stage: None };
        WorkerBuilder { consumer: self.with_worker_window(), config }
    }
}

impl<D: Datum> WorkerBuilder<'_, D> {
    /// Sets the acknowledgement deadline: the time from taking a job until it must be confirmed. Default: none.
    ///
    /// A job that misses the deadline is returned to its producer as a failed delivery, and another worker may run it
    /// while this one still does. [`Job::extend_deadline`](super::Job::extend_deadline) gives a job more time. The time
    /// that a prefetched job waits does not count.
    pub const fn with_ack_timeout(mut self, timeout: Duration) -> Self {
        self.config.ack_timeout = Some(timeout);
        self
    }

    /// Creates the worker, which subscribes to producers in the background as it discovers them.
    ///
    /// # Panics
    /// If this node already has [`limits::STREAMS`] consumers, or if the stream has no
    /// [id](ConsumerBuilder::with_stream_id) and its items consist of primitives and types of `std` or
    /// `bytes`. The worker would then take the jobs of every unrelated stream of that type.
    #[must_use]
    #[track_caller]
    pub fn build(self) -> Worker<D> {
        if !self.consumer.is_named {
            assert_distinct(type_name::<D>());
        }
        Worker::of(self.consumer.open(Some(self.config)))
    }
}

/// STR-72: panics if the name of the item type is too common to identify a stream of jobs.
#[track_caller]
fn assert_distinct(item: &str) {
    assert!(
        !is_common(item),
        "a consumer group's stream of `{item}` needs a name, because its workers would take the jobs \
         of any other stream of this type; add `with_stream_id(\"{item}\")` to keep the id that running \
         nodes use, or in a new program a name that says what the jobs are, on its producers and \
         workers. In `stream!`, the name follows the type"
    );
}
