//! The event loop's handler for node-wide requests.

use std::{collections::VecDeque, sync::Arc};

use mosaik_proto::{
    node::{Event, NodeCore},
    time::Now,
};

use crate::shared::{NodeQuery, Shared};

/// Turns the node-wide requests of handles into events for the node.
pub(super) struct NodeRequests {
    pub(super) shared: Arc<Shared>,
    /// Events that the node has not handled yet; empty between turns.
    pub(super) events: VecDeque<Event>,
    /// Queries from the application, deferred until earlier requests have been handled.
    queries: Vec<NodeQuery>,
    /// The last value of the gauge of reserved memory.
    memory_reserved: u64,
}

impl NodeRequests {
    pub(super) fn new(shared: &Arc<Shared>) -> Self {
        let shared = Arc::clone(shared);
        Self { shared, events: VecDeque::new(), queries: Vec::new(), memory_reserved: 0 }
    }

    /// Updates the gauge of reserved memory.
    pub(super) fn update_memory_gauge(&mut self, bytes: u64) {
        if std::mem::replace(&mut self.memory_reserved, bytes) != bytes {
            self.shared.metrics.memory_reserved.set(bytes as f64);
        }
    }

    /// Answers queries one pass through the inbox after they arrived, so that the node knows every
    /// handle created before them.
    pub(super) fn answer(&mut self, node: &NodeCore, now: Now) {
        let query = std::mem::replace(&mut self.queries, self.shared.queries());
        query.into_iter().for_each(|query| query.answer(node, now));
        if !self.queries.is_empty() {
            self.shared.reschedule();
        }
    }
}
