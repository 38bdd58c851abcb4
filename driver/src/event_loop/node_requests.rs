//! The event loop's handler for node-wide requests.

use std::{collections::VecDeque, sync::Arc};

use mosaik_proto::{
    discovery::Tombstone,
    node::{Event, NodeCore},
    time::{Instant, Now},
};

use crate::shared::{NodeQuery, Shared};

/// Turns the node-wide requests of handles into events for the node.
pub(super) struct NodeRequests {
    pub(super) shared: Arc<Shared>,
    /// Events that the node has not handled yet; empty between turns.
    events: VecDeque<Event>,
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

    /// Moves the handles' pending requests into the event queue. Returns a shutdown request, if
    /// any, to start after them.
    pub(super) fn take(&mut self) -> Option<(Option<Tombstone>, Instant)> {
        self.shared.take(&mut self.events)
    }

    /// Updates the gauge of reserved memory.
    pub(super) fn update_memory_gauge(&mut self, bytes: u64) {
        if std::mem::replace(&mut self.memory_reserved, bytes) != bytes {
            self.shared.metrics.memory_reserved.set(bytes as f64);
        }
    }

    pub(super) fn queued(&self) -> impl Iterator<Item = &Event> {
        self.events.iter()
    }

    /// Returns the next queued event for the node.
    pub(super) fn next(&mut self) -> Option<Event> {
        self.events.pop_front()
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
