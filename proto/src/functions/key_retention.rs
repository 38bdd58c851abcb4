//! Decides when a table of idempotency keys forgets one, and whether it has room for another (FUN-09).

use alloc::collections::VecDeque;

use super::idempotency_key::Key;
use crate::{admission::NodeRoom, limits, time::Instant};

/// The age of a table's keys, and its room. `held` is the size of the table, which also has the keys
/// of running calls.
#[derive(Debug)]
pub(super) struct KeyRetention {
    /// The keys whose calls have ended, with the time from which each may be forgotten, oldest first.
    ended: VecDeque<(Key, Instant)>,
    /// The size of the table at which new keys are refused.
    capacity: usize,
    /// True if the node's memory is nearly used up, so that old keys make way for any other data.
    is_memory_short: bool,
    next_sweep: Instant,
}

impl Default for KeyRetention {
    fn default() -> Self {
        Self {
            ended: VecDeque::new(),
            capacity: limits::CALL_KEYS_DEFAULT,
            is_memory_short: false,
            next_sweep: Instant::ZERO,
        }
    }
}

impl KeyRetention {
    /// Records that the first call with a key has ended.
    pub(super) fn push(&mut self, key: Key, now: Instant) {
        self.ended.push_back((key, now + limits::CALL_KEY_RETENTION));
    }

    /// Follows the memory that the node has left, which is `None` without a limit.
    pub(super) fn set_room(&mut self, room: Option<NodeRoom>, held: usize) {
        let keys = |room: NodeRoom| usize::try_from(room.room.growth / limits::CALL_KEY_BYTES);
        let more = room.map_or(limits::CALL_KEYS_DEFAULT, |room| keys(room).unwrap_or(usize::MAX));
        // A measured room is what the present keys have left. An estimate knows nothing of them.
        let counted = if room.is_some_and(|room| room.is_measured) { held } else { 0 };
        self.capacity = counted.saturating_add(more).max(limits::CALL_KEYS_MIN);
        self.is_memory_short = more < limits::CALL_KEYS_MIN;
    }

    /// Passes the keys that are due to `forget`, up to a limit.
    pub(super) fn sweep(&mut self, held: usize, now: Instant, mut forget: impl FnMut(Key)) {
        if self.deadline(held).is_none_or(|at| at > now) {
            return;
        }
        self.next_sweep = now + limits::CALL_KEYS_SWEEP_INTERVAL;
        // A full table forgets a whole batch, so that the next calls find room too.
        let kept = if self.lacks_room(held) { 0 } else { limits::KEYS_KEPT };
        for _ in 0..self.ended.len().saturating_sub(kept).min(limits::CALL_KEYS_SWEPT) {
            let Some((key, _)) = self.ended.pop_front_if(|(_, until)| *until <= now) else { break };
            forget(key);
        }
        if self.ended.len() < self.ended.capacity() / 4 {
            self.ended.shrink_to(2 * self.ended.len());
        }
    }

    /// Returns when the next key is to be forgotten.
    pub(super) fn deadline(&self, held: usize) -> Option<Instant> {
        let (_, until) = self.ended.front()?;
        let is_surplus = self.ended.len() > limits::KEYS_KEPT || self.lacks_room(held);
        is_surplus.then(|| self.next_sweep.max(*until))
    }

    pub(super) const fn has_room(&self, held: usize) -> bool {
        held < self.capacity
    }

    pub(super) fn len(&self) -> usize {
        self.ended.len()
    }

    const fn lacks_room(&self, held: usize) -> bool {
        self.is_memory_short || !self.has_room(held)
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use super::*;
    use crate::admission::MemoryRoom;

    const KEY: Key = Key { head: [1; 16], tail: [0; 16] };

    fn room(keys: u64, is_measured: bool) -> Option<NodeRoom> {
        let growth = keys * limits::CALL_KEY_BYTES;
        let room = MemoryRoom { growth, rewrites: growth };
        Some(NodeRoom { room, limit: u64::MAX, is_tight: false, is_measured, content: 0 })
    }

    #[test]
    fn fun_09_a_thousand_keys_a_second_find_room_and_stay_for_ten_minutes() {
        let mut keys = KeyRetention::default();
        keys.set_room(room(610_000, true), 0);
        for millis in 0..15 * 60 * 1_000 {
            let now = Instant::ZERO + Duration::from_millis(millis);
            assert!(keys.has_room(keys.len()), "refused after {millis} ms");
            keys.push(KEY, now);
            keys.sweep(keys.len(), now, drop);
            assert!(keys.len() as u64 >= millis.min(600_000), "forgotten after {millis} ms");
        }
        // Without calls, the timer forgets the surplus in bounded steps.
        while let Some(at) = keys.deadline(keys.len()) {
            let before = keys.len();
            keys.sweep(before, at, drop);
            assert!((1..=limits::CALL_KEYS_SWEPT).contains(&(before - keys.len())));
        }
        assert_eq!(keys.len(), limits::KEYS_KEPT);
    }

    #[test]
    fn fun_09_the_room_for_keys_follows_the_memory() {
        for (room, held, capacity) in [
            (room(5_000, true), 2_000, 7_000),
            (room(5_000, false), 2_000, 5_000),
            (room(0, true), 0, limits::CALL_KEYS_MIN),
            (None, 2_000, limits::CALL_KEYS_DEFAULT),
        ] {
            let mut keys = KeyRetention::default();
            keys.set_room(room, held);
            assert!(keys.has_room(capacity - 1) && !keys.has_room(capacity), "{room:?}");
        }
    }

    #[test]
    fn fun_09_a_node_without_memory_forgets_only_old_keys() {
        let mut keys = KeyRetention::default();
        let later = Instant::ZERO + Duration::from_secs(1);
        keys.push(KEY, Instant::ZERO);
        keys.push(KEY, later);
        assert_eq!(keys.deadline(2), None);
        keys.set_room(room(0, true), 2);
        keys.sweep(2, Instant::ZERO + limits::CALL_KEY_RETENTION, drop);
        assert_eq!((keys.len(), keys.deadline(1)), (1, Some(later + limits::CALL_KEY_RETENTION)));
    }
}
