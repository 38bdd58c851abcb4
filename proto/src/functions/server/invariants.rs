//! The invariants of the serving side.

use super::Server;
use crate::{
    functions::context::{Shared, Timer},
    ids::{ChannelId, InvocationId},
    limits,
    support::{
        invariants::{Check, Invariants},
        sorted::SortedMap,
    },
};

impl Server {
    pub(in crate::functions) fn check_invariants(&self, shared: &Shared, check: &Check) {
        self.responses.check_invariants(check);
        self.queue.check_invariants(check);

        let mut by_function = SortedMap::new();
        let mut by_channel = SortedMap::new();
        for (id, running) in check.each(&self.running) {
            assert!(self.serves(&running.function), "{id:?} runs a withdrawn function");
            *by_function.entry(running.function).or_insert(0) += 1;
            // INV-FUN-2: an invocation ends with its last caller, or else by its own time limit.
            match running.key {
                Some(_) => assert!(
                    shared.timers.at(&Timer::Keyed(*id)).is_some(),
                    "{id:?} has no time limit"
                ),
                None => assert_eq!(running.waiting.len(), 1, "the callers of {id:?}"),
            }
            for call in check.each(&running.waiting) {
                assert_eq!(self.waiting.get(call), Some(id), "the invocation of {call:?}");
                *by_channel.entry(call.0).or_insert(0) += 1;
            }
        }
        assert_eq!(self.counts, by_channel, "pending calls by channel");
        assert_eq!(self.waiting.len(), by_channel.values().sum::<usize>(), "pending calls");
        for (channel, calls) in by_channel {
            assert!(shared.channels.contains_key(&channel), "the closed {channel:?} has calls");
            assert!(calls <= limits::CALLS, "{channel:?} has {calls} pending calls");
        }
        for (function, served) in check.each(&self.served) {
            let running = by_function.get(function).copied().unwrap_or(0);
            assert_eq!(served.running, running, "the invocations of {function}");
            assert!(running <= served.config.max_concurrent, "{function} runs {running} times");
        }
    }

    pub(in crate::functions) fn is_queued(&self, call: (ChannelId, u64)) -> bool {
        self.queue.function_of(call).is_some()
    }

    pub(in crate::functions) fn is_running(&self, id: InvocationId) -> bool {
        self.running.contains_key(&id)
    }
}
