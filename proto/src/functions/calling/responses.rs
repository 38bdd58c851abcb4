//! What a caller does with responses, refusals and lost lines.

use alloc::{collections::BTreeSet, vec::Vec};

use bytes::Bytes;

use super::{Calling, is_overload};
use crate::{
    functions::{
        Failure, Form, Returned,
        context::{Cx, Way},
        frames,
        health::Outcome,
        line::Line,
    },
    ids::{CallId, PeerId},
    wire::CloseCode,
};

impl Calling {
    pub(in crate::functions) fn answered(
        &mut self,
        peer: &PeerId,
        answer: frames::Answer,
        value: Bytes,
        cx: &mut Cx<'_>,
    ) {
        let outcome = if answer.failed { Outcome::Error } else { Outcome::Success };
        let Some(id) = self.take(answer.number, peer, outcome, cx) else { return };
        let Some(call) = self.calls.get(&id) else { return };
        call.key.into_iter().for_each(|key| self.keys.end(key, true));
        if let Some(caller) = self.callers.get(&call.caller) {
            cx.shared.refusals.forget(&(Way::Called, caller.function, *peer));
        }
        let returned = if answer.failed { Returned::Err(value) } else { Returned::Ok(value) };
        self.end(id, Ok(returned), cx);
    }

    /// FUN-04: another handler gets a call that was refused.
    pub(in crate::functions) fn refused(
        &mut self,
        peer: &PeerId,
        number: u64,
        code: CloseCode,
        cx: &mut Cx<'_>,
    ) {
        let (outcome, ran) = match code {
            CloseCode::FUNCTION_FAILED => (Outcome::Panic, true),
            CloseCode::FUNCTION_TIMED_OUT => (Outcome::Error, true),
            CloseCode::FUNCTION_STOPPED | CloseCode::FUNCTION_ALREADY_EXECUTED => {
                (Outcome::Neutral, true)
            }
            CloseCode::FUNCTION_DRAINING => (Outcome::Neutral, false),
            _ if is_overload(code) => (Outcome::Full, false),
            _ => (Outcome::Error, false),
        };
        let Some(id) = self.take(number, peer, outcome, cx) else { return };
        if code == CloseCode::FUNCTION_DRAINING {
            self.draining.insert(*peer, cx.link(peer));
        }
        let Some(call) = self.calls.get_mut(&id) else { return };
        if let Some(caller) = self.callers.get(&call.caller) {
            cx.refused((Way::Called, caller.function, *peer), code);
        }
        let key_may_have_run = call.key.is_some_and(|key| {
            self.keys.end(key, ran);
            self.keys.get(&key).is_some_and(|bound| bound.may_have_run)
        });
        let failure = match code {
            // What made it panic would do so elsewhere too.
            CloseCode::FUNCTION_FAILED => Failure::Rejected(code),
            CloseCode::FUNCTION_TIMED_OUT | CloseCode::FUNCTION_ALREADY_EXECUTED => {
                Failure::Aborted(code)
            }
            CloseCode::FUNCTION_STOPPED if call.terms.form != Form::PLAIN => Failure::Lost,
            // An upload fails at an item, after the function has read the ones before it.
            _ if call.began && call.terms.form.fed => Failure::Aborted(code),
            _ if call.began => Failure::Rejected(code),
            _ if outcome == Outcome::Full => {
                call.refusal = Some(code);
                call.full.insert(*peer);
                return self.enqueue_or_dispatch(id, cx);
            }
            // An earlier attempt may have run, and who refuses now does not say.
            _ if key_may_have_run => Failure::Lost,
            _ => {
                call.lost |= ran;
                call.refusal = if ran { call.refusal } else { Some(code) };
                call.tried.insert(*peer);
                return self.dispatch(id, cx);
            }
        };
        self.end(id, Err(failure), cx);
    }

    /// FUN-13: a peer has drained. It has answered every call that it started, so the others can go elsewhere.
    pub(in crate::functions) fn peer_drained(&mut self, peer: &PeerId, cx: &mut Cx<'_>) {
        self.draining.insert(*peer, cx.link(peer));
        for number in self.attempts_at(peer) {
            self.refused(peer, number, CloseCode::FUNCTION_DRAINING, cx);
        }
    }

    /// Goes on with the calls of a line that ended: elsewhere, unless they must not run twice.
    pub(in crate::functions) fn lost(&mut self, line: &Line, cx: &mut Cx<'_>) {
        let unsent: BTreeSet<u64> = Cx::unsent(line).into_iter().collect();
        for number in self.attempts_at(&line.peer) {
            let Some(id) = self.take(number, &line.peer, Outcome::Neutral, cx) else { continue };
            let Some(call) = self.calls.get_mut(&id) else { continue };
            let sent = !unsent.contains(&number);
            call.key.into_iter().for_each(|key| self.keys.end(key, sent));
            if !sent {
                // The call did not start, so try another handler.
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

    fn attempts_at(&self, peer: &PeerId) -> Vec<u64> {
        let there = self.attempts.iter().filter(|(_, attempt)| attempt.peer == *peer);
        there.map(|(number, _)| *number).collect()
    }

    /// The attempt with this number at this peer, taken off its call.
    fn take(
        &mut self,
        number: u64,
        peer: &PeerId,
        outcome: Outcome,
        cx: &mut Cx<'_>,
    ) -> Option<CallId> {
        let id = self.attempts.get(&number).filter(|attempt| attempt.peer == *peer)?.call;
        let call = self.calls.get_mut(&id)?;
        call.attempts.remove(&number);
        let caller = call.caller;
        self.over(number, (caller, outcome), cx)?;
        Some(id)
    }
}
