//! The caller's side: who gets a call, and who gets it next if that fails.

mod callers;
mod queueing;
mod responses;

use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use core::time::Duration;

use bytes::Bytes;

use super::{
    Failure, Flow, Form, Report, Returned, Target, Terms,
    backlog::Pin,
    context::{Cx, Timer},
    frames,
    handlers::{Caller, Choice},
    health::Outcome,
    key::Key,
    keys::{self, Bound, Keys},
};
use crate::{
    by_peer::ByPeer,
    discovery::Abilities,
    ids::{CallId, CallerId, ChannelId, FunctionId, LinkId, PeerId},
    limits,
    time::Instant,
    trace::wants_spans,
    wire::CloseCode,
};

/// The callers and calls of this node.
#[derive(Debug)]
pub(super) struct Calling {
    callers: BTreeMap<CallerId, Caller>,
    by_function: BTreeSet<(FunctionId, CallerId)>,
    /// The callers for which each peer is a handler; links with these peers are wanted.
    known: ByPeer<CallerId>,
    calls: BTreeMap<CallId, Call>,
    attempts: BTreeMap<u64, Attempt>,
    keys: Keys,
    /// The functions that this node serves itself.
    own: BTreeSet<FunctionId>,
    /// Peers that are shutting down, with the link on which they said so: their next process has another link.
    draining: BTreeMap<PeerId, Option<LinkId>>,
    /// Callers whose backlog may be able to advance.
    ready: BTreeSet<CallerId>,
    /// Calls that this node's own shutdown waits for.
    awaited: BTreeSet<CallId>,
    last: u64,
}

/// A call that waits for its answer.
#[derive(Debug)]
struct Call {
    caller: CallerId,
    argument: Bytes,
    terms: Terms,
    begun: Instant,
    /// Handlers that refused or were lost in this round.
    tried: BTreeSet<PeerId>,
    /// Handlers that had no capacity for it since it was last queued.
    full: BTreeSet<PeerId>,
    /// The attempts under way, by their numbers.
    attempts: BTreeSet<u64>,
    /// The last refusal.
    refusal: Option<CloseCode>,
    /// True if a handler was lost that had the call.
    lost: bool,
    /// The idempotency key, scoped to the function.
    key: Option<Key>,
    /// The unscoped head of that key, as handlers get it.
    head: [u8; 16],
    rounds: u32,
    /// True if a handler has begun with a call with streams.
    began: bool,
}

impl Call {
    fn left(&self, now: Instant) -> Duration {
        self.terms.timeout.saturating_sub(now.since(self.begun))
    }

    /// The key and the options for a handler. One that is not `able` to read options gets 16 bytes of the key.
    fn options(&self, bound: Option<Bound>, able: bool) -> (Option<[u8; 16]>, frames::Options) {
        let Some(key) = self.key.map(|key| Key { head: self.head, ..key }) else {
            return Default::default();
        };
        if able {
            let timeout = millis(self.terms.timeout);
            return (Some(key.head), frames::Options { tail: key.tail, timeout, queue: false });
        }
        let shares_head = bound.is_some_and(|bound| bound.shares_head);
        (Some(if shares_head { key.folded() } else { key.head }), frames::Options::default())
    }
}

/// A call at one handler.
#[derive(Clone, Copy, Debug)]
struct Attempt {
    call: CallId,
    peer: PeerId,
    at: Instant,
    /// False for calls with streams, whose time says nothing of the handler.
    timed: bool,
}

impl Calling {
    pub(super) const fn new() -> Self {
        Self {
            callers: BTreeMap::new(),
            by_function: BTreeSet::new(),
            known: ByPeer::new(),
            calls: BTreeMap::new(),
            attempts: BTreeMap::new(),
            keys: Keys::new(),
            own: BTreeSet::new(),
            draining: BTreeMap::new(),
            ready: BTreeSet::new(),
            awaited: BTreeSet::new(),
            last: 0,
        }
    }

    pub(super) fn call(
        &mut self,
        id: CallId,
        caller: CallerId,
        (argument, terms, key): (Bytes, Terms, Option<Key>),
        cx: &mut Cx<'_>,
    ) {
        let scoped = |key: Key| Some(key.scoped(self.callers.get(&caller)?.function.as_bytes()));
        let call = Call {
            caller,
            argument,
            terms,
            begun: cx.now(),
            tried: BTreeSet::new(),
            full: BTreeSet::new(),
            attempts: BTreeSet::new(),
            refusal: None,
            lost: false,
            key: key.and_then(scoped),
            head: key.map_or([0; 16], |key| key.head),
            rounds: 0,
            began: false,
        };
        if self.calls.len() >= limits::CALLS {
            let failure =
                if self.had_it(&call) { Failure::Aborted(CloseCode::BUSY) } else { Failure::Busy };
            let (result, took) = (Err(failure), Duration::ZERO);
            return cx.report(Report::Answered { call: id, result, took });
        }
        // A retry of a keyed call needs no slot, so it does not queue.
        let is_retry = self.bound(&call).is_some();
        self.calls.insert(id, call);
        cx.shared.timers.set(Timer::Deadline(id), Some(cx.env.now.mono + terms.timeout));
        if is_retry { self.dispatch(id, cx) } else { self.enqueue_or_dispatch(id, cx) }
    }

    /// FUN-04: gives a call to the best handler that was not asked yet.
    fn dispatch(&mut self, id: CallId, cx: &mut Cx<'_>) {
        let Some(call) = self.calls.get(&id) else { return };
        if self.key_is_lost(call) {
            return self.end(id, Err(Failure::Lost), cx);
        }
        match self.choose(call, false, cx) {
            Choice::Handler(peer) => self.attempt(id, peer, false, cx),
            _ if !call.attempts.is_empty() => {}
            Choice::Full => self.enqueue(id, cx),
            Choice::Nobody => self.wait(id, cx),
        }
    }

    fn bound(&self, call: &Call) -> Option<Bound> {
        self.keys.get(call.key.as_ref()?)
    }

    /// FUN-06: true if the only process that could answer without running the call again is gone.
    fn key_is_lost(&self, call: &Call) -> bool {
        self.bound(call).is_some_and(|Bound { peer, life, .. }| {
            let handler = self.callers.get(&call.caller).and_then(|it| it.handlers.get(&peer));
            handler.is_none_or(|it| keys::life(&it.entry) != life)
        })
    }

    fn pin(&self, call: &Call) -> Pin {
        match call.terms.target {
            Target::Best => self.bound(call).map(|bound| bound.peer),
            Target::Peer(only) => Some(only),
        }
    }

    /// Picks a handler. A `queued` call respects the handlers' windows; any other finds out by asking.
    fn choose(&self, call: &Call, queued: bool, cx: &Cx<'_>) -> Choice {
        let Some(caller) = self.callers.get(&call.caller) else { return Choice::Nobody };
        let pin = self.pin(call);
        let may = |peer: &PeerId| {
            let meant = pin.map_or_else(|| !self.draining.contains_key(peer), |pin| pin == *peer);
            if meant && !call.tried.contains(peer) { cx.rtt(peer) } else { None }
        };
        caller.best(cx.now(), may, |peer, handler| {
            let asked = call.attempts.iter().any(|number| self.attempts[number].peer == *peer);
            !asked && !call.full.contains(peer) && (!queued || handler.has_room())
        })
    }

    fn attempt(&mut self, id: CallId, peer: PeerId, queued: bool, cx: &mut Cx<'_>) {
        let Some(call) = self.calls.get_mut(&id) else { return };
        let (form, now) = (call.terms.form, cx.now());
        if form != Form::PLAIN && !cx.is_able(&peer, Abilities::CALL_STREAMS) {
            // FUN-08: its program is too old to understand the question.
            call.refusal = Some(CloseCode::FUNCTION_OTHER_FORM);
            call.tried.insert(peer);
            return self.dispatch(id, cx);
        }
        let Some(channel) = cx.line_to(peer) else { return };
        let Some(caller) = self.callers.get_mut(&call.caller) else { return };
        let function = caller.function;
        let Some(handler) = caller.begin(&peer, now) else { return };
        let bound = call.key.map(|key| self.keys.begin(key, peer, keys::life(&handler.entry)));
        let able = handler.entry.abilities().has(Abilities::CALL_OPTIONS);
        let (key, options) = call.options(bound, able);
        self.last += 1;
        let number = self.last;
        let front = frames::Call {
            number,
            function,
            left: millis(call.left(now)),
            key,
            size: call.argument.len() as u32,
            span: call.terms.span.filter(|_| wants_spans(Some(&handler.entry))),
            options: frames::Options { queue: queued && able, ..options },
        };
        if let Some(line) = cx.shared.lines.get_mut(&channel) {
            if form == Form::PLAIN {
                line.call(front, call.argument.clone());
            } else {
                let window = if form.streamed { limits::FLOW_WINDOW } else { 0 };
                line.stream(frames::Streamed { call: front, form, window }, call.argument.clone());
            }
        }
        call.attempts.insert(number);
        let timed = form == Form::PLAIN;
        self.attempts.insert(number, Attempt { call: id, peer, at: now, timed });
        // With a key two handlers would run it twice, and two streams have no first one.
        let alone = call.attempts.len() == 1 && form == Form::PLAIN;
        if let (Some(after), None, true) = (call.terms.hedge, call.key, alone) {
            cx.shared.timers.set(Timer::Hedge(id), Some(now + after));
        }
        cx.flush(channel);
    }

    /// Has a call wait for a handler. Those that refused are asked again after a while.
    fn wait(&mut self, id: CallId, cx: &mut Cx<'_>) {
        let Some(call) = self.calls.get(&id) else { return };
        let again = !call.tried.is_empty();
        if let Some(code) = call.refusal {
            // During a rolling restart another handler is about to appear.
            let passes = is_overload(code)
                || code == CloseCode::FUNCTION_DRAINING && call.terms.target == Target::Best;
            if !passes && cx.now().since(call.begun) >= limits::CALL_GRACE {
                let failure =
                    if self.had_it(call) { Failure::Lost } else { Failure::Rejected(code) };
                return self.end(id, Err(failure), cx);
            }
        } else if call.lost && call.key.is_none() && matches!(call.terms.target, Target::Peer(_)) {
            return self.end(id, Err(Failure::Lost), cx);
        }
        if again {
            let wait = limits::CALL_AGAIN_MIN.saturating_mul(1 << call.rounds.min(7));
            let at = cx.now() + wait.min(limits::CALL_AGAIN_MAX);
            cx.shared.timers.set(Timer::Again(id), Some(at));
        }
        if let Some(caller) = self.callers.get_mut(&call.caller) {
            caller.waiting.insert(id);
        }
    }

    /// Serves the timers of a call.
    pub(super) fn on_timer(&mut self, timer: Timer, cx: &mut Cx<'_>) {
        match timer {
            Timer::Deadline(id) => self.overdue(id, cx),
            Timer::Again(id) => {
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
            Timer::Queued(..) | Timer::Keyed(_) => {}
            Timer::Tickets(peer) => self.consider(&peer, cx),
            Timer::Idle(channel) => {
                let Some(line) = cx.shared.lines.get(&channel) else { return };
                let busy = self.attempts.values().any(|attempt| attempt.peer == line.peer);
                let last = line.used.filter(|_| !busy).unwrap_or(cx.env.now.mono);
                let over = last + limits::LINE_IDLE;
                if over > cx.env.now.mono {
                    cx.shared.timers.set(timer, Some(over));
                } else {
                    cx.close(channel, CloseCode::SUCCESS);
                }
            }
        }
    }

    fn overdue(&mut self, id: CallId, cx: &mut Cx<'_>) {
        let Some(call) = self.calls.get(&id) else { return };
        let failure = match (call.attempts.is_empty(), self.had_it(call), call.refusal) {
            (false, ..) => Failure::Timeout,
            (true, true, _) => Failure::Lost,
            (true, false, Some(code)) => Failure::Rejected(code),
            (true, false, None) => Failure::Unavailable,
        };
        self.end(id, Err(failure), cx);
    }

    /// True if a handler had the call, or another one with its key, and is not known to have left it.
    fn had_it(&self, call: &Call) -> bool {
        call.lost || self.bound(call).is_some()
    }

    fn end(&mut self, id: CallId, result: Result<Returned, Failure>, cx: &mut Cx<'_>) {
        if let Some(call) = self.calls.get(&id) {
            let took = cx.now().since(call.begun);
            self.give_up(id, cx);
            cx.report(Report::Answered { call: id, result, took });
        }
    }

    /// Forgets a call; handlers that have it are told to stop.
    pub(super) fn give_up(&mut self, id: CallId, cx: &mut Cx<'_>) {
        let Some(call) = self.calls.remove(&id) else { return };
        for timer in [Timer::Deadline(id), Timer::Again(id), Timer::Hedge(id)] {
            cx.shared.timers.cancel(&timer);
        }
        if let Some(caller) = self.callers.get_mut(&call.caller) {
            caller.waiting.remove(&id);
            caller.backlog.remove(id);
        }
        self.awaited.remove(&id);
        for number in call.attempts {
            let Some(attempt) = self.over(number, (call.caller, Outcome::Cancelled), cx) else {
                continue;
            };
            let channel = cx.shared.ours.get(&attempt.peer).copied();
            let mut unheard = false;
            cx.with_line(channel.map(|channel| (channel, number)), |line, number| {
                unheard = line.cancel(number);
            });
            call.key.into_iter().for_each(|key| self.keys.end(key, !unheard));
        }
    }

    /// Notes that an attempt is over, however it ended: its time counts for the choice of handlers.
    fn over(
        &mut self,
        number: u64,
        (id, outcome): (CallerId, Outcome),
        cx: &mut Cx<'_>,
    ) -> Option<Attempt> {
        let attempt = self.attempts.remove(&number)?;
        if let Some(caller) = self.callers.get_mut(&id) {
            if let Some(handler) = caller.handlers.get_mut(&attempt.peer) {
                handler.end(outcome, attempt.timed.then(|| cx.now().since(attempt.at)), cx.now());
            }
            if !caller.backlog.is_empty() {
                self.ready.insert(id);
            }
        }
        if let Some(channel) = cx.shared.ours.get(&attempt.peer)
            && let Some(line) = cx.shared.lines.get_mut(channel)
            && line.used.replace(cx.env.now.mono).is_none()
            && attempt.peer != cx.env.catalog.local_id()
        {
            // One timer per line, not one per call: it looks for itself whether the line was used since.
            let idle = cx.env.now.mono + limits::LINE_IDLE;
            cx.shared.timers.set(Timer::Idle(*channel), Some(idle));
        }
        Some(attempt)
    }

    /// FUN-08: a handler gave a sign that it has begun with a call with streams, which may take any time then.
    pub(super) fn began(&mut self, peer: &PeerId, number: u64, cx: &mut Cx<'_>) -> Option<Flow> {
        let id = self.attempts.get(&number).filter(|attempt| attempt.peer == *peer)?.call;
        let call = self.calls.get_mut(&id)?;
        if !core::mem::replace(&mut call.began, true) {
            let handler =
                self.callers.get_mut(&call.caller).and_then(|it| it.handlers.get_mut(peer));
            handler.into_iter().for_each(|handler| handler.streams = true);
            cx.shared.timers.cancel(&Timer::Deadline(id));
        }
        Some(Flow::Call(id))
    }

    /// The line and the number of a call with streams.
    pub(super) fn end_of(&self, flow: Flow, cx: &Cx<'_>) -> Option<(ChannelId, u64)> {
        let Flow::Call(id) = flow else { return None };
        let number = *self.calls.get(&id)?.attempts.first()?;
        let channel = cx.shared.ours.get(&self.attempts.get(&number)?.peer)?;
        Some((*channel, number))
    }

    /// FUN-13: the shutdown waits for the calls that are at a handler or in a backlog now.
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

    /// Ends all calls, because the node ends.
    pub(super) fn shut(&mut self, cx: &mut Cx<'_>) {
        for id in self.calls.keys().copied().collect::<Vec<_>>() {
            let had_it = self.had_it(&self.calls[&id]) || !self.calls[&id].attempts.is_empty();
            let failure = if had_it { Failure::Lost } else { Failure::Unavailable };
            self.end(id, Err(failure), cx);
        }
    }
}

/// True for a refusal that ends once the handler has finished other calls.
const fn is_overload(code: CloseCode) -> bool {
    matches!(code, CloseCode::FUNCTION_NO_CAPACITY | CloseCode::BUSY)
}

fn millis(time: Duration) -> u32 {
    u32::try_from(time.as_millis()).unwrap_or(u32::MAX)
}
