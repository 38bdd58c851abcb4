//! Estimates the memory that only an earlier state of a collection still holds (MEM-33).

use std::sync::{
    Arc, Weak,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use mosaik_proto::internal::admission::Footprint;

/// The nodes of a shared tree that a change is expected to copy.
const COPIED_BYTES: u64 = 1_024;

/// Counts what the writes to a replica replace or remove. Dropping it means that all was replaced.
#[derive(Debug, Default)]
pub struct Replaced(Arc<AtomicU64>);

/// The moment at which a reader has taken a state.
#[derive(Clone, Debug)]
pub struct StateMark {
    replaced: Weak<AtomicU64>,
    /// The count at that moment.
    start: u64,
    /// The memory of the state.
    content: u64,
}

impl Replaced {
    /// Marks the present state, which has this live size and number of entries.
    #[must_use]
    pub fn mark(&self, bytes: u64, entries: u64) -> StateMark {
        let content = Footprint { bytes, entries, ..Footprint::default() }.content();
        StateMark { replaced: Arc::downgrade(&self.0), start: self.0.load(Relaxed), content }
    }

    /// Returns true while a mark exists. Nothing needs to be counted otherwise.
    #[inline]
    #[must_use]
    pub fn is_marked(&self) -> bool {
        Arc::weak_count(&self.0) > 0
    }

    /// Counts changes of entries, and the bytes that they had before.
    pub fn add(&self, changes: usize, bytes: u64) {
        self.0.fetch_add(changes as u64 * COPIED_BYTES + bytes, Relaxed);
    }
}

impl StateMark {
    /// Returns the most that dropping the state would free.
    #[must_use]
    pub fn pinned_bytes(&self) -> u64 {
        let since = |replaced: Arc<AtomicU64>| replaced.load(Relaxed) - self.start;
        self.replaced.upgrade().map_or(u64::MAX, since).min(self.content)
    }
}
