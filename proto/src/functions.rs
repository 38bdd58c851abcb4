//! Functions: typed calls to whoever serves them, without an address.
//!
//! # Theory of operation
//!
//! A node says in its entry which functions it serves. A *caller* keeps the handlers of its function that it
//! accepts, and links with them. A call goes to the handler from which the answer is expected first; if that one
//! refuses it or is lost, to the next, until one answers or the time is over. What the function itself returned,
//! be it an error, is the answer.
//!
//! ```text
//!  caller                       line: one channel per pair of nodes and direction                handler
//!    Request::Call ─► best handler ─► CALL, PART … ────────────────► demands, capacity ─► Report::Invoke
//!    Report::Answered ◄────────────── ANSWER, PART … or REFUSED ◄──────────────────────── Request::Answer
//!                                     CANCEL ──────────────────────► Report::Abandoned
//! ```
//!
//! | a call | is given up by |
//! |---|---|
//! | waits for a handler | a peer that serves it, the end of its time |
//! | is in the caller's backlog, because all handlers are full | a response or a probe that makes room; its deadline |
//! | is at one handler, or at two (hedged) | an answer; a refusal or a lost line: the next handler; the end of its time |
//! | with a key, was at a handler that was lost | that handler, if it is still the same process; otherwise `Lost` |
//!
//! **Once or more.** A call without a key may run again elsewhere when its handler is lost. A call with a key does
//! not run again while its handler remembers the key, and no other handler gets it.
//!
//! # Invariants
//!
//! - INV-FUN-1: each call is answered exactly once, unless it was given up.
//! - INV-FUN-2: each invocation is answered or abandoned, and then forgotten.
//!
//! Rules: `docs/spec/functions.md`.

mod backlog;
mod calling;
mod context;
mod flow;
pub(crate) mod frames;
mod handlers;
mod health;
mod kept;
mod key;
mod keys;
mod line;
mod outgoing;
mod serving;
mod vocabulary;
mod why;

pub use self::vocabulary::{
    Demands, Env, Failure, Flow, Form, Ranking, Report, Request, Returned, Target, Terms,
};
use self::{
    calling::Calling,
    context::{Cx, Shared, Timer, loopback},
    key::Key,
    line::{Front, Heard, Line},
    serving::{Incoming, Serving},
};
pub(crate) use self::{
    context::is_line,
    vocabulary::{Action, Event},
};
use crate::{
    channels::{News, Opened},
    core::Outbox,
    ids::ChannelId,
    time::Instant,
    wire::CloseCode,
};

use alloc::vec::Vec;

use bytes::Bytes;

/// The core of functions. See the [module](self) for how it works.
#[derive(Debug)]
pub(crate) struct Functions {
    calling: Calling,
    serving: Serving,
    shared: Shared,
    /// True from [`Request::Drain`] until [`Report::Drained`].
    draining: bool,
}

impl Functions {
    /// A core without functions.
    pub(crate) fn new() -> Self {
        let (calling, serving, shared) = (Calling::new(), Serving::new(), Shared::new());
        Self { calling, serving, shared, draining: false }
    }

    /// Handles an event.
    pub(crate) fn handle(&mut self, env: Env<'_>, event: Event, out: &mut Outbox<Action>) {
        let Self { calling, serving, shared, .. } = self;
        let cx = &mut Cx { env, shared, out };
        match event {
            Event::Timeout => self.on_timeout(env, out),
            Event::Connected(peer) => calling.connected(&peer, cx),
            Event::PeerChanged(peer) => calling.consider(&peer, cx),
            Event::Opened(Opened { peer, channel, frame: _, reader }) => {
                shared.lines.insert(channel, Line::new(peer, false, reader));
            }
            Event::Channel(channel, News::Data(chunk)) => self.on_data(env, channel, chunk, out),
            Event::Channel(channel, News::Drained(bytes)) => {
                if let Some(line) = cx.shared.lines.get_mut(&channel) {
                    line.drained(bytes);
                }
                cx.flush(channel);
            }
            Event::Channel(channel, News::Down(_)) => {
                let line = cx.forget(channel);
                self.ended(env, channel, line, out);
            }
            Event::Channel(_, News::Accepted(_)) => {}
            Event::Request(request) => self.on_request(env, request, out),
            Event::Shutdown => {
                calling.shut(cx);
                serving.shut(cx);
            }
        }
        loop {
            self.calling.advance(&mut Cx { env, shared: &mut self.shared, out: &mut *out });
            if !core::mem::take(&mut self.shared.loopback_ready) {
                break;
            }
            self.deliver_own(env, out);
        }
        if self.draining {
            self.finish_drain(env, out);
        }
    }

    /// The next report to the host; to be asked for after each step.
    pub(crate) fn report(&mut self) -> Option<Report> {
        self.shared.reports.pop_front()
    }

    /// The moment of the next timeout.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.shared.timers.next()
    }

    fn on_request(&mut self, env: Env<'_>, request: Request, out: &mut Outbox<Action>) {
        let Self { calling, serving, shared, .. } = self;
        let cx = &mut Cx { env, shared, out };
        match request {
            Request::Serve { function, form, demands, max_concurrent } => {
                serving.serve(function, form, (demands, max_concurrent));
                calling.set_own(function, true, cx);
            }
            Request::KeyedTimeout(function, limit) => serving.set_keyed_timeout(&function, limit),
            Request::Withdraw(function) => {
                serving.withdraw(&function, cx);
                calling.set_own(function, false, cx);
            }
            Request::IncludeOwn(caller) => calling.include_own(caller, cx),
            Request::Drain => {
                serving.drain(cx);
                calling.drain();
                self.draining = true;
            }
            Request::OpenCaller { caller, function, demands, ranking } => {
                calling.open(caller, function, (demands, ranking), cx);
            }
            Request::CloseCaller(caller) => calling.close(caller, cx),
            Request::Call { call, caller, argument, terms } => {
                let key = terms.key.map(|head| Key { head, tail: None });
                calling.call(call, caller, (argument, terms, key), cx);
            }
            Request::CallOnce { call, caller, argument, terms, key } => {
                calling.call(call, caller, (argument, terms, Some(Key::whole(&key))), cx);
            }
            Request::GiveUp(call) => calling.give_up(call, cx),
            Request::Answer { invocation, outcome } => serving.answer(invocation, outcome, cx),
            Request::Send(flow, bytes) => {
                let end = calling.end_of(flow, cx).or_else(|| serving.end_of(flow));
                cx.with_line(end, |line, number| line.flow(number, bytes));
            }
            Request::Took(flow, bytes) => {
                let end = calling.end_of(flow, cx).or_else(|| serving.end_of(flow));
                cx.with_line(end, |line, number| line.taken(number, bytes));
            }
        }
    }

    fn on_timeout(&mut self, env: Env<'_>, out: &mut Outbox<Action>) {
        while let Some(timer) = self.shared.timers.pop_due(env.now.mono) {
            let cx = &mut Cx { env, shared: &mut self.shared, out: &mut *out };
            match timer {
                Timer::Queued(channel, number) => {
                    self.serving.give_back((channel, number), CloseCode::FUNCTION_NO_CAPACITY, cx);
                }
                Timer::Keyed(invocation) => self.serving.keyed_timeout(invocation, cx),
                _ => self.calling.on_timer(timer, cx),
            }
        }
    }

    /// FUN-14: moves frames between the two ends of the line on which this node calls itself.
    fn deliver_own(&mut self, env: Env<'_>, out: &mut Outbox<Action>) {
        let [calling, serving] = loopback();
        for (from, to) in [(calling, serving), (serving, calling)] {
            while let Some(line) = self.shared.lines.get_mut(&from)
                && let Some((head, body)) = line.next()
            {
                line.drained((head.len() + body.len()) as u32);
                self.on_data(env, to, Bytes::copy_from_slice(head.as_slice()), out);
                self.on_data(env, to, body, out);
            }
        }
    }

    /// FUN-13: once all responses are written, tells every caller that its other calls did not run.
    fn finish_drain(&mut self, env: Env<'_>, out: &mut Outbox<Action>) {
        let served = || self.shared.lines.iter().filter(|(_, line)| !line.ours);
        let idle = self.serving.is_drained() && self.calling.is_drained();
        if !idle || !served().all(|(_, line)| line.is_flushed()) {
            return;
        }
        self.draining = false;
        let channels: Vec<_> = served().map(|(channel, _)| *channel).collect();
        let cx = &mut Cx { env, shared: &mut self.shared, out };
        for channel in channels.into_iter().filter(|channel| !loopback().contains(channel)) {
            cx.with_line(Some((channel, frames::ALL_CALLS)), |line, number| {
                line.refuse(number, CloseCode::FUNCTION_DRAINING);
            });
            cx.close(channel, CloseCode::GRACEFUL_SHUTDOWN);
        }
        cx.report(Report::Drained);
    }

    fn on_data(
        &mut self,
        env: Env<'_>,
        channel: ChannelId,
        mut chunk: Bytes,
        out: &mut Outbox<Action>,
    ) {
        // An answer may end the line, so it is looked up for every frame.
        while let Some(line) = self.shared.lines.get_mut(&channel) {
            let heard = match line.reader.read(&mut chunk, line::limit) {
                Ok(Some(frame)) => line.hear(frame.kind, frame.payload),
                Ok(None) => return,
                Err(_) => Err(frames::Violation),
            };
            let (peer, ours) = (line.peer, line.ours);
            let Self { calling, serving, shared, .. } = self;
            // The numbers of calls belong to their line.
            let flow_of =
                |number, calling: &mut Calling, serving: &Serving, cx: &mut Cx<'_>| match ours {
                    true => calling.began(&peer, number, cx),
                    false => serving.flow_of((channel, number)),
                };
            let cx = &mut Cx { env, shared, out: &mut *out };
            match heard {
                Ok(Heard::Whole(Front::Call(call), argument)) => {
                    serving.call(Incoming { channel, peer, call, streamed: None, argument }, cx);
                }
                Ok(Heard::Whole(Front::Stream(streamed), argument)) => {
                    let (call, streamed) = (streamed.call, Some(streamed));
                    serving.call(Incoming { channel, peer, call, streamed, argument }, cx);
                }
                Ok(Heard::Flow(number, bytes)) => {
                    if let Some(flow) = flow_of(number, calling, serving, cx) {
                        cx.report(Report::Came(flow, bytes));
                    }
                }
                Ok(Heard::Grant(number, bytes)) => {
                    if let Some(flow) = flow_of(number, calling, serving, cx) {
                        cx.report(Report::Room(flow, bytes));
                    }
                    cx.flush(channel);
                }
                Ok(Heard::Whole(Front::Answer(answer), value)) => {
                    calling.answered(&peer, answer, value, cx);
                }
                Ok(Heard::Cancel(number)) => serving.cancel((channel, number), cx),
                Ok(Heard::Refused(frames::ALL_CALLS, CloseCode::FUNCTION_DRAINING)) => {
                    cx.close(channel, CloseCode::SUCCESS);
                    calling.peer_drained(&peer, cx);
                }
                Ok(Heard::Refused(number, code)) => calling.refused(&peer, number, code, cx),
                Ok(Heard::TooMuch(number)) => {
                    let call = Some((channel, number));
                    cx.with_line(call, |line, number| line.refuse(number, CloseCode::BUSY));
                }
                Ok(Heard::Nothing) => {}
                Err(frames::Violation) => {
                    let line = cx.close(channel, CloseCode::PROTOCOL_VIOLATION);
                    return self.ended(env, channel, line, out);
                }
            }
        }
    }

    fn ended(
        &mut self,
        env: Env<'_>,
        channel: ChannelId,
        line: Option<Line>,
        out: &mut Outbox<Action>,
    ) {
        let Some(line) = line else { return };
        let cx = &mut Cx { env, shared: &mut self.shared, out };
        if line.ours {
            self.calling.lost(&line, cx);
        } else {
            self.serving.cancel_all(channel, cx);
        }
    }
}
