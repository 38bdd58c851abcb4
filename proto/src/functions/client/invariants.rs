//! The invariants of the calling side.

use super::Client;
use crate::{
    functions::context::{Shared, Timer},
    ids::{CallId, CallerId},
    limits,
    support::{
        invariants::{Check, Invariants},
        sorted::SortedMap,
    },
};

impl Client {
    pub(in crate::functions) fn check_invariants(&self, shared: &Shared, check: &Check) {
        self.keys.check_invariants(check);
        self.check_callers(check);
        assert!(self.calls.len() <= limits::CALLS, "{} calls are pending", self.calls.len());
        assert!(self.ready.is_empty(), "backlogs were not advanced: {:?}", self.ready);

        let mut attempts = 0;
        for (id, call) in check.each(&self.calls) {
            // Only a stream that has started may stay open for ever.
            let has_deadline = shared.timers.at(&Timer::Deadline(*id)).is_some();
            assert!(has_deadline || call.has_started(), "INV-FUN-1: {id:?} has no deadline");
            for number in check.each(&call.attempts) {
                let owner = self.attempts.get(number).map(|attempt| attempt.call);
                assert_eq!(owner, Some(*id), "the call of attempt {number}");
            }
            attempts += call.attempts.len();
        }
        assert_eq!(self.attempts.len(), attempts, "attempts in flight");
        for id in check.each(&self.awaited) {
            assert!(self.has_call(*id), "the shutdown waits for the ended {id:?}");
        }
    }

    fn check_callers(&self, check: &Check) {
        let mut in_flight = SortedMap::new();
        for attempt in check.each(self.attempts.values()) {
            let caller = self.calls.get(&attempt.call).map(|call| call.caller);
            *in_flight.entry((caller, attempt.peer)).or_insert(0) += 1;
        }
        let mut handlers = 0;
        for (id, caller) in check.each(&self.callers) {
            assert!(self.health.get(&caller.function).is_some(), "{id:?} has no health table");
            let is_indexed = self.by_function.contains(&(caller.function, *id));
            assert!(is_indexed, "{id:?} is not listed under its function");
            for (peer, handler) in check.each(&caller.handlers) {
                assert!(self.known.contains(peer, id), "{id:?} does not want its handler {peer}");
                // A handler that was removed and added again does not count its earlier attempts.
                let attempts = in_flight.get(&(Some(*id), *peer)).copied().unwrap_or(0);
                let pending = handler.pending();
                assert!(pending <= attempts, "{peer} counts {pending} of {attempts} attempts");
            }
            handlers += caller.handlers.len();
            for call in check.each(caller.waiting.iter().chain(caller.backlog.iter())) {
                let owner = self.calls.get(call).map(|call| call.caller);
                assert_eq!(owner, Some(*id), "the caller of the waiting {call:?}");
            }
        }
        assert!(self.health.in_use() <= self.callers.len(), "health outlives its callers");
        assert_eq!(self.by_function.len(), self.callers.len(), "callers by function");
        assert_eq!(self.known.iter().count(), handlers, "handlers by peer");
    }

    pub(in crate::functions) fn has_call(&self, id: CallId) -> bool {
        self.calls.contains_key(&id)
    }

    pub(in crate::functions) fn has_caller(&self, id: CallerId) -> bool {
        self.callers.contains_key(&id)
    }
}
