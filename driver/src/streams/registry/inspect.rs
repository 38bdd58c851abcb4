//! Lists a node's streams for inspection reports.

use mosaik_proto::inspect::{Cause, Obstacle, Role, Topic};

use super::Registry;
use crate::sync::watch::lock;

impl Registry {
    /// Returns a report entry for each producer and consumer.
    pub(crate) fn topics(&self) -> Vec<Topic> {
        let consumed = self.open_consumers().into_iter().filter_map(|state| {
            let mut topic = state.subscriptions.topic(Role::Consumer)?;
            (topic.count, topic.bytes, topic.backlog) = state.counts();
            (topic.instance, topic.failed) = (state.id.0, state.subscriptions.missed());
            topic.problem = state.never_confirms().then(|| {
                let text = "a worker has confirmed no job, so its jobs are delivered again and \
                            again; call `confirm()` on each job that is done";
                (Cause::StuckConsumer, text.into())
            });
            for peer in lock(&state.subscriptions.undecodable_peers).iter() {
                let text =
                    format!("items from this peer cannot be decoded as `{}`", topic.type_name);
                topic.obstacles.push(Obstacle::new(*peer, Cause::Undecodable, text));
            }
            Some(topic)
        });
        let produced = self.open_producers().into_iter().filter_map(|state| {
            let mut topic = state.subscriptions.topic(Role::Producer)?;
            topic.backlog = state.unoffered();
            Some(topic)
        });
        produced.chain(consumed).collect()
    }
}
