//! Taking memory back from producers and consumers when the budget is short (WIN-05).

use alloc::vec::Vec;

use super::{
    Endpoints,
    consumer::Consumer,
    context::{Cx, Timer},
    producer::Producer,
};
use crate::limits;

impl Cx<'_> {
    /// Schedules [`Endpoints::reclaim`] if any buffer of the node got less memory than it wanted.
    pub(super) fn watch_budget(&mut self) {
        if self.shared.resources.budget.take_shortage()
            && self.shared.timers.at(&Timer::Reclaim).is_none()
        {
            self.set_timer(Timer::Reclaim, Some(self.now() + limits::RECLAIM_INTERVAL));
        }
    }
}

impl Endpoints {
    /// Shrinks every window and replay buffer to its share. Busy ones also do that by themselves.
    pub(super) fn reclaim(&mut self, cx: &mut Cx<'_>) {
        for id in self.consumers.keys().copied().collect::<Vec<_>>() {
            self.with_consumer(id, cx, Consumer::reclaim);
        }
        for id in self.producers.keys().copied().collect::<Vec<_>>() {
            self.with_producer(id, cx, Producer::open_window);
        }
        // Only new demand schedules another pass, so an idle node stays idle.
        cx.shared.resources.budget.take_shortage();
    }
}
