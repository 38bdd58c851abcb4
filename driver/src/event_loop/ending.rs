//! The end of a node: accepted items are delivered before its farewell.
//!
//! Producers accept nothing more once the end was requested. The node stays in the network, and
//! peers keep their links, until every consumer was sent the last item and its transport has
//! confirmed it, or the time for that is over. Only then the core is told to shut down.

use mosaik_proto::{discovery::Tombstone, node, time::Instant};

use super::EventLoop;
use crate::{runtime::Runtime, sync::source::Source, transport::Transport};

/// A requested end that waits for deliveries.
#[derive(Debug)]
pub(super) struct Ending {
    farewell: Tombstone,
    /// When the node ends in any case.
    pub(super) by: Instant,
}

impl<R: Runtime, T: Transport> EventLoop<R, T> {
    /// Begins the end, with time for deliveries until `by`. A later call, without a farewell, can
    /// only shorten it.
    pub(super) fn begin_end(&mut self, farewell: Option<Tombstone>, by: Instant) {
        let Some(farewell) = farewell else {
            if let Some(ending) = &mut self.ending {
                ending.by = ending.by.min(by);
            }
            return;
        };
        self.ending = Some(Ending { farewell, by });
        for producer in self.streams.accept_no_more() {
            self.turn(Source::Producer(producer));
        }
        // Others get what workers here have not done, and hear now what was done.
        for worker in self.streams.stop_working() {
            self.turn(Source::Consumer(worker));
        }
    }

    /// Ends the node if nothing is left to wait for.
    pub(super) fn look_at_end(&mut self) {
        let delivered = self.streams.has_delivered() && self.links.has_settled();
        let delivered = delivered && !self.groups.has_queued_commands();
        let Some(ending) =
            self.ending.take_if(|ending| delivered || ending.by <= self.clock.now.mono)
        else {
            return;
        };
        self.streams.tell_undelivered();
        self.step(node::Event::Shutdown(ending.farewell));
    }
}
