//! Ends the attempts for which the caller or the handler has lost the other's authorization (FUN-21).

use super::{Call, Client, root_cause};
use crate::{
    authorization::Stage,
    functions::{
        Failure,
        context::{Cx, Direction},
        health::Outcome,
    },
    ids::{CallerId, PeerId},
    support::refusals::{By, Refusal},
    wire::CloseCode,
};

impl Client {
    /// Handles an attempt that its handler has ended because this node lost access.
    pub(in crate::functions) fn on_denied(
        &mut self,
        peer: &PeerId,
        number: u64,
        code: CloseCode,
        cx: &mut Cx<'_>,
    ) {
        let attempt = self.attempts.get(&number).filter(|attempt| attempt.peer == *peer);
        let call = attempt.and_then(|attempt| self.calls.get(&attempt.call));
        if let Some(caller) = call.and_then(|call| self.callers.get(&call.caller)) {
            cx.refused((Direction::Called, caller.function, *peer), By::Them, code);
        }
        self.interrupt(peer, number, true, Some(Refusal { by: By::Them, code }), cx);
    }

    /// Checks a peer that is no longer a handler of a caller, for as long as it has that caller's
    /// calls. A peer therefore cannot avoid the check by withdrawing the function or its record.
    pub(super) fn recheck_former(&mut self, id: CallerId, peer: &PeerId, cx: &mut Cx<'_>) {
        let Some(last) = self.former.remove(&(*peer, id)) else { return };
        let Some(caller) = self.callers.get(&id) else { return };
        let mut attempts = self.attempts_at(peer);
        attempts.retain(|number| {
            self.calls.get(&self.attempts[number].call).is_some_and(|call| call.caller == id)
        });
        if attempts.is_empty() || caller.handlers.contains_key(peer) {
            return;
        }
        let record = cx.entry(peer).cloned().unwrap_or(last);
        let Err(code) = cx.check_handler(&caller.demands, &record, Stage::Open) else {
            self.former.insert((*peer, id), record);
            return;
        };
        // Newest first: ending a call makes room on the channel, which later calls must not use.
        for number in attempts.into_iter().rev() {
            let Some(attempt) = self.attempts.get(&number) else { continue };
            let sent = !cx.deny((attempt.channel, number), code);
            self.interrupt(peer, number, sent, Some(Refusal { by: By::Us, code }), cx);
        }
    }

    /// Ends an attempt that will get no response, and retries its call unless it must not run twice.
    pub(super) fn interrupt(
        &mut self,
        peer: &PeerId,
        number: u64,
        sent: bool,
        denial: Option<Refusal>,
        cx: &mut Cx<'_>,
    ) {
        let Some(id) = self.take(number, peer, Outcome::Neutral, cx) else { return };
        let Some(call) = self.calls.get_mut(&id) else { return };
        if let Some(key) = call.key {
            self.keys.end(key, sent, cx.now());
        }
        if sent {
            call.denial = denial;
            if !call.may_resend() {
                return self.end(id, Err(Failure::Lost), cx);
            }
            call.lost = true;
            call.refusal = denial.map(|denial| denial.code).or(call.refusal);
            if call.key.is_none() || denial.is_some() {
                call.tried.insert(*peer);
            }
        }
        self.dispatch(id, cx);
    }

    /// FUN-20: returns the refusal that keeps a call from its handlers, if there is one.
    pub(super) fn root_cause(&self, call: &Call, cx: &mut Cx<'_>) -> Option<Refusal> {
        root_cause::refusal(self.callers.get(&call.caller)?, cx)
    }

    /// Returns the denial of access that explains why a call which may have run has no response.
    pub(super) fn cause_of_loss(&self, call: &Call, cx: &mut Cx<'_>) -> Option<Refusal> {
        call.denial.or_else(|| self.root_cause(call, cx).filter(|it| it.code.denies_access()))
    }
}
