//! The metrics of job queues, which mirror the queues of an inspection report.

use metrics::{Counter, Gauge, SharedString, counter, gauge};
use mosaik_proto::{Digest, inspect::JobQueue, internal::sorted::SortedMap};

use super::id_names;

/// The series of the job queues of one topic.
#[derive(Debug)]
pub struct QueueMetrics {
    network: SharedString,
    name: SharedString,
    queues: SortedMap<String, Series>,
}

impl QueueMetrics {
    pub(crate) fn new(network: SharedString, topic: &Digest) -> Self {
        Self::named(network, id_names::label(topic).into())
    }

    pub(crate) const fn named(network: SharedString, name: SharedString) -> Self {
        Self { network, name, queues: SortedMap::new() }
    }

    /// Records the status of all queues, and removes the series of those that no longer exist.
    pub fn record(&mut self, queues: Vec<JobQueue>) {
        let mut before = std::mem::take(&mut self.queues);
        for queue in queues {
            let name = queue.name.clone();
            let mut series = before.remove(&name).unwrap_or_else(|| self.register(&name));
            series.record(queue);
            self.queues.insert(name, series);
        }
    }

    fn register(&self, queue: &str) -> Series {
        let labels = [
            ("name", self.name.clone()),
            ("queue", SharedString::from(queue.to_owned())),
            ("network", self.network.clone()),
        ];
        Series {
            last: JobQueue::default(),
            backlog: gauge!("mosaik.queues.backlog", &labels),
            unacknowledged: gauge!("mosaik.queues.unacknowledged", &labels),
            oldest: gauge!("mosaik.queues.oldest.seconds", &labels),
            workers: gauge!("mosaik.queues.workers", &labels),
            dead_letters: counter!("mosaik.queues.dead_letters", &labels),
        }
    }
}

#[derive(Debug)]
struct Series {
    last: JobQueue,
    backlog: Gauge,
    unacknowledged: Gauge,
    oldest: Gauge,
    workers: Gauge,
    dead_letters: Counter,
}

impl Series {
    fn record(&mut self, queue: JobQueue) {
        // The nodes of a process share a series, so each adds only its own change.
        self.backlog.increment(queue.backlog as f64 - self.last.backlog as f64);
        self.unacknowledged
            .increment(queue.unacknowledged as f64 - self.last.unacknowledged as f64);
        self.dead_letters.increment(queue.dead_letters.saturating_sub(self.last.dead_letters));
        self.oldest.set(queue.oldest_ms.unwrap_or(0) as f64 / 1e3);
        self.workers.set(queue.workers as f64);
        self.last = queue;
    }
}

impl Drop for Series {
    fn drop(&mut self) {
        self.record(JobQueue::default());
    }
}
