//! Graceful shutdown: calls finish and accepted items are delivered before the node leaves.
//!
//! New calls are refused at once. Producers close when the calls in flight have ended, because a function may still send
//! items. The node stays in the network until its peers' transports have acknowledged the last responses and items, or the
//! time is over. Only then the core is told to shut down.

use mosaik_proto::{discovery::Tombstone, limits, node, time::Instant};

use super::EventLoop;
use crate::{runtime::Runtime, sync::source::Source, transport::Transport};

/// A requested end that waits for deliveries.
#[derive(Debug)]
pub(super) struct Ending {
    farewell: Tombstone,
    /// When the node ends in any case.
    by: Instant,
    /// When producers close even if calls are in flight. `None` once they have closed.
    close_producers: Option<Instant>,
}

impl Ending {
    pub(super) fn deadline(&self) -> Instant {
        self.close_producers.unwrap_or(self.by)
    }

    /// Moves the end to `by` if that is earlier, and keeps a part of the time for deliveries.
    fn shorten(&mut self, by: Instant, now: Instant) {
        self.by = self.by.min(by);
        let reserve = (self.by.since(now) / 2).min(limits::DELIVERY_RESERVE);
        self.close_producers = self.close_producers.map(|at| at.min(self.by - reserve));
    }
}

impl<R: Runtime, T: Transport> EventLoop<R, T> {
    /// Begins the end, with time for deliveries until `by`. A later call, without a farewell, can
    /// only shorten it.
    pub(super) fn begin_end(&mut self, farewell: Option<Tombstone>, by: Instant) {
        let first = farewell.is_some();
        if let Some(farewell) = farewell {
            self.ending = Some(Ending { farewell, by, close_producers: Some(by) });
        }
        self.ending.iter_mut().for_each(|ending| ending.shorten(by, self.clock.now.mono));
        if !first {
            return;
        }
        self.functions.drain();
        self.turn(Source::Functions);
        self.close_producers_if_due();
        // Others get what workers here have not done, and hear now what was done.
        for worker in self.streams.stop_working() {
            self.turn(Source::Consumer(worker));
        }
    }

    fn close_producers_if_due(&mut self) {
        let due = |at: &mut Instant| self.functions.is_drained() || *at <= self.clock.now.mono;
        if self.ending.as_mut().and_then(|ending| ending.close_producers.take_if(due)).is_some() {
            for producer in self.streams.accept_no_more() {
                self.turn(Source::Producer(producer));
            }
        }
    }

    /// Ends the node if nothing is left to wait for.
    pub(super) fn look_at_end(&mut self) {
        self.close_producers_if_due();
        let delivered = self.functions.is_drained()
            && self.streams.has_delivered()
            && self.links.has_settled()
            && !self.groups.has_queued_commands();
        let Some(ending) =
            self.ending.take_if(|ending| delivered || ending.by <= self.clock.now.mono)
        else {
            return;
        };
        self.streams.tell_undelivered();
        self.step(node::Event::Shutdown(ending.farewell));
    }
}
