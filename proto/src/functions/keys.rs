//! Keys of calls that must run once at most, at the caller: which handler may have run them.

use alloc::collections::{BTreeMap, VecDeque};

use super::key::Key;
use crate::{discovery::PeerEntry, ids::PeerId, limits};

/// Tells the lives of a peer's process apart, by the moment of its start. Its incarnation does not: that of a process
/// whose clock went back becomes the one before.
pub(super) fn life(entry: &PeerEntry) -> i64 {
    entry.started_at().timestamp_millis()
}

/// The handlers that calls with keys went to. No other one gets a call with the same key, now or later. Keys are
/// scoped to a function.
#[derive(Debug)]
pub(super) struct Keys {
    bound: BTreeMap<Key, Bound>,
    /// Keys whose calls have ended, the oldest first.
    ended: VecDeque<Key>,
}

/// The only handler that may have calls with a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Bound {
    pub(super) peer: PeerId,
    /// The life of its process: the next one remembers nothing.
    pub(super) life: i64,
    /// Calls under way to it.
    under_way: u32,
    /// True if the function may have run there.
    pub(super) may_have_run: bool,
    /// True if another key had the same head first. A handler that compares only heads then gets the folded key.
    pub(super) shares_head: bool,
}

impl Keys {
    pub(super) const fn new() -> Self {
        Self { bound: BTreeMap::new(), ended: VecDeque::new() }
    }

    pub(super) fn get(&self, key: &Key) -> Option<Bound> {
        self.bound.get(key).copied()
    }

    /// Notes that a call goes to a handler.
    pub(super) fn begin(&mut self, key: Key, peer: PeerId, life: i64) -> Bound {
        let shares_head = self.bound.range(key.siblings()).next().is_some();
        let fresh = Bound { peer, life, under_way: 0, may_have_run: false, shares_head };
        let bound = self.bound.entry(key).or_insert(fresh);
        bound.under_way += 1;
        *bound
    }

    /// Notes that a call is over at its handler. If the function did not run, and no other call is under way there, the
    /// handler binds no more.
    pub(super) fn end(&mut self, key: Key, may_have_run: bool) {
        let Some(bound) = self.bound.get_mut(&key) else { return };
        bound.under_way = bound.under_way.saturating_sub(1);
        if may_have_run && !core::mem::replace(&mut bound.may_have_run, true) {
            self.ended.push_back(key);
        } else if !bound.may_have_run && bound.under_way == 0 {
            self.bound.remove(&key);
        }
        // As many as a handler remembers.
        while self.ended.len() > limits::KEYS_KEPT {
            let Some(oldest) = self.ended.pop_front() else { return };
            self.bound.remove(&oldest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fun_06_who_may_have_run_it_binds() {
        let (mut keys, key) = (Keys::new(), Key { head: [1; 16], tail: None });
        let peer = PeerId::from_bytes([1; 32]);
        keys.begin(key, peer, 7);
        keys.begin(key, peer, 7);
        keys.end(key, false);
        assert!(keys.get(&key).is_some(), "another call is there");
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
            keys.begin(Key { head: other, tail: None }, peer, 7);
            keys.end(Key { head: other, tail: None }, true);
        }
        assert_eq!((keys.get(&key), keys.bound.len()), (None, limits::KEYS_KEPT));
    }
}
