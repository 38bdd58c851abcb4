//! The streams of a node, as a report lists them.

use std::sync::Weak;

use mosaik_proto::inspect::{Cause, Obstacle, Role, Topic};

use super::Registry;
use crate::sync::cell::lock;

impl Registry {
    /// A topic for each producer and consumer.
    pub(crate) fn topics(&self) -> Vec<Topic> {
        let types = lock(&self.types).clone();
        let consumers: Vec<_> = lock(&self.consumers).values().filter_map(Weak::upgrade).collect();
        let consumed = consumers.iter().filter_map(|cell| {
            let mut topic =
                Topic::new(Role::Consumer, cell.channels.stream, types.get(&cell.id.0)?);
            (topic.count, topic.bytes, topic.backlog) = cell.counts();
            (topic.instance, topic.failed) = (cell.id.0, cell.channels.missed());
            for peer in lock(&cell.channels.foreign).iter() {
                let text = format!("items from there do not decode as `{}`", topic.type_name);
                topic.obstacles.push(Obstacle::new(*peer, Cause::Undecodable, text));
            }
            Some(topic)
        });
        let produced = self.open_producers().into_iter().filter_map(|cell| {
            Some(Topic::new(Role::Producer, cell.channels.stream, types.get(&cell.id.0)?))
        });
        produced.chain(consumed).collect()
    }
}
