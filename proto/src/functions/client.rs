//! The client side of calls: handler selection, retries, hedging and timeouts.

mod access;
mod callers;
mod failover;
mod invariants;
mod preference;
mod queueing;
mod responses;
mod root_cause;

use alloc::{collections::BTreeSet, sync::Arc, vec::Vec};
use core::time::Duration;

use bytes::Bytes;

use super::{
    Failure, Flow, Form, Output, Report, Returned, Target, Terms,
    backlog::PinnedHandler,
    context::{Cx, LOOPBACK, Timer},
    events::Progress,
    frames,
    handlers::{Caller, Choice},
    health::Outcome,
    health_table::HealthTable,
    idempotency_key::Key,
    key_bindings::{self, Binding, KeyBindings},
    probes::Probes,
    rtt_probes::RttProbes,
};
use crate::{
    discovery::PeerEntry,
    ids::{CallId, CallerId, ChannelId, Digest, FunctionId, LinkId, PeerId},
    limits,
    support::{
        by_peer::ByPeer,
        refusals::{By, Refusal},
        sorted::{SortedMap, SortedSet},
    },
    time::{Backoff, Instant},
    trace::wants_spans,
    wire::CloseCode,
};

/// The callers and calls of this node.
#[derive(Debug, Default)]
pub(super) struct Client {
    callers: SortedMap<CallerId, Caller>,
    by_function: SortedSet<(FunctionId, CallerId)>,
    /// The callers for which each peer is a handler; links with these peers are wanted.
    known: ByPeer<CallerId>,
    /// The last known records of former handlers that may still have calls (FUN-21).
    former: SortedMap<(PeerId, CallerId), PeerEntry>,
    calls: SortedMap<CallId, Call>,
    attempts: SortedMap<u64, Attempt>,
    pub(super) keys: KeyBindings,
    health: HealthTable,
    /// The functions that this node serves itself.
    own: BTreeSet<FunctionId>,
    /// Peers that are shutting down, with the connection on which they announced it. A restarted
    /// peer has a different one.
    draining: SortedMap<PeerId, Option<LinkId>>,
    probes: Probes,
    rtt_probes: RttProbes,
    /// Peers that became usable or unusable in this step.
    changed: BTreeSet<PeerId>,
    /// Callers whose backlog may be able to advance.
    ready: SortedSet<CallerId>,
    /// Calls that this node's own shutdown waits for.
    awaited: SortedSet<CallId>,
    last: u64,
}

/// An outgoing call that is waiting for its response.
#[derive(Clone, Debug)]
struct Call {
    caller: CallerId,
    argument: Bytes,
    terms: Terms,
    begun: Instant,
    /// The handlers that refused the call or disconnected in the current round of retries.
    tried: BTreeSet<PeerId>,
    /// The handlers that had no capacity for this call since it was last queued.
    full: BTreeSet<PeerId>,
    /// The numbers of the attempts in flight.
    attempts: SortedSet<u64>,
    /// The close code of the most recent refusal.
    refusal: Option<CloseCode>,
    /// The difference of types behind the most recent `FUNCTION_OTHER_TYPE`.
    difference: Option<Arc<str>>,
    /// True if a handler disconnected while it had the call.
    lost: bool,
    /// The most recent denial of access since the function may have run.
    denial: Option<Refusal>,
    /// The idempotency key, scoped to the function.
    key: Option<Key>,
    /// The first 16 bytes of the idempotency key before scoping, which is the form sent to
    /// handlers.
    head: [u8; 16],
    rounds: u32,
    progress: Progress,
}

impl Call {
    fn has_started(&self) -> bool {
        self.progress >= Progress::Started
    }

    /// Returns `true` if the nodes at which this call waits are probed (FUN-15, FUN-22).
    fn is_probed(&self) -> bool {
        self.terms.target == Target::Best
            && (self.terms.form == Form::PLAIN || self.progress < self.terms.probed_until)
    }

    /// FUN-06: returns `true` if the call may be sent again although it may have run. A handler
    /// recognizes the retry of a keyed call.
    fn may_resend(&self) -> bool {
        let Terms { form, hedge, is_idempotent, .. } = self.terms;
        form == Form::PLAIN && (is_idempotent || hedge.is_some() || self.key.is_some())
    }

    fn left(&self, now: Instant) -> Duration {
        self.terms.timeout.saturating_sub(now.since(self.begun))
    }

    /// Returns the idempotency key and the options to send to a handler.
    fn options(&self, queue: bool) -> (Option<[u8; 16]>, frames::Options) {
        let Some(key) = self.key else {
            return (None, frames::Options { queue, ..frames::Options::default() });
        };
        let timeout = millis(self.terms.timeout);
        (Some(self.head), frames::Options { tail: Some(key.tail), timeout, queue })
    }
}

/// One attempt to run a call on one handler.
#[derive(Clone, Copy, Debug)]
struct Attempt {
    call: CallId,
    peer: PeerId,
    channel: ChannelId,
    at: Instant,
    /// Whether the attempt's duration counts as a latency sample; false for streaming calls.
    timed: bool,
    /// Whether the handler's node is probed while the attempt waits.
    watched: bool,
    /// Whether data of a response stream has arrived.
    is_responding: bool,
}

impl Client {
    pub(super) fn call(
        &mut self,
        id: CallId,
        caller: CallerId,
        argument: Bytes,
        terms: Terms,
        cx: &mut Cx<'_>,
    ) {
        let key = terms.key.as_ref().map(Key::whole);
        let scoped = |key: Key| Some(key.scoped(self.callers.get(&caller)?.function.as_bytes()));
        let call = Call {
            caller,
            argument,
            terms,
            begun: cx.now(),
            tried: BTreeSet::new(),
            full: BTreeSet::new(),
            attempts: SortedSet::new(),
            refusal: None,
            difference: None,
            lost: false,
            denial: None,
            key: key.and_then(scoped),
            head: key.map_or([0; 16], |key| key.head),
            rounds: 0,
            progress: Progress::Pending,
        };
        self.start(id, call, cx);
    }

    /// FUN-28: starts a copy of the call `first`, which avoids the node that has that.
    pub(super) fn hedge(&mut self, id: CallId, first: CallId, cx: &mut Cx<'_>) {
        let Some(first) = self.calls.get(&first).filter(|call| !call.attempts.is_empty()) else {
            let (result, took) = (Err(Failure::Unavailable), Duration::ZERO);
            return cx.report(Report::Answered { call: id, result, took });
        };
        let mut call = Call { begun: cx.now(), progress: Progress::Pending, ..first.clone() };
        let attempts = core::mem::take(&mut call.attempts);
        call.tried.extend(attempts.iter().map(|number| self.attempts[number].peer));
        self.start(id, call, cx);
    }

    fn start(&mut self, id: CallId, call: Call, cx: &mut Cx<'_>) {
        if self.calls.len() >= limits::CALLS {
            let failure = if self.may_have_run(&call) {
                Failure::Aborted(CloseCode::BUSY)
            } else {
                Failure::Busy
            };
            let (result, took) = (Err(failure), Duration::ZERO);
            return cx.report(Report::Answered { call: id, result, took });
        }
        // A retry of a keyed call needs no slot, so it does not queue.
        let is_retry = self.bound(&call).is_some();
        if call.key.is_some() && !is_retry && !self.keys.has_room() {
            let refusal = Refusal { by: By::Us, code: CloseCode::FUNCTION_NO_KEY_ROOM };
            let (result, took) = (Err(Failure::NotAdmitted(refusal)), Duration::ZERO);
            return cx.report(Report::Answered { call: id, result, took });
        }
        cx.shared.timers.set(Timer::Deadline(id), Some(cx.env.now.mono + call.terms.timeout));
        self.calls.insert(id, call);
        if is_retry { self.dispatch(id, cx) } else { self.enqueue_or_dispatch(id, cx) }
    }

    /// FUN-04: sends a call to the best handler that has not been tried yet.
    fn dispatch(&mut self, id: CallId, cx: &mut Cx<'_>) {
        let Some(call) = self.calls.get(&id) else { return };
        if self.key_is_lost(call, cx) {
            return self.end(id, Err(Failure::Lost), cx);
        }
        // Only hedging adds an attempt to one on a node that responds.
        let needed = self.needs_handler(call);
        if !needed && call.terms.hedge.is_none() {
            return;
        }
        match self.choose(call, false, cx) {
            Choice::Handler(peer) => self.attempt(id, peer, false, cx),
            Choice::Full if needed => self.enqueue(id, cx),
            Choice::NoHandler if call.attempts.is_empty() => self.wait(id, cx),
            Choice::Full | Choice::NoHandler => {}
        }
    }

    fn bound(&self, call: &Call) -> Option<Binding> {
        self.keys.get(call.key.as_ref()?)
    }

    /// FUN-06: returns `true` if the call's key is bound to a handler that has left or restarted,
    /// so that a retry could run the call twice.
    fn key_is_lost(&self, call: &Call, cx: &Cx<'_>) -> bool {
        self.bound(call).is_some_and(|Binding { peer, process_start, .. }| {
            let handler = self.callers.get(&call.caller).and_then(|it| it.handlers.get(&peer));
            handler.is_none_or(|it| {
                key_bindings::process_start(&it.entry, cx.env.paths) != process_start
            })
        })
    }

    fn pin(&self, call: &Call) -> PinnedHandler {
        match call.terms.target {
            Target::Best => self.bound(call).map(|bound| bound.peer),
            Target::Peer(only) => Some(only),
        }
    }

    /// Picks a handler for a call. A `queued` call respects the handlers' concurrency windows;
    /// other calls ignore them.
    fn choose(&self, call: &Call, queued: bool, cx: &Cx<'_>) -> Choice {
        let Some(caller) = self.callers.get(&call.caller) else { return Choice::NoHandler };
        let pin = self.pin(call);
        let may = |peer: &PeerId| {
            let meant = pin.map_or_else(|| !self.is_avoided(peer), |pin| pin == *peer);
            if meant && !call.tried.contains(peer) { cx.rtt(peer) } else { None }
        };
        let has_call =
            |peer: &PeerId| call.attempts.iter().any(|number| self.attempts[number].peer == *peer);
        let Some(health) = self.health.get(&caller.function) else { return Choice::NoHandler };
        caller.best(health, cx.now(), may, has_call, |peer, handler| {
            !call.full.contains(peer) && (!queued || handler.has_room())
        })
    }

    /// Returns `true` if a peer is shutting down (FUN-13) or answers no probes (FUN-15).
    fn is_avoided(&self, peer: &PeerId) -> bool {
        self.draining.contains_key(peer) || self.probes.is_silent(peer)
    }

    fn attempt(&mut self, id: CallId, peer: PeerId, queued: bool, cx: &mut Cx<'_>) {
        let Some(call) = self.calls.get_mut(&id) else { return };
        let (form, now) = (call.terms.form, cx.now());
        let Some(channel) = cx.channel_to(peer) else { return };
        let Some(caller) = self.callers.get_mut(&call.caller) else { return };
        let (function, layouts) = (caller.function, caller.layouts.clone());
        // A call can be in the backlog while it has an attempt on a silent node.
        caller.backlog.remove(id);
        let Some(handler) = caller.begin(&peer, now) else { return };
        let process_start = key_bindings::process_start(&handler.entry, cx.env.paths);
        if let Some(health) = self.health.get_mut(&function) {
            health.on_call(peer, process_start, now);
        }
        if let Some(key) = call.key {
            self.keys.begin(key, peer, process_start);
        }
        let (key, options) = call.options(queued);
        self.last += 1;
        let number = self.last;
        let prefix = frames::Call {
            number,
            function,
            left: millis(call.left(now)),
            key,
            size: call.argument.len() as u32,
            span: call.terms.span.filter(|_| wants_spans(Some(&handler.entry))),
            options,
        };
        if let Some(rpc) = cx.shared.channels.get_mut(&channel) {
            if form == Form::PLAIN {
                rpc.call(prefix, call.argument.clone(), layouts);
            } else {
                let window = if form.streamed { limits::FLOW_WINDOW } else { 0 };
                let streamed = frames::Streamed { call: prefix, form, window };
                rpc.stream(streamed, call.argument.clone(), layouts);
            }
        }
        call.attempts.insert(number);
        let timed = form == Form::PLAIN;
        let watched = call.is_probed() && !cx.is_me(&peer);
        if watched {
            self.probes.watch(peer, cx);
        }
        let attempt =
            Attempt { call: id, peer, channel, at: now, timed, watched, is_responding: false };
        self.attempts.insert(number, attempt);
        // Keyed calls are not hedged because they would run twice, and streaming calls because
        // neither finishes first.
        let alone = call.attempts.len() == 1 && form == Form::PLAIN;
        if let (Some(after), None, true) = (call.terms.hedge, call.key, alone) {
            cx.shared.timers.set(Timer::Hedge(id), Some(now + after));
        }
        cx.flush(channel);
    }

    /// Parks a call until a handler is available. Handlers that refused it are retried after a
    /// backoff.
    fn wait(&mut self, id: CallId, cx: &mut Cx<'_>) {
        let Some(call) = self.calls.get(&id) else { return };
        // A denied call is retried until its grace ends, even if no handler is left.
        let again = !call.tried.is_empty() || call.denial.is_some();
        if let Some(code) = call.refusal {
            // During a rolling restart another handler is about to appear.
            let passes = is_overload(code)
                || code == CloseCode::FUNCTION_DRAINING && call.terms.target == Target::Best;
            if !passes && cx.now().since(call.begun) >= limits::CALL_GRACE {
                let failure =
                    if self.may_have_run(call) { Failure::Lost } else { Failure::Rejected(code) };
                return self.end(id, Err(failure), cx);
            }
        } else if call.lost && call.key.is_none() && matches!(call.terms.target, Target::Peer(_)) {
            return self.end(id, Err(Failure::Lost), cx);
        } else if !call.lost && self.lacks_own_handler(call, cx) {
            return self.end(id, Err(Failure::Unavailable), cx);
        }
        if again {
            let backoff = Backoff { min: limits::CALL_AGAIN_MIN, max: limits::CALL_AGAIN_MAX };
            let mut at = cx.now() + backoff.delay(call.rounds);
            if call.refusal == Some(CloseCode::FUNCTION_OTHER_TYPE) {
                // FUN-26: types rarely change, and a handler that appears meanwhile wakes the call.
                at = call.begun + limits::CALL_GRACE;
            }
            cx.shared.timers.set(Timer::Retry(id), Some(at));
        }
        if let Some(caller) = self.callers.get_mut(&call.caller) {
            caller.waiting.insert(id);
        }
    }

    /// FUN-30: returns `true` if a call is addressed to this node, which has no handler for its caller.
    /// Unlike a peer's, that is not news which may still be on its way.
    fn lacks_own_handler(&self, call: &Call, cx: &Cx<'_>) -> bool {
        let me = cx.env.catalog.local_id();
        call.terms.target == Target::Peer(me)
            && self.callers.get(&call.caller).is_none_or(|it| !it.handlers.contains_key(&me))
    }

    /// Handles an expired timer of the calling side.
    pub(super) fn on_timer(&mut self, timer: Timer, cx: &mut Cx<'_>) {
        match timer {
            Timer::Deadline(id) => self.on_deadline(id, cx),
            Timer::Retry(id) => {
                // A call that was woken in the meantime must not go to a second handler.
                if let Some(call) = self.calls.get_mut(&id)
                    && self.callers.get_mut(&call.caller).is_some_and(|it| it.waiting.remove(&id))
                {
                    call.tried.clear();
                    call.rounds += 1;
                    self.dispatch(id, cx);
                }
            }
            Timer::Hedge(id) => {
                if self.calls.get(&id).is_some_and(|call| !call.attempts.is_empty()) {
                    self.dispatch(id, cx);
                }
            }
            Timer::Probe(caller) => self.probe(caller, cx),
            Timer::Liveness(peer) => self.on_liveness_timer(peer, cx),
            Timer::Rank(caller) => self.rank_handlers(caller, cx),
            Timer::RttProbesIdle(peer) => self.rtt_probes.close(&peer, cx),
            Timer::Queued(..) | Timer::Keyed(_) => {}
            Timer::Recheck(peer) | Timer::Moved(peer) => self.on_peer_changed(&peer, cx),
            Timer::Idle(channel) => {
                let Some(rpc) = cx.shared.channels.get(&channel) else { return };
                let busy = self.attempts.values().any(|attempt| attempt.channel == channel);
                if cx.shared.ours.get(&rpc.peer) != Some(&channel) {
                    // The channel's link has been replaced, and closes with the last call.
                    if !busy {
                        cx.close(channel, CloseCode::SUCCESS);
                    }
                    return;
                }
                let last = rpc.used.filter(|_| !busy).unwrap_or(cx.env.now.mono);
                let over = last + limits::LINE_IDLE;
                if over > cx.env.now.mono {
                    cx.shared.timers.set(timer, Some(over));
                } else {
                    cx.close(channel, CloseCode::SUCCESS);
                }
            }
        }
    }

    fn on_deadline(&mut self, id: CallId, cx: &mut Cx<'_>) {
        let Some(call) = self.calls.get(&id) else { return };
        let failure = match (call.attempts.is_empty(), self.may_have_run(call), call.refusal) {
            (false, ..) => Failure::Timeout,
            (true, true, _) => Failure::Lost,
            (true, false, Some(code)) if !is_overload(code) => Failure::Rejected(code),
            // A handler that was full may have been refused since.
            (true, false, full) => (self.root_cause(call, cx).map(Failure::NotAdmitted))
                .or_else(|| full.map(Failure::Rejected))
                .unwrap_or(Failure::Unavailable),
        };
        self.end(id, Err(failure), cx);
    }

    /// Returns `true` if a handler may have run this call, or an earlier call with the same key.
    fn may_have_run(&self, call: &Call) -> bool {
        call.lost || self.bound(call).is_some()
    }

    fn end(&mut self, id: CallId, result: Result<Returned, Failure>, cx: &mut Cx<'_>) {
        if let Some(call) = self.calls.get(&id) {
            let took = cx.now().since(call.begun);
            let result = result.map_err(|failure| match failure {
                Failure::Lost => self.cause_of_loss(call, cx).map_or(failure, Failure::Denied),
                Failure::Rejected(CloseCode::FUNCTION_OTHER_TYPE)
                    if let Some(difference) = &call.difference =>
                {
                    cx.report(Report::Difference(Arc::clone(difference)));
                    Failure::OtherType(Digest::hash(difference.as_bytes()))
                }
                failure => failure,
            });
            let has_expired = matches!(result, Err(Failure::Timeout));
            self.remove(id, if has_expired { Outcome::Expired } else { Outcome::Cancelled }, cx);
            cx.report(Report::Answered { call: id, result, took });
        }
    }

    /// Cancels a call, and tells the handlers that have it to stop.
    pub(super) fn cancel(&mut self, id: CallId, cx: &mut Cx<'_>) {
        self.remove(id, Outcome::Cancelled, cx);
    }

    /// Removes a call, and ends its remaining attempts with this outcome.
    fn remove(&mut self, id: CallId, outcome: Outcome, cx: &mut Cx<'_>) {
        let Some(call) = self.calls.remove(&id) else { return };
        for timer in [Timer::Deadline(id), Timer::Retry(id), Timer::Hedge(id)] {
            cx.shared.timers.cancel(&timer);
        }
        if let Some(caller) = self.callers.get_mut(&call.caller) {
            caller.waiting.remove(&id);
            caller.backlog.remove(id);
        }
        self.awaited.remove(&id);
        for number in call.attempts {
            let Some(attempt) = self.finish_attempt(number, (call.caller, outcome), cx) else {
                continue;
            };
            let mut was_unsent = false;
            cx.with_channel(Some((attempt.channel, number)), |rpc, number| {
                was_unsent = rpc.cancel(number);
            });
            call.key.into_iter().for_each(|key| self.keys.end(key, !was_unsent, cx.now()));
        }
    }

    /// Removes a finished attempt, and records its outcome and latency for handler selection.
    fn finish_attempt(
        &mut self,
        number: u64,
        (id, outcome): (CallerId, Outcome),
        cx: &mut Cx<'_>,
    ) -> Option<Attempt> {
        let attempt = self.attempts.remove(&number)?;
        if attempt.watched {
            self.probes.unwatch(&attempt.peer);
        }
        if let Some(caller) = self.callers.get_mut(&id) {
            if let Some(handler) = caller.handlers.get_mut(&attempt.peer) {
                handler.end(outcome, attempt.timed.then(|| cx.now().since(attempt.at)), cx.now());
            }
            if let Some(health) = self.health.handler_mut(&caller.function, &attempt.peer) {
                health.rates.record(outcome);
                if !attempt.is_responding {
                    health.end_wait(outcome, attempt.at, cx.now());
                }
            }
            if !caller.backlog.is_empty() {
                self.ready.insert(id);
            }
        }
        if let Some(rpc) = cx.shared.channels.get_mut(&attempt.channel) {
            let now = cx.env.now.mono;
            let idle = Timer::Idle(attempt.channel);
            if cx.shared.ours.get(&attempt.peer) != Some(&attempt.channel) {
                cx.shared.timers.set(idle, Some(now));
            } else if rpc.used.replace(now).is_none() && attempt.peer != cx.env.catalog.local_id() {
                // Use one idle timer per channel, not per call. When it fires it checks whether the
                // channel was used.
                cx.shared.timers.set(idle, Some(now + limits::LINE_IDLE));
            }
        }
        Some(attempt)
    }

    /// FUN-08: records that a handler has started a streaming call, which cancels the call's
    /// timeout.
    pub(super) fn on_stream_started(
        &mut self,
        peer: &PeerId,
        number: u64,
        cx: &mut Cx<'_>,
    ) -> Option<Flow> {
        let id = self.attempts.get(&number).filter(|attempt| attempt.peer == *peer)?.call;
        let call = self.calls.get_mut(&id)?;
        if !call.has_started() {
            call.progress = Progress::Started;
            if let Some(caller) = self.callers.get(&call.caller)
                && let Some(health) = self.health.handler_mut(&caller.function, peer)
            {
                health.streams = true;
            }
            cx.shared.timers.cancel(&Timer::Deadline(id));
            self.update_probes(id, cx);
        }
        Some(Flow::Call(id))
    }

    /// Returns the channel and the call number of a streaming call.
    pub(super) fn channel_of(&self, flow: Flow) -> Option<(ChannelId, u64)> {
        let Flow::Call(id) = flow else { return None };
        let number = *self.calls.get(&id)?.attempts.first()?;
        Some((self.attempts.get(&number)?.channel, number))
    }

    /// Returns the call whose attempt has this number.
    pub(super) fn call_of(&self, number: u64) -> Option<CallId> {
        Some(self.attempts.get(&number)?.call)
    }

    /// FUN-13: records the calls that are in flight or in a backlog, so that the shutdown waits for
    /// them.
    pub(super) fn drain(&mut self) {
        let in_flight = self.calls.iter().filter(|(id, call)| {
            !call.attempts.is_empty()
                || self.callers.get(&call.caller).is_some_and(|it| it.backlog.contains(**id))
        });
        self.awaited = in_flight.map(|(id, _)| *id).collect();
    }

    pub(super) fn is_drained(&self) -> bool {
        self.awaited.is_empty()
    }

    /// Fails all pending calls, because the node is shutting down.
    pub(super) fn shutdown(&mut self, cx: &mut Cx<'_>) {
        for id in self.calls.keys().copied().collect::<Vec<_>>() {
            let may_have_run =
                self.may_have_run(&self.calls[&id]) || !self.calls[&id].attempts.is_empty();
            let failure = if may_have_run { Failure::Lost } else { Failure::Unavailable };
            self.end(id, Err(failure), cx);
        }
        // DISC-35: a peer keeps the connection, and so this node, waiting while a channel is open.
        let ours = cx.shared.channels.iter().filter(|(_, rpc)| rpc.ours);
        for (channel, peer) in ours.map(|(channel, rpc)| (*channel, rpc.peer)).collect::<Vec<_>>() {
            if !LOOPBACK.contains(&channel) {
                cx.close(channel, CloseCode::SUCCESS);
            }
            if let Some(channel) = self.probes.forget_channel(&peer) {
                cx.out.push(Output::Close(channel, CloseCode::SUCCESS));
            }
            self.rtt_probes.close(&peer, cx);
        }
    }
}

/// Returns `true` if this close code means that the handler is temporarily overloaded.
const fn is_overload(code: CloseCode) -> bool {
    matches!(code, CloseCode::FUNCTION_NO_CAPACITY | CloseCode::BUSY)
}

fn millis(time: Duration) -> u32 {
    u32::try_from(time.as_millis()).unwrap_or(u32::MAX)
}
