//! The handler's table of idempotency keys and their cached responses (FUN-09).

use alloc::{
    boxed::Box,
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use super::{Returned, idempotency_key::Key, key_retention::KeyRetention};
use crate::{
    admission::NodeRoom,
    ids::InvocationId,
    limits,
    schema::layouts::Layouts,
    support::invariants::{Check, Invariants},
    time::Instant,
    wire::CloseCode,
};

/// The state of a keyed call.
#[derive(Clone, Debug)]
pub(super) enum KeyState {
    InProgress(InvocationId),
    Finished {
        outcome: Box<Result<Returned, CloseCode>>,
        /// True if the function had requirements for its callers.
        restricted: bool,
        /// The types of the handler that ran the call.
        layouts: Option<Arc<Layouts>>,
    },
    /// The function ran, and its response was evicted.
    Executed,
}

/// The running and finished calls with an idempotency key. Keys are scoped to a caller and a
/// function.
#[derive(Debug, Default)]
pub(super) struct ResponseCache {
    calls: BTreeMap<Key, KeyState>,
    /// Keys with a cached response and its size, oldest first.
    cached: VecDeque<(Key, usize)>,
    bytes: usize,
    retention: KeyRetention,
}

impl ResponseCache {
    pub(super) fn find(&self, key: Key) -> Option<KeyState> {
        self.calls.get(&key).cloned()
    }

    pub(super) fn start(&mut self, key: Key, invocation: InvocationId) {
        debug_assert!(!self.calls.contains_key(&key), "{key:?} runs twice");
        self.calls.insert(key, KeyState::InProgress(invocation));
    }

    /// Caches a response. Evicts the oldest responses first, and their keys much later.
    pub(super) fn finish(
        &mut self,
        key: Key,
        outcome: Result<Returned, CloseCode>,
        restricted: bool,
        layouts: Option<Arc<Layouts>>,
        now: Instant,
    ) {
        let size = match &outcome {
            Ok(Returned::Ok(bytes) | Returned::Err(bytes)) => bytes.len(),
            // The function never started, so a retry may run it.
            Err(CloseCode::FUNCTION_NOT_FOUND | CloseCode::FUNCTION_BAD_ARGUMENT) => {
                self.calls.remove(&key);
                return;
            }
            Err(_) => 0,
        };
        self.calls
            .insert(key, KeyState::Finished { outcome: Box::new(outcome), restricted, layouts });
        self.cached.push_back((key, size));
        self.bytes += size;
        self.retention.push(key, now);
        while (self.cached.len() > limits::ANSWERS_KEPT || self.bytes > limits::ANSWERS_KEPT_BYTES)
            && let Some((oldest, size)) = self.cached.pop_front()
        {
            self.bytes -= size;
            self.calls.insert(oldest, KeyState::Executed);
        }
    }

    /// Returns `true` if a new key may be added.
    pub(super) fn has_room(&self) -> bool {
        self.retention.has_room(self.calls.len())
    }

    pub(super) fn set_room(&mut self, room: Option<NodeRoom>) {
        self.retention.set_room(room, self.calls.len());
    }

    /// Forgets the keys that are due.
    pub(super) fn sweep(&mut self, now: Instant) {
        self.retention.sweep(self.calls.len(), now, |key| {
            self.calls.remove(&key);
            // Both queues are in the same order, so a response of the oldest key comes first.
            if let Some((_, size)) = self.cached.pop_front_if(|(cached, _)| *cached == key) {
                self.bytes -= size;
            }
        });
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.retention.deadline(self.calls.len())
    }
}

impl Invariants for ResponseCache {
    fn check_invariants(&self, check: &Check) {
        let mut finished = 0;
        let mut executed = 0;
        for state in check.each(self.calls.values()) {
            match state {
                KeyState::InProgress(_) => {}
                KeyState::Finished { .. } => finished += 1,
                KeyState::Executed => executed += 1,
            }
        }
        // A key that is in no queue would never be evicted.
        assert_eq!(self.cached.len(), finished, "keys with a response");
        assert_eq!(self.retention.len(), finished + executed, "keys of finished calls");
        let bytes: usize = self.cached.iter().map(|(_, size)| size).sum();
        assert_eq!(self.bytes, bytes, "the bytes of cached responses");
        assert!(bytes <= limits::ANSWERS_KEPT_BYTES, "{bytes} bytes of responses are cached");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(n: usize, tail: u8) -> Key {
        Key { head: (n as u128).to_be_bytes(), tail: [tail; 16] }
    }

    const FAILED: Result<Returned, CloseCode> = Err(CloseCode::FUNCTION_FAILED);

    #[test]
    fn fun_09_keys_outlive_responses_for_their_time_and_then_up_to_their_own_limit() {
        let mut responses = ResponseCache::default();
        responses.start(key(0, 0), InvocationId(1));
        let last = limits::KEYS_KEPT + 1;
        (1..=last).for_each(|n| responses.finish(key(n, 0), FAILED, false, None, Instant::ZERO));
        responses.sweep(Instant::ZERO + limits::CALL_KEY_RETENTION / 2);
        assert!(matches!(responses.find(key(1, 0)), Some(KeyState::Executed)));
        responses.sweep(Instant::ZERO + limits::CALL_KEY_RETENTION);
        assert!(matches!(responses.find(key(0, 0)), Some(KeyState::InProgress(_))));
        assert!(responses.find(key(1, 0)).is_none());
        for n in [2, last - limits::ANSWERS_KEPT] {
            assert!(matches!(responses.find(key(n, 0)), Some(KeyState::Executed)));
        }
        let oldest = key(last - limits::ANSWERS_KEPT + 1, 0);
        assert!(matches!(responses.find(oldest), Some(KeyState::Finished { .. })));
        assert_eq!(responses.calls.len(), limits::KEYS_KEPT + 1);
    }

    #[test]
    fn fun_09_keys_match_only_with_the_same_tail() {
        let mut responses = ResponseCache::default();
        responses.finish(key(1, 0), FAILED, false, None, Instant::ZERO);
        responses.finish(key(2, 7), FAILED, false, None, Instant::ZERO);
        let lookups = [(1, 0), (1, 7), (2, 7), (2, 0), (2, 8)];
        let found = lookups.map(|(n, tail)| responses.find(key(n, tail)).is_some());
        assert_eq!(found, [true, false, true, false, false]);
    }

    #[test]
    fn fun_09_a_call_that_never_started_leaves_no_key() {
        let mut responses = ResponseCache::default();
        responses.start(key(1, 0), InvocationId(1));
        responses.finish(key(1, 0), Err(CloseCode::FUNCTION_NOT_FOUND), false, None, Instant::ZERO);
        assert!(responses.find(key(1, 0)).is_none());
    }
}
