//! Backpressure: calls wait in order while their handlers are at capacity (FUN-11).

use super::{Client, is_overload};
use crate::{
    functions::{
        context::{Cx, Timer},
        handlers::{Choice, Handler},
    },
    ids::{CallId, CallerId, PeerId},
    limits,
    support::sorted::SortedSet,
    wire::CloseCode,
};

impl Client {
    /// Queues a call behind those that already wait for the same handlers, or dispatches it if none do.
    pub(super) fn enqueue_or_dispatch(&mut self, id: CallId, cx: &mut Cx<'_>) {
        let Some(call) = self.calls.get(&id) else { return };
        let caller = self.callers.get(&call.caller);
        let behind = caller.is_some_and(|caller| caller.backlog.has_queue(self.pin(call)));
        if behind && self.needs_handler(call) {
            self.enqueue(id, cx);
        } else {
            self.dispatch(id, cx);
        }
    }

    pub(super) fn enqueue(&mut self, id: CallId, cx: &mut Cx<'_>) {
        let Some(pin) = self.calls.get(&id).map(|call| self.pin(call)) else { return };
        let Some(call) = self.calls.get_mut(&id) else { return };
        let Some(caller) = self.callers.get_mut(&call.caller) else { return };
        call.full.clear();
        if !call.refusal.is_some_and(is_overload) {
            call.refusal = Some(CloseCode::FUNCTION_NO_CAPACITY);
        }
        caller.backlog.push(pin, id);
        self.ready.insert(call.caller);
        let timer = Timer::Probe(call.caller);
        if cx.shared.timers.at(&timer).is_none() {
            let at = caller.backlog.next_probe(call.caller).map(|delay| cx.now() + delay);
            cx.shared.timers.set(timer, at);
        }
    }

    /// Sends extra calls to handlers that seem full, because other callers may have freed slots
    /// there.
    pub(super) fn probe(&mut self, id: CallerId, cx: &mut Cx<'_>) {
        let Some(caller) = self.callers.get_mut(&id) else { return };
        let Some(delay) = caller.backlog.next_probe(id) else { return };
        caller.handlers.values_mut().for_each(Handler::widen);
        cx.shared.timers.set(Timer::Probe(id), Some(cx.env.now.mono + delay));
        self.ready.insert(id);
    }

    /// Sends queued calls to handlers that have room now. Runs at the end of each step.
    pub(in crate::functions) fn advance(&mut self, cx: &mut Cx<'_>) {
        while let Some(peer) = self.changed.pop_first() {
            self.on_peer_changed(&peer, cx);
        }
        while let Some(caller) = self.ready.pop_first() {
            self.advance_backlog(caller, cx);
        }
    }

    fn advance_backlog(&mut self, of: CallerId, cx: &mut Cx<'_>) {
        let mut blocked = SortedSet::new();
        while let Some((id, pin)) = self.callers.get(&of).and_then(|it| it.backlog.oldest(&blocked))
        {
            let unchanged = |call: &&_| {
                self.pin(call) == pin && !self.key_is_lost(call, cx) && self.needs_handler(call)
            };
            let call = self.calls.get(&id).filter(unchanged);
            let choice = call.map_or(Choice::NoHandler, |call| self.choose(call, true, cx));
            if choice == Choice::Full {
                blocked.insert(pin);
                continue;
            }
            self.callers.get_mut(&of).into_iter().for_each(|caller| caller.backlog.remove(id));
            match choice {
                // It stays unsent until its deadline, so its error can say that it did not run.
                Choice::Handler(peer) if self.is_too_late(id, &peer, cx) => {}
                Choice::Handler(peer) => self.attempt(id, peer, true, cx),
                Choice::Full | Choice::NoHandler => self.dispatch(id, cx),
            }
        }
    }

    /// True if a queued call would time out before its response arrives. Sending it would waste a slot.
    fn is_too_late(&self, id: CallId, peer: &PeerId, cx: &Cx<'_>) -> bool {
        let Some(call) = self.calls.get(&id) else { return true };
        let handler = self.callers.get(&call.caller).and_then(|it| it.handlers.get(peer));
        let expected = handler.and_then(|it| it.latency(cx.now())).unwrap_or_default();
        let round_trips = 2 * cx.rtt(peer).unwrap_or_default() + limits::CALL_AGAIN_MIN;
        call.left(cx.now()) < expected.max(round_trips).min(call.terms.timeout / 4)
    }
}
