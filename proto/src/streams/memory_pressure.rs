//! Taking memory back from producers and consumers when the budget is short (WIN-05).

use alloc::vec::Vec;

use super::{Env, Output, StreamsCore, consumer::Consumer, context::Timer, producer::Producer};
use crate::{core::Outbox, limits, time::Instant};

impl StreamsCore {
    /// Schedules [`reclaim`](Self::reclaim) if any buffer of the node got less memory than it wanted.
    pub(super) fn watch_budget(&mut self, now: Instant) {
        if self.shared.resources.budget.take_shortage()
            && self.shared.timers.at(&Timer::Reclaim).is_none()
        {
            self.shared.timers.set(Timer::Reclaim, Some(now + limits::RECLAIM_INTERVAL));
        }
    }

    /// Shrinks every window and replay buffer to its share. Busy ones also do that by themselves.
    pub(super) fn reclaim(&mut self, env: Env<'_>, out: &mut Outbox<Output>) {
        for id in self.consumers.keys().copied().collect::<Vec<_>>() {
            self.with_consumer(env, id, out, Consumer::reclaim);
        }
        for id in self.producers.keys().copied().collect::<Vec<_>>() {
            self.with_producer(env, id, out, Producer::open_window);
        }
        // Only new demand schedules another pass, so an idle node stays idle.
        self.shared.resources.budget.take_shortage();
    }
}
