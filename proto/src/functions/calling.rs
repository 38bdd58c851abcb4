//! The caller's side: who gets a call, and who gets it next if that fails.

use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use core::time::Duration;

use bytes::Bytes;

use super::{
    Action, Demands, Failure, Flow, Form, Ranking, Report, Returned, Target, Terms,
    context::{Cx, Timer, Way},
    frames,
    handlers::{Caller, Handler},
    keys::{self, Bound, Key, Keys},
    line::Line,
};
use crate::{
    by_peer::ByPeer,
    discovery::PeerEntry,
    ids::{CallId, CallerId, ChannelId, FunctionId, PeerId},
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
    /// The attempts under way, by their numbers.
    attempts: BTreeSet<u64>,
    /// The last refusal.
    refusal: Option<CloseCode>,
    /// True if a handler was lost that had the call.
    lost: bool,
    /// The key of a call that must run once at most.
    key: Option<Key>,
    rounds: u32,
    /// True if a handler has begun with a call with streams.
    began: bool,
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
            last: 0,
        }
    }

    // --- callers ---------------------------------------------------------------------------

    pub(super) fn open(
        &mut self,
        id: CallerId,
        function: FunctionId,
        (demands, ranking): (Demands, Ranking),
        cx: &mut Cx<'_>,
    ) {
        let (handlers, waiting) = (BTreeMap::new(), BTreeSet::new());
        self.callers.insert(id, Caller { function, demands, ranking, handlers, waiting });
        self.by_function.insert((function, id));
        for peer in cx.env.catalog.peers().filter(|entry| entry.serves(&function)) {
            self.look(id, &peer.id(), Some(peer), cx);
        }
    }

    pub(super) fn close(&mut self, id: CallerId, cx: &mut Cx<'_>) {
        let calls = self.calls.iter().filter(|(_, call)| call.caller == id);
        for call in calls.map(|(call, _)| *call).collect::<Vec<_>>() {
            self.give_up(call, cx);
        }
        let Some(caller) = self.callers.remove(&id) else { return };
        self.by_function.remove(&(caller.function, id));
        for peer in caller.handlers.keys() {
            if self.known.remove(peer, &id) {
                cx.out.push(Action::Unwant(*peer));
                // A guest visits node after node, and every line that stayed would keep its link.
                let visits = cx.env.catalog.local().is_some_and(|ours| ours.is_guest());
                if let Some(line) = cx.shared.ours.get(peer).copied().filter(|_| visits) {
                    cx.close(line, CloseCode::SUCCESS);
                }
            }
        }
    }

    /// Looks at a peer anew: its entry, its tickets or its link changed.
    pub(super) fn consider(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        let entry = cx.env.catalog.get(peer);
        let mut concerned: BTreeSet<CallerId> = self.known.of(peer).collect();
        let served = |entry: &'_ &PeerEntry| {
            entry.functions().iter().chain(entry.hidden_functions()).copied().collect::<Vec<_>>()
        };
        for function in entry.iter().flat_map(served) {
            let all = (function, CallerId(0))..=(function, CallerId(u64::MAX));
            concerned.extend(self.by_function.range(all).map(|(_, id)| *id));
        }
        for id in concerned {
            self.look(id, peer, entry, cx);
        }
    }

    /// The handlers that callers of a function know, if there are callers.
    pub(super) fn handlers_of(&self, function: &FunctionId) -> Option<BTreeSet<PeerId>> {
        let mut callers = self.callers_of(*function).peekable();
        callers.peek()?;
        Some(callers.flat_map(|caller| caller.handlers.keys().copied()).collect())
    }

    /// The callers of a function.
    pub(super) fn callers_of(&self, function: FunctionId) -> impl Iterator<Item = &Caller> {
        let all = (function, CallerId(0))..=(function, CallerId(u64::MAX));
        self.by_function.range(all).filter_map(|(_, id)| self.callers.get(id))
    }

    /// Whether a peer is a handler for a caller.
    fn look(&mut self, id: CallerId, peer: &PeerId, entry: Option<&PeerEntry>, cx: &mut Cx<'_>) {
        let Some(caller) = self.callers.get_mut(&id) else { return };
        let entry = entry.filter(|entry| entry.serves(&caller.function));
        let entry = entry.filter(|entry| cx.judge(&caller.demands, entry).is_ok());
        let known = caller.handlers.contains_key(peer);
        let room = caller.handlers.len() < limits::HANDLERS;
        let changed = match (entry, caller.handlers.get_mut(peer)) {
            (Some(entry), Some(handler)) if handler.entry == *entry => false,
            (Some(entry), Some(handler)) => {
                handler.entry = entry.clone();
                handler.rank = caller.ranking.of(&cx.info(entry));
                true
            }
            (Some(entry), None) if room => {
                let rank = caller.ranking.of(&cx.info(entry));
                caller.handlers.insert(*peer, Handler::new(entry.clone(), rank));
                true
            }
            (Some(_), None) => false,
            (None, _) => caller.handlers.remove(peer).is_some(),
        };
        let knows = caller.handlers.contains_key(peer);
        if changed {
            let peers = caller.entries();
            cx.report(Report::Handlers { caller: id, peers });
        }
        if knows && !known && self.known.add(*peer, id) {
            cx.out.push(Action::Want(*peer));
        } else if known && !knows && self.known.remove(peer, &id) {
            cx.out.push(Action::Unwant(*peer));
        }
        if knows || changed {
            self.wake(id, cx);
        }
    }

    /// Tries the calls again that found nobody to go to.
    fn wake(&mut self, id: CallerId, cx: &mut Cx<'_>) {
        let Some(caller) = self.callers.get_mut(&id) else { return };
        for call in core::mem::take(&mut caller.waiting) {
            self.dispatch(call, cx);
        }
    }

    /// Notes that there is a link with a peer now.
    pub(super) fn connected(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        // Its entry is looked at anew: it may be that of its next life, which remembers no keys (FUN-06).
        self.consider(peer, cx);
    }

    // --- calls -----------------------------------------------------------------------------

    pub(super) fn call(
        &mut self,
        id: CallId,
        caller: CallerId,
        (argument, terms): (Bytes, Terms),
        cx: &mut Cx<'_>,
    ) {
        if self.calls.len() >= limits::CALLS {
            let (result, took) = (Err(Failure::Busy), Duration::ZERO);
            return cx.report(Report::Answered { call: id, result, took });
        }
        let (key, function) = (terms.key, self.callers.get(&caller).map(|it| it.function));
        let call = Call {
            caller,
            argument,
            terms,
            begun: cx.now(),
            tried: BTreeSet::new(),
            attempts: BTreeSet::new(),
            refusal: None,
            lost: false,
            key: key.zip(function).map(|(key, function)| (function, key)),
            rounds: 0,
            began: false,
        };
        self.calls.insert(id, call);
        cx.shared.timers.set(Timer::Deadline(id), Some(cx.env.now.mono + terms.timeout));
        self.dispatch(id, cx);
    }

    /// FUN-04: gives a call to the best handler that was not asked yet.
    fn dispatch(&mut self, id: CallId, cx: &mut Cx<'_>) {
        let Some(call) = self.calls.get(&id) else { return };
        let Some(caller) = self.callers.get(&call.caller) else { return };
        let bound = call.key.and_then(|key| self.keys.get(&key));
        if let Some(Bound { peer, life, .. }) = bound {
            let handler = caller.handlers.get(&peer);
            if handler.is_none_or(|it| keys::life(&it.entry) != life) {
                // FUN-06: the only one that could answer without running it again is not there any more.
                return self.end(id, Err(Failure::Lost), cx);
            }
        }
        let plain = call.terms.form == Form::PLAIN;
        let may = |peer: &PeerId| {
            let meant = match call.terms.target {
                Target::Best => bound.is_none_or(|bound| bound.peer == *peer),
                Target::Peer(only) => only == *peer,
            };
            let asked = || call.attempts.iter().any(|number| self.attempts[number].peer == *peer);
            let able = meant && !call.tried.contains(peer) && !asked();
            if able { cx.env.paths.rtt(peer) } else { None }
        };
        match caller.best(cx.env.now.mono, may) {
            Some(peer) if plain || caller.knows_streams(&peer) => self.attempt(id, peer, cx),
            // FUN-08: its program is too old to understand the question.
            Some(peer) => self.pass_over(id, peer, CloseCode::FUNCTION_OTHER_FORM, cx),
            None if !call.attempts.is_empty() => {}
            None => self.wait(id, cx),
        }
    }

    /// Goes on with the other handlers.
    fn pass_over(&mut self, id: CallId, peer: PeerId, code: CloseCode, cx: &mut Cx<'_>) {
        let Some(call) = self.calls.get_mut(&id) else { return };
        call.refusal = Some(code);
        call.tried.insert(peer);
        self.dispatch(id, cx);
    }

    fn attempt(&mut self, id: CallId, peer: PeerId, cx: &mut Cx<'_>) {
        let Some(channel) = cx.line_to(peer) else { return };
        let Some(call) = self.calls.get_mut(&id) else { return };
        let Some(caller) = self.callers.get_mut(&call.caller) else { return };
        self.last += 1;
        let (number, now) = (self.last, cx.now());
        let left = call.terms.timeout.saturating_sub(now.since(call.begun));
        let front = frames::Call {
            number,
            function: caller.function,
            left: u32::try_from(left.as_millis()).unwrap_or(u32::MAX),
            key: call.terms.key,
            size: call.argument.len() as u32,
            span: call.terms.span.filter(|_| wants_spans(cx.env.catalog.get(&peer))),
        };
        if let Some(line) = cx.shared.lines.get_mut(&channel) {
            let (form, argument) = (call.terms.form, call.argument.clone());
            if form == Form::PLAIN {
                line.call(front, argument);
            } else {
                let window = if form.streamed { limits::FLOW_WINDOW } else { 0 };
                line.stream(frames::Streamed { call: front, form, window }, argument);
            }
        }
        if let Some(handler) = caller.handlers.get_mut(&peer) {
            handler.begin(now);
            if let Some(key) = call.key {
                self.keys.begin(key, peer, keys::life(&handler.entry));
            }
        }
        call.attempts.insert(number);
        let timed = call.terms.form == Form::PLAIN;
        self.attempts.insert(number, Attempt { call: id, peer, at: now, timed });
        // With a key two handlers would run it twice, and two streams have no first one.
        let alone = call.attempts.len() == 1 && call.terms.form == Form::PLAIN;
        if let (Some(after), None, true) = (call.terms.hedge, call.terms.key, alone) {
            cx.shared.timers.set(Timer::Hedge(id), Some(now + after));
        }
        cx.flush(channel);
    }

    /// Has a call wait for a handler. Those that refused are asked again after a while.
    fn wait(&mut self, id: CallId, cx: &mut Cx<'_>) {
        let Some(call) = self.calls.get(&id) else { return };
        let again = !call.tried.is_empty();
        if let Some(code) = call.refusal {
            let passes = matches!(code, CloseCode::FUNCTION_NO_CAPACITY | CloseCode::BUSY);
            if !passes && cx.now().since(call.begun) >= limits::CALL_GRACE {
                let failure = if call.lost { Failure::Lost } else { Failure::Rejected(code) };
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
                if let Some(call) = self.calls.get_mut(&id) {
                    call.tried.clear();
                    call.rounds += 1;
                    self.dispatch(id, cx);
                }
            }
            Timer::Hedge(id) => self.dispatch(id, cx),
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
        let bound = call.key.and_then(|key| self.keys.get(&key));
        call.lost || bound.is_some_and(|bound| bound.may_have_run)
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
        }
        for number in call.attempts {
            let Some(attempt) = self.over(number, (call.caller, false), cx) else { continue };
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
        (caller, heard): (CallerId, bool),
        cx: &mut Cx<'_>,
    ) -> Option<Attempt> {
        let attempt = self.attempts.remove(&number)?;
        let handler =
            self.callers.get_mut(&caller).and_then(|it| it.handlers.get_mut(&attempt.peer));
        if let Some(handler) = handler {
            handler.end(heard, cx.now());
            if attempt.timed {
                handler.measured(cx.now().since(attempt.at), cx.now());
            }
        }
        if let Some(channel) = cx.shared.ours.get(&attempt.peer)
            && let Some(line) = cx.shared.lines.get_mut(channel)
            && line.used.replace(cx.env.now.mono).is_none()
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
        if !core::mem::replace(&mut self.calls.get_mut(&id)?.began, true) {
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

    /// The attempt with this number at this peer, taken off its call.
    fn take(&mut self, number: u64, peer: &PeerId, cx: &mut Cx<'_>) -> Option<CallId> {
        let id = self.attempts.get(&number).filter(|attempt| attempt.peer == *peer)?.call;
        let call = self.calls.get_mut(&id)?;
        call.attempts.remove(&number);
        let caller = call.caller;
        self.over(number, (caller, true), cx)?;
        Some(id)
    }

    // --- answers ---------------------------------------------------------------------------

    pub(super) fn answered(
        &mut self,
        peer: &PeerId,
        answer: frames::Answer,
        value: Bytes,
        cx: &mut Cx<'_>,
    ) {
        let Some(id) = self.take(answer.number, peer, cx) else { return };
        let Some(call) = self.calls.get(&id) else { return };
        call.key.into_iter().for_each(|key| self.keys.end(key, true));
        if let Some(caller) = self.callers.get(&call.caller) {
            cx.shared.refusals.forget(&(Way::Called, caller.function, *peer));
        }
        let returned = if answer.failed { Returned::Err(value) } else { Returned::Ok(value) };
        self.end(id, Ok(returned), cx);
    }

    /// FUN-04: another handler gets a call that was refused.
    pub(super) fn refused(&mut self, peer: &PeerId, number: u64, code: CloseCode, cx: &mut Cx<'_>) {
        let Some(id) = self.take(number, peer, cx) else { return };
        let Some(call) = self.calls.get_mut(&id) else { return };
        if let Some(caller) = self.callers.get(&call.caller) {
            cx.refused((Way::Called, caller.function, *peer), code);
        }
        let ran = matches!(code, CloseCode::FUNCTION_STOPPED | CloseCode::FUNCTION_FAILED);
        let may_have_run = call.key.is_some_and(|key| {
            self.keys.end(key, ran);
            self.keys.get(&key).is_some_and(|bound| bound.may_have_run)
        });
        match code {
            // What made it panic would do so elsewhere too, and of a stream something may be gone.
            _ if code == CloseCode::FUNCTION_FAILED
                || call.began && code != CloseCode::FUNCTION_STOPPED =>
            {
                return self.end(id, Err(Failure::Rejected(code)), cx);
            }
            // An earlier attempt may have run, and who refuses now does not say.
            CloseCode::FUNCTION_STOPPED if call.terms.form != Form::PLAIN => {
                return self.end(id, Err(Failure::Lost), cx);
            }
            _ if may_have_run => {
                return self.end(id, Err(Failure::Lost), cx);
            }
            CloseCode::FUNCTION_STOPPED => call.lost = true,
            _ => call.refusal = Some(code),
        }
        call.tried.insert(*peer);
        self.dispatch(id, cx);
    }

    /// Goes on with the calls of a line that ended: elsewhere, unless they must not run twice.
    pub(super) fn lost(&mut self, line: &Line, cx: &mut Cx<'_>) {
        let unsent: BTreeSet<u64> = Cx::unsent(line).into_iter().collect();
        let there = self.attempts.iter().filter(|(_, attempt)| attempt.peer == line.peer);
        for number in there.map(|(number, _)| *number).collect::<Vec<_>>() {
            let Some(id) = self.take(number, &line.peer, cx) else { continue };
            let Some(call) = self.calls.get_mut(&id) else { continue };
            let sent = !unsent.contains(&number);
            call.key.into_iter().for_each(|key| self.keys.end(key, sent));
            if !sent {
                // Nobody had it: it goes elsewhere.
            } else if call.terms.form != Form::PLAIN {
                // Items may have come or gone, and nobody else can go on behind them.
                self.end(id, Err(Failure::Lost), cx);
                continue;
            } else {
                call.lost = true;
                if call.key.is_none() {
                    call.tried.insert(line.peer);
                }
            }
            self.dispatch(id, cx);
        }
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
