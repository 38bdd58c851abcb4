//! The caller's handling of responses, refusals and closed channels.

use alloc::vec::Vec;

use bytes::Bytes;

use super::{Client, is_overload};
use crate::{
    functions::{
        Failure, Returned,
        context::{Cx, Direction},
        frames,
        health::Outcome,
        rpc_channel::RpcChannel,
    },
    ids::{CallId, ChannelId, PeerId},
    schema::layouts::UNKNOWN_DIFFERENCE,
    support::{
        paths::DownReason,
        refusals::{By, Refusal},
        sorted::SortedSet,
    },
    wire::CloseCode,
};

impl Client {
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
        call.key.into_iter().for_each(|key| self.keys.end(key, true, cx.now()));
        if let Some(caller) = self.callers.get(&call.caller) {
            cx.shared.refusals.forget(&(Direction::Called, caller.function, *peer));
        }
        let returned = if answer.failed { Returned::Err(value) } else { Returned::Ok(value) };
        self.end(id, Ok(returned), cx);
    }

    /// FUN-04: handles a refusal by retrying the call on another handler, queueing it or failing
    /// it.
    pub(in crate::functions) fn refused(
        &mut self,
        peer: &PeerId,
        number: u64,
        code: CloseCode,
        cx: &mut Cx<'_>,
    ) {
        let (outcome, ran) = match code {
            CloseCode::FUNCTION_FAILED => (Outcome::Panic, true),
            CloseCode::FUNCTION_TIMED_OUT => (Outcome::TimedOut, true),
            CloseCode::FUNCTION_STOPPED | CloseCode::FUNCTION_ALREADY_EXECUTED => {
                (Outcome::Neutral, true)
            }
            CloseCode::FUNCTION_DRAINING => (Outcome::Neutral, false),
            _ if is_overload(code) => (Outcome::Full, false),
            _ => (Outcome::Refused, false),
        };
        self.note_refusal(peer, number, code, cx);
        let Some(id) = self.take(number, peer, outcome, cx) else { return };
        if code == CloseCode::FUNCTION_DRAINING {
            self.on_draining(peer, cx);
        }
        let Some(call) = self.calls.get_mut(&id) else { return };
        let key_may_have_run = call.key.is_some_and(|key| {
            self.keys.end(key, ran, cx.now());
            self.keys.get(&key).is_some_and(|bound| bound.may_have_run)
        });
        if code.denies_access() && (call.lost || key_may_have_run) {
            call.denial = Some(Refusal { by: By::Them, code });
        } else if ran {
            call.denial = None;
        }
        let failure = match code {
            // A request that caused a panic would cause one on other handlers too.
            CloseCode::FUNCTION_FAILED => Failure::Rejected(code),
            CloseCode::FUNCTION_TIMED_OUT | CloseCode::FUNCTION_ALREADY_EXECUTED => {
                Failure::Aborted(code)
            }
            CloseCode::FUNCTION_STOPPED if !call.may_resend() => Failure::Lost,
            // An upload fails at an item, after the function has read the ones before it.
            _ if call.has_started() && call.terms.form.fed => Failure::Aborted(code),
            _ if call.has_started() => Failure::Rejected(code),
            _ if outcome == Outcome::Full => {
                call.refusal = Some(code);
                call.full.insert(*peer);
                return self.enqueue_or_dispatch(id, cx);
            }
            // An earlier attempt may have run, and this refusal does not rule that out.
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

    /// Records and logs the refusal of an attempt, with the difference if the types are the reason.
    fn note_refusal(&mut self, peer: &PeerId, number: u64, code: CloseCode, cx: &mut Cx<'_>) {
        let Some(attempt) = self.attempts.get(&number).filter(|it| it.peer == *peer) else {
            return;
        };
        let Some(call) = self.calls.get_mut(&attempt.call) else { return };
        let Some(caller) = self.callers.get(&call.caller) else { return };
        let of = (Direction::Called, caller.function, *peer);
        let Some(ours) = caller.layouts.as_deref().filter(|_| code.is_about_layout()) else {
            return cx.refused(of, By::Them, code);
        };
        let difference = cx.difference(attempt.channel, &caller.function, Some(ours));
        let difference = difference.unwrap_or_else(|| UNKNOWN_DIFFERENCE.into());
        cx.refused_type(of, ours, &difference);
        call.difference = Some(difference);
    }

    /// FUN-13: handles a peer that has finished its graceful shutdown. It has answered every call
    /// that it started, so its other calls are retried elsewhere.
    pub(in crate::functions) fn peer_drained(
        &mut self,
        peer: &PeerId,
        channel: ChannelId,
        cx: &mut Cx<'_>,
    ) {
        self.on_draining(peer, cx);
        for number in self.attempts_on(channel) {
            self.refused(peer, number, CloseCode::FUNCTION_DRAINING, cx);
        }
    }

    /// Retries the calls of a closed channel on other handlers, unless they must not run twice.
    pub(in crate::functions) fn lost(
        &mut self,
        channel: ChannelId,
        rpc: &RpcChannel,
        reason: DownReason,
        cx: &mut Cx<'_>,
    ) {
        let denial = Refusal::of_close(reason).filter(|it| it.code.denies_access());
        // LINK-07: a peer closes a link as idle only if it has seen no channel, and so no call.
        let was_seen = reason != DownReason::Closed(CloseCode::IDLE);
        let unsent: SortedSet<u64> = rpc.unsent().collect();
        for number in self.attempts_on(channel) {
            self.interrupt(&rpc.peer, number, was_seen && !unsent.contains(&number), denial, cx);
        }
    }

    fn on_draining(&mut self, peer: &PeerId, cx: &Cx<'_>) {
        if self.draining.insert(*peer, cx.link(peer)).is_none() {
            self.changed.insert(*peer);
        }
    }

    pub(super) fn attempts_at(&self, peer: &PeerId) -> Vec<u64> {
        let there = self.attempts.iter().filter(|(_, attempt)| attempt.peer == *peer);
        there.map(|(number, _)| *number).collect()
    }

    fn attempts_on(&self, channel: ChannelId) -> Vec<u64> {
        let there = self.attempts.iter().filter(|(_, attempt)| attempt.channel == channel);
        there.map(|(number, _)| *number).collect()
    }

    /// Ends the attempt with this number at this peer, and returns the id of its call.
    pub(super) fn take(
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
        self.finish_attempt(number, (caller, outcome), cx)?;
        Some(id)
    }
}
