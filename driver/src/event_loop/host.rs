//! The loop's side of requests to the node as a whole.

use std::{collections::VecDeque, sync::Arc};

use mosaik_proto::{
    discovery::Tombstone,
    node::{Event, Node},
    time::{Instant, Now},
};

use crate::shared::{Asked, Shared};

/// The state that handles share with the loop, and events taken from it.
pub(super) struct Host {
    pub(super) shared: Arc<Shared>,
    /// Events that the node has not handled yet; empty between turns.
    events: VecDeque<Event>,
    /// Questions of the application, which wait until earlier requests are handled.
    questions: Vec<Asked>,
}

impl Host {
    pub(super) fn new(shared: &Arc<Shared>) -> Self {
        let shared = Arc::clone(shared);
        Self { shared, events: VecDeque::new(), questions: Vec::new() }
    }

    /// Takes the requests of handles. The returned end of the node is to begin after them.
    pub(super) fn take(&mut self) -> Option<(Option<Tombstone>, Instant)> {
        self.shared.take(&mut self.events)
    }

    /// The next event among those taken.
    pub(super) fn next(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    /// Answers questions one round of the inbox after they came, when everything opened before them
    /// is known.
    pub(super) fn answer(&mut self, node: &Node, now: Now) {
        let asked = std::mem::replace(&mut self.questions, self.shared.questions());
        asked.into_iter().for_each(|asked| asked.answer(node, now));
        if !self.questions.is_empty() {
            self.shared.look_again();
        }
    }
}
