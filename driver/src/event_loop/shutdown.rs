//! Graceful shutdown: work in flight finishes and accepted items are delivered before the node leaves.
//!
//! 1. New calls are refused, and subscriptions end.
//! 2. Calls, jobs and the consumers that are being read finish. They may still send, call and write.
//! 3. Producers close, and the peers' transports acknowledge the last responses and items. Meanwhile
//!    the guards of locks report their loss, and those that are dropped free their locks.
//! 4. The core is told to shut down, which closes the groups.
//!
//! Each wait ends when its time is over.

use std::time::Duration;

use mosaik_proto::{
    discovery::Tombstone, eventual, functions, groups::NodeInput, limits, node, streams,
    time::Instant,
};

use super::EventLoop;
use crate::{
    groups::Stopping,
    streams::drain::ConsumerDrain,
    sync::{event_source::Source, watch::lock},
};

/// LOCK-12: how long the holders of locks get to drop their guards.
const LOCK_RELEASE: Duration = Duration::from_secs(1);

/// A graceful shutdown that is waiting for calls and deliveries to finish.
#[derive(Debug)]
pub(super) struct Shutdown {
    tombstone: Tombstone,
    /// The deadline at which the node stops even if deliveries are incomplete.
    by: Instant,
    /// The time at which producers are closed even if calls or jobs are in flight. `None` once they are
    /// closed.
    close_producers: Option<Instant>,
    /// The schedule of the workers of durable queues, which ends a little after `by`.
    workers: Stopping,
    consumers: ConsumerDrain,
    locks: Locks,
}

/// The progress of freeing the node's locks.
#[derive(Clone, Copy, Debug)]
enum Locks {
    /// Work that may need them is still running. Afterwards, their holders get this much time.
    InUse(Duration),
    /// The holders have been told, and have until then.
    Ending(Instant),
    Done,
}

impl Shutdown {
    pub(super) fn deadline(&self) -> Instant {
        // This wait can outlast `by`, and nothing else is due before it ends.
        if let Locks::Ending(at) = self.locks {
            return at;
        }
        let at = self.close_producers.unwrap_or(self.by);
        self.consumers.deadline().map_or(at, |check| check.min(at))
    }

    /// Returns the time after which the node only delivers what it has accepted.
    fn end_of_work(&self, now: Instant) -> Instant {
        self.by - (self.by.since(now) / 2).min(limits::DELIVERY_RESERVE)
    }

    /// Moves the shutdown deadline to `by` if that is earlier, reserving part of the time for
    /// deliveries.
    fn shorten(&mut self, by: Instant, now: Instant) {
        self.by = self.by.min(by);
        self.close_producers = self.close_producers.map(|at| at.min(self.end_of_work(now)));
        self.consumers.shorten(self.end_of_work(now), self.by);
        match &mut self.locks {
            Locks::InUse(time) => *time = by.since(now).min(*time),
            Locks::Ending(at) => *at = by.min(*at),
            Locks::Done => {}
        }
        if by < self.workers.cancel_at {
            self.workers = Stopping::new(now, by);
        }
    }
}

impl EventLoop {
    /// Starts the shutdown with the deadline `by`. A later call, which has no leave message, can
    /// only move the deadline earlier.
    pub(super) fn begin_shutdown(&mut self, tombstone: Option<Tombstone>, by: Instant) {
        let first = tombstone.is_some();
        if first {
            self.groups.audit_closed_stores();
        }
        if self.leave_by.is_none_or(|before| by < before) {
            self.leave_by = Some(by);
            self.step(node::Event::Groups(NodeInput::LeaveWithin(by.since(self.clock.now.mono))));
        }
        if let Some(tombstone) = tombstone {
            let workers = Stopping::new(self.clock.now.mono, by);
            let consumers = self.streams.begin_drain(self.clock.now.mono);
            let locks = Locks::InUse(LOCK_RELEASE);
            self.shutdown = Some(Shutdown {
                tombstone,
                by,
                close_producers: Some(by),
                workers,
                consumers,
                locks,
            });
        }
        if let Some(shutdown) = &mut self.shutdown {
            shutdown.shorten(by, self.clock.now.mono);
            self.groups.drain(shutdown.workers);
            let mut remote = lock(&self.requests.shared.remote_workers);
            remote.cancel_at = Some(shutdown.workers.cancel_at);
            remote.release_at = Some(shutdown.workers.release_at);
            drop(remote);
            let now = self.clock.now.mono;
            self.streams.stop_corridors(shutdown.end_of_work(now), now);
        }
        if !first {
            if self.shutdown.is_none() {
                self.close_eventual_collections(by);
            }
            return;
        }
        self.functions.drain();
        self.turn(Source::Functions);
        self.drain_consumers();
        self.close_producers_if_due();
        // Send the local workers' acknowledgements, and return their other jobs for redelivery.
        for worker in self.streams.stop_workers() {
            self.turn(Source::Consumer(worker));
        }
    }

    /// Returns true while calls or the jobs of durable queues are running.
    fn is_working(&self) -> bool {
        !self.functions.is_drained() || self.has_workers()
    }

    fn has_workers(&self) -> bool {
        self.groups.is_draining() || lock(&self.requests.shared.remote_workers).tasks > 0
    }

    fn drain_consumers(&mut self) {
        let is_working = self.is_working();
        let Some(Shutdown { consumers, .. }) = &mut self.shutdown else { return };
        let was_busy = consumers.is_busy();
        let leaving = self.streams.check_drain(consumers, is_working, self.clock.now.mono);
        if consumers.is_busy() != was_busy {
            self.step(node::Event::Functions(functions::Request::ServeOwn(!was_busy)));
        }
        for consumer in leaving {
            self.step(node::Event::Streams(streams::Request::Unsubscribe(consumer)));
        }
    }

    fn close_producers_if_due(&mut self) {
        let is_working = self.is_working();
        let Some(shutdown) = &mut self.shutdown else { return };
        let Some(at) = shutdown.close_producers else { return };
        let closed = if at <= self.clock.now.mono || !(is_working || shutdown.consumers.is_busy()) {
            shutdown.close_producers = None;
            self.streams.close_input(None)
        } else if let Some(stream) = shutdown.consumers.only_source().filter(|_| !is_working) {
            self.streams.close_input(Some(stream))
        } else {
            return;
        };
        for producer in closed {
            self.turn(Source::Producer(producer));
        }
        // Local consumers may just have received the last items.
        self.drain_consumers();
    }

    /// Ends the node's locks once no work needs them. Returns true while it waits for their release.
    fn free_locks(&mut self) -> bool {
        let (now, is_working) = (self.clock.now.mono, self.is_working());
        let Some(shutdown) = &mut self.shutdown else { return false };
        let claims = &self.requests.shared.lock_claims;
        let has_worked = !(is_working || shutdown.consumers.is_busy()) || shutdown.by <= now;
        if let Locks::InUse(time) = shutdown.locks
            && has_worked
        {
            claims.end();
            shutdown.locks =
                if claims.is_empty() { Locks::Done } else { Locks::Ending(now + time) };
        }
        if let Locks::Ending(at) = shutdown.locks
            && (at <= now || claims.is_empty() && !self.groups.has_queued_commands())
        {
            shutdown.locks = Locks::Done;
        }
        matches!(shutdown.locks, Locks::Ending(_))
    }

    /// Shuts the node down if everything is delivered or the shutdown deadline has passed.
    pub(super) fn check_shutdown(&mut self) {
        self.drain_consumers();
        self.close_producers_if_due();
        self.eventual.publish(&self.node, self.clock.now.mono);
        let is_draining = self.shutdown.is_some() && self.has_workers();
        // Jobs that have used up their time still have to be returned.
        if let Some(shutdown) = &mut self.shutdown
            && shutdown.workers.cancel_at <= self.clock.now.mono
        {
            let Stopping { cancel_at, ends_at, .. } = shutdown.workers;
            shutdown.by = if is_draining { ends_at } else { cancel_at };
        }
        if self.free_locks() {
            return;
        }
        let delivered = !is_draining
            && !self.shutdown.as_ref().is_some_and(|shutdown| shutdown.consumers.is_busy())
            && self.functions.is_drained()
            && self.streams.has_delivered()
            && self.links.has_settled()
            && !self.groups.has_queued_commands()
            && !self.eventual.has_queued_writes();
        let Some(shutdown) =
            self.shutdown.take_if(|shutdown| delivered || shutdown.by <= self.clock.now.mono)
        else {
            return;
        };
        self.streams.report_undelivered();
        self.close_eventual_collections(shutdown.by);
        self.step(node::Event::Shutdown(shutdown.tombstone));
    }

    /// Gives eventual collections until `by` to hand over their content, and at least a short time.
    fn close_eventual_collections(&mut self, by: Instant) {
        let time = by.since(self.clock.now.mono).max(limits::EVENTUAL_LINGER);
        for collection in self.eventual.running() {
            let input = eventual::Input::CloseWithin(time);
            self.step(node::Event::Eventual { collection, input });
        }
    }
}
