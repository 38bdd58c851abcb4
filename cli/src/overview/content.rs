//! What a topic holds under names of their own: the collections of a store, and job queues.

use mosaik::{
    Digest, GroupKey,
    inspect::{Cause, Collection, JobQueue},
};
use serde::Serialize;

use super::{
    network_index::Participants,
    problem::Problem,
    queue_summary::QueueSummary,
    stored,
    topic_summary::{Part, TopicSummary, matches_type},
};
use crate::format;

/// A collection of a store, a standalone queue, or a consumer group of a stream.
#[derive(Debug, Serialize)]
pub(crate) struct Content {
    pub(crate) network: String,
    /// The name and the id of the store, queue or stream.
    pub(crate) topic: String,
    pub(crate) subject: Digest,
    pub(crate) name: String,
    pub(crate) kind: String,
    /// The kind and the name, by which problems refer to it.
    pub(crate) label: String,
    /// Distinguishes it from all others of its network, and names its history.
    pub(crate) id: Digest,
    /// The type, for a collection of a store.
    #[serde(rename = "type")]
    pub(crate) type_name: Option<String>,
    /// The entries and the encoded size of the most recent replica, if its node reports them.
    pub(crate) entries: Option<u64>,
    pub(crate) bytes: Option<u64>,
    /// The commands that it applies per second.
    pub(crate) rate: Option<f64>,
    pub(crate) jobs: Option<JobQueue>,
    /// See [`QueueSummary::more_workers`].
    pub(crate) more_workers: bool,
    /// `ok`, `unavailable` while its topic does not work, or the title of its own problem or warning.
    pub(crate) state: &'static str,
    pub(crate) trouble: Option<Cause>,
    #[serde(skip)]
    key: Option<[u8; 11]>,
}

impl Content {
    /// Returns the contents of a topic, which has these queues.
    pub(super) fn of(
        topic: &TopicSummary,
        participants: &Participants<'_>,
        queues: &[QueueSummary],
    ) -> Vec<Self> {
        let stored = topic.collections.iter().map(|it| Self::stored(topic, participants, it));
        let mut all = Vec::from_iter(stored);
        for queue in queues {
            let label = queue.label();
            if !all.iter().any(|it| it.label == label) {
                let rate = topic.rate.filter(|_| topic.collections.is_empty());
                all.push(Self { rate, ..Self::new(topic, queue.kind_word(), queue.name(), "") });
            }
            for content in all.iter_mut().filter(|it| it.label == label) {
                // The replica counts the sessions of workers too.
                let JobQueue { backlog, unacknowledged, dead_letters, .. } = queue.jobs;
                content.entries =
                    Some(backlog.saturating_add(unacknowledged).saturating_add(dead_letters));
                (content.jobs, content.more_workers) =
                    (Some(queue.jobs.clone()), queue.more_workers);
            }
        }
        all
    }

    fn new(topic: &TopicSummary, kind: &str, name: &str, type_name: &str) -> Self {
        let label = format!("{kind} {name}");
        Self {
            network: topic.network.clone(),
            topic: topic.name.clone(),
            subject: topic.id,
            name: name.into(),
            kind: kind.into(),
            id: Digest::hash(format!("{} {label} {type_name}", topic.id).as_bytes()),
            label,
            type_name: None,
            entries: None,
            bytes: None,
            rate: None,
            jobs: None,
            more_workers: false,
            state: if topic.live().any(Part::works) || topic.group.is_none() {
                "ok"
            } else {
                "unavailable"
            },
            trouble: None,
            key: None,
        }
    }

    fn stored(topic: &TopicSummary, participants: &Participants<'_>, merged: &Collection) -> Self {
        let replicas = participants.reported.iter().filter_map(|participant| {
            let mut own = participant.topic.collections.iter();
            let own = own.find(|it| it.key == merged.key && it.type_name == merged.type_name)?;
            own.entries.is_some().then_some((participant, own))
        });
        let recent = replicas.max_by_key(|(it, _)| (it.live, it.topic.count));
        Self {
            type_name: Some(merged.type_name.clone()),
            entries: recent.and_then(|(_, own)| own.entries),
            bytes: recent.map(|(_, own)| own.bytes),
            rate: recent.filter(|(it, _)| it.live).and_then(|(it, own)| it.trend.write_rate(own)),
            key: Some(merged.key),
            ..Self::new(topic, &stored::kind(merged), &stored::name(merged), &merged.type_name)
        }
    }

    /// Shows the first of `problems` that is its own.
    pub(super) fn set_state<'a>(&mut self, mut problems: impl Iterator<Item = &'a Problem>) {
        if let Some(problem) = problems.find(|problem| self.has(problem)) {
            self.state = problem.title;
            self.trouble = problem.warning.is_none().then_some(problem.cause);
        }
    }

    pub(crate) fn has(&self, problem: &Problem) -> bool {
        problem.content.as_ref() == Some(&self.label)
            && (problem.subject, &problem.network) == (Some(self.subject), &self.network)
    }

    pub(crate) fn belongs_to(&self, topic: &TopicSummary) -> bool {
        self.subject == topic.id && self.network == topic.network
    }

    /// Returns true if `text` is its name, or its type or a part of that.
    pub(crate) fn matches_name(&self, text: &str) -> bool {
        self.name.eq_ignore_ascii_case(text)
            || self.key == Some(GroupKey::from_secret(text).trace())
            || self.type_name.as_ref().is_some_and(|name| matches_type(name, text))
    }

    /// Returns true if it is known to have neither entries nor jobs.
    pub(super) fn is_empty(&self) -> bool {
        self.entries == Some(0)
    }

    /// Describes a collection of a store in one line.
    pub(crate) fn describe(&self) -> Option<String> {
        let Self { name, topic, .. } = self;
        let place = format!("{name} is a {} in the store {topic}.", self.type_name.as_ref()?);
        let Some((entries, bytes)) = self.entries.zip(self.bytes) else { return Some(place) };
        let rate = self.rate.map_or_else(|| "?".into(), format::amount);
        let size = format::bytes(bytes as f64);
        Some(format!("{place} Entries: {entries}, size: {size}, writes/s: {rate}."))
    }
}
