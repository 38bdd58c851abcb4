//! Merges the reports of all nodes into one overview, and diagnoses problems. The field names are
//! the keys in the JSON output of `mosaik top`.

mod diagnosis;
mod network_index;
mod node;
mod problem;
mod queue_summary;
mod topic_summary;

use mosaik::PeerId;
use mosaik_proto::internal::sorted::sort_by;
use serde::Serialize;

use self::network_index::NetworkIndex;
pub(crate) use self::{
    network_index::Kind,
    node::Node,
    problem::Problem,
    queue_summary::QueueSummary,
    topic_summary::{Part, TopicSummary},
};
use crate::monitor::NetworkReports;

/// A snapshot of all monitored networks.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Overview {
    pub(crate) networks: Vec<String>,
    pub(crate) troubles: Vec<Problem>,
    pub(crate) nodes: Vec<Node>,
    pub(crate) streams: Vec<TopicSummary>,
    pub(crate) groups: Vec<TopicSummary>,
    pub(crate) collections: Vec<TopicSummary>,
    pub(crate) calls: Vec<TopicSummary>,
    pub(crate) queues: Vec<QueueSummary>,
}

impl Overview {
    pub(crate) fn of(surveys: &[NetworkReports]) -> Self {
        let mut indexes: Vec<_> = surveys.iter().map(NetworkIndex::of).collect();
        sort_by(&mut indexes, |a, b| a.network.cmp(&b.network));
        let mut overview = Self::default();
        for index in &indexes {
            overview.networks.push(index.network.clone());
            overview.nodes.extend(index.nodes.values().map(|node| Node::of(index, node)));
            overview.troubles.extend(diagnosis::of_nodes(index, &indexes));
            for (key, ends) in &index.topics {
                let mut subject = TopicSummary::of(index, key.kind, ends);
                if subject.is_internal() && !subject.name.contains("/write/") {
                    subject.ignore_cancellations();
                }
                let troubles = diagnosis::of_topic(index, &indexes, key, &subject);
                subject.set_state(troubles.iter().map(|trouble| trouble.cause).min());
                overview.troubles.extend(troubles);
                overview.queues.extend(QueueSummary::of(&subject, ends));
                overview.topics_mut(key.kind).push(subject);
            }
        }
        for queue in &mut overview.queues {
            queue.add_clients(&overview.calls);
        }
        // Rows with problems sort first, so that they are visible in a small terminal.
        sort_by(&mut overview.troubles, |a, b| (a.cause, &a.text).cmp(&(b.cause, &b.text)));
        sort_by(&mut overview.nodes, |a, b| a.order().cmp(&b.order()));
        overview.queues.sort_by_cached_key(|it| (!it.lacks_workers(), it.topic.clone()));
        for kind in Kind::ALL {
            overview.topics_mut(kind).sort_by(|a, b| a.order().cmp(&b.order()));
        }
        overview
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
