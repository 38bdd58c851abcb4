//! Summarizes a job queue across the producers or replicas that report it.

use std::collections::BTreeMap;

use mosaik::{Digest, inspect::JobQueue};
use serde::Serialize;

use super::{
    network_index::{Kind, Participants},
    problem::Warning,
    topic_summary::TopicSummary,
};
use crate::{format, monitor::MIN_PROBLEM_MS};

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
    /// True if `jobs.workers` is only a lower bound. No node knows which clients are busy with a job.
    pub(crate) more_workers: bool,
    /// True for a durable queue whose jobs have run in the last seconds.
    #[serde(skip)]
    is_worked_on: bool,
}

impl QueueSummary {
    /// Returns the queues of a topic, ordered by name.
    pub(super) fn of(topic: &TopicSummary, participants: &Participants<'_>) -> Vec<Self> {
        let mut topics: Vec<_> = participants.live().map(|it| it.topic).collect();
        if topic.kind != Kind::Stream {
            // Replicas have the same jobs, so only the most up-to-date one counts.
            topics = Vec::from_iter(participants.most_recent().map(|it| it.topic));
        }
        let mut queues = BTreeMap::new();
        for queue in topics.into_iter().flat_map(|it| &it.queues) {
            let entry = queues.entry(&queue.name);
            entry.and_modify(|total| add(total, queue)).or_insert_with(|| queue.clone());
        }
        let replica = participants.most_recent().filter(|_| topic.kind == Kind::Collection);
        let summary = |jobs: JobQueue| {
            let is_worked_on = replica.is_some_and(|it| it.trend.is_worked_on(&jobs.name));
            Self {
                kind: topic.kind,
                network: topic.network.clone(),
                topic: topic.name.clone(),
                id: topic.id,
                more_workers: is_worked_on && jobs.workers == 0,
                is_worked_on,
                jobs,
            }
        };
        queues.into_values().map(summary).collect()
    }

    /// Counts the clients of JSON access that wait for a job as workers, if one of `calls` exposes the
    /// queue under its own name.
    pub(super) fn add_clients(&mut self, calls: &[TopicSummary]) {
        let waits = calls
            .iter()
            .find(|call| call.network == self.network && call.awaited_queue() == Some(self.name()));
        let Some(waits) = waits.filter(|_| self.kind == Kind::Collection) else { return };
        self.jobs.workers = self.jobs.workers.saturating_add(waits.lag);
        self.more_workers = self.is_worked_on;
    }

    /// Returns a warning if nothing will take the queue's jobs, and one if it holds dead letters.
    pub(crate) fn warnings(&self) -> Vec<Warning> {
        let JobQueue { workers, backlog, oldest_ms, paused, .. } = self.jobs;
        // A stream does not know the age of the jobs that it has not offered yet.
        let is_old = oldest_ms.is_none_or(|age| age >= MIN_PROBLEM_MS);
        let lacks_workers = workers == 0 && backlog > 0 && is_old && !self.more_workers;
        let idle =
            if paused { Some(Warning::Paused) } else { lacks_workers.then_some(Warning::NoWorker) };
        // A stream only counts its dead letters, so nothing could end such a warning.
        let holds_dead = self.kind == Kind::Collection && self.jobs.dead_letters > 0;
        idle.into_iter().chain(holds_dead.then_some(Warning::DeadLetters)).collect()
    }

    /// Returns the name in its store, that of the consumer group, or that of a standalone queue.
    pub(super) fn name(&self) -> &str {
        if self.jobs.name.is_empty() { &self.topic } else { &self.jobs.name }
    }

    pub(super) const fn kind_word(&self) -> &'static str {
        if matches!(self.kind, Kind::Stream) { "consumer group" } else { "queue" }
    }

    /// Returns the [label](super::Content::label) of the queue.
    pub(crate) fn label(&self) -> String {
        format!("{} {}", self.kind_word(), self.name())
    }

    pub(crate) fn belongs_to(&self, topic: &TopicSummary) -> bool {
        self.id == topic.id && self.network == topic.network
    }

    /// Describes the queue in one line.
    pub(crate) fn describe(&self) -> String {
        let JobQueue { backlog, unacknowledged, .. } = self.jobs;
        let oldest =
            self.jobs.oldest_ms.map(|ms| format!(", oldest {}", format::millis(ms as f64)));
        let workers = match (self.more_workers, self.jobs.workers as usize) {
            (true, 0) => "an unknown number of busy workers".into(),
            (true, known) => format!("at least {}", format::count(known, "worker")),
            (false, known) => format::count(known, "worker"),
        };
        format!(
            "  {}: {workers}, {backlog} waiting, {unacknowledged} unacknowledged{}, {}",
            self.label(),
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
