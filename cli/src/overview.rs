//! Merges the reports of all nodes into one overview, and diagnoses problems. The field names are
//! the keys in the JSON output of `mosaik top`.

mod content;
mod diagnosis;
mod near_names;
mod network_index;
mod node;
mod problem;
mod queue_summary;
mod stored;
mod topic_summary;

use mosaik::{PeerId, inspect::Cause};
use mosaik_proto::internal::sorted::sort_by;
use serde::Serialize;

use self::network_index::{NetworkIndex, STARTUP_MS};
pub(crate) use self::{
    content::Content,
    network_index::Kind,
    node::Node,
    problem::{Problem, Warning},
    queue_summary::QueueSummary,
    topic_summary::{Part, TopicSummary},
};
use crate::{
    format,
    monitor::{NetworkReports, State},
};

/// The advice for a node that gives this client no reports.
pub(crate) const ENABLE_INSPECTION: &str = "Restart it with MOSAIK_INSPECTION=anybody or `with_inspection`. \
    A node without a setting reports only to its own user on its host.";

/// A snapshot of all monitored networks.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Overview {
    pub(crate) networks: Vec<String>,
    pub(crate) troubles: Vec<Problem>,
    pub(crate) warnings: Vec<Problem>,
    pub(crate) nodes: Vec<Node>,
    pub(crate) streams: Vec<TopicSummary>,
    pub(crate) groups: Vec<TopicSummary>,
    pub(crate) collections: Vec<TopicSummary>,
    pub(crate) calls: Vec<TopicSummary>,
    pub(crate) queues: Vec<QueueSummary>,
    pub(crate) contents: Vec<Content>,
}

impl Overview {
    pub(crate) fn of(surveys: &[NetworkReports]) -> Self {
        let mut indexes: Vec<_> = surveys.iter().map(NetworkIndex::of).collect();
        sort_by(&mut indexes, |a, b| a.network.cmp(&b.network));
        let mut overview = Self::default();
        for index in &indexes {
            overview.add_network(index, &indexes);
        }
        let advice =
            Vec::from_iter(overview.troubles.iter().map(|it| overview.advice_for_typo(it)));
        for (problem, advice) in overview.troubles.iter_mut().zip(advice) {
            problem.advise(advice);
        }
        // Rows with problems sort first, so that they are visible in a small terminal.
        sort_by(&mut overview.troubles, |a, b| (a.cause, &a.text).cmp(&(b.cause, &b.text)));
        overview.warnings = overview.troubles.extract_if(.., |it| it.warning.is_some()).collect();
        for content in &mut overview.contents {
            content.set_state(overview.troubles.iter().chain(&overview.warnings));
        }
        overview.contents.sort_by_cached_key(|it| (it.state == "ok", it.name.clone()));
        sort_by(&mut overview.nodes, |a, b| a.order().cmp(&b.order()));
        overview.queues.sort_by_cached_key(|it| (it.warnings().is_empty(), it.topic.clone()));
        for kind in Kind::ALL {
            overview.topics_mut(kind).sort_by(|a, b| a.order().cmp(&b.order()));
        }
        overview
    }

    /// Adds the rows of one network. Its warnings are among the troubles until all are sorted.
    fn add_network(&mut self, index: &NetworkIndex<'_>, indexes: &[NetworkIndex<'_>]) {
        self.networks.push(index.network.clone());
        self.nodes.extend(index.nodes.values().map(|node| Node::of(index, node)));
        let mut found = diagnosis::of_nodes(index, indexes);
        // Functions have the last keys, and show the clients that wait for the jobs of a queue.
        for (key, ends) in index.topics.iter().rev() {
            let mut subject = TopicSummary::of(index, key.kind, ends);
            if subject.is_internal() && !subject.name.contains("/write/") {
                subject.ignore_cancellations();
            }
            let own = diagnosis::of_topic(index, indexes, key, &subject);
            subject.set_state(&own);
            found.extend(own);
            let mut queues = QueueSummary::of(&subject, ends);
            queues.iter_mut().for_each(|queue| queue.add_clients(&self.calls));
            // The queues of a store that is down cannot have workers.
            if subject.group.is_none() || subject.live().any(Part::works) {
                for queue in &queues {
                    let kinds = queue.warnings().into_iter();
                    found.extend(kinds.map(|kind| warning_of(index, queue, &subject, kind)));
                }
            }
            self.contents.extend(Content::of(&subject, ends, &queues));
            self.queues.extend(queues);
            self.topics_mut(key.kind).push(subject);
        }
        // Another network's process matters only as a peer that something here may be waiting for.
        let waits = found.iter().any(|it| it.subject.is_some() && it.content.is_none());
        found.retain(|it| waits || it.warning != Some(Warning::Stranger));
        self.troubles.extend(found);
    }

    /// Returns all problems, and then all warnings.
    pub(crate) fn findings(&self) -> impl Iterator<Item = &Problem> {
        self.troubles.iter().chain(&self.warnings)
    }

    /// Returns all topics but the functions of JSON access.
    pub(crate) fn named_topics(&self) -> impl Iterator<Item = &TopicSummary> {
        Kind::ALL.into_iter().flat_map(|kind| self.topics(kind)).filter(|it| !it.is_internal())
    }

    /// CLI-12: returns whether reports show that a problem which is no longer found has ended, or
    /// `None` if none of its nodes is left to show that.
    pub(crate) fn has_ended(&self, problem: &Problem) -> Option<bool> {
        let nodes = Vec::from_iter(self.nodes.iter().filter(|it| problem.nodes.contains(&it.id)));
        if nodes.is_empty() {
            return None;
        }
        let topic = self.named_topics().find(|topic| topic.has(problem));
        let is_of_voters = matches!(problem.cause, Cause::NoQuorum | Cause::VoterMissing);
        if let Some(topic) = topic.filter(|_| is_of_voters) {
            let is_complete = topic.group.as_ref().is_none_or(|group| group.missing.is_empty());
            return Some(is_complete && topic.live().any(Part::works));
        }
        // A node that has just started has not met its problem yet.
        let is_witness = |node: &&Node| node.uptime_ms >= Some(STARTUP_MS);
        let is_excused = |node: &&Node| matches!(node.state, State::Left | State::NoReport);
        Some(
            nodes.iter().any(is_witness) && nodes.iter().all(|it| is_witness(it) || is_excused(it)),
        )
    }

    pub(crate) fn topics(&self, kind: Kind) -> &[TopicSummary] {
        match kind {
            Kind::Stream => &self.streams,
            Kind::Group => &self.groups,
            Kind::Collection => &self.collections,
            Kind::Function => &self.calls,
        }
    }

    /// Describes a topic with its job queues, and its nodes or `only` that node.
    pub(crate) fn describe(&self, topic: &TopicSummary, only: Option<PeerId>) -> Vec<String> {
        let mut lines = topic.describe(only);
        let queues = self.queues.iter().filter(|queue| queue.belongs_to(topic));
        lines.extend(queues.map(QueueSummary::describe));
        lines
    }

    const fn topics_mut(&mut self, kind: Kind) -> &mut Vec<TopicSummary> {
        match kind {
            Kind::Stream => &mut self.streams,
            Kind::Group => &mut self.groups,
            Kind::Collection => &mut self.collections,
            Kind::Function => &mut self.calls,
        }
    }
}

/// Describes a warning of a queue.
fn warning_of(
    index: &NetworkIndex<'_>,
    queue: &QueueSummary,
    topic: &TopicSummary,
    kind: Warning,
) -> Problem {
    let jobs = match kind {
        Warning::DeadLetters => format::count(queue.jobs.dead_letters as usize, "dead letter"),
        _ => format::count(queue.jobs.backlog as usize, "job") + " waiting",
    };
    let text = format!("{} in the {}: {jobs}", queue.label(), topic.label());
    let nodes = topic.live().map(|part| part.id).collect();
    let mut warning = Problem::warning(&queue.network, kind, nodes, text);
    let target = format!("{} -n {}", queue.name(), index.network_argument());
    warning.advice = warning.advice.replace("NAME", &target);
    Problem { subject: Some(queue.id), content: Some(queue.label()), ..warning }
}
