//! The caller's table of idempotency keys, which binds each key to the handler that may have run
//! it.

use alloc::collections::VecDeque;

use super::idempotency_key::Key;
use crate::{
    discovery::PeerEntry,
    ids::PeerId,
    limits,
    support::{
        invariants::{Check, Invariants},
        paths::Paths,
        sorted::SortedMap,
    },
};

/// Identifies one run of a peer's process by its start time. The incarnation is not enough, because
/// it can repeat if the clock was set back.
pub(super) fn process_start(entry: &PeerEntry, paths: &Paths) -> i64 {
    paths.process_start(&entry.id()).unwrap_or_else(|| entry.started_at().timestamp_millis())
}

/// Maps each idempotency key, scoped to a function, to the only handler that may receive calls with
/// it.
#[derive(Debug, Default)]
pub(super) struct KeyBindings {
    bound: SortedMap<Key, Binding>,
    /// Keys whose calls have ended, the oldest first.
    ended: VecDeque<Key>,
}

/// The binding of an idempotency key to one handler.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Binding {
    pub(super) peer: PeerId,
    /// The start time of the handler's process. A restarted handler has forgotten the key.
    pub(super) process_start: i64,
    /// The number of calls with this key that are in flight.
    in_flight: u32,
    /// True if the function may have run there.
    pub(super) may_have_run: bool,
}

impl KeyBindings {
    pub(super) fn get(&self, key: &Key) -> Option<Binding> {
        self.bound.get(key).copied()
    }

    /// Records that a keyed call is sent to a handler, and binds the key to it.
    pub(super) fn begin(&mut self, key: Key, peer: PeerId, process_start: i64) {
        let fresh = Binding { peer, process_start, in_flight: 0, may_have_run: false };
        self.bound.entry(key).or_insert(fresh).in_flight += 1;
    }

    /// Records that a keyed call has finished. The binding is removed if the function never ran and
    /// no other call is in flight.
    pub(super) fn end(&mut self, key: Key, may_have_run: bool) {
        let Some(bound) = self.bound.get_mut(&key) else { return };
        bound.in_flight = bound.in_flight.saturating_sub(1);
        if may_have_run && !core::mem::replace(&mut bound.may_have_run, true) {
            self.ended.push_back(key);
        } else if !bound.may_have_run && bound.in_flight == 0 {
            self.bound.remove(&key);
        }
        // As many as a handler remembers.
        while self.ended.len() > limits::KEYS_KEPT {
            let Some(oldest) = self.ended.pop_front() else { return };
            self.bound.remove(&oldest);
        }
    }
}

impl Invariants for KeyBindings {
    fn check_invariants(&self, check: &Check) {
        let mut ended = 0;
        for (key, binding) in check.each(&self.bound) {
            assert!(binding.may_have_run || binding.in_flight > 0, "the unused {key:?} is bound");
            ended += usize::from(binding.may_have_run);
        }
        assert_eq!(self.ended.len(), ended, "keys that may have run");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fun_06_a_key_stays_bound_if_the_function_may_have_run() {
        let (mut keys, key) = (KeyBindings::default(), Key { head: [1; 16], tail: [0; 16] });
        let peer = PeerId::from_bytes([1; 32]);
        keys.begin(key, peer, 7);
        keys.begin(key, peer, 7);
        keys.end(key, false);
        assert!(keys.get(&key).is_some(), "another call with this key is in flight");
        keys.end(key, false);
        assert_eq!(keys.get(&key), None);
        keys.begin(key, peer, 7);
        keys.end(key, true);
        keys.begin(key, peer, 7);
        keys.end(key, false);
        assert!(keys.get(&key).is_some_and(|bound| bound.may_have_run));
        for n in 0..limits::KEYS_KEPT as u64 {
            let mut other = [2; 16];
            other[..8].copy_from_slice(&n.to_be_bytes());
            keys.begin(Key { head: other, tail: [0; 16] }, peer, 7);
            keys.end(Key { head: other, tail: [0; 16] }, true);
        }
        assert_eq!((keys.get(&key), keys.bound.len()), (None, limits::KEYS_KEPT));
    }
}
