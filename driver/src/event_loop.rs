//! The event loop: one task owns the node.
//!
//! # Theory of operation
//!
//! Everything that can happen waits in bounded places (a channel's slot, a producer's lane, …), and
//! each place that has news stands once in the inbox, by its id. The loop works in rounds. A round reads the clock,
//! tells the node if a deadline has passed, and has a few turns. A turn takes the next id from the queue, asks the
//! *side* that it belongs to (links, streams, functions, groups) for one event after the other, feeds each to the node,
//! and has the sides carry out the actions of that step before the next. Places come round in order, so a
//! loud peer fills its own slots only. After a bounded number of rounds the loop yields.
//!
//! A side answers with events and takes what it is told to do. It never calls the node, nor another side:
//! `execute.rs` is the table between them.
//!
//! Whether a deadline passed is decided by the clock; the timer only wakes the loop.
//!
//! A transport may leave its sockets to the loop (`quic/polled.rs`). Then there are no tasks and no slots between a packet and
//! the node: a round begins with the events of what has arrived, and ends by sending all answers together.

mod clocked;
mod ending;
mod execute;
mod host;
mod late;
mod start;

use std::{
    future::Future,
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use mosaik_proto::{
    Core, Outbox,
    node::{self, Node},
    time::earliest,
};

pub use self::start::start;
use self::{clocked::Clocked, ending::Ending, host::Host};
use crate::{
    book, functions, gateway, groups, links,
    quic::Polled,
    reach,
    runtime::{Runtime, Timer},
    streams,
    sync::source::Source,
    transport::Transport,
};

/// Rounds before the loop lets others run. Few, so that applications read bulk while it is in the processor's cache.
const ROUNDS: usize = 3;
/// Turns of a round, which share one reading of the clock and whose packets leave together.
const TURNS: usize = 8;
/// Events of a transport that are handled before the loop sends all answers.
const EVENTS: usize = 64;
/// Events between two looks at the sockets: handshakes and signs of life do not wait for slow events.
const RECEIVE_EVERY: usize = 8;
/// Time for the transport to close its links, after the node said its farewell.
const LAST_WORDS: Duration = Duration::from_millis(500);

/// The event loop, as a future that ends when the node has stopped.
struct EventLoop<R: Runtime, T> {
    clock: Clocked<R>,
    node: Node,
    out: Outbox<node::Output>,
    host: Host,
    links: links::side::Side<R, T>,
    streams: streams::side::Side,
    functions: functions::side::Side<R>,
    groups: groups::side::Side<R>,
    books: book::side::Side,
    members: Option<book::members::SavedMembers>,
    reach: reach::side::Side<T>,
    /// The end of the node, from its request until everything is delivered.
    ending: Option<Ending>,
    stopped: bool,
    #[cfg(feature = "conformance")]
    tap: Option<Arc<dyn crate::conformance::Tap>>,
}

impl<R: Runtime, T: Transport> EventLoop<R, T> {
    /// Has the node handle an event, and carries out all its actions.
    fn step(&mut self, event: node::Event) {
        self.foretell(&event);
        #[cfg(feature = "conformance")]
        if let Some(tap) = &self.tap {
            tap.event(self.clock.now, &event);
        }
        self.node.step(self.clock.now, event, &mut self.out);
        #[cfg(feature = "conformance")]
        if let Some(tap) = &self.tap {
            for output in self.out.iter() {
                if let node::Output::Action(action) = output {
                    tap.action(self.clock.now, action);
                }
            }
        }
        self.execute();
    }

    fn turn(&mut self, source: Source) {
        let now = self.clock.now.mono;
        match source {
            Source::Host => self.on_host(),
            Source::Link(id) => {
                let Some(mut turn) = self.links.link(id) else { return };
                while let Some(event) = self.links.next_of_link(&mut turn, now) {
                    self.step(event);
                }
            }
            Source::Channel(id) => {
                let Some(mut turn) = self.links.channel(id, now) else { return };
                while let Some(event) = self.links.next_of_channel(&mut turn) {
                    self.step(event);
                }
            }
            Source::Producer(id) => {
                let Some(mut turn) = self.streams.producer(id) else { return };
                while let Some(event) = self.streams.next_of_producer(&mut turn, now) {
                    self.step(event);
                }
            }
            Source::Consumer(id) => {
                let Some(mut turn) = self.streams.consumer(id) else { return };
                while let Some(event) = self.streams.next_of_consumer(&mut turn) {
                    self.step(event);
                }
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
        }
    }

    /// Handles requests, our own entry, address books and shutdown.
    fn on_host(&mut self) {
        let end = self.host.take();
        while let Some(event) = self.host.next().or_else(|| self.reach.next()) {
            self.step(event);
        }
        self.host.answer(&self.node, self.clock.now);
        if let Some((farewell, by)) = end {
            self.begin_end(farewell, by);
        }
    }

    /// Ends the node: every handle resolves, and the transport closes its links.
    fn stop(&mut self) {
        if std::mem::replace(&mut self.stopped, true) {
            return;
        }
        let publication = self.books.end();
        self.host.shared.end();
        self.streams.end();
        self.functions.end();
        let closing = futures_util::future::join(self.links.close(), self.groups.stop());
        let shared = Arc::clone(&self.host.shared);
        let mut timer = self.clock.runtime.timer();
        timer.arm(Some(self.clock.now.mono + LAST_WORDS));
        let unmapped =
            gateway::unmapped(Arc::clone(&self.clock.runtime), Arc::clone(self.reach.cell()));
        self.clock.runtime.spawn(async move {
            drop(publication);
            let patience = std::future::poll_fn(move |cx| timer.poll_fired(cx));
            futures_util::future::select(pin!(closing), patience).await;
            unmapped.await;
            shared.stopped();
        });
    }

    /// Does everything that is due by the clock.
    fn on_clock(&mut self) {
        let now = self.clock.now.mono;
        if self.node.deadline().is_some_and(|at| at <= now) {
            self.step(node::Event::Timeout);
        }
        self.streams.on_time(now);
        while let Some(event) = self.streams.next_report() {
            self.step(event);
        }
        self.groups.on_time(now);
        if let Some(event) = self.reach.on_time(self.clock.now) {
            self.step(event);
        }
        if self.ending.is_some() {
            self.look_at_end();
        }
    }

    /// Does what is due, what has arrived and what waits in the inbox, and sends what comes of it. True if there may be more
    /// at once.
    fn round(&mut self) -> bool {
        self.clock.look();
        if self.clock.may_be_due() {
            self.on_clock();
        }
        let mut more = self.receive() | self.on_transport();
        let mut turns = 0;
        while turns < TURNS
            && !self.stopped
            && let Some(source) = self.host.shared.inbox.pop()
        {
            self.turn(source);
            turns += 1;
        }
        if self.ending.is_some() && !self.stopped {
            self.look_at_end();
        }
        // Writes and closes have events of their own.
        more |= self.on_transport();
        more |= self.links.polled().is_some_and(|polled| polled.flush(self.clock.now.mono));
        self.members.iter_mut().for_each(|members| members.follow(&self.node));
        more || turns == TURNS
    }

    /// Takes packets, if the loop drives the transport itself. True if there may be more at once.
    fn receive(&mut self) -> bool {
        self.links.polled().is_some_and(|polled| polled.receive(self.clock.now.mono))
    }

    /// Feeds the events of a polled transport to the node. True if there may be more at once.
    fn on_transport(&mut self) -> bool {
        let mut more = false;
        for handled in 1..=EVENTS {
            let Some(event) = self.links.polled().and_then(Polled::next) else { return more };
            self.step(event);
            // The event may be the last that the end of the node waits for.
            more |= self.ending.is_some();
            if handled % RECEIVE_EVERY == 0 {
                self.clock.look();
                more |= self.receive();
            }
        }
        true
    }

    /// Arms the timer for the next deadline. True if it fired or the moment has passed.
    fn poll_deadline(&mut self, cx: &mut Context<'_>) -> bool {
        let end = self.ending.as_ref().map(Ending::deadline);
        let polled = self.links.polled().and_then(|polled| polled.deadline());
        let all =
            [self.node.deadline(), self.streams.deadline(), self.groups.deadline(), end, polled];
        self.clock.poll(earliest([earliest(all), Some(self.reach.deadline())]), cx)
    }
}

/// Resolves every handle if the loop dies before the node has stopped, by a bug or with its
/// runtime.
impl<R: Runtime, T> Drop for EventLoop<R, T> {
    fn drop(&mut self) {
        if !self.stopped {
            self.host.shared.end();
            self.streams.end();
            self.functions.end();
            self.groups.end();
            self.host.shared.stopped();
        }
    }
}

impl<R: Runtime, T: Transport> Unpin for EventLoop<R, T> {}

impl<R: Runtime, T: Transport> Future for EventLoop<R, T> {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let this = &mut *self;
        this.host.shared.inbox.register(cx.waker());
        this.links.polled().iter().for_each(|polled| polled.watch(cx.waker()));
        for _ in 0..ROUNDS {
            let more = !this.stopped && this.round();
            if this.stopped {
                return Poll::Ready(());
            }
            // The waker is registered, so every later push wakes this task. `look_again` pushes, and so has it run once
            // more behind all tasks that are ready now.
            if !more && (this.groups.look_again() || !this.poll_deadline(cx)) {
                return Poll::Pending;
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}
