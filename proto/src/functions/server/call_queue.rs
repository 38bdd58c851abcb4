//! Calls that wait at a handler for a free slot (FUN-11).

use alloc::vec::Vec;

use super::Incoming;
use crate::{
    ids::{ChannelId, FunctionId},
    limits,
    support::{
        invariants::{Check, Invariants},
        sorted::SortedMap,
    },
    time::Instant,
};

/// Identifies a call by its channel and call number.
type Number = (ChannelId, u64);

const FIRST: Number = (ChannelId(0), 0);
const LAST: Number = (ChannelId(u64::MAX), u64::MAX);

/// The queued calls of all functions. Channels are served round-robin, so one caller's burst does
/// not starve another.
#[derive(Debug, Default)]
pub(super) struct Queue {
    /// Each call, with its arrival time.
    calls: SortedMap<(FunctionId, Number), (Incoming, Instant)>,
    functions: SortedMap<Number, FunctionId>,
    counts: SortedMap<(FunctionId, ChannelId), usize>,
    bytes: usize,
}

impl Queue {
    /// Returns `true` if a call fits in the queue, with at most `per_channel` calls per function and
    /// channel.
    pub(super) fn has_room(&self, incoming: &Incoming, per_channel: usize) -> bool {
        let count = self.counts.get(&(incoming.call.function, incoming.channel));
        count.copied().unwrap_or(0) < per_channel
            && self.calls.len() < limits::CALLS
            && self.bytes + incoming.argument.len() <= limits::CALLS_QUEUED_BYTES
            && !self.functions.contains_key(&incoming.number())
    }

    pub(super) fn push(&mut self, incoming: Incoming, now: Instant) {
        let (function, number) = (incoming.call.function, incoming.number());
        debug_assert!(!self.functions.contains_key(&number), "{number:?} is queued twice");
        self.bytes += incoming.argument.len();
        *self.counts.entry((function, incoming.channel)).or_insert(0) += 1;
        self.functions.insert(number, function);
        self.calls.insert((function, number), (incoming, now));
    }

    pub(super) fn remove(&mut self, number: Number) -> Option<(Incoming, Instant)> {
        let function = self.functions.remove(&number)?;
        let queued = self.calls.remove(&(function, number))?;
        self.bytes -= queued.0.argument.len();
        let count = self.counts.get_mut(&(function, number.0))?;
        *count -= 1;
        if *count == 0 {
            self.counts.remove(&(function, number.0));
        }
        Some(queued)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.calls.is_empty()
    }

    /// Returns the oldest queued call of a function on the next channel after `last`, in
    /// round-robin order.
    pub(super) fn next(&self, function: FunctionId, last: ChannelId) -> Option<Number> {
        let first = |from| self.calls.range((function, from)..=(function, LAST)).next();
        let next = first((ChannelId(last.0.wrapping_add(1)), 0)).or_else(|| first(FIRST));
        next.map(|((_, number), _)| *number)
    }

    pub(super) fn of_function(&self, function: FunctionId) -> Vec<Number> {
        let calls = self.calls.range((function, FIRST)..=(function, LAST));
        calls.map(|((_, number), _)| *number).collect()
    }

    pub(super) fn function_of(&self, number: Number) -> Option<FunctionId> {
        self.functions.get(&number).copied()
    }

    pub(super) fn of_channel(&self, channel: ChannelId) -> Vec<Number> {
        let calls = self.functions.range((channel, 0)..=(channel, u64::MAX));
        calls.map(|(number, _)| *number).collect()
    }
}

impl Invariants for Queue {
    fn check_invariants(&self, check: &Check) {
        let mut bytes = 0;
        let mut counts = SortedMap::new();
        for ((function, number), (incoming, _)) in check.each(&self.calls) {
            assert_eq!(self.functions.get(number), Some(function), "the function of {number:?}");
            *counts.entry((*function, number.0)).or_insert(0) += 1;
            bytes += incoming.argument.len();
        }
        assert_eq!(self.functions.len(), self.calls.len(), "queued calls");
        assert_eq!(self.counts, counts, "queued calls by function and channel");
        assert_eq!(self.bytes, bytes, "the bytes of queued calls");
        assert!(bytes <= limits::CALLS_QUEUED_BYTES, "{bytes} bytes of calls are queued");
    }
}
