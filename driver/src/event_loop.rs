//! The event loop: one task owns the node.
//!
//! # Theory of operation
//!
//! Everything that can happen waits in bounded places (a channel's slot, a producer's lane, …), and
//! each place that has news stands once in the inbox, by its id. Every few turns the loop reads the clock.
//! Per turn it tells the node that a deadline passed if one did, takes the next id from the queue, asks the
//! *side* that it belongs to (links, streams, functions, groups) for one event after the other, feeds each to the node,
//! and has the sides carry out the actions of that step before the next. Places come round in order, so a
//! loud peer fills its own slots only. After a bounded number of turns the loop yields.
//!
//! A side answers with events and takes what it is told to do. It never calls the node, nor another side:
//! `execute.rs` is the table between them.
//!
//! Whether a deadline passed is decided by the clock; the timer only wakes the loop.
//!
//! A transport may leave its sockets to the loop (`quic/polled.rs`). Then there are no tasks and no slots between a packet and
//! the node: where the inbox is empty, and as often as it looks at the clock, the loop takes what has arrived, feeds the events
//! that come of it, and sends all answers together.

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
};

pub use self::start::start;
use self::{clocked::Clocked, ending::Ending, host::Host};
use crate::{
    book, functions, groups, links,
    quic::Polled,
    reach,
    runtime::{Runtime, Timer},
    streams,
    sync::source::Source,
    transport::Transport,
};

/// Turns before the loop lets others run.
const TURNS: usize = 64;
/// Turns between two readings of the clocks, which cost as much as a short turn.
const LOOK_EVERY: usize = 8;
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
        self.clock.runtime.spawn(async move {
            drop(publication);
            let patience = std::future::poll_fn(move |cx| timer.poll_fired(cx));
            futures_util::future::select(pin!(closing), patience).await;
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

    /// Takes packets, if the loop drives the transport itself, and sends what comes of them. True if there may be more at
    /// once.
    fn on_transport(&mut self) -> bool {
        let mut more = false;
        for handled in 0..EVENTS {
            if handled % RECEIVE_EVERY == 0 {
                let Some(polled) = self.links.polled() else { break };
                self.clock.look();
                more |= polled.receive(self.clock.now.mono);
            }
            let Some(event) = self.links.polled().and_then(Polled::next) else { break };
            self.step(event);
            more = true;
        }
        more | self.links.polled().is_some_and(|polled| polled.flush(self.clock.now.mono))
    }

    /// Arms the timer for the next deadline. True if it fired or the moment has passed.
    fn poll_deadline(&mut self, cx: &mut Context<'_>) -> bool {
        let end = self.ending.as_ref().map(|ending| ending.by);
        let sides = [self.streams.deadline(), self.groups.deadline(), end];
        let polled = self.links.polled().and_then(|polled| polled.deadline());
        let sides = sides.into_iter().chain([polled]).flatten();
        let all = self.node.deadline().into_iter().chain(sides);
        let next = all.chain([self.reach.deadline()]).min();
        self.clock.poll(next, cx)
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
        let mut looked = None;
        for turn in 0..TURNS {
            if this.stopped {
                return Poll::Ready(());
            }
            if looked.is_none_or(|at| turn - at >= LOOK_EVERY) {
                this.clock.look();
                looked = Some(turn);
                this.on_clock();
                this.on_transport();
            }
            match this.host.shared.inbox.pop() {
                Some(source) => {
                    this.turn(source);
                    if this.ending.is_some() {
                        this.look_at_end();
                    }
                }
                None if this.on_transport() => {}
                // `look_again` wakes this task once more, behind all that are ready now.
                None if this.groups.look_again() => return Poll::Pending,
                None if this.poll_deadline(cx) => looked = None,
                // The waker is registered, so every later push wakes this task.
                None => return Poll::Pending,
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}
