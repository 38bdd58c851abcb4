//! The health of handlers, which all callers of a node share (FUN-24).

use alloc::collections::VecDeque;

use super::{
    hang_detector::HangDetector,
    health::{Health, Outcome},
};
use crate::{
    ids::{FunctionId, PeerId},
    limits,
    support::sorted::SortedMap,
    time::Instant,
};

/// The functions that have callers, and some whose last caller has left failures behind.
#[derive(Debug, Default)]
pub(super) struct HealthTable {
    functions: SortedMap<FunctionId, FunctionHealth>,
    /// The functions without a caller, the oldest first. At most [`limits::IDLE_FUNCTIONS`].
    idle: VecDeque<FunctionId>,
}

impl HealthTable {
    pub(super) fn get(&self, function: &FunctionId) -> Option<&FunctionHealth> {
        self.functions.get(function)
    }

    pub(super) fn get_mut(&mut self, function: &FunctionId) -> Option<&mut FunctionHealth> {
        self.functions.get_mut(function)
    }

    pub(super) fn handler_mut(
        &mut self,
        function: &FunctionId,
        peer: &PeerId,
    ) -> Option<&mut HandlerHealth> {
        self.get_mut(function)?.handlers.get_mut(peer)
    }

    /// Returns the number of functions that have callers.
    pub(super) fn in_use(&self) -> usize {
        self.functions.len() - self.idle.len()
    }

    pub(super) fn on_caller_opened(&mut self, function: FunctionId) {
        self.idle.retain(|idle| *idle != function);
        self.functions.entry(function).or_default();
    }

    pub(super) fn on_last_caller_closed(&mut self, function: FunctionId) {
        if !self.get(&function).is_some_and(FunctionHealth::has_failures) {
            self.functions.remove(&function);
            return;
        }
        self.idle.push_back(function);
        if self.idle.len() > limits::IDLE_FUNCTIONS
            && let Some(oldest) = self.idle.pop_front()
        {
            self.functions.remove(&oldest);
        }
    }
}

/// The health of one function's handlers.
#[derive(Debug, Default)]
pub(super) struct FunctionHealth {
    /// The number of attempts that this node has sent.
    pub(super) attempts: u64,
    /// The handlers that were called. At most [`limits::HANDLERS`].
    handlers: SortedMap<PeerId, HandlerHealth>,
    /// The health of every other handler.
    untried: HandlerHealth,
}

impl FunctionHealth {
    pub(super) fn of(&self, peer: &PeerId) -> &HandlerHealth {
        self.handlers.get(peer).unwrap_or(&self.untried)
    }

    /// Records that a call goes to the handler in the process that started at this time.
    pub(super) fn on_call(&mut self, peer: PeerId, process_start: i64, now: Instant) {
        if self.handlers.len() >= limits::HANDLERS && !self.handlers.contains_key(&peer) {
            let called = self.handlers.iter().map(|(peer, it)| (it.rates.last_attempt(), *peer));
            if let Some((_, oldest)) = called.min() {
                self.handlers.remove(&oldest);
            }
        }
        self.attempts += 1;
        let handler = self.handlers.entry(peer).or_default();
        handler.process_start = process_start;
        handler.rates.called(self.attempts, now);
        handler.hang_detector.on_call(now);
    }

    /// Forgets a handler that has restarted, or that no longer serves the function (`None`).
    pub(super) fn on_peer_changed(&mut self, peer: &PeerId, process_start: Option<i64>) {
        if Some(self.of(peer).process_start) != process_start {
            self.handlers.remove(peer);
        }
    }

    fn has_failures(&self) -> bool {
        self.handlers.values().any(|it| it.rates.has_failures() || it.hang_detector.has_misses())
    }
}

/// What this node's calls have shown of one handler.
#[derive(Debug, Default)]
pub(super) struct HandlerHealth {
    pub(super) rates: Health,
    pub(super) hang_detector: HangDetector,
    /// True once the handler has started a streaming call. Those can stay open indefinitely, so
    /// silence does not indicate a failure.
    pub(super) streams: bool,
    process_start: i64,
}

impl HandlerHealth {
    /// Records how the wait for the beginning of a response has ended.
    pub(super) fn end_wait(&mut self, outcome: Outcome, sent: Instant, now: Instant) {
        let detector = &mut self.hang_detector;
        match outcome {
            Outcome::Success | Outcome::Error | Outcome::Panic => detector.on_response(sent, now),
            Outcome::Cancelled => detector.on_cancelled(sent, now),
            Outcome::Expired | Outcome::TimedOut => detector.on_missed(sent, now),
            Outcome::Refused | Outcome::Full | Outcome::Neutral => detector.forget(sent),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peer(number: u64) -> PeerId {
        PeerId::from_bytes(*FunctionId::from_u64(number).as_bytes())
    }

    #[test]
    fn fun_24_only_the_latest_functions_with_failures_outlast_their_callers() {
        let mut table = HealthTable::default();
        for number in 0..1_000 {
            let function = FunctionId::from_u64(number);
            let outcome = if number % 2 == 0 { Outcome::Error } else { Outcome::Success };
            table.on_caller_opened(function);
            table.get_mut(&function).expect("open").on_call(peer(0), 1, Instant::ZERO);
            table.handler_mut(&function, &peer(0)).expect("called").rates.record(outcome);
            table.on_last_caller_closed(function);
            assert_eq!(table.get(&function).is_some(), outcome == Outcome::Error);
        }
        assert_eq!(table.functions.len(), limits::IDLE_FUNCTIONS);
    }

    #[test]
    fn fun_24_handlers_are_bounded_and_forgotten_when_they_restart() {
        let mut health = FunctionHealth::default();
        for number in 0..300 {
            health.on_call(peer(number), 1, Instant::ZERO);
        }
        assert_eq!(health.handlers.len(), limits::HANDLERS);
        for (number, start, is_known) in
            [(297, Some(1), true), (298, Some(2), false), (299, None, false)]
        {
            health.on_peer_changed(&peer(number), start);
            assert_eq!(health.handlers.contains_key(&peer(number)), is_known);
        }
    }
}
