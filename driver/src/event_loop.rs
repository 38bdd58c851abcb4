//! The event loop: the single task that owns and drives the node.
//!
//! # Theory of operation
//!
//! Inputs wait in bounded queues (a channel's receive buffer, a producer's send queue, …). Each
//! queue with pending input appears once in the inbox, by its id. The loop works in rounds. A round
//! reads the clock, notifies the node of an expired deadline, and runs a few turns. A turn pops the
//! next id from the inbox and asks the handler for links, streams, functions or groups for events.
//! It feeds each event to the node and executes the resulting actions before the next one. Queues
//! are served round-robin, so a busy peer fills only its own buffers. The loop yields after a
//! bounded number of rounds.
//!
//! A handler returns events and executes actions. It never calls the node or another handler;
//! `execute.rs` dispatches between them.
//!
//! The clock decides whether a deadline has passed; the timer only wakes the loop.
//!
//! A transport can let the loop poll its sockets directly (`transport/quic/direct.rs`). Packets then reach
//! the node without tasks or buffers: a round starts with the received events and ends by sending
//! all output together.

mod execute;
mod exit_hook;
mod farewell;
mod link_handler;
mod node_requests;
mod own_tickets;
mod process_locks;
mod shutdown;
pub(crate) mod start;
mod task_links;
mod timer;
mod verdict_log;

use std::{
    future::Future,
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use mosaik_proto::{
    Core, Outbox,
    internal::invariants::{Invariants, Pace},
    node::{self, NodeCore},
    streams::Request,
    time::{Instant, earliest},
};

pub use self::start::start;
use self::{node_requests::NodeRequests, shutdown::Shutdown, timer::LoopTimer};
use crate::{
    bootstrap, eventual, functions, groups,
    network::host_secrets::HostSecrets,
    streams,
    sync::event_source::Source,
    transport::{
        nat_traversal, portmap,
        quic::{BulkTurn, PolledDriver},
    },
};

/// The number of rounds after which the loop yields. It is small, so that applications read bulk
/// data while it is still in the CPU cache.
const ROUNDS: usize = 3;
/// The maximum turns per round. They share one clock reading, and their packets are sent together.
const TURNS: usize = 8;
/// The maximum transport events that are handled before the loop flushes its output.
const EVENTS: usize = 64;
/// The number of events between two socket reads, so that slow events do not delay handshakes and
/// keep-alives.
const RECEIVE_EVERY: usize = 8;
/// The grace period for the transport to close its connections after the leave message is sent.
const SHUTDOWN_GRACE: Duration = Duration::from_millis(500);

/// The event loop, as a future that ends when the node has stopped.
struct EventLoop {
    clock: LoopTimer,
    node: NodeCore,
    out: Outbox<node::Output>,
    requests: NodeRequests,
    links: link_handler::LinkHandler,
    streams: streams::loop_handler::LoopHandler,
    functions: functions::loop_handler::LoopHandler,
    groups: groups::loop_handler::LoopHandler,
    eventual: eventual::loop_handler::LoopHandler,
    books: bootstrap::loop_handler::Handler,
    members: Option<bootstrap::saved_members::SavedMembers>,
    reach: nat_traversal::loop_handler::Handler,
    verdicts: verdict_log::VerdictLog,
    own_tickets: own_tickets::OwnTickets,
    /// The graceful shutdown in progress, from its request until everything is delivered.
    shutdown: Option<Shutdown>,
    /// The earliest deadline that any call has given the shutdown.
    leave_by: Option<Instant>,
    /// When the memory is next measured, if it has a limit.
    measure_at: Option<Instant>,
    stopped: bool,
    process_locks: process_locks::ProcessLocks,
    /// `None` unless the node is private.
    host_secrets: Option<Arc<HostSecrets>>,
    invariant_checks: Pace,
    #[cfg(feature = "conformance")]
    tap: Option<Arc<dyn crate::shared::event_tap::Tap>>,
}

impl EventLoop {
    /// Feeds one event to the node and executes the resulting actions.
    fn step(&mut self, event: node::Event) {
        self.observe(&event);
        #[cfg(feature = "conformance")]
        if let Some(tap) = &self.tap {
            tap.event(self.clock.now, &event);
        }
        self.node.handle(self.clock.now, event, &mut self.out);
        #[cfg(feature = "conformance")]
        if let Some(tap) = &self.tap {
            for output in self.out.iter() {
                if let node::Output::Action(action) = output {
                    tap.action(self.clock.now, action);
                }
            }
        }
        self.execute();
        if self.clock.runtime.checks_invariants() {
            self.invariant_checks.after_step(|check| {
                self.node.check_invariants(check);
                if let Some(polled) = self.links.direct() {
                    polled.check_invariants(check);
                }
            });
        }
        if self.eventual.has_burst() {
            self.publish_eventual();
        }
    }

    /// Publishes the eventual collections, and recycles the replaced states before any other event
    /// can copy their trees again (MEM-09). Returns `true` if the node has handled an event.
    fn publish_eventual(&mut self) -> bool {
        self.eventual.publish(&self.node, self.clock.now.mono);
        let mut has_stepped = false;
        while !self.stopped
            && let Some((collection, input)) = self.eventual.next_to_recycle()
        {
            self.step(node::Event::Eventual { collection, input });
            has_stepped = true;
        }
        has_stepped
    }

    fn turn(&mut self, source: Source) {
        let now = self.clock.now.mono;
        match source {
            Source::Node => self.on_node_requests(),
            Source::Link(id) => {
                let Some(mut turn) = self.links.tasks().and_then(|it| it.link(id)) else { return };
                while let Some(event) =
                    self.links.tasks().and_then(|it| it.next_of_link(&mut turn, now))
                {
                    self.step(event);
                }
            }
            Source::Channel(id) => {
                let Some(mut turn) = self.links.tasks().and_then(|it| it.channel(id, now)) else {
                    return;
                };
                while let Some(event) =
                    self.links.tasks().and_then(|it| it.next_of_channel(&mut turn))
                {
                    self.step(event);
                }
            }
            Source::Producer(id) => {
                let Some(mut turn) = self.streams.producer(id) else { return };
                while let Some(event) = self.streams.next_of_producer(&mut turn, now) {
                    self.advance_clock_to(&event);
                    self.step(event);
                }
                self.streams.run_corridors(self.clock.now.mono);
            }
            Source::Consumer(id) => {
                let Some(mut turn) = self.streams.consumer(id) else { return };
                while let Some(event) = self.streams.next_of_consumer(&mut turn) {
                    self.advance_clock_to(&event);
                    self.step(event);
                }
                self.streams.run_corridors(self.clock.now.mono);
            }
            Source::Functions => {
                self.functions.turn();
                while let Some(event) = self.functions.next() {
                    self.step(event);
                }
            }
            Source::Group(id) => {
                let Some(mut turn) = self.groups.turn(id) else { return };
                while let Some(event) = self.groups.next(&mut turn, now) {
                    self.step(event);
                }
            }
            Source::Eventual(collection) => {
                for input in self.eventual.turn(collection) {
                    self.step(node::Event::Eventual { collection, input });
                }
            }
        }
    }

    /// Handles node-wide input: requests, changes to the local entry, address lookups and shutdown.
    fn on_node_requests(&mut self) {
        let end = self.requests.shared.take(&mut self.requests.events);
        // The new entry precedes the report of its first ticket, and is dated by the clock.
        if self.requests.events.iter().any(|event| reports_call_after(event, self.clock.now.mono)) {
            self.read_clocks();
        }
        while let Some(event) = self.requests.events.pop_front().or_else(|| self.reach.next()) {
            self.step(event);
        }
        self.own_tickets.update(&self.requests.shared, self.clock.now);
        self.requests.answer(&self.node, self.clock.now);
        if let Some((tombstone, by)) = end {
            self.begin_shutdown(tombstone, by);
        }
    }

    /// Stops the node: resolves every pending handle and closes the transport's connections.
    fn stop(&mut self) {
        if std::mem::replace(&mut self.stopped, true) {
            return;
        }
        let publication = self.books.end();
        self.requests.shared.end();
        self.streams.end();
        self.functions.end();
        self.eventual.publish(&self.node, self.clock.now.mono);
        let stored = self.eventual.stop();
        let closing = futures_util::future::join(self.links.close(), self.groups.stop());
        let shared = Arc::clone(&self.requests.shared);
        let timeout = self.clock.runtime.sleep_until(self.clock.now.mono + SHUTDOWN_GRACE);
        let reported = self.groups.report_closed_stores(self.leave_by);
        let unmapped =
            portmap::unmapped(self.clock.runtime.clone(), Arc::clone(self.reach.state()));
        self.clock.runtime.spawn(async move {
            drop(publication);
            futures_util::future::select(pin!(closing), timeout).await;
            stored.await;
            reported.await;
            unmapped.await;
            shared.stopped();
        });
    }

    fn read_clocks(&mut self) {
        if let Some(time) = self.clock.read_clocks() {
            tracing::info!("the host was suspended for {time:.1?}");
            self.step(node::Event::Suspended(time));
        }
    }

    /// Runs all timers that have expired.
    fn on_clock(&mut self) {
        let now = self.clock.now.mono;
        if self.node.deadline().is_some_and(|at| at <= now) {
            self.step(node::Event::Timeout);
        }
        for event in self.links.tasks().map(|it| it.sample_idle(now)).unwrap_or_default() {
            self.step(event);
        }
        self.streams.on_time(now);
        while let Some(event) = self.streams.next_report() {
            self.step(event);
        }
        self.groups.on_time(now);
        self.eventual.on_time(now);
        self.verdicts.on_time(&self.node, self.clock.now);
        self.own_tickets.on_time(&self.requests.shared, self.clock.now);
        if self.measure_at.take_if(|at| *at <= now).is_some() {
            self.requests.shared.memory.measure();
        }
        if let Some(event) = self.functions.follow_memory() {
            self.step(event);
        }
        if self.reach.deadline() <= now {
            // This periodic wake-up is shared, so that validators need no timer.
            self.requests.shared.metrics.expiring_inputs.report(self.clock.now.wall);
        }
        if let Some(event) = self.reach.on_time(self.clock.now) {
            self.step(event);
        }
        if self.shutdown.is_some() {
            self.check_shutdown();
        }
    }

    /// Runs one round: expired timers, received packets and the inbox, then flushes output. Returns
    /// `true` if more work may be ready.
    fn round(&mut self) -> bool {
        self.read_clocks();
        if self.clock.may_be_due() {
            self.on_clock();
        }
        let mut more = self.receive() | self.on_transport();
        let mut turns = 0;
        while turns < TURNS
            && !self.stopped
            && let Some(source) = self.requests.shared.inbox.pop()
        {
            self.turn(source);
            turns += 1;
        }
        if self.shutdown.is_some() && !self.stopped {
            self.check_shutdown();
        }
        // Writes and closes have events of their own.
        more |= self.on_transport();
        more |= self.flush();
        more |= self.publish_eventual();
        self.streams.sample_queues(&self.node, self.clock.now.mono);
        self.members.iter_mut().for_each(|members| members.follow(&self.node));
        self.requests.update_memory_gauge(if self.stopped {
            0
        } else {
            self.node.memory_reserved()
        });
        if !self.stopped {
            let monitor = &self.requests.shared.monitor;
            monitor.on_round(self.clock.now.mono, self.clock.uptime, || self.groups.on_resume());
        }
        more || turns == TURNS
    }

    /// Reads the clocks again if the event reports a call that another thread made during this round.
    /// The core could not order calls that lie in its future (STR-54).
    fn advance_clock_to(&mut self, event: &node::Event) {
        if reports_call_after(event, self.clock.now.mono) {
            self.read_clocks();
        }
    }

    /// Receives packets if the loop polls the transport directly. Returns `true` if more may be
    /// ready.
    fn receive(&mut self) -> bool {
        self.links.direct().is_some_and(|polled| polled.receive(self.clock.now.mono))
    }

    /// Sends the round's packets, and only then moves bulk data over TCP, which takes much longer.
    /// Returns `true` if more may be ready.
    fn flush(&mut self) -> bool {
        let mut more = false;
        if let Some(polled) = self.links.direct() {
            more = polled.flush_packets(self.clock.now.mono);
            match polled.next_bulk_turn() {
                BulkTurn::Idle => {}
                BulkTurn::Postponed => return true,
                BulkTurn::Due => {
                    more |= polled.receive_bulk() | self.on_transport();
                    more |= self.links.direct().is_some_and(|it| it.flush(self.clock.now.mono));
                }
            }
        }
        self.groups.diskless_voters.on_flushed();
        more
    }

    /// Feeds the events of a polled transport to the node. Returns `true` if more may be ready.
    fn on_transport(&mut self) -> bool {
        let mut more = false;
        for handled in 1..=EVENTS {
            let Some(event) = self.links.direct().and_then(PolledDriver::next) else { return more };
            self.step(event);
            // This may be the last event that the shutdown was waiting for.
            more |= self.shutdown.is_some();
            if handled % RECEIVE_EVERY == 0 {
                self.read_clocks();
                more |= self.receive();
            }
        }
        true
    }

    /// Requeues the sources that yielded to other tasks. Returns `true` if there were any.
    fn reschedule(&mut self) -> bool {
        self.groups.reschedule() | self.eventual.reschedule()
    }

    /// Arms the timer for the next deadline. Returns `true` if it has fired.
    fn poll_deadline(&mut self, cx: &mut Context<'_>) -> bool {
        let end = self.shutdown.as_ref().map(Shutdown::deadline);
        let polled = self.links.direct().and_then(|polled| polled.deadline());
        let all =
            [self.node.deadline(), self.streams.deadline(), self.groups.deadline(), end, polled];
        let reach = Some(self.reach.deadline());
        let next = || Some(self.clock.now.mono + self.requests.shared.memory.interval()?);
        self.measure_at = self.measure_at.or_else(next);
        let expiry = self.own_tickets.deadline;
        let others = [earliest(all), self.eventual.deadline(), reach, self.measure_at, expiry];
        self.clock.poll(earliest(others), cx)
    }
}

/// Resolves every handle if the loop dies before the node has stopped, by a bug or with its
/// runtime.
impl Drop for EventLoop {
    fn drop(&mut self) {
        if !self.stopped {
            self.requests.shared.end();
            self.streams.end();
            self.functions.end();
            self.groups.end();
            drop(self.eventual.stop());
            self.requests.shared.stopped();
        }
    }
}

impl Future for EventLoop {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let this = &mut *self;
        this.requests.shared.inbox.register(cx.waker());
        this.requests.shared.monitor.on_poll(cx.waker());
        if let Some(polled) = this.links.direct() {
            polled.watch(cx.waker());
        }
        for _ in 0..ROUNDS {
            let more = !this.stopped && this.round();
            if this.stopped {
                return Poll::Ready(());
            }
            // The waker is registered, so every later push wakes this task. `reschedule` pushes
            // too, which runs the loop again after all tasks that are ready now.
            if !more && (this.reschedule() || !this.poll_deadline(cx)) {
                return Poll::Pending;
            }
            if this.links.direct().is_some_and(PolledDriver::take_yield) {
                break;
            }
        }
        // Bulk data can keep the loop busy for any time.
        this.reschedule();
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}

/// Returns true if the event reports a call that the application made after `now`.
fn reports_call_after(event: &node::Event, now: Instant) -> bool {
    matches!(
        event,
        node::Event::Streams(Request::Reached(_, at) | Request::Credentials { at, .. }) if *at > now
    )
}
