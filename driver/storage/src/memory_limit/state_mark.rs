//! Estimates the memory that only earlier states of a collection still hold (MEM-33).

use std::{
    collections::BTreeMap,
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    sync::{Arc, Mutex},
};

use mosaik_os::internal::watch::lock;
use mosaik_proto::internal::admission::Footprint;

/// The nodes of a shared tree that a change is expected to copy.
const COPIED_BYTES: u64 = 1_024;
/// The changed keys that are remembered. After that many, each counts once more.
const CHANGED_KEYS: usize = 32_768;

/// Counts what the writes to a replica replace or remove. Dropping it means that all was replaced.
#[derive(Debug, Default)]
pub struct Replaced(Arc<Mutex<States>>);

/// A state that a reader has taken, until the last clone is dropped.
#[derive(Clone, Debug)]
pub struct StateMark(Arc<Mark>);

#[derive(Debug)]
struct Mark {
    states: Arc<Mutex<States>>,
    id: u64,
}

#[derive(Debug, Default)]
struct States {
    last_id: u64,
    /// Oldest first.
    marked: Vec<State>,
    /// The last id at the latest change of a key, by its hash. Only later states have its present value.
    changed: BTreeMap<u64, u64>,
    /// All bytes that were ever pinned, counted once however many states had them.
    total: u64,
    /// The sum of what the marked states pin.
    sum: u64,
}

#[derive(Debug)]
struct State {
    id: u64,
    /// The total when it was marked.
    start: u64,
    /// What it still shares with the replica.
    data_bytes: u64,
    tree_bytes: u64,
    pinned: u64,
}

impl Replaced {
    /// Marks the present state, which has this live size and number of entries.
    #[must_use]
    pub fn mark(&self, data_bytes: u64, entries: u64) -> StateMark {
        let states = &mut *lock(&self.0);
        states.last_id += 1;
        let id = states.last_id;
        let tree_bytes = Footprint { entries, ..Footprint::default() }.content();
        states.marked.push(State { id, start: states.total, data_bytes, tree_bytes, pinned: 0 });
        StateMark(Arc::new(Mark { states: Arc::clone(&self.0), id }))
    }

    /// Returns true while a mark exists. Nothing needs to be counted otherwise.
    #[inline]
    #[must_use]
    pub fn is_marked(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }

    /// Counts a change of an entry that had this size before. The key is empty if it has none.
    pub fn add(&self, key: &[u8], bytes: u64) {
        let states = &mut *lock(&self.0);
        if states.changed.len() == CHANGED_KEYS {
            states.changed.clear();
        }
        let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one(key);
        let changed = states.changed.insert(hash, states.last_id).filter(|_| !key.is_empty());
        states.pin(changed.unwrap_or(0), bytes, COPIED_BYTES);
    }
}

impl Drop for Replaced {
    fn drop(&mut self) {
        lock(&self.0).pin(0, u64::MAX, u64::MAX);
    }
}

impl StateMark {
    /// Returns the bytes that the state no longer shares with the replica.
    #[must_use]
    pub fn pinned_bytes(&self) -> u64 {
        let states = lock(&self.0.states);
        states.marked[states.position(self.0.id)].pinned
    }

    /// Returns its part of what the states of the replica pin together.
    #[must_use]
    pub fn charged_bytes(&self) -> u64 {
        let pinned = self.pinned_bytes();
        let states = lock(&self.0.states);
        let together = (states.total - states.marked[0].start).min(states.sum);
        (u128::from(pinned) * u128::from(together) / u128::from(states.sum.max(1))) as u64
    }
}

impl Drop for Mark {
    fn drop(&mut self) {
        let states = &mut *lock(&self.states);
        states.sum -= states.marked.remove(states.position(self.id)).pinned;
        if states.marked.is_empty() {
            *states = States::default();
        }
    }
}

impl States {
    fn position(&self, id: u64) -> usize {
        self.marked.partition_point(|state| state.id < id)
    }

    /// Counts bytes that the replica has shared with the states after the one with this id.
    fn pin(&mut self, after: u64, data_bytes: u64, tree_bytes: u64) {
        let mut most = 0;
        for state in self.marked.iter_mut().rev().take_while(|state| state.id > after) {
            let data = data_bytes.min(state.data_bytes);
            let tree = tree_bytes.min(state.tree_bytes);
            state.data_bytes -= data;
            state.tree_bytes -= tree;
            state.pinned += data + tree;
            self.sum += data + tree;
            most = most.max(data + tree);
        }
        self.total += most;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mem_33_each_value_that_a_state_has_counts_once() {
        let replaced = Replaced::default();
        let mark = || replaced.mark(1_000, 0);
        let overwrite = || (0..5).for_each(|_| replaced.add(b"key", 60));
        let [first, twin] = [mark(), mark()];
        overwrite();
        assert_eq!((first.pinned_bytes(), first.charged_bytes()), (60, 30));
        drop(twin);
        let later = mark();
        overwrite();
        assert_eq!([first.charged_bytes(), later.charged_bytes()], [60, 60]);
        drop(replaced);
        assert_eq!(first.charged_bytes() + later.charged_bytes(), 1_060);
    }
}
