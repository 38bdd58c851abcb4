//! Functions (RPC): typed calls that are routed by function id to any node that serves them.
//!
//! # Theory of operation
//!
//! A node advertises the functions that it serves in its entry. A *caller* tracks the handlers of
//! its function that it accepts, and connects to them. A call goes to the handler that is expected
//! to respond first. If that handler refuses it, the call goes to the next one, until one responds
//! or the call times out. If the handler disconnects, the call fails, unless it is idempotent or
//! hedged (FUN-06). An error that the function returns counts as a response.
//! One *RPC channel* carries all calls from one node to another.
//!
//! ```text
//!  caller                       one RPC channel per pair of nodes and direction                  handler
//!    Request::Call ─► best handler ─► CALL, PART … ────────────────► demands, capacity ─► Report::Invoke
//!    Report::Answered ◄────────────── ANSWER, PART … or REFUSED ◄──────────────────────── Request::Answer
//!                                     CANCEL ──────────────────────► Report::Abandoned
//! ```
//!
//! | state of a call | what ends that state |
//! |---|---|
//! | waiting for a handler | a peer that serves the function; the timeout |
//! | queued in the caller's backlog, because all handlers are full | a response or a probe that frees a slot; the timeout |
//! | sent to one handler, or to two (hedged) | a response; a refusal, which retries it; a closed channel, which retries only an idempotent call; the timeout |
//! | sent to a node that answers no probes | its response, or that of a second handler, to which an idempotent call is also sent |
//! | keyed, and its handler disconnected | that handler, if it is still the same process; otherwise `Lost` |
//!
//! **Authorization.** Each side keeps checking the other while a call is open, and ends the call
//! with `DENIED` when the check fails (FUN-21).
//!
//! **Retries.** A call runs at most once, unless it is idempotent or hedged: that may run again on
//! another handler after a disconnect, or when its handler's node is silent. A keyed call does not run again while its
//! handler remembers the key, and is never sent to another handler.
//!
//! # Invariants
//!
//! - INV-FUN-1: each call gets exactly one result, unless it was cancelled.
//! - INV-FUN-2: each invocation is answered or abandoned, and then removed.
//!
//! Rules: `docs/spec/functions.md`.

mod backlog;
mod client;
mod context;
mod declarations;
mod diagnostics;
pub(crate) mod events;
mod flow_control;
mod frames;
mod handlers;
mod hang_detector;
mod health;
mod health_table;
mod idempotency_key;
mod invariants;
mod key_bindings;
mod key_retention;
mod outgoing_message;
mod partial_payload;
mod probes;
mod response_cache;
mod rpc_channel;
mod rtt_probes;
mod send_queue;
mod server;

pub use self::events::{
    CallerConfig, Demands, Env, Failure, Flow, Form, HandlerConfig, Input, Output, Report, Request,
    Returned, Target, Terms,
};
pub(crate) use self::frames::first_limit as first_frame_limit;
use self::{
    client::Client,
    context::{Cx, LOOPBACK, Shared, Timer},
    rpc_channel::{MessageHeader, Received, RpcChannel},
    server::{Incoming, Server},
};
pub use crate::preference::Ranking;
use crate::{
    core::{Core, Outbox},
    ids::{CallId, ChannelId, InvocationId},
    limits,
    support::{
        channels::{ChannelEvent, ChannelTable, Opened},
        paths::DownReason,
        resources::Resources,
    },
    time::{Instant, earliest},
    wire::CloseCode,
};

use alloc::vec::Vec;

use bytes::Bytes;

const VIOLATION: DownReason = DownReason::Local(CloseCode::PROTOCOL_VIOLATION);

/// The sans-I/O state machine for function calls (RPC). See the [module](self) for how it works.
#[derive(Debug)]
pub struct FunctionsCore {
    client: Client,
    server: Server,
    shared: Shared,
    /// The channels that peers have opened, until their first frame arrives.
    incoming: ChannelTable<()>,
    /// True from [`Request::Drain`] until [`Report::Drained`].
    draining: bool,
}

impl FunctionsCore {
    /// Creates a core with no handlers or callers.
    #[must_use]
    pub fn new() -> Self {
        Self {
            client: Client::default(),
            server: Server::default(),
            shared: Shared::new(),
            incoming: ChannelTable::new(limits::SUBSCRIBE_TIMEOUT),
            draining: false,
        }
    }

    /// Makes this core share the resources of its node.
    #[must_use]
    pub fn with_resources(mut self, resources: &Resources) -> Self {
        self.shared.resources = resources.clone();
        self
    }

    /// FUN-29: returns the call of this node that has started an invocation, unless a peer has.
    pub(crate) fn own_call(&self, invocation: InvocationId) -> Option<CallId> {
        let (channel, number) = self.server.channel_of(Flow::Invocation(invocation))?;
        self.client.call_of(number).filter(|_| LOOPBACK.contains(&channel))
    }

    fn on_request(&mut self, env: Env<'_>, request: Request, out: &mut Outbox<Output>) {
        let Self { client, server, shared, .. } = self;
        let cx = &mut Cx { env, shared, out };
        match request {
            Request::Serve(config) => {
                let function = config.function;
                server.serve(config);
                client.set_own(function, true, cx);
            }
            Request::Withdraw(function) => {
                server.withdraw(&function, cx);
                client.set_own(function, false, cx);
            }
            Request::ServeOwn(serves) => server.serves_own = serves,
            Request::MemoryRoom(room) => {
                client.keys.set_room(room);
                server.responses.set_room(room);
            }
            Request::Drain => {
                server.drain(cx);
                client.drain();
                self.draining = true;
            }
            Request::OpenCaller(caller, config) => client.open(caller, config, cx),
            Request::CloseCaller(caller) => client.close(caller, cx),
            Request::Call { call, caller, argument, terms } => {
                client.call(call, caller, argument, terms, cx);
            }
            Request::Hedge { call, first } => client.hedge(call, first, cx),
            Request::GiveUp(call) => client.cancel(call, cx),
            Request::Answer { invocation, outcome } => server.answer(invocation, outcome, cx),
            Request::Send(flow, bytes) => {
                let end = client.channel_of(flow).or_else(|| server.channel_of(flow));
                cx.with_channel(end, |rpc, number| rpc.flow(number, bytes));
            }
            Request::Took(flow, bytes) => {
                let end = client.channel_of(flow).or_else(|| server.channel_of(flow));
                cx.took(end, bytes);
            }
        }
    }

    /// Resumes sending on an RPC channel after the transport accepted bytes, and gives its streams
    /// more room.
    fn on_drained(
        &mut self,
        env: Env<'_>,
        channel: ChannelId,
        bytes: u32,
        out: &mut Outbox<Output>,
    ) {
        let Self { client, server, shared, .. } = self;
        let cx = &mut Cx { env, shared, out };
        let Some(rpc) = cx.shared.channels.get_mut(&channel) else { return };
        rpc.drained(bytes, env.now.mono);
        cx.flush(channel);
        let Some(rpc) = cx.shared.channels.get_mut(&channel) else { return };
        let (peer, ours) = (rpc.peer, rpc.ours);
        for (number, room) in rpc.more_room() {
            let flow = if ours {
                client.on_stream_started(&peer, number, cx)
            } else {
                server.flow_of((channel, number))
            };
            cx.out.extend(flow.map(|flow| Output::Report(Report::Room(flow, room))));
        }
    }

    fn on_timeout(&mut self, env: Env<'_>, out: &mut Outbox<Output>) {
        while let Some(channel) = self.incoming.pop_expired(env.now.mono, None) {
            out.push(Output::Close(channel, CloseCode::TIMEOUT));
        }
        while let Some(timer) = self.shared.timers.pop_due(env.now.mono) {
            let cx = &mut Cx { env, shared: &mut self.shared, out: &mut *out };
            match timer {
                Timer::Queued(channel, number) => {
                    self.server.reject_queued(
                        (channel, number),
                        CloseCode::FUNCTION_NO_CAPACITY,
                        cx,
                    );
                }
                Timer::Keyed(invocation) => self.server.keyed_timeout(invocation, cx),
                Timer::Recheck(peer) => {
                    self.server.recheck(&peer, cx);
                    self.client.on_timer(timer, cx);
                }
                _ => self.client.on_timer(timer, cx),
            }
        }
    }

    /// FUN-14: moves frames between the two ends of the loopback channel for local calls.
    fn deliver_loopback(&mut self, env: Env<'_>, out: &mut Outbox<Output>) {
        let [client, server] = LOOPBACK;
        for (from, to) in [(client, server), (server, client)] {
            while let Some(rpc) = self.shared.channels.get_mut(&from)
                && let Some((head, body)) = rpc.next()
            {
                rpc.drained((head.len() + body.len()) as u32, env.now.mono);
                self.on_data(env, to, Bytes::copy_from_slice(head.as_slice()), out);
                self.on_data(env, to, body, out);
            }
        }
    }

    /// FUN-13: once all responses are written, tells every caller that its other calls did not run.
    fn finish_drain(&mut self, env: Env<'_>, out: &mut Outbox<Output>) {
        let served = || self.shared.channels.iter().filter(|(_, rpc)| !rpc.ours);
        let idle = self.server.is_drained() && self.client.is_drained();
        if !idle || !served().all(|(_, rpc)| rpc.is_flushed()) {
            return;
        }
        self.draining = false;
        let channels: Vec<_> = served().map(|(channel, _)| *channel).collect();
        let cx = &mut Cx { env, shared: &mut self.shared, out };
        for channel in channels.into_iter().filter(|channel| !LOOPBACK.contains(channel)) {
            cx.with_channel(Some((channel, frames::ALL_CALLS)), |rpc, number| {
                rpc.refuse(number, CloseCode::FUNCTION_DRAINING);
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
        out: &mut Outbox<Output>,
    ) {
        // A response may close the channel, so it is looked up for every frame.
        while let Some(rpc) = self.shared.channels.get_mut(&channel) {
            let received = match rpc.reader.read(&mut chunk, frames::limit) {
                Ok(Some(frame)) => rpc.on_frame(frame.kind, frame.payload),
                Ok(None) => return,
                Err(_) => Err(frames::Violation),
            };
            let (peer, ours) = (rpc.peer, rpc.ours);
            let Self { client, server, shared, .. } = self;
            // Call numbers are unique only within one channel.
            let flow_of = |number, client: &mut Client, server: &Server, cx: &mut Cx<'_>| match ours
            {
                true => client.on_stream_started(&peer, number, cx),
                false => server.flow_of((channel, number)),
            };
            let cx = &mut Cx { env, shared, out: &mut *out };
            match received {
                Ok(Received::Complete(MessageHeader::Call(call), argument)) => {
                    server.call(Incoming { channel, peer, call, streamed: None, argument }, cx);
                }
                Ok(Received::Complete(MessageHeader::Stream(streamed), argument)) => {
                    let (call, streamed) = (streamed.call, Some(streamed));
                    server.call(Incoming { channel, peer, call, streamed, argument }, cx);
                }
                Ok(Received::Flow(number, bytes)) => {
                    if let Some(flow) = flow_of(number, client, server, cx) {
                        client.on_stream_data(flow, cx);
                        cx.report(Report::Came(flow, bytes));
                    }
                }
                Ok(Received::Grant(number, bytes)) => {
                    if let Some(flow) = flow_of(number, client, server, cx) {
                        cx.report(Report::Room(flow, bytes));
                    }
                    cx.flush(channel);
                }
                Ok(Received::Complete(MessageHeader::Answer(answer), value)) => {
                    client.answered(&peer, answer, value, cx);
                }
                Ok(Received::Cancel(number)) => server.cancel((channel, number), cx),
                Ok(Received::Refused(frames::ALL_CALLS, CloseCode::FUNCTION_DRAINING)) => {
                    cx.close(channel, CloseCode::SUCCESS);
                    client.peer_drained(&peer, channel, cx);
                }
                Ok(Received::Refused(number, code)) => client.refused(&peer, number, code, cx),
                Ok(Received::Denied(number, code)) if ours => {
                    client.on_denied(&peer, number, code, cx)
                }
                Ok(Received::Denied(number, code)) => {
                    server.on_denied(peer, (channel, number), code, cx)
                }
                Ok(Received::BufferFull(number)) => {
                    let call = Some((channel, number));
                    cx.with_channel(call, |rpc, number| rpc.refuse(number, CloseCode::BUSY));
                }
                Ok(Received::Nothing) => {}
                Err(frames::Violation) => {
                    let rpc = cx.close(channel, CloseCode::PROTOCOL_VIOLATION);
                    return self.ended(env, channel, rpc, VIOLATION, out);
                }
            }
        }
    }

    fn ended(
        &mut self,
        env: Env<'_>,
        channel: ChannelId,
        rpc: Option<RpcChannel>,
        reason: DownReason,
        out: &mut Outbox<Output>,
    ) {
        let Some(rpc) = rpc else { return };
        let cx = &mut Cx { env, shared: &mut self.shared, out };
        if rpc.ours {
            self.client.lost(channel, &rpc, reason, cx);
        } else {
            self.server.on_closed(&rpc.peer, channel, cx);
        }
    }
}

impl Default for FunctionsCore {
    fn default() -> Self {
        Self::new()
    }
}

impl Core for FunctionsCore {
    type Env<'a> = Env<'a>;
    type Event = Input;
    type Action = Output;

    fn handle(&mut self, env: Env<'_>, event: Input, out: &mut Outbox<Output>) {
        let Self { client, server, shared, .. } = self;
        let cx = &mut Cx { env, shared, out };
        match event {
            Input::Timeout => self.on_timeout(env, out),
            // The peer may have restarted and lost its keys (FUN-06).
            Input::Connected(peer) => client.on_peer_changed(&peer, cx),
            Input::Disconnected(peer, reason) => client.disconnected(peer, reason, cx),
            Input::Packet(link) => client.on_packet(link, cx),
            Input::Measure(peer) => client.measure(peer, cx),
            Input::PeerChanged(peer) => {
                server.recheck(&peer, cx);
                client.on_peer_changed(&peer, cx);
            }
            Input::Channel(channel, ChannelEvent::Accepted(peer)) => {
                self.incoming.accept(peer, channel, env.now.mono);
            }
            Input::Channel(channel, ChannelEvent::Data(mut chunk)) => {
                match self.incoming.first_frame(channel, &mut chunk, frames::first_limit) {
                    Some(Ok(Opened { peer, reader, .. })) => {
                        cx.shared.channels.insert(channel, RpcChannel::new(peer, false, reader));
                        server.on_opened(peer, channel, env);
                    }
                    Some(Err(_)) => {
                        cx.out.push(Output::Close(channel, CloseCode::PROTOCOL_VIOLATION))
                    }
                    None => {}
                }
                client.on_channel_data(channel, cx);
                self.on_data(env, channel, chunk, out)
            }
            Input::Channel(channel, ChannelEvent::Drained(bytes)) => {
                self.on_drained(env, channel, bytes, out)
            }
            Input::Channel(channel, ChannelEvent::Down(reason)) => {
                self.incoming.end(channel);
                client.on_channel_down(channel, cx);
                let rpc = cx.forget(channel);
                self.ended(env, channel, rpc, reason, out);
            }
            Input::Request(request) => self.on_request(env, request, out),
            Input::Shutdown => {
                client.shutdown(cx);
                server.shutdown(cx);
            }
        }
        loop {
            self.client.advance(&mut Cx { env, shared: &mut self.shared, out: &mut *out });
            if !core::mem::take(&mut self.shared.loopback_ready) {
                break;
            }
            self.deliver_loopback(env, out);
        }
        self.client.keys.sweep(env.now.mono);
        self.server.responses.sweep(env.now.mono);
        if self.draining {
            self.finish_drain(env, out);
        }
    }

    fn deadline(&self) -> Option<Instant> {
        let keys = earliest([self.client.keys.deadline(), self.server.responses.deadline()]);
        earliest([self.shared.timers.next(), self.incoming.deadline(), keys])
    }
}
