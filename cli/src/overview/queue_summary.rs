//! Summarizes a job queue across the producers or replicas that report it.

use std::collections::BTreeMap;

use mosaik::{Digest, inspect::JobQueue};
use serde::Serialize;

use super::{
    network_index::{Kind, Participants},
    topic_summary::TopicSummary,
};
use crate::format;

/// The network-wide status of a job queue.
#[derive(Debug, Serialize)]
pub(crate) struct QueueSummary {
    pub(crate) kind: Kind,
    pub(crate) network: String,
    /// The name and the id of the stream or collection that has the queue.
    pub(crate) topic: String,
    pub(crate) id: Digest,
    #[serde(flatten)]
    pub(crate) jobs: JobQueue,
}

impl QueueSummary {
    /// Returns the queues of a topic, ordered by name.
    pub(super) fn of(topic: &TopicSummary, participants: &Participants<'_>) -> Vec<Self> {
        let mut topics: Vec<_> = participants.live().map(|it| it.topic).collect();
        if topic.kind != Kind::Stream {
            // Replicas have the same jobs, so only the most up-to-date one counts.
            topics = Vec::from_iter(topics.into_iter().max_by_key(|it| it.count));
        }
        let mut queues = BTreeMap::new();
        for queue in topics.into_iter().flat_map(|it| &it.queues) {
            let entry = queues.entry(&queue.name);
            entry.and_modify(|total| add(total, queue)).or_insert_with(|| queue.clone());
        }
        let summary = |jobs| Self {
            kind: topic.kind,
            network: topic.network.clone(),
            topic: topic.name.clone(),
            id: topic.id,
            jobs,
        };
        queues.into_values().map(summary).collect()
    }

    /// Counts the clients of JSON access as workers, if one of `calls` exposes the queue under its own
    /// name. The queue does not know them: each either waits in that function or has a job.
    pub(super) fn add_clients(&mut self, calls: &[TopicSummary]) {
        let name = if self.jobs.name.is_empty() { &self.topic } else { &self.jobs.name };
        let waits = calls
            .iter()
            .find(|call| call.network == self.network && call.awaited_queue() == Some(name));
        let Some(waits) = waits.filter(|_| self.kind == Kind::Collection) else { return };
        let busy = if self.jobs.workers == 0 { self.jobs.unacknowledged } else { 0 };
        self.jobs.workers = self.jobs.workers.saturating_add(waits.lag).saturating_add(busy);
    }

    /// Returns true if jobs are waiting and no worker is connected.
    pub(crate) const fn lacks_workers(&self) -> bool {
        self.jobs.workers == 0 && self.jobs.backlog > 0
    }

    pub(crate) fn belongs_to(&self, topic: &TopicSummary) -> bool {
        self.id == topic.id && self.network == topic.network
    }

    /// Describes the queue in one line.
    pub(crate) fn describe(&self) -> String {
        let JobQueue { ref name, backlog, unacknowledged, .. } = self.jobs;
        let what = if self.kind == Kind::Stream { "consumer group" } else { "queue" };
        let oldest =
            self.jobs.oldest_ms.map(|ms| format!(", oldest {}", format::millis(ms as f64)));
        format!(
            "  {}: {}, {backlog} waiting, {unacknowledged} unacknowledged{}, {}",
            format!("{what} {name}").trim_end(),
            format::count(self.jobs.workers as usize, "worker"),
            oldest.unwrap_or_default(),
            format::count(self.jobs.dead_letters as usize, "dead letter"),
        )
    }
}

/// Adds the jobs of another producer. Workers connect to every producer, so they are not added up.
fn add(total: &mut JobQueue, queue: &JobQueue) {
    total.backlog = total.backlog.saturating_add(queue.backlog);
    total.unacknowledged = total.unacknowledged.saturating_add(queue.unacknowledged);
    total.dead_letters = total.dead_letters.saturating_add(queue.dead_letters);
    total.oldest_ms = total.oldest_ms.max(queue.oldest_ms);
    total.workers = total.workers.max(queue.workers);
}
