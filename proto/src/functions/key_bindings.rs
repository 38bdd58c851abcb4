//! The caller's table of idempotency keys, which binds each key to the handler that may have run
//! it.

use super::{idempotency_key::Key, key_retention::KeyRetention};
use crate::{
    admission::NodeRoom,
    discovery::PeerEntry,
    ids::PeerId,
    support::{
        invariants::{Check, Invariants},
        paths::Paths,
        sorted::SortedMap,
    },
    time::Instant,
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
    retention: KeyRetention,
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
    pub(super) fn end(&mut self, key: Key, may_have_run: bool, now: Instant) {
        let Some(bound) = self.bound.get_mut(&key) else { return };
        bound.in_flight = bound.in_flight.saturating_sub(1);
        if may_have_run && !core::mem::replace(&mut bound.may_have_run, true) {
            self.retention.push(key, now);
        } else if !bound.may_have_run && bound.in_flight == 0 {
            self.bound.remove(&key);
        }
    }

    /// Returns `true` if a new key may be added.
    pub(super) fn has_room(&self) -> bool {
        self.retention.has_room(self.bound.len())
    }

    pub(super) fn set_room(&mut self, room: Option<NodeRoom>) {
        self.retention.set_room(room, self.bound.len());
    }

    /// Forgets the keys that are due.
    pub(super) fn sweep(&mut self, now: Instant) {
        self.retention.sweep(self.bound.len(), now, |key| {
            self.bound.remove(&key);
        });
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.retention.deadline(self.bound.len())
    }
}

impl Invariants for KeyBindings {
    fn check_invariants(&self, check: &Check) {
        let mut ended = 0;
        for (key, binding) in check.each(&self.bound) {
            assert!(binding.may_have_run || binding.in_flight > 0, "the unused {key:?} is bound");
            ended += usize::from(binding.may_have_run);
        }
        assert_eq!(self.retention.len(), ended, "keys that may have run");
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
        keys.end(key, false, Instant::ZERO);
        assert!(keys.get(&key).is_some(), "another call with this key is in flight");
        keys.end(key, false, Instant::ZERO);
        assert_eq!(keys.get(&key), None);
        keys.begin(key, peer, 7);
        keys.end(key, true, Instant::ZERO);
        keys.begin(key, peer, 7);
        keys.end(key, false, Instant::ZERO);
        assert!(keys.get(&key).is_some_and(|bound| bound.may_have_run));
    }
}
